/** The `Quorate-Partial` header lists keywords, and on a gateway also the names of the cells that did not respond. */
const keywords = new Set(['page', 'expired', 'archive', 'search', 'limit', 'sample', 'time']);

/** Cell names cannot contain a colon. */
const cellPrefix = 'cell:';

interface HeaderReader {
  get(name: string): string | null;
}

/** Returns the header's items. A keyword is included only if it is not just the name of a missing cell. */
export function listPartialReasons(headers: HeaderReader): string[] {
  const items = (headers.get('quorate-partial') ?? '').split(/\s*,\s*/).filter((item) => item !== '');
  return items.filter((item, i) => items[i + 1] !== cellPrefix + item);
}

/** Returns the header items for a missing cell. A name that is also a keyword is repeated in an unambiguous form. */
export const toMissingCellReasons = (name: string): string[] =>
  keywords.has(name) ? [name, cellPrefix + name] : [name];

export const listMissingCells = (headers: HeaderReader): string[] =>
  listPartialReasons(headers)
    .filter((reason) => !keywords.has(reason))
    .map((reason) => reason.replace(cellPrefix, ''));
