/** Formats plain-text tables. */
import { getDisplayWidth } from './terminal-text.ts';

/** Separates columns with two spaces, and right-aligns those that contain only numbers. */
export function formatTable(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = header.map((title, column) =>
    rows.reduce((width, row) => Math.max(width, getDisplayWidth(row[column] ?? '')), title.length),
  );
  const isNumericByColumn = header.map((_, column) =>
    rows.every((row) => /^(-|<?[\d.]+(%| [mµn]?s)?)$/.test(row[column] ?? '')),
  );
  const formatRow = (cells: readonly string[]): string =>
    cells
      .map((cell, column) => {
        const width = widths[column] ?? 0;
        const padding = ' '.repeat(width - getDisplayWidth(cell));
        return isNumericByColumn[column] === true ? padding + cell : cell + padding;
      })
      .join('  ')
      .trimEnd();
  return [header, ...rows].map(formatRow).join('\n');
}
