/** Formats numbers and text tables for benchmark reports. */
import type { RoundStats } from './statistics.ts';

/**
 * Formats rows as aligned columns. The first column and `textColumn` are left-aligned, and the others right-aligned.
 */
export function formatTable(
  header: readonly string[],
  rows: readonly (readonly string[])[],
  textColumn = -1,
): string[] {
  const allRows = [header, ...rows];
  const widths = header.map((_, column) => Math.max(...allRows.map((row) => row[column]?.length ?? 0)));
  return allRows.map((row) =>
    row
      .map((cell, n) => (n === 0 || n === textColumn ? cell.padEnd(widths[n] ?? 0) : cell.padStart(widths[n] ?? 0)))
      .join('   ')
      .trimEnd(),
  );
}

/** Formats with two decimals below 10, one below 100, and none otherwise. */
export function formatFigure(value: number): string {
  if (!Number.isFinite(value)) return '-';
  const digits = Math.abs(value) >= 100 ? 0 : Math.abs(value) >= 10 ? 1 : 2;
  return value.toLocaleString('en', { minimumFractionDigits: digits, maximumFractionDigits: digits });
}

/** Formats as `median (min..max)`. */
export const formatRoundStats = ({ median, min, max }: RoundStats): string =>
  `${formatFigure(median)} (${formatFigure(min)}..${formatFigure(max)})`;

export const formatVerdict = (meetsTarget: boolean): string => (meetsTarget ? 'met' : 'MISSED');
