/** Formats CSV as in RFC 4180. */

/** Null is an empty cell. */
export type CsvCell = string | number | bigint | null;

export const formatCsv = (rows: readonly (readonly CsvCell[])[]): string =>
  rows.map((row) => `${row.map(escapeCsvCell).join(',')}\r\n`).join('');

/** Excel needs it to read a file as UTF-8. */
export const byteOrderMark = '\uFEFF';

/** Includes the full-width signs, which spreadsheets accept in some locales. */
const formulaPattern = /^(?:[\t\r\n]|\s*[=+\-@\uFF1D\uFF0B\uFF0D\uFF20])/;
const negativeNumberPattern = /^-(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?$/i;

/** Prevents CSV injection: spreadsheets would evaluate text that starts like a formula. A negative number is none. */
function escapeCsvCell(value: CsvCell): string {
  if (typeof value !== 'string') return String(value ?? '');
  const text = formulaPattern.test(value) && !negativeNumberPattern.test(value) ? `'${value}` : value;
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
