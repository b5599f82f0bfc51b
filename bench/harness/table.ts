/** Formats numbers and text tables for benchmark reports. */
import { type RoundStats, median, summarizeRounds } from './statistics.ts';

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

/** Formats a table with one row per item. `columns` maps each heading to the function that formats its cells. */
export function formatColumns<T>(
  items: readonly T[],
  columns: Readonly<Record<string, (item: T) => string>>,
): string[] {
  const rows = items.map((item) => Object.values(columns).map((formatCell) => formatCell(item)));
  return formatTable(Object.keys(columns), rows);
}

/** Formats with two decimals below 10, one below 100, and none otherwise. */
export function formatFigure(value: number): string {
  if (!Number.isFinite(value)) return '-';
  const digits = Math.abs(value) >= 100 ? 0 : Math.abs(value) >= 10 ? 1 : 2;
  return value.toLocaleString('en', { minimumFractionDigits: digits, maximumFractionDigits: digits });
}

export const formatRatio = (ratio: number): string => (ratio < 1 ? ratio.toFixed(3) : formatFigure(ratio));

export const formatRange = ({ min, max }: RoundStats): string => `${formatFigure(min)}..${formatFigure(max)}`;

/** Formats as `median (min..max)`. */
export const formatRoundStats = (stats: RoundStats): string => `${formatFigure(stats.median)} (${formatRange(stats)})`;

export const formatRounds = (rounds: readonly number[]): string => formatRoundStats(summarizeRounds(rounds));
export const formatMedian = (rounds: readonly number[]): string => formatFigure(median(rounds));

export const formatVerdict = (meetsTarget: boolean): string => (meetsTarget ? 'met' : 'MISSED');
