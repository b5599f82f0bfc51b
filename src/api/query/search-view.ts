/** Runs the searches whose pages share no snapshot, on the sources that their time range needs. */
import type { Gap } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import type { SearchOptions } from '../../query/search/search.ts';
import { readFromSources, type SourceRequest } from '../../service/read-sources.ts';
import type { SearchCriteria } from '../../service/searches.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import type { Consistency, Freshness } from '../../service/views/consistency.ts';

export type SearchViews = Pick<
  TraceReadApi['searches'],
  'withSearchView' | 'withArchiveSearchView' | 'findArchivedGaps'
>;

export interface SearchViewRequest extends SearchCriteria, SourceRequest {
  readonly consistency?: Consistency | null;
  /** Required inside a long query, because a search of the archive needs its own permit and snapshot. */
  readonly clientSearches?: SearchViews;
}

/** `read` must add the gaps of `view.findRangeGaps` to its result. It can be called twice. */
export function withSourcesView<Result extends { readonly gaps: readonly Gap[] }>(
  searches: SearchViews,
  {
    consistency = null,
    clientSearches = searches,
    archive,
    dependsOnWholeTraces = false,
    ...criteria
  }: SearchViewRequest,
  read: (view: SearchOptions) => Promise<Result>,
): Promise<Result & Freshness> {
  return readFromSources(searches, { archive, time: criteria.time, dependsOnWholeTraces }, (includesArchive) =>
    includesArchive
      ? clientSearches.withArchiveSearchView(criteria, consistency, read)
      : searches.withSearchView(limits.searchStreamMs, consistency, read),
  );
}
