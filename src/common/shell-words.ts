/** Quotes text for a POSIX shell, unless it is a single word as it is. */
export const quoteForShell = (text: string): string =>
  /^[\w./:@+=,%-]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`;
