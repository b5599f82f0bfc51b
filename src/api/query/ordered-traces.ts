/**
 * Finds the longest or the oldest traces in a time range. The result is a single page, because every candidate must be
 * considered before the first one is known.
 */
import { mergeGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import { findLongestRemoteTraces, findLongestTraces, type OrderedTraces } from '../../query/search/longest-traces.ts';
import { findOldestTraces } from '../../query/search/oldest-traces.ts';
import type { SearchOptions } from '../../query/search/search.ts';
import type { Consistency, Freshness } from '../../service/views/consistency.ts';
import type { SearchPageEnd, SearchPageRequest } from '../../service/searches.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';

export async function findOrderedTraces(
  order: 'longest' | 'oldest',
  { query: { traces }, time, limit, visit }: SearchPageRequest,
  { searches, statistics }: TraceReadApi,
  consistency: Consistency | null,
): Promise<Pick<OrderedTraces, 'traces'> & { readonly end: SearchPageEnd } & Freshness> {
  const criteria = { traces, time, limit };
  const rangeMs = { fromMs: Number(time.fromNs / nsPerMs), toMs: Number(time.toNs / nsPerMs) + 1 };
  const baselines =
    order === 'longest' && searches.isFederated
      ? await statistics.computeBaselines(consistency, rangeMs, traces)
      : null;
  const findTraces = (options: SearchOptions): Promise<OrderedTraces> => {
    if (order === 'oldest') return findOldestTraces(criteria, options);
    if (baselines === null) return findLongestTraces(criteria, options);
    return findLongestRemoteTraces(criteria, baselines.result.all, options);
  };
  return searches.withSearchView(limits.searchStreamMs, consistency, async (options) => {
    // These searches scan sub-ranges, but the visitor must match spans against the full range.
    const fullRangeOptions: typeof options =
      visit === undefined ? options : { ...options, visit: (id, spans, rankNs) => visit(id, spans, rankNs, time) };
    const result = await findTraces(fullRangeOptions);
    const gaps = mergeGaps(options.findRangeGaps?.(time) ?? [], result.gaps ?? []);
    return { traces: result.traces, end: { next: null, searchedToNs: null, isTruncated: result.isTruncated, gaps } };
  });
}
