/** The `Quorate-Partial` header lists keywords, and on a gateway also the names of the cells that did not respond. */
const keywords = new Set(['page', 'expired', 'archive', 'search', 'limit', 'sample', 'time']);

/** Cell names cannot contain a colon. */
const cellPrefix = 'cell:';

interface HeaderReader {
  get(name: string): string | null;
}

export const listPartialReasons = (headers: HeaderReader): string[] =>
  (headers.get('quorate-partial') ?? '').split(/\s*,\s*/).filter((reason) => reason !== '');

/** Returns the header items for a missing cell. A name that is also a keyword is repeated in an unambiguous form. */
export const toMissingCellReasons = (name: string): string[] =>
  keywords.has(name) ? [name, cellPrefix + name] : [name];

export const listMissingCells = (headers: HeaderReader): string[] =>
  listPartialReasons(headers)
    .filter((reason) => !keywords.has(reason))
    .map((reason) => reason.replace(cellPrefix, ''));
