/**
 * Runs an aggregation over the spans that meet a condition. It uses the cheapest source that can produce the result:
 *
 *   rollups      if labels and duration buckets decide the condition. Only partial minutes and unlabeled spans are scanned.
 *   a full scan  if the candidate blocks have at most `countedSpansMax` spans
 *   a sample     otherwise
 *
 * A span counts in the minute of its start, so a chart has as many spans as the search below it. Scans drop resent spans.
 * Rollups cannot, so `counted` then gives bounds.
 */
import type { CountAccuracy } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { noTime } from '../../store/blocks/block-summary.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import type { RollupLabels, Rollup, Rollups } from '../../store/blocks/rollups.ts';
import { Summarizer } from '../../store/blocks/summariser.ts';
import type { RepeatedSpans } from '../../store/index/recent-exports.ts';
import { sumCounts } from '../counts.ts';
import { compilePruner } from '../filter/pruning.ts';
import { RollupFilter } from '../filter/rollup-filter.ts';
import { longServiceCondition } from '../language/long-service.ts';
import type { ReadView, RollupWindow, ViewWindow } from '../read-view.ts';
import type { SpanVisitor } from '../scan/block-scan.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import { readBlockRollups, getRollupSource, visitRollups } from '../scan/rollups.ts';
import { planSample, type Sample } from '../scan/sample.ts';
import { scanConcurrency, SpanScan, type SpanSelection } from '../scan/span-scan.ts';
import { MinuteCoverage, type TimeSteps } from '../scan/time-steps.ts';
import { WholeHours } from '../scan/whole-hours.ts';
import { countedOnce, countRepeated, countRepeatedByScan, SeenSpans } from './repeated-spans.ts';
import { ScannedRows } from './scanned-rows.ts';

/** Accumulates one kind of result. It receives only spans that the client may see. */
export interface Aggregator<Result> {
  /** The number of spans added so far. */
  readonly spans: number;
  /** Whether the result omits details. A rollup result with omissions is replaced by that of a full scan, if possible. */
  hasMore?: boolean;
  /**
   * Defined by an aggregator that selects spans by their labels alone. It then receives all rollups, and the condition
   * only narrows scans. Returns whether spans with these labels count.
   */
  selects?(labels: RollupLabels | null): boolean;
  /** A job that precedes the rows of each batch. `row.series` is an index into the labels of that batch. */
  beginRollups?(rollups: Rollups, isCounted: (minute: number) => boolean): Iterable<void>;
  /** Returns false if the rollups cannot produce the result. */
  addRollup(labels: RollupLabels, row: Rollup): boolean | void;
  /** Adds a row of services whose names are too long for the index. Without this method, their spans are scanned. */
  addUnlabeled?(row: Rollup): boolean | void;
  /** `fields` has read the span in `bytes`. Without this method, scanned spans are converted to rollups. */
  addSpan?(scope: Scope, bytes: Buffer, fields: SpanFields): void;
  /** Returns the result as if each span had been added `scale` times. */
  result(scale: number): Result;
}

export interface AggregateRequest extends SpanSelection {
  /** The steps of the result. Hours that lie within one step are read from the hourly rollups. */
  readonly steps?: TimeSteps;
  /** Set if the aggregator needs something that rollups lack, such as an attribute. */
  readonly needsSpans?: boolean;
}

export type Aggregated<Result> = Result & {
  readonly counted: CountAccuracy;
  /** Null unless the result is estimated from a sample. */
  readonly sample: Sample | null;
  /** The result lacks spans with these start times. See `computeCompleteFromMs`. */
  readonly uncounted: readonly Pick<ViewWindow, 'times'>[];
};

/**
 * `onProgress` periodically gets the partial result of a long scan, which is complete for the newest steps. Throws a
 * PatternError if the condition has an invalid or oversized pattern.
 */
export async function aggregate<Result extends object>(
  view: ReadView,
  request: AggregateRequest,
  createAggregator: () => Aggregator<Result>,
  onProgress?: (partial: Aggregated<Result>) => void,
): Promise<Aggregated<Result>> {
  const windows = await view.rollupWindows(request.time);
  const aggregator = createAggregator();
  const uncounted = request.needsSpans === true ? null : await addRollups(view, windows, request, aggregator);
  let fromRollups: Aggregated<Result> | null = null;
  if (uncounted !== null) {
    const counted = countedOnce(aggregator.spans, await countRepeatedRollups(view, windows, request, aggregator));
    fromRollups = { ...aggregator.result(1), counted, sample: null, uncounted };
    if (aggregator.hasMore !== true || aggregator.addSpan === undefined) return fromRollups;
  }
  const scan = new SpanScan(view, request.condition, request.time);
  const { blocks, spans } = await scan.plan(windows);
  const isSmall = spans <= limits.countedSpansMax;
  // Rollups that lack some names are still more accurate than a sample.
  if (!isSmall) return fromRollups ?? scanSample(view, scan, blocks, spans, createAggregator());
  const scanned = await scanAll(view, scan, blocks, createAggregator(), onProgress);
  return scanned.counted === 'all' ? scanned : (fromRollups ?? scanned);
}

const rowsPerYield = 128;

/**
 * The first stage of `aggregate`. Resolves with the windows that have no rollups yet, or with null if the rollups cannot
 * produce the result. The aggregator is then unusable.
 */
export async function addRollups(
  view: ReadView,
  windows: readonly RollupWindow[],
  { condition, time, steps }: AggregateRequest,
  aggregator: Aggregator<unknown>,
): Promise<readonly RollupWindow[] | null> {
  const pruner = aggregator.selects === undefined ? compilePruner(condition) : null;
  const minutes = new MinuteCoverage(time);
  const windowsAtEdges = new Set<RollupWindow>();
  const sourcesWithUnlabeled = new Set<object>();
  let isDecided = true;
  /** `window` is null for rollups that were built from scanned spans, all of which count. */
  const addBatch = function* (rollups: Rollups, window: RollupWindow | null): Generator<void, boolean, void> {
    const isCounted = (minute: number): boolean => window === null || minutes.isWhole(minute);
    const { labels, rows } = rollups;
    const verdicts = pruner && new RollupFilter(pruner, rollups);
    yield* aggregator.beginRollups?.({ labels, rows }, isCounted) ?? [];
    let visited = 0;
    for (const row of rows) {
      visited += 1;
      if (visited % rowsPerYield === 0) yield;
      const isWhole = isCounted(row.minute);
      if (!isWhole && !minutes.isEdge(row.minute)) continue;
      const match = verdicts?.matching(row);
      if (match === null) continue;
      const series = labels[row.series] ?? null;
      if (window !== null && !isWhole) windowsAtEdges.add(window);
      else if (series !== null)
        isDecided = match?.isDecided !== false && aggregator.addRollup(series, match?.row ?? row) !== false;
      else if (aggregator.addUnlabeled === undefined) sourcesWithUnlabeled.add(getRollupSource(window as RollupWindow));
      else if (view.visibility.allowsLabels(null)) isDecided = aggregator.addUnlabeled(row) !== false;
      if (!isDecided) return false;
    }
    return true;
  };
  const addSpans = async (scan: SpanScan, blocks: readonly CandidateBlock[]): Promise<void> => {
    const scanned = aggregator.addSpan === undefined ? new ScannedRows(Infinity) : null;
    await scan.visit(blocks, (...span) => (scanned === null ? aggregator.addSpan?.(...span) : scanned.add(...span)));
    if (scanned !== null) await view.executor.run(addBatch(scanned, null));
  };

  const uncounted = await visitRollups(
    view,
    windows,
    steps === undefined ? null : WholeHours.forSteps(steps),
    addBatch,
  );
  if (!isDecided) return null;
  if (sourcesWithUnlabeled.size > 0) {
    const scan = new SpanScan(view, { kind: 'and', of: [condition, longServiceCondition] }, minutes.whole);
    const { blocks, spans } = await scan.plan(
      windows.filter((window) => sourcesWithUnlabeled.has(getRollupSource(window))),
    );
    if (spans <= limits.countedSpansMax) await addSpans(scan, blocks);
    else if (aggregator.addSpan === undefined) aggregator.hasMore = true;
    else return null;
  }
  for (const edge of minutes.edges) {
    const scan = new SpanScan(view, condition, edge);
    const blocks: CandidateBlock[] = [];
    for (const window of windowsAtEdges) blocks.push(...(await scan.findCandidates(window)));
    await addSpans(scan, blocks);
  }
  return uncounted;
}

function countRepeatedRollups(
  view: ReadView,
  windows: readonly RollupWindow[],
  { condition, time }: AggregateRequest,
  aggregator: Aggregator<unknown>,
): Promise<number> {
  const pruner = aggregator.selects === undefined ? compilePruner(condition) : null;
  const minutes = new MinuteCoverage(time);
  const countMatches = function* (rollups: Rollups): Generator<void, number, void> {
    const verdicts = pruner && new RollupFilter(pruner, rollups);
    let spans = 0;
    for (const row of rollups.rows) {
      if (!minutes.isWhole(row.minute) && !minutes.isEdge(row.minute)) continue;
      const labels = rollups.labels[row.series] ?? null;
      if (verdicts !== null) spans += sumCounts(verdicts.matching(row)?.row.counts ?? []);
      else if (view.visibility.allowsLabels(labels) && aggregator.selects?.(labels) === true)
        spans += sumCounts(row.counts);
      yield;
    }
    return spans;
  };
  const summariser = new Summarizer();
  return countRepeated(windows, async (source, index) => {
    const rollups = await readBlockRollups(view, { source, index }, summariser);
    return rollups === null ? 0 : view.executor.run(countMatches(rollups));
  });
}

const addOnce =
  (seen: SeenSpans, aggregator: Aggregator<unknown>): SpanVisitor =>
  (scope, bytes, fields) => {
    if (seen.isNew(scope, bytes, fields)) aggregator.addSpan?.(scope, bytes, fields);
  };

/** Scans the newest blocks first, so that the newest steps are complete if it times out. */
async function scanAll<Result extends object>(
  { clock }: ReadView,
  scan: SpanScan,
  candidates: readonly CandidateBlock[],
  aggregator: Aggregator<Result>,
  onProgress?: (partial: Aggregated<Result>) => void,
): Promise<Aggregated<Result>> {
  const blocks = candidates.toSorted((a, b) => Number(b.boundNs - a.boundNs));
  const seen = new SeenSpans(limits.countedSpansToldApart);
  const deadlineMs = clock.monotonicMs() + limits.searchStreamMs;
  let nextProgressMs = clock.monotonicMs() + limits.searchWorkMs;
  let scanned = 0;
  const snapshot = (): Aggregated<Result> => {
    const next = blocks[scanned];
    const uncounted =
      next === undefined ? [] : [{ times: { near: { min: 0, max: Number(next.boundNs / nsPerMs) }, far: noTime } }];
    return { ...aggregator.result(1), counted: 'all', sample: null, uncounted };
  };
  while (scanned < blocks.length && (scanned === 0 || clock.monotonicMs() < deadlineMs)) {
    await scan.visit(blocks.slice(scanned, scanned + scanConcurrency), addOnce(seen, aggregator));
    scanned = Math.min(scanned + scanConcurrency, blocks.length);
    if (scanned === blocks.length || clock.monotonicMs() < nextProgressMs) continue;
    onProgress?.(snapshot());
    nextProgressMs = clock.monotonicMs() + limits.searchWorkMs;
  }
  // `seen` has dropped the resent spans, unless it overflowed or their first copy is in another cell.
  const mayCountTwice = ({ block, before }: RepeatedSpans): boolean => seen.isFull || block === before;
  const repeated = await countRepeatedByScan(scan, blocks.slice(0, scanned), { filter: mayCountTwice });
  return { ...snapshot(), counted: countedOnce(aggregator.spans, repeated) };
}

/** Always finishes the first round. After a timeout, the estimate is that of the last complete round. */
async function scanSample<Result extends object>(
  { clock }: ReadView,
  scan: SpanScan,
  blocks: readonly CandidateBlock[],
  spans: number,
  aggregator: Aggregator<Result>,
): Promise<Aggregated<Result>> {
  const deadlineMs = clock.monotonicMs() + limits.searchStreamMs;
  const take = addOnce(new SeenSpans(limits.countedSpansToldApart), aggregator);
  let share = 0;
  let estimate = aggregator.result(1);
  const isLate = (): boolean => share > 0 && clock.monotonicMs() >= deadlineMs;
  for (const round of planSample(blocks, spans)) {
    if (!(await scan.visit(round.blocks, take, isLate))) break;
    ({ share } = round);
    estimate = aggregator.result(1 / share);
  }
  const sample = { blocks: Math.round(share * blocks.length), of: blocks.length };
  return { ...estimate, counted: { share }, sample, uncounted: [] };
}
