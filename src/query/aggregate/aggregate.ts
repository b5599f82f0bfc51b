/**
 * Runs an aggregation over the spans that meet a condition, using the cheapest source that can produce the result:
 *
 * - Rollups, if labels and duration buckets decide the condition. Only partially covered minutes and unlabeled spans
 *   (those whose service name is too long for the index) are scanned.
 * - A full scan, if it costs no more than scanning `countedSpansMax` unpacked spans.
 * - A sample otherwise.
 *
 * A span counts in the minute of its start (rule S5 in docs/protocol.md), so a chart and a search of the same range
 * cover the same spans. Scans drop resent spans. Rollups cannot, so `counted` then gives lower and upper bounds.
 */
import type { CountAccuracy } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { emptyTimeRange } from '../../store/blocks/block-summary.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { RollupLabels, Rollup, Rollups } from '../../store/blocks/rollups.ts';
import { Summarizer } from '../../store/blocks/summarizer.ts';
import type { ResentSpans } from '../../store/index/recent-exports.ts';
import { sumCounts } from '../counts.ts';
import { compilePruner } from '../filter/pruning.ts';
import { RollupFilter } from '../filter/rollup-filter.ts';
import { longServiceCondition } from '../language/long-service.ts';
import type { ReadView, RollupWindow, ViewWindow } from '../read-view.ts';
import { type CandidateBlock, groupBlocks } from '../scan/candidate-blocks.ts';
import type { BatchVisitor } from '../scan/pack-scan.ts';
import { readBlockRollups, getRollupSource, visitRollups } from '../scan/rollups.ts';
import { planSample, type Sample, type SampleRound } from '../scan/sample.ts';
import { SpanScan, type SpanSelection } from '../scan/span-scan.ts';
import { MinuteCoverage, type TimeSteps } from '../scan/time-steps.ts';
import { WholeHours } from '../scan/whole-hours.ts';
import { DistinctScan } from './distinct-scan.ts';
import {
  type BlockSpanCounter,
  countResent,
  countResentByScan,
  createBlockSpanCounter,
  toCountBounds,
} from './resent-spans.ts';
import { ScannedRollups } from './scanned-rollups.ts';

/** Accumulates one kind of result. It receives only spans that the client may see. */
export interface Aggregator<Result> {
  /** The number of spans added so far. */
  readonly spanCount: number;
  /** Whether the result is incomplete. A full scan replaces an incomplete result from rollups where possible. */
  hasMore?: boolean;
  /**
   * Implemented by an aggregator that selects spans by their labels alone. Such an aggregator receives all rollups, and
   * the request's condition only narrows scans. Returns whether spans with these labels count.
   */
  matchesLabels?(labels: RollupLabels | null): boolean;
  /** Returns a job that runs before the rows of each batch are added. `row.series` indexes the labels of that batch. */
  beginRollups?(rollups: Rollups, isCounted: (minute: number) => boolean): Iterable<void>;
  /** Returns false if the rollups cannot produce the result. */
  addRollup(labels: RollupLabels, row: Rollup): boolean | void;
  /**
   * Adds a rollup row of the services whose names are too long for the index. Without this method, their spans are
   * scanned.
   */
  addUnlabeled?(row: Rollup): boolean | void;
  /** `fields` describes the span in `bytes`. Without this method, scanned spans are converted to rollups. */
  addSpan?(scope: BlockScope, bytes: Buffer, fields: SpanFields): void;
  /** Adds packed spans many times faster than `addSpan`, which it requires. */
  readonly batchVisitor?: BatchVisitor | null;
  /** Returns the result as if each span had been added `scale` times. */
  result(scale: number): Result;
}

export interface AggregateRequest extends SpanSelection {
  /** The steps of the result. Hours that lie within one step are read from the hourly rollups. */
  readonly steps?: TimeSteps;
  /** Set if the aggregator needs data that rollups lack, such as an attribute. */
  readonly needsSpans?: boolean;
}

export type Aggregated<Result> = Result & {
  /** Whether the counts are exact, bounded or estimated. */
  readonly counted: CountAccuracy;
  /** Null unless the result is estimated from a sample. */
  readonly sample: Sample | null;
  /** The time ranges whose spans are missing from the result. `computeCompleteFromMs` reduces them to one time. */
  readonly uncountedWindows: readonly Pick<ViewWindow, 'times'>[];
};

/**
 * During a long scan, `onProgress` periodically receives the partial result, which is complete for the newest steps.
 * Throws a PatternError if the condition has an invalid or oversized pattern.
 */
export async function aggregate<Result extends object>(
  view: ReadView,
  request: AggregateRequest,
  createAggregator: () => Aggregator<Result>,
  onProgress?: (partial: Aggregated<Result>) => void,
): Promise<Aggregated<Result>> {
  const windows = await view.rollupWindows(request.time);
  const aggregator = createAggregator();
  const uncountedWindows = request.needsSpans === true ? null : await addRollups(view, windows, request, aggregator);
  let rollupResult: Aggregated<Result> | null = null;
  if (uncountedWindows !== null) {
    const counted = toCountBounds(aggregator.spanCount, await countResentInRollups(view, windows, request, aggregator));
    rollupResult = { ...aggregator.result(1), counted, sample: null, uncountedWindows };
    if (aggregator.hasMore !== true || aggregator.addSpan === undefined) return rollupResult;
  }
  const scan = new SpanScan(view, request.condition, request.time, request);
  const { blocks, estimatedSpanCount, batchCost } = await scan.plan(windows);
  const canScanAll = (aggregator.batchVisitor == null ? estimatedSpanCount : batchCost) <= limits.countedSpansMax;
  // Rollups that lack some names are still more accurate than a sample.
  if (!canScanAll) return rollupResult ?? scanSample(view, scan, blocks, estimatedSpanCount, createAggregator());
  const scanResult = await scanAll(view, scan, blocks, createAggregator(), onProgress);
  return scanResult.counted === 'all' ? scanResult : (rollupResult ?? scanResult);
}

const rowsPerYield = 128;

/**
 * The first stage of `aggregate`. Resolves with the windows that have no rollups yet. Resolves with null if the rollups
 * cannot produce the result, in which case the aggregator must be discarded.
 */
export async function addRollups(
  view: ReadView,
  windows: readonly RollupWindow[],
  { condition, time, steps }: AggregateRequest,
  aggregator: Aggregator<unknown>,
): Promise<readonly RollupWindow[] | null> {
  const pruner = aggregator.matchesLabels === undefined ? compilePruner(condition) : null;
  const coverage = new MinuteCoverage(time);
  // An edge is a minute that lies only partly in the time range, so its spans must be scanned.
  const windowsAtEdges = new Set<RollupWindow>();
  const sourcesWithUnlabeled = new Set<object>();
  let areRollupsSufficient = true;
  /** `window` is null for rollups that were built from scanned spans, all of which count. */
  const addBatch = function* (rollups: Rollups, window: RollupWindow | null): Generator<void, boolean, void> {
    const isCounted = (minute: number): boolean => window === null || coverage.isFullyCovered(minute);
    const { labels, rows } = rollups;
    const filter = pruner && new RollupFilter(pruner, rollups);
    yield* aggregator.beginRollups?.({ labels, rows }, isCounted) ?? [];
    let visitedRowCount = 0;
    for (const row of rows) {
      visitedRowCount += 1;
      if (visitedRowCount % rowsPerYield === 0) yield;
      const isWholeMinute = isCounted(row.minute);
      if (!isWholeMinute && !coverage.isEdge(row.minute)) continue;
      const match = filter?.match(row);
      if (match === null) continue;
      const seriesLabels = labels[row.series] ?? null;
      if (window !== null && !isWholeMinute) windowsAtEdges.add(window);
      else if (seriesLabels !== null)
        areRollupsSufficient =
          match?.isDecided !== false && aggregator.addRollup(seriesLabels, match?.row ?? row) !== false;
      else if (aggregator.addUnlabeled === undefined || !view.visibility.allowsLabels(null))
        sourcesWithUnlabeled.add(getRollupSource(window as RollupWindow));
      else areRollupsSufficient = aggregator.addUnlabeled(row) !== false;
      if (!areRollupsSufficient) return false;
    }
    return true;
  };
  const addSpans = async (scan: SpanScan, blocks: readonly CandidateBlock[]): Promise<void> => {
    const scannedRollups = aggregator.addSpan === undefined ? new ScannedRollups(Infinity) : null;
    await scan.visit(
      blocks,
      (...span) => (scannedRollups === null ? aggregator.addSpan?.(...span) : scannedRollups.add(...span)),
      { batchVisitor: aggregator.batchVisitor ?? null },
    );
    if (scannedRollups !== null) await view.executor.run(addBatch(scannedRollups, null));
  };

  const uncountedWindows = await visitRollups(
    view,
    windows,
    steps === undefined ? null : WholeHours.fromSteps(steps),
    addBatch,
  );
  if (!areRollupsSufficient) return null;
  if (sourcesWithUnlabeled.size > 0) {
    const scan = new SpanScan(
      view,
      { kind: 'and', operands: [condition, longServiceCondition] },
      coverage.fullyCoveredRange,
    );
    const { blocks, estimatedSpanCount } = await scan.plan(
      windows.filter((window) => sourcesWithUnlabeled.has(getRollupSource(window))),
    );
    if (estimatedSpanCount <= limits.countedSpansMax) await addSpans(scan, blocks);
    else if (aggregator.addSpan === undefined) aggregator.hasMore = true;
    else return null;
  }
  for (const edge of coverage.edges) {
    const scan = new SpanScan(view, condition, edge);
    const blocks: CandidateBlock[] = [];
    for (const window of windowsAtEdges) blocks.push(...(await scan.findCandidates(window)));
    await addSpans(scan, blocks);
  }
  return uncountedWindows;
}

/**
 * Returns an upper bound on the number of resent spans that `addRollups` has counted. Minutes that lie only partly in
 * the time range are scanned here too. Otherwise the bound would include spans outside the range, and would depend on
 * how this node has divided its index into windows.
 */
function countResentInRollups(
  view: ReadView,
  windows: readonly RollupWindow[],
  { condition, time }: AggregateRequest,
  aggregator: Aggregator<unknown>,
): Promise<number> {
  const pruner = aggregator.matchesLabels === undefined ? compilePruner(condition) : null;
  const coverage = new MinuteCoverage(time);
  const countMatches = function* (
    rollups: Rollups,
    isCounted: (minute: number) => boolean,
  ): Generator<void, number, void> {
    const filter = pruner && new RollupFilter(pruner, rollups);
    let spanCount = 0;
    for (const row of rollups.rows) {
      if (!isCounted(row.minute)) continue;
      const labels = rollups.labels[row.series] ?? null;
      if (filter !== null) spanCount += sumCounts(filter.match(row)?.row.counts ?? []);
      else if (view.visibility.allowsLabels(labels) && aggregator.matchesLabels?.(labels) === true)
        spanCount += sumCounts(row.counts);
      yield;
    }
    return spanCount;
  };
  let edgeCounters: readonly BlockSpanCounter[] | undefined;
  const summarizer = new Summarizer();
  return countResent(windows, async (source, index) => {
    const rollups = await readBlockRollups(view, { source, index }, summarizer);
    if (rollups === null) return 0;
    const wholeCount = await view.executor.run(countMatches(rollups, (minute) => coverage.isFullyCovered(minute)));
    const maxEdgeCount = await view.executor.run(countMatches(rollups, (minute) => coverage.isEdge(minute)));
    if (maxEdgeCount === 0) return wholeCount;
    edgeCounters ??= coverage.edges.map((edge) => createBlockSpanCounter(new SpanScan(view, condition, edge)));
    let edgeCount = 0;
    for (const countSpans of edgeCounters) edgeCount += await countSpans(source, index);
    return wholeCount + Math.min(maxEdgeCount, edgeCount);
  });
}

/** Scans the newest blocks first, so that the newest steps are complete if the scan times out. */
async function scanAll<Result extends object>(
  { clock }: ReadView,
  scan: SpanScan,
  candidates: readonly CandidateBlock[],
  aggregator: Aggregator<Result>,
  onProgress?: (partial: Aggregated<Result>) => void,
): Promise<Aggregated<Result>> {
  const groups = groupBlocks(candidates.toSorted((a, b) => Number(b.boundNs - a.boundNs)));
  const distinctScan = new DistinctScan(scan, aggregator);
  const deadlineMs = clock.monotonicMs() + limits.searchStreamMs;
  let nextProgressAtMs = clock.monotonicMs() + limits.searchWorkMs;
  let scannedGroupCount = 0;
  const buildPartialResult = (): Aggregated<Result> => {
    const nextBlock = groups[scannedGroupCount]?.[0];
    const uncountedWindows =
      nextBlock === undefined
        ? []
        : [{ times: { near: { min: 0, max: Number(nextBlock.boundNs / nsPerMs) }, far: emptyTimeRange } }];
    return { ...aggregator.result(1), counted: 'all', sample: null, uncountedWindows };
  };
  while (scannedGroupCount < groups.length && (scannedGroupCount === 0 || clock.monotonicMs() < deadlineMs)) {
    await distinctScan.visit(groups[scannedGroupCount] ?? []);
    scannedGroupCount += 1;
    if (scannedGroupCount === groups.length || clock.monotonicMs() < nextProgressAtMs) continue;
    onProgress?.(buildPartialResult());
    nextProgressAtMs = clock.monotonicMs() + limits.searchWorkMs;
  }
  // The deduplicator has dropped the resent spans, unless it overflowed or their first copy may be in another cell,
  // which `block === original` indicates.
  const mayCountTwice = ({ block, original }: ResentSpans): boolean => distinctScan.isFull || block === original;
  const scannedBlocks = groups.slice(0, scannedGroupCount).flat();
  const resentCount = await countResentByScan(scan, scannedBlocks, { filter: mayCountTwice });
  return { ...buildPartialResult(), counted: toCountBounds(aggregator.spanCount, resentCount) };
}

/**
 * Estimates the result from a sample that grows in rounds. The first round always finishes. After a timeout, the
 * estimate comes from the last complete round.
 */
async function scanSample<Result extends object>(
  { clock }: ReadView,
  scan: SpanScan,
  blocks: readonly CandidateBlock[],
  estimatedSpanCount: number,
  aggregator: Aggregator<Result>,
): Promise<Aggregated<Result>> {
  const deadlineMs = clock.monotonicMs() + limits.searchStreamMs;
  const distinctScan = new DistinctScan(scan, aggregator);
  let sampledFraction = 0;
  let estimatedResult = aggregator.result(1);
  const isPastDeadline = (): boolean => sampledFraction > 0 && clock.monotonicMs() >= deadlineMs;
  const scanRound = async (round: SampleRound): Promise<boolean> => {
    for (const group of groupBlocks(round.blocks)) {
      if (isPastDeadline()) return false;
      await distinctScan.visit(group);
    }
    return true;
  };
  for (const round of planSample(blocks, estimatedSpanCount)) {
    if (!(await scanRound(round))) break;
    ({ sampledFraction } = round);
    estimatedResult = aggregator.result(1 / sampledFraction);
  }
  const sample = { blocks: Math.round(sampledFraction * blocks.length), of: blocks.length };
  return { ...estimatedResult, counted: { share: sampledFraction }, sample, uncountedWindows: [] };
}
