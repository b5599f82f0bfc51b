/**
 * Finds the longest or the oldest traces in a time range. The result is a single page, because every candidate must be
 * considered before the first one is known.
 */
import { mergeGaps } from '../../common/gaps.ts';
import { nsPerMs } from '../../common/units.ts';
import { hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import { findLongestRemoteTraces, findLongestTraces, type OrderedTraces } from '../../query/search/longest-traces.ts';
import { findOldestTraces } from '../../query/search/oldest-traces.ts';
import type { SearchOptions } from '../../query/search/search.ts';
import { expectsArchive } from '../../service/read-sources.ts';
import type { Freshness } from '../../service/views/consistency.ts';
import type { SearchCriteria, SearchPageEnd, SearchPageRequest } from '../../service/searches.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { type SearchViewRequest, withSourcesView } from './search-view.ts';
import { mergeDurations } from '../../common/duration-histogram.ts';

export async function findOrderedTraces(
  order: 'longest' | 'oldest',
  { query: { traces }, time, limit, visit }: SearchPageRequest,
  { searches, statistics }: TraceReadApi,
  sources: Omit<SearchViewRequest, keyof SearchCriteria>,
): Promise<Pick<OrderedTraces, 'traces'> & { readonly end: SearchPageEnd } & Freshness> {
  const criteria = { traces, time, limit };
  const rangeMs = { fromMs: Number(time.fromNs / nsPerMs), toMs: Number(time.toNs / nsPerMs) + 1 };
  // Cells and archives have no duration column to rank. The durations of the log suffice to choose a threshold.
  const baselines =
    order === 'longest' && (searches.isFederated || (await expectsArchive(searches, { ...sources, time })))
      ? await statistics.computeBaselines(sources.consistency ?? null, rangeMs, traces)
      : null;
  const findTraces = (options: SearchOptions): Promise<OrderedTraces> => {
    if (order === 'oldest') return findOldestTraces(criteria, options);
    if (options.remote === undefined) return findLongestTraces(criteria, options);
    return findLongestRemoteTraces(criteria, baselines?.result.all ?? mergeDurations([]), options);
  };
  const request = { ...sources, traces, time, dependsOnWholeTraces: !hasOnlySpanConditions(traces) };
  const { isTruncated, ...found } = await withSourcesView(searches, request, async (options) => {
    // These searches scan sub-ranges, but the visitor must match spans against the full range.
    const fullRangeOptions: typeof options =
      visit === undefined ? options : { ...options, visit: (id, spans, rankNs) => visit(id, spans, rankNs, time) };
    const result = await findTraces(fullRangeOptions);
    return { ...result, gaps: mergeGaps(options.findRangeGaps?.(time) ?? [], result.gaps ?? []) };
  });
  return { ...found, end: { next: null, searchedToNs: null, isTruncated, gaps: found.gaps } };
}
