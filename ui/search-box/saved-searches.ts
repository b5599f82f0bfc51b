/** Searches kept in local storage: recent ones that returned results, and those that the user has named. */
import { signal } from '@preact/signals';
import { proxyPath } from '../proxy-path.ts';

export interface SavedSearch {
  /** The query text. */
  readonly q: string;
  /** Null for a recent search, which newer ones eventually evict. */
  readonly name: string | null;
}

/** Includes the proxy path, because clusters behind one proxy share the browser's storage. */
const storageKey = `quorate-searches${proxyPath}`;
const maxRecentSearches = 8;

/** Named searches come first, followed by recent searches, newest first. */
export const savedSearches = signal<readonly SavedSearch[]>(loadSearches() ?? []);
/** Only typed queries are recorded. Queries from links would flood the history. */
let lastTypedQuery: string | null = null;

export const recordTypedQuery = (q: string): void => void (lastTypedQuery = q);
export function recordSuccessfulSearch(q: string): void {
  if (q === lastTypedQuery && q !== '') updateSearches((searches) => withSearch(searches, { q, name: null }));
}
export const saveNamedSearch = (q: string, name: string): void =>
  updateSearches((searches) => withSearch(searches, { q, name }));
export const removeSearch = (q: string): void =>
  updateSearches((searches) => searches.filter((search) => search.q !== q));
export const clearRecentSearches = (): void => updateSearches((searches) => searches.filter(isNamed));

const isNamed = (search: SavedSearch): boolean => search.name !== null;

/**
 * Adds the search, or moves it to the front of the named or recent searches. An existing search keeps its name unless a
 * new name is given.
 */
export function withSearch(searches: readonly SavedSearch[], { q, name }: SavedSearch): SavedSearch[] {
  const existingSearch = searches.find((search) => search.q === q);
  const reorderedSearches = [
    { q, name: name ?? existingSearch?.name ?? null },
    ...searches.filter((search) => search !== existingSearch),
  ];
  return [
    ...reorderedSearches.filter(isNamed),
    ...reorderedSearches.filter((search) => !isNamed(search)).slice(0, maxRecentSearches),
  ];
}

/** Returns null if storage is unavailable or unreadable. */
function loadSearches(): readonly SavedSearch[] | null {
  try {
    const storedSearches: unknown = JSON.parse(localStorage.getItem(storageKey) ?? '[]');
    return Array.isArray(storedSearches)
      ? (storedSearches as readonly SavedSearch[]).filter(({ q }) => typeof q === 'string')
      : [];
  } catch {
    return null;
  }
}

/** Starts from the stored searches, because another tab may have changed them. */
function updateSearches(update: (searches: readonly SavedSearch[]) => readonly SavedSearch[]): void {
  const searches = update(loadSearches() ?? savedSearches.peek());
  savedSearches.value = searches;
  try {
    localStorage.setItem(storageKey, JSON.stringify(searches));
  } catch {
    // Storage is unavailable, so the searches last only until the page is reloaded.
  }
}
