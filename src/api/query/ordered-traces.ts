/** Finds the longest or the oldest traces in a time range. Each page ranks the traces that are stored when it is read. */
import { mergeGaps } from '../../common/gaps.ts';
import { nsPerMs } from '../../common/units.ts';
import { hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import { findLongestRemoteTraces, findLongestTraces } from '../../query/search/longest-traces.ts';
import { findOldestTraces } from '../../query/search/oldest-traces.ts';
import type { OrderedTraces, ScorePosition } from '../../query/search/scored-traces.ts';
import type { SearchOptions } from '../../query/search/search.ts';
import { decodeOrderToken, encodeOrderToken } from '../../service/page-token.ts';
import { expectsArchive } from '../../service/read-sources.ts';
import type { Freshness } from '../../service/views/consistency.ts';
import type { SearchCriteria, SearchPageEnd, SearchPageRequest } from '../../service/searches.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { type SearchViewRequest, withSourcesView } from './search-view.ts';
import { mergeDurations } from '../../common/duration-histogram.ts';

type Order = 'longest' | 'oldest';
type Sources = Omit<SearchViewRequest, keyof SearchCriteria>;
type OrderedPage = Pick<OrderedTraces, 'traces'> & { readonly end: SearchPageEnd } & Freshness;

/** A truncated page has no cursor, because the traces that it lacks may precede its last one. */
export async function readOrderedPage(
  order: Order,
  { after: token, ...request }: SearchPageRequest,
  reads: TraceReadApi,
  sources: Sources,
): Promise<OrderedPage> {
  const { query, limit } = request;
  const continuation = token === null ? null : decodeOrderToken(query, order, token);
  const time = continuation?.time ?? request.time;
  // One extra trace shows whether there is another page.
  const page = await findOrderedTraces(
    order,
    { ...request, time, limit: limit + 1 },
    reads,
    sources,
    continuation?.after,
  );
  const after = page.traces.length > limit && !page.end.isTruncated ? page.traces[limit - 1] : undefined;
  const next = after === undefined ? null : encodeOrderToken(query, order, { time, after });
  return { ...page, traces: page.traces.slice(0, limit), end: { ...page.end, next } };
}

/** Returns the first `limit` traces, without a cursor. */
export async function findOrderedTraces(
  order: Order,
  { query: { traces }, time, limit, visit }: Omit<SearchPageRequest, 'after'>,
  { searches, statistics }: TraceReadApi,
  sources: Sources,
  after?: ScorePosition,
): Promise<OrderedPage> {
  const criteria = { traces, time, limit, after };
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
