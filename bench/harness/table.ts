/** How figures are printed, alone and in columns. */
import type { Spread } from './statistics.ts';

/** Formats rows as columns of text. The first column and column `prose` are left-aligned, the others right. */
export function table(head: readonly string[], rows: readonly (readonly string[])[], prose = -1): string[] {
  const all = [head, ...rows];
  const widths = head.map((_, column) => Math.max(...all.map((row) => row[column]?.length ?? 0)));
  return all.map((row) =>
    row
      .map((cell, n) => (n === 0 || n === prose ? cell.padEnd(widths[n] ?? 0) : cell.padStart(widths[n] ?? 0)))
      .join('   ')
      .trimEnd(),
  );
}

/** At least three digits, and no decimals from 100 on. */
export function figure(value: number): string {
  if (!Number.isFinite(value)) return '-';
  const digits = Math.abs(value) >= 100 ? 0 : Math.abs(value) >= 10 ? 1 : 2;
  return value.toLocaleString('en', { minimumFractionDigits: digits, maximumFractionDigits: digits });
}

/** Formats a spread as `median (min..max)`. */
export const formatSpread = ({ median, min, max }: Spread): string =>
  `${figure(median)} (${figure(min)}..${figure(max)})`;

export const formatVerdict = (meetsTarget: boolean): string => (meetsTarget ? 'holds' : 'MISSED');
