/** A hook that runs the search of the traces view. */
import { useEffect } from 'preact/hooks';
import { getRetryDelayMs } from '../../shared/use-request.ts';
import { ensureSearch, currentSearch, type SearchState, startSearch, type SearchCriteria } from './search.ts';

/** Returns null until the search for these criteria has started. */
export function useSearch(criteria: SearchCriteria): SearchState | null {
  const key = JSON.stringify(criteria);
  useEffect(() => ensureSearch(criteria), [key]);
  const latest = currentSearch.value;
  const search = latest !== null && JSON.stringify(latest.criteria) === key ? latest : null;
  const pollMs = search === null ? null : getSearchPollMs(search);
  useEffect(() => {
    if (pollMs === null) return undefined;
    const timer = setInterval(() => document.hidden || startSearch(criteria), pollMs);
    return () => clearInterval(timer);
  }, [search]);
  return search;
}

/** An empty, open-ended search is repeated, because matching traces may still arrive. Returns the delay, or null. */
export function getSearchPollMs({ criteria, traces, end, isLoading, error, elapsedMs }: SearchState): number | null {
  const isEmpty = traces.length === 0 && end !== null && end.next === null;
  return isEmpty && !isLoading && error === null && criteria.to === null && criteria.includesArchive !== true
    ? getRetryDelayMs(elapsedMs)
    : null;
}
