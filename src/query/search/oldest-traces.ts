/**
 * Finds the oldest matching traces, which show when a problem started. A search returns the newest first, so this uses
 * interpolation search to find a prefix of the time range that has at least `limit` traces, but few enough to read them
 * all.
 */
import { nsPerMs } from '../../common/units.ts';
import { TraceMatcher } from '../filter/trace-matcher.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../language/query-rewrites.ts';
import type { TraceCondition } from '../language/query.ts';
import { toRecordCondition } from '../language/record-condition.ts';
import type { ReadView } from '../read-view.ts';
import { intersectTimeRanges, type TimeRangeNs, toRecordTimeRange } from '../time/time-range.ts';
import { ensureRanked } from './ranking.ts';
import {
  findScoredTraces,
  type OrderedTraces,
  type OrderRequest,
  type ScoredSummary,
  type Scoring,
} from './scored-traces.ts';
import type { SearchOptions, SearchRequest } from './search.ts';

/** A prefix may have up to this many times `limit` traces. */
const overfetchFactor = 4;

const byStart: Scoring = { scoreSpan: ({ startNs }) => -startNs, scoreRank: (rankNs) => -rankNs };

export async function findOldestTraces(request: OrderRequest, options: SearchOptions): Promise<OrderedTraces> {
  const { traces, time, limit, after } = request;
  const isExact = hasOnlySpanConditions(traces) || countTimeBoundedGroups(ensureRanked(traces)) === 1;
  const remainingTime = after === undefined ? time : intersectTimeRanges(time, { ...time, fromNs: -after.score });
  const earliestNs = findEarliestStartNs(remainingTime, options);
  // If the scan is for the primary condition, it can skip the earlier pages, except for records that precede their span.
  const scannedTime = toRecordCondition(traces) === null ? remainingTime : toRecordTimeRange(remainingTime);
  const skipsEarlierPages = isExact && scannedTime.fromNs > time.fromNs;
  /** The prefix up to `lowNs` has too few traces, and the prefix up to `highNs` too many. */
  let [lowNs, highNs, toNs] = [earliestNs - 1n, time.toNs, time.toNs];
  for (;;) {
    // A single instant cannot be subdivided, so read all of its traces.
    const maxTraces = highNs - lowNs <= 1n ? Infinity : overfetchFactor * limit;
    const prefixRequest = {
      ...request,
      time: { fromNs: time.fromNs, toNs },
      limit: maxTraces,
      ...(skipsEarlierPages && { scanTime: { fromNs: scannedTime.fromNs, toNs } }),
    };
    const { searchedToNs, isTruncated, ...result } = await findScoredTraces(prefixRequest, byStart, options);
    const isComplete = searchedToNs === null;
    if (isTruncated || (isComplete && toNs === time.toNs))
      return { isTruncated, traces: result.traces.slice(0, limit) };
    if (isComplete && result.traces.length >= limit) {
      const oldest = isExact ? result.traces : await findTracesStartingInPrefix(request, toNs, options);
      return { isTruncated: oldest === null, traces: (oldest ?? result.traces).slice(0, limit) };
    }
    if (isComplete) lowNs = toNs;
    else highNs = toNs;
    // Assume that the rest of the range has the same density of traces as the part just searched.
    const newestNs = result.traces.reduce(
      (last, { rankNs }) => (rankNs > last ? rankNs : last),
      isComplete ? toNs : 0n,
    );
    const nsPerTrace = (newestNs - (searchedToNs ?? earliestNs)) / BigInt(Math.max(1, result.traces.length));
    const guessNs = lowNs + nsPerTrace * BigInt(2 * limit);
    toNs = guessNs > lowNs && guessNs < highNs ? guessNs : (lowNs + highNs + 1n) / 2n;
  }
}

function countTimeBoundedGroups(query: TraceCondition): number {
  if ('operands' in query) return query.operands.reduce((sum, operand) => sum + countTimeBoundedGroups(operand), 0);
  return query.kind === 'some' ? 1 : 0;
}

/**
 * A trace can meet the query's primary span condition by `toNs`, but its other conditions only later, so a search of
 * the prefix misses it. There are two ways to find such traces: search the prefix for the primary condition alone, or
 * search all of `time` for the whole query. Either result can be huge, so both are tried with a growing limit. Resolves
 * with null if the deadline passes.
 */
async function findTracesStartingInPrefix(
  { traces, time, limit, after }: OrderRequest,
  toNs: bigint,
  options: SearchOptions,
): Promise<readonly ScoredSummary[] | null> {
  const matcher = new TraceMatcher(ensureRanked(traces), time);
  const matchingIds = new Set<string>();
  const visit: NonNullable<SearchOptions['visit']> = function* (traceId, found): Generator<void, void, void> {
    const spans = yield* matcher.link(found);
    yield* matcher.evaluate(spans);
    const { rank } = matcher;
    if (rank !== null && (yield* options.visit?.(traceId, spans, rank, time) ?? []) !== false) matchingIds.add(traceId);
  };
  const requests: Pick<SearchRequest, 'traces' | 'time'>[] = [
    { traces: { kind: 'some', spans: getPrimarySpanCondition(traces) }, time: { ...time, toNs } },
    { traces, time },
  ];
  for (let maxTraces = overfetchFactor ** 2 * limit; ; maxTraces *= overfetchFactor)
    for (const request of requests) {
      const result = await findScoredTraces({ ...request, limit: maxTraces, after }, byStart, { ...options, visit });
      if (result.isTruncated) return null;
      if (result.searchedToNs === null) return result.traces.filter(({ traceId }) => matchingIds.has(traceId));
    }
}

/** Returns a lower bound on the start times in `time`, according to the index. */
function findEarliestStartNs(time: TimeRangeNs, { windows, remote }: ReadView): bigint {
  const { fromNs, toNs } = time;
  if (remote !== undefined) return fromNs;
  const startsMs = windows(time).map(({ times: { near, far } }) => Math.min(near.min, far.min));
  const firstMs = startsMs.reduce((earliest, ms) => Math.min(earliest, ms), Infinity);
  const firstNs = Number.isFinite(firstMs) ? BigInt(firstMs - 1) * nsPerMs : toNs;
  return firstNs > fromNs ? firstNs : fromNs;
}
