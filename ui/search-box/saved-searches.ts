/** Searches kept in the browser: recent ones that returned results, and those that the user has named. */
import { computed } from '@preact/signals';
import { createStorageSlot } from '../storage.ts';
import { formatUrl } from '../router.ts';

export interface SavedSearch {
  /** The query text. */
  readonly q: string;
  /** Null for a recent search, which newer ones eventually evict. */
  readonly name: string | null;
  /** The other URL parameters of a named search, such as its time range. Absent if it has none. */
  readonly parameters?: Readonly<Record<string, string>>;
}

const namedSlot = createStorageSlot<readonly SavedSearch[]>('searches', 'user');
const recentSlot = createStorageSlot<readonly SavedSearch[]>('searches', 'session');
const maxRecentSearches = 8;

/** Named searches come first, followed by recent searches, newest first. */
export const savedSearches = computed(loadSearches);
/** Only typed queries are recorded. Queries from links would flood the history. */
let lastTypedQuery: string | null = null;

export const recordTypedQuery = (q: string): void => void (lastTypedQuery = q);
export function recordSuccessfulSearch(q: string): void {
  if (q === lastTypedQuery && q !== '') updateSearches((searches) => withSearch(searches, { q, name: null }));
}
export const saveSearch = (search: SavedSearch): void => updateSearches((searches) => withSearch(searches, search));
export const removeSearch = (search: SavedSearch): void =>
  updateSearches((searches) => searches.filter((other) => !isSameSearch(other, search)));
export const clearRecentSearches = (): void => recentSlot.write([]);

export const buildSearchLink = ({ q, parameters }: SavedSearch): string =>
  formatUrl({ path: '/ui/', parameters: { ...(q !== '' && { q }), ...parameters } });
export const isSameSearch = (a: SavedSearch, b: SavedSearch): boolean => buildSearchLink(a) === buildSearchLink(b);

const isNamed = (search: SavedSearch): boolean => search.name !== null;

/**
 * Adds the search, or moves it to the front of the named or recent searches. An existing search keeps its name unless a
 * new name is given.
 */
export function withSearch(searches: readonly SavedSearch[], added: SavedSearch): SavedSearch[] {
  const existingSearch = searches.find((search) => isSameSearch(search, added));
  const reorderedSearches = [
    { ...added, name: added.name ?? existingSearch?.name ?? null },
    ...searches.filter((search) => search !== existingSearch),
  ];
  return [
    ...reorderedSearches.filter(isNamed),
    ...reorderedSearches.filter((search) => !isNamed(search)).slice(0, maxRecentSearches),
  ];
}

const parseSearches = (stored: unknown): readonly SavedSearch[] =>
  Array.isArray(stored) ? (stored as readonly SavedSearch[]).filter((search) => typeof search?.q === 'string') : [];

function loadSearches(): readonly SavedSearch[] {
  // 1.2.0 stored the recent searches of all identities among the named ones.
  return [...parseSearches(namedSlot.read()).filter(isNamed), ...parseSearches(recentSlot.read())];
}

/** Starts from the stored searches, because another tab may have changed them. */
function updateSearches(update: (searches: readonly SavedSearch[]) => readonly SavedSearch[]): void {
  const searches = update(loadSearches());
  namedSlot.write(searches.filter(isNamed));
  recentSlot.write(searches.filter((search) => !isNamed(search)));
}
