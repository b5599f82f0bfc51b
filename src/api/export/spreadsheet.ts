/** Streams the rows of an export as an xlsx file with one sheet. No cell is ever a formula. */
import { writeXlsxStream } from 'hucre/xlsx';
import type { SheetRow, TableColumn } from '../../query/export/table-encoder.ts';

const minColumnWidth = 18;

/** xlsx reads `_x0041_` as an escape, and XML forbids the last two code points of the first plane. */
const escapeText = (text: string): string =>
  text.replaceAll(/_(?=x[\dA-F]{4})|[\uFFFE\uFFFF]/gi, (character) => {
    const code = character.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0');
    return `_x${code}_`;
  });

/** `texts` are those of `EncodedRows`, starting with the header. */
export function writeSpreadsheet(
  texts: AsyncIterable<string>,
  columns: readonly TableColumn[],
  timeZone: string,
): AsyncIterable<Uint8Array> {
  // A date cell has no zone, so its format names it.
  const timeFormat = `yyyy-mm-dd hh:mm:ss.000 "${timeZone}"`;
  const toCell = (value: SheetRow[number], column: number) => {
    if (typeof value === 'string') return escapeText(value);
    // oxlint-disable-next-line no-restricted-globals -- It converts a time, and does not read the clock.
    return typeof value === 'number' && columns[column]?.kind === 'time' ? new Date(value) : value;
  };
  async function* listRows() {
    for await (const text of texts)
      for (const line of text.split('\n')) if (line !== '') yield (JSON.parse(line) as SheetRow).map(toCell);
  }
  return writeXlsxStream(listRows(), {
    name: 'Export',
    freezePane: { rows: 1 },
    columns: columns.map(({ kind }) =>
      kind === 'time' ? { numFmt: timeFormat, width: timeFormat.length } : { width: minColumnWidth },
    ),
  });
}
