/** Plain columns for terminals. */
import { columnsOf } from './terminal-text.ts';

/** Rows under a header, with two spaces between columns. A column with only numbers is right-aligned. */
export function formatTable(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = header.map((title, column) =>
    Math.max(title.length, ...rows.map((row) => columnsOf(row[column] ?? ''))),
  );
  const numeric = header.map((_, column) =>
    rows.every((row) => /^(-|<?[\d.]+( (%|[mµn]?s))?)$/.test(row[column] ?? '')),
  );
  const line = (cells: readonly string[]): string =>
    cells
      .map((cell, column) => {
        const width = widths[column] ?? 0;
        const pad = ' '.repeat(width - columnsOf(cell));
        return numeric[column] === true ? pad + cell : cell + pad;
      })
      .join('  ')
      .trimEnd();
  return [header, ...rows].map(line).join('\n');
}
