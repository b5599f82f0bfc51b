/**
 * Aggregates spans from the rollups of the index, and scans only what they cannot provide: minutes that lie partly in
 * the time range, services whose names are too long for labels, and windows that still have deleted traces.
 *
 * Rollups include resent spans twice, so their marked copies are subtracted (see rollup-copies.ts).
 */
import { nsPerMinute, nsPerMs, nsPerUsNumber } from '../../common/units.ts';
import type { SpanTimes } from '../../store/blocks/block-summary.ts';
import type { Rollup, Rollups } from '../../store/blocks/rollups.ts';
import { sumCounts } from '../counts.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import { RollupFilter } from '../filter/rollup-filter.ts';
import { longServiceCondition } from '../language/long-service.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadView, RollupWindow, ViewWindow } from '../read-view.ts';
import { getRollupSource, visitRollups } from './rollups.ts';
import { findGridStep } from '../time/step-grid.ts';
import { MinuteCoverage } from '../time/time-steps.ts';
import { type RollupSteps, WholeHours } from './whole-hours.ts';
import { getStartUpperBound, type TimeRangeNs } from '../time/time-range.ts';
import { AggregateScan, type Coverage, type ScanRequest } from '../aggregators/aggregate-scan.ts';
import { reserveGroups } from '../aggregators/aggregator-sink.ts';
import { createSummary, type Aggregator, type Group, needsSpans } from '../aggregators/aggregator.ts';
import { RollupCopies } from './rollup-copies.ts';
import { roundLongestNs } from './span-labels.ts';

export interface RollupRequest extends ScanRequest {
  /** The steps of the result. Hours that lie within one step are read from the hourly rollups. */
  readonly steps?: RollupSteps | undefined;
  /** Whether the oldest windows are left uncounted if their per-minute rollups cannot be read by the deadline. */
  readonly allowsPartialRollups?: boolean;
}

export interface RollupOutcome extends Pick<Coverage, 'uncountedWindows'> {
  /** An upper bound on the added spans that are copies of others. */
  readonly maxDuplicates: number;
}

const rowsPerYield = 128;
/** If the rollups have used up the time, the scan of the newest minute gets this much more. */
const edgeScanMs = 400;

/** Adds the rows of whole minutes to an aggregator, and records which windows need a scan. */
class RollupReader {
  isSufficient = true;
  /** The window after which the deadline stopped the reader. */
  stoppedAfter: RollupWindow | null = null;
  #stopAtMs = Infinity;
  readonly coverage: MinuteCoverage;
  /** Null if copies stay in the result. */
  readonly copies: RollupCopies | null = null;
  readonly windowsAtEdges = new Set<RollupWindow>();
  readonly sourcesWithUnlabeled = new Set<object>();
  readonly #view: ReadView;
  readonly #request: RollupRequest;
  readonly #aggregator: Aggregator<unknown>;
  readonly #pruner: Pruner;
  readonly #summary = createSummary();
  readonly #stepsByMinute = new Map<number, number>();

  constructor(view: ReadView, request: RollupRequest, aggregator: Aggregator<unknown>, { isDistinct = false } = {}) {
    this.coverage = new MinuteCoverage(request.grid.time);
    this.#view = view;
    this.#request = request;
    this.#aggregator = aggregator;
    this.#pruner = compilePruner(request.condition);
    const time = this.coverage.fullyCoveredRange;
    if (isDistinct && time.fromNs <= time.toNs)
      this.copies = new RollupCopies(view, restrictRequest(request, time), (labels) => this.#classify(labels));
  }

  /** Resolves with the windows that have no rollups yet. */
  read(windows: readonly RollupWindow[]): Promise<RollupWindow[]> {
    const { steps, allowsPartialRollups = false, deadlineMs } = this.#request;
    const wholeHours = steps === undefined ? null : WholeHours.fromSteps(steps);
    if (allowsPartialRollups && steps !== undefined && wholeHours === null) this.#stopAtMs = deadlineMs;
    return visitRollups(
      this.#view,
      windows,
      wholeHours,
      (rollups, window) => this.#addBatch(rollups, window),
      async (window) => this.copies?.load(window),
    );
  }

  *#addBatch(rollups: Rollups, window: RollupWindow): Generator<void, boolean, void> {
    const { coverage } = this;
    const filter = new RollupFilter(this.#pruner, rollups);
    const groups: (Group | null | typeof needsSpans | undefined)[] = [];
    const getGroup = (series: number): Group | null | typeof needsSpans => {
      let group = groups[series];
      if (group === undefined) group = groups[series] = this.#classify(rollups.labels[series] ?? null);
      return group;
    };
    if (this.#aggregator.reserve !== undefined) yield* this.#reserve(rollups, filter, getGroup);
    let rowCount = 0;
    for (const row of rollups.rows) {
      rowCount += 1;
      if (rowCount % rowsPerYield === 0) yield;
      const isWholeMinute = coverage.isFullyCovered(row.minute);
      const match = isWholeMinute || coverage.isEdge(row.minute) ? filter.match(row) : null;
      const group = match && getGroup(row.series);
      if (match === null || group === null) continue;
      if (!isWholeMinute) this.windowsAtEdges.add(window);
      else if (group !== needsSpans && match.isDecided) this.#add(group, match.row);
      else if (rollups.labels[row.series] === null) this.sourcesWithUnlabeled.add(getRollupSource(window));
      else return (this.isSufficient = false);
    }
    if (this.#view.clock.monotonicMs() >= this.#stopAtMs) this.stoppedAfter = window;
    return this.stoppedAfter === null;
  }

  #classify(labels: Rollups['labels'][number]): Group | null | typeof needsSpans {
    const group = this.#aggregator.classify({ kind: 'series', labels });
    if (labels !== null || group === null) return group;
    // An unlabeled series can mix tenants and services. Its rows are either all used, or all replaced by a scan.
    return this.#view.visibility.allowsLabels(null) && this.#pruner.evaluate(null) === true ? group : needsSpans;
  }

  *#reserve(
    { rows }: Rollups,
    filter: RollupFilter,
    getGroup: (series: number) => Group | null | typeof needsSpans,
  ): Generator<void, void, void> {
    const sizes = new Map<Group, number>();
    let rowCount = 0;
    for (const row of rows) {
      rowCount += 1;
      if (rowCount % rowsPerYield === 0) yield;
      const group = this.coverage.isFullyCovered(row.minute) && filter.mayMatch(row) ? getGroup(row.series) : null;
      if (group !== null && group !== needsSpans) sizes.set(group, (sizes.get(group) ?? 0) + sumCounts(row.counts));
    }
    reserveGroups(this.#aggregator, sizes);
  }

  #add(group: Group, { minute, longestUs, buckets, counts }: Rollup): void {
    let step = this.#stepsByMinute.get(minute);
    if (step === undefined)
      this.#stepsByMinute.set(minute, (step = findGridStep(this.#request.grid, BigInt(minute) * nsPerMinute)));
    const summary = this.#summary;
    summary.count = sumCounts(counts);
    summary.longestNs = roundLongestNs(longestUs * nsPerUsNumber, buckets);
    summary.buckets = buckets;
    summary.counts = counts;
    const distinct = this.copies?.subtractFrom(group, step, summary) ?? summary;
    if (distinct.count > 0) this.#aggregator.add(group, step, distinct);
  }
}

const restrictRequest = (request: ScanRequest, time: TimeRangeNs, condition = request.condition): ScanRequest => ({
  ...request,
  condition,
  grid: { ...request.grid, time },
});

/**
 * Resolves with null if the rollups cannot produce the result, in which case the aggregator must be discarded. In a long
 * query, that includes a result whose bounds a scan could resolve. Without `createAggregator`, the copies in the rollups
 * are neither subtracted nor reported.
 */
export async function addRollups(
  view: ReadView,
  windows: readonly RollupWindow[],
  request: RollupRequest,
  aggregator: Aggregator<unknown>,
  createAggregator?: () => Aggregator<unknown>,
): Promise<RollupOutcome | null> {
  if (request.traces !== undefined) return null;
  const reader = new RollupReader(view, request, aggregator, { isDistinct: createAggregator !== undefined });
  const purgedWindows = windows.filter(({ unpurged }) => unpurged === undefined);
  const uncountedWindows: ViewWindow[] = await reader.read(purgedWindows);
  if (!reader.isSufficient) return null;
  const { coverage, copies, windowsAtEdges, sourcesWithUnlabeled, stoppedAfter } = reader;
  const hasTimeToScan = view.progress !== undefined && view.clock.monotonicMs() < request.deadlineMs;
  if (hasTimeToScan && copies !== null && copies.remainingCount + copies.unmarkedWindows.length > 0) return null;
  if (stoppedAfter !== null)
    for (const window of purgedWindows.splice(purgedWindows.indexOf(stoppedAfter) + 1)) uncountedWindows.push(window);
  const extraMs = stoppedAfter === null ? 0 : Math.min(edgeScanMs, (view.deadlineMs - request.deadlineMs) / 2);
  const scanRequest = { ...request, deadlineMs: request.deadlineMs + extraMs };
  let maxDuplicates = 0;
  const scan = async (scanned: readonly ViewWindow[], time: TimeRangeNs, condition?: SpanCondition): Promise<void> => {
    if (scanned.length === 0) return;
    const pass = new AggregateScan(view, restrictRequest(scanRequest, time, condition), aggregator);
    for (const window of await pass.scanWindows(scanned)) uncountedWindows.push(window);
    maxDuplicates += pass.maxDuplicates;
  };
  for (const edge of coverage.edges) await scan([...windowsAtEdges], edge);
  await scan(
    windows.flatMap(({ unpurged }) => unpurged ?? []),
    request.grid.time,
  );
  if (sourcesWithUnlabeled.size > 0)
    await scan(
      purgedWindows.filter((window) => sourcesWithUnlabeled.has(getRollupSource(window))),
      coverage.fullyCoveredRange,
      { kind: 'and', operands: [request.condition, longServiceCondition] },
    );
  if (copies !== null && createAggregator !== undefined && aggregator.spanCount > 0) {
    const wholeMinutes = restrictRequest(request, coverage.fullyCoveredRange);
    maxDuplicates += copies.remainingCount + (await countUnmarkedCopies(view, copies, wholeMinutes, createAggregator));
  }
  return {
    uncountedWindows: uncountedWindows.map(({ times }) => ({ times: clipFarRange(times, request.grid.time) })),
    maxDuplicates,
  };
}

/** Keeps a wrong clock outside the time range from determining where the result is complete. */
function clipFarRange(times: SpanTimes, time: TimeRangeNs): SpanTimes {
  const boundMs = Number((getStartUpperBound(times, time) ?? time.toNs) / nsPerMs);
  return { near: times.near, far: { min: times.far.min, max: Math.min(times.far.max, boundMs) } };
}

/** In further blocks, and after the deadline, a short query assumes that all uncertain spans are in its result. */
const maxInspectedBlocks = 500;
/** With more unmarked windows, any span of the result is assumed to be a possible duplicate. */
const maxInspectedUnmarkedWindows = 32;

/** Returns an upper bound on the copies without marks among the spans that were taken from rollups. */
async function countUnmarkedCopies(
  view: ReadView,
  { unmarkedWindows, uncertainBlocks }: RollupCopies,
  request: ScanRequest,
  createAggregator: () => Aggregator<unknown>,
): Promise<number> {
  if (unmarkedWindows.length + uncertainBlocks.size === 0) return 0;
  if (unmarkedWindows.length > maxInspectedUnmarkedWindows) return Infinity;
  const scan = new AggregateScan(view, request, createAggregator());
  const maxBlocks = view.progress === undefined ? maxInspectedBlocks : Infinity;
  let [blockCount, assumedCount] = [0, 0];
  for (const [block, uncertainCount] of uncertainBlocks) {
    blockCount += 1;
    if (blockCount > maxBlocks || view.clock.monotonicMs() >= request.deadlineMs) assumedCount += uncertainCount;
    else {
      await scan.duplicates.load(block.window);
      await scan.scanGroups([[block]]);
    }
  }
  // Hourly rollups would include other windows too.
  const unmarked = createAggregator();
  await new RollupReader(view, { ...request, steps: undefined }, unmarked).read(unmarkedWindows);
  return scan.maxDuplicates + assumedCount + unmarked.spanCount;
}
