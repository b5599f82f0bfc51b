/**
 * Parses and formats the `Quorate-Partial` header, which lists why a response is incomplete. Each item is a keyword or,
 * on a gateway, the name of a cell that did not respond. A cell whose name is also a keyword appears twice, as in
 * `archive, cell:archive`.
 */

const keywords = new Set(['page', 'expired', 'archive', 'search', 'limit', 'sample', 'time']);

/** Cell names cannot contain a colon. */
const cellPrefix = 'cell:';

interface HeaderReader {
  get(name: string): string | null;
}

/** Returns the header's items. For a cell that appears twice, only the item with the prefix is returned. */
export function listPartialReasons(headers: HeaderReader): string[] {
  const items = (headers.get('quorate-partial') ?? '').split(/\s*,\s*/).filter((item) => item !== '');
  return items.filter((item, i) => items[i + 1] !== cellPrefix + item);
}

/** Returns the header items for a cell that did not respond. */
export const toMissingCellReasons = (name: string): string[] =>
  keywords.has(name) ? [name, cellPrefix + name] : [name];

export const listMissingCells = (headers: HeaderReader): string[] =>
  listPartialReasons(headers)
    .filter((reason) => !keywords.has(reason))
    .map((reason) => reason.replace(cellPrefix, ''));
