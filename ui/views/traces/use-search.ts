/** Hooks that run the search of the traces view. */
import { useEffect, useLayoutEffect } from 'preact/hooks';
import { getRetryDelayMs } from '../../shared/use-request.ts';
import {
  cancelLongPage,
  ensureSearch,
  currentSearch,
  type SearchState,
  startSearch,
  type SearchCriteria,
} from './search.ts';
import type { ListVisit } from './use-list-position.ts';

/** Returns null until the search for these criteria has started. */
export function useSearch(criteria: SearchCriteria, visit: ListVisit): SearchState | null {
  const key = JSON.stringify(criteria);
  const latestSearch = currentSearch.value;
  // A layout effect sends the request without waiting for the first paint. It also restarts a cleared search.
  useLayoutEffect(() => ensureSearch(criteria, visit.start), [visit, latestSearch === null]);
  useEffect(() => cancelLongPage, []);
  return latestSearch !== null && JSON.stringify(latestSearch.criteria) === key ? latestSearch : null;
}

/** Polling is paused during a count, because new results would restart it. */
export function useSearchPolling(search: SearchState | null, isPaused: boolean): void {
  useEffect(() => {
    const pollIntervalMs = search === null || isPaused ? null : getSearchPollMs(search);
    if (search === null || pollIntervalMs === null) return undefined;
    const timer = setInterval(() => document.hidden || startSearch(search.criteria), pollIntervalMs);
    return () => clearInterval(timer);
  }, [search, isPaused]);
}

/**
 * Returns the delay before the search is repeated, or null if it is not. Only an empty, open-ended search is repeated,
 * because matching traces may still arrive.
 */
export function getSearchPollMs({
  criteria,
  traces,
  trailer,
  isLoading,
  error,
  elapsedMs,
}: SearchState): number | null {
  const isEmpty = traces.length === 0 && trailer !== null && (trailer.next === null || trailer.isArchiveNext === true);
  return isEmpty && !isLoading && error === null && criteria.to === null && trailer.includesArchive !== true
    ? getRetryDelayMs(elapsedMs)
    : null;
}
