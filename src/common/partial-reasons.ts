/** The `Quorate-Partial` header lists keywords, and on a gateway also the names of the cells that did not respond. */
const keywords = new Set(['page', 'expired', 'archive', 'search', 'limit', 'sample', 'time']);

export const listMissingCells = (headers: { get(name: string): string | null }): string[] =>
  (headers.get('quorate-partial') ?? '').split(/\s*,\s*/).filter((reason) => reason !== '' && !keywords.has(reason));
