/** The search that the page Traces shows. */
import { useEffect } from 'preact/hooks';
import { getRetryDelayMs } from '../../shared/use-request.ts';
import { ensureSearch, search, type Search, startSearch, type Wanted } from './search.ts';

/** null: it has not begun. */
export function useSearch(wanted: Wanted): Search | null {
  const key = JSON.stringify(wanted);
  useEffect(() => ensureSearch(wanted), [key]);
  const known = search.value;
  const now = known !== null && JSON.stringify(known.wanted) === key ? known : null;
  const againMs = now === null ? null : lookAgainMs(now);
  useEffect(() => {
    if (againMs === null) return undefined;
    const timer = setInterval(() => document.hidden || startSearch(wanted), againMs);
    return () => clearInterval(timer);
  }, [now]);
  return now;
}

/** In how many ms a search should look again, because what nobody has sent yet can still come; null: it should not. */
export function lookAgainMs({ wanted, traces, end, isAsking, error, tookMs }: Search): number | null {
  const isEmpty = traces.length === 0 && end !== null && end.next === null;
  return isEmpty && !isAsking && error === null && wanted.to === null && wanted.isArchive !== true
    ? getRetryDelayMs(tookMs)
    : null;
}
