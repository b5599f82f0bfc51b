/** Formats CSV as in RFC 4180. */

/** Null is an empty cell. */
export type CsvCell = string | number | bigint | null;

export const formatCsv = (rows: readonly (readonly CsvCell[])[]): string =>
  rows.map((row) => `${row.map(escapeCsvCell).join(',')}\r\n`).join('');

/** Prevents CSV injection: spreadsheets would evaluate text that starts like a formula. */
function escapeCsvCell(value: CsvCell): string {
  if (typeof value !== 'string') return String(value ?? '');
  const text = /^[=+\-@\t\r]/.test(value) ? `'${value}` : value;
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
