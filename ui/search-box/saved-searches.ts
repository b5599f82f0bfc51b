/** Searches kept in local storage: recent ones that returned results, and those that the user has named. */
import { signal } from '@preact/signals';
import { proxyPath } from '../proxy-path.ts';

export interface SavedSearch {
  readonly q: string;
  /** Null for a recent search, which newer ones eventually evict. */
  readonly name: string | null;
}

/** Includes the proxy path, because clusters behind one proxy share the browser's storage. */
const storageKey = `quorate-searches${proxyPath}`;
const maxRecentSearches = 8;

/** Named searches first, then the most recent. */
export const savedSearches = signal<readonly SavedSearch[]>(loadSearches());
/** Only typed queries are recorded. Queries from links would flood the history. */
let lastTypedQuery: string | null = null;

export const recordTypedQuery = (q: string): void => void (lastTypedQuery = q);
export function recordSuccessfulSearch(q: string): void {
  if (q === lastTypedQuery && q !== '') storeSearches(withSearch(savedSearches.peek(), { q, name: null }));
}
export const nameSearch = (q: string, name: string): void =>
  storeSearches(withSearch(savedSearches.peek(), { q, name }));
export const removeSearch = (q: string): void => storeSearches(savedSearches.peek().filter((search) => search.q !== q));

/** Moves the search to the front of its group. An existing search keeps its name. */
export function withSearch(list: readonly SavedSearch[], { q, name }: SavedSearch): SavedSearch[] {
  const existing = list.find((search) => search.q === q);
  const next = [{ q, name: name ?? existing?.name ?? null }, ...list.filter((search) => search !== existing)];
  const isNamed = (search: SavedSearch): boolean => search.name !== null;
  return [...next.filter(isNamed), ...next.filter((search) => !isNamed(search)).slice(0, maxRecentSearches)];
}

function loadSearches(): readonly SavedSearch[] {
  try {
    const stored: unknown = JSON.parse(localStorage.getItem(storageKey) ?? '[]');
    return Array.isArray(stored) ? (stored as readonly SavedSearch[]).filter(({ q }) => typeof q === 'string') : [];
  } catch {
    return [];
  }
}

function storeSearches(list: readonly SavedSearch[]): void {
  savedSearches.value = list;
  try {
    localStorage.setItem(storageKey, JSON.stringify(list));
  } catch {
    // Storage is unavailable, so the searches last only until the page is reloaded.
  }
}
