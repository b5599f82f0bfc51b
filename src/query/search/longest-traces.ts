/**
 * Finds the traces with the longest matching spans. A search returns results in time order, so it is restricted to
 * spans above a duration threshold, and its results are then sorted. The threshold comes from the index's duration
 * histogram.
 */
import { type DurationHistogram, findTailThresholdNs } from '../../common/duration-histogram.ts';
import { narrowQuery } from '../language/query-rewrites.ts';
import { findScoredTraces } from './scored-traces.ts';
import type { RankedSummary, SearchOptions, SearchRequest } from './search.ts';

export interface OrderedTraces {
  /** Ordered longest first, or oldest first. */
  readonly traces: readonly RankedSummary[];
  /** Whether the deadline passed before the result was certain. */
  readonly isTruncated: boolean;
}

/** If too few of the long spans match the query, the threshold is lowered to include this many times more. */
const growthFactor = 8;

/** `durations` is the histogram of all spans that can match. */
export async function findLongestTraces(
  { traces, time, limit }: Pick<SearchRequest, 'traces' | 'time' | 'limit'>,
  durations: DurationHistogram,
  options: SearchOptions,
): Promise<OrderedTraces> {
  for (let tailSpanCount = limit; ; tailSpanCount *= growthFactor) {
    const thresholdNs = findTailThresholdNs(durations, tailSpanCount);
    const longSpanQuery =
      thresholdNs === 0 ? traces : narrowQuery(traces, { kind: 'duration', operator: '>', ns: BigInt(thresholdNs) });
    const request = { traces: longSpanQuery, time, limit: Infinity };
    const result = await findScoredTraces(request, (span) => span.durationNs, options);
    if (result.isTruncated || thresholdNs === 0 || result.traces.length >= limit)
      return { isTruncated: result.isTruncated, traces: result.traces.slice(0, limit) };
  }
}
