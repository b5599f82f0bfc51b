/**
 * Reads the lists of trace IDs and of values that deletions and holds take: one item on each line, or a column of a CSV
 * file. People save them from spreadsheets and tickets, so titles, quotes and empty rows are accepted. A row that could
 * be misread is an error, because skipping it would leave a person's data behind.
 */
import { extractTraceId, invalidTraceIdMessage } from '../../../otlp/trace-id.ts';
import { ConfigError, readFlagFile } from '../../../config/settings.ts';
import { splitIdentifierList } from '../../../query/language/identifier-list.ts';
import { readTextFile } from '../../files.ts';

interface Row {
  /** Counts from 1. */
  readonly line: number;
  /** Without quotes and surrounding spaces. At least one is not empty. */
  readonly cells: readonly string[];
  /** The cells that are written as `="text"`, which is how a spreadsheet marks literal text. */
  readonly literals: readonly string[];
}

class RowError extends Error {
  constructor({ line }: Pick<Row, 'line'>, problem: string) {
    super(`line ${line}: ${problem}`);
  }
}

const delimiters = [',', ';', '\t', '|'];

/** Returns distinct IDs of 32 hex digits. Throws `ConfigError`. */
export const readTraceIdFile = (path: string): string[] => readListFile('ids-file', path, parseTraceIdList);

/** Returns the distinct values of `key`. Throws `ConfigError`. */
export const readValueFile = (path: string, key: string): string[] =>
  readListFile('values-file', path, (text) => parseValueList(text, key));

function readListFile(flag: string, path: string, parse: (text: string) => readonly string[]): string[] {
  let text = '';
  // The result of `readFlagFile` is trimmed, which would shift lines and columns.
  readFlagFile(flag, path, () => (text = readTextFile(path)));
  try {
    const items = [...new Set(parse(text))];
    if (items.length === 0) throw new ConfigError(`--${flag}: ${path} lists nothing`);
    return items;
  } catch (error) {
    throw error instanceof RowError ? new ConfigError(`--${flag}: ${path}, ${error.message}`) : error;
  }
}

export function parseTraceIdList(text: string): string[] {
  const toId = (row: Row, cell: string): string => {
    // A spreadsheet marks text with an apostrophe.
    const id = extractTraceId(cell.replace(/^'(.*?)'?$/, '$1'));
    if (id === null) throw new RowError(row, `${quote(cell)} ${invalidTraceIdMessage}${getNumberAdvice(cell)}`);
    // Jaeger omits leading zeros, but any other length indicates a truncated ID or a row number.
    if (/^(?:[\da-f]{1,13}|[\da-f]{17,29})$/i.test(cell))
      throw new RowError(row, `${quote(cell)} looks truncated: give all 16 or 32 digits of the trace ID`);
    return id;
  };
  const column = findColumn(text, ['traceid', 'traceids', 'trace', 'traces']);
  const hasIdDigits = ({ cells }: Row): boolean => cells.some((cell) => /[\da-f]{12}|\dE\+\d|[\da-f]{8}-/i.test(cell));
  const unlisted = column?.titles.find(hasIdDigits);
  if (unlisted !== undefined) throw new RowError(unlisted, 'an ID precedes the header: move the header to the top');
  if (column !== null) return column.items.map(([row, cell]) => toId(row, cell));
  const rows = splitRows(text, delimiters.join(''));
  // Rows before the first one with anything like an ID are titles.
  return rows.slice(Math.max(0, rows.findIndex(hasIdDigits))).flatMap((row) => {
    const words = row.cells.flatMap((cell) => cell.split(/\s+/)).filter((word) => word !== '');
    // Another column could hold span IDs, which are valid as short trace IDs.
    if (words.length > 1 && !words.every((word) => word.length >= 32 && extractTraceId(word) !== null))
      throw new RowError(row, 'it has more than a trace ID: add a header row, and name the column of the IDs trace_id');
    return words.map((word) => toId(row, word));
  });
}

export function parseValueList(text: string, key: string): string[] {
  const column = findColumn(text, [normalizeName(key), normalizeName(key.slice(key.lastIndexOf('.') + 1))]);
  // In a table of orders, `id` is the ID of the order.
  if (
    column?.name === 'id' &&
    normalizeName(key) !== 'id' &&
    column.header.cells.filter((cell) => cell !== '').length > 1
  )
    throw new RowError(column.header, `the column "id" may hold other IDs: rename the right column to ${key}`);
  const items =
    column?.items ??
    splitRows(text, ',;\t').map((row): Item => {
      const [cell = '', extra] = row.cells.filter((candidate) => candidate !== '');
      if (extra === undefined) return [row, cell];
      throw new RowError(
        row,
        `it has several values: put each on its own line, or add a header row that names a column ${key}. Quote a value that contains a comma or a semicolon`,
      );
    });
  const [unlisted] =
    column?.titles.filter(
      ({ cells }) =>
        cells.some((cell) => /^\S*[\d@]\S*$/.test(cell)) && cells.filter((cell) => cell !== '').length === 1,
    ) ?? [];
  if (unlisted !== undefined) throw new RowError(unlisted, 'a value precedes the header: move the header to the top');
  return items.map(([row, cell]) => {
    if (row.literals.includes(cell) && splitIdentifierList(cell) !== null) return cell;
    const advice = getNumberAdvice(cell);
    if (advice !== '') throw new RowError(row, `${quote(cell)} looks like a reformatted number${advice}`);
    // Applications record these for everyone who has no value.
    if (/^(?:null|nil|none|nan|undefined|#?n\/a|#\w+[!?]|\(not set\)|-)$/i.test(cell))
      throw new RowError(row, `${quote(cell)} stands for a missing value: remove the row, or delete it with --where`);
    if (/^"(?!.*"$)/.test(cell)) throw new RowError(row, 'a quote is not closed: close it or remove it');
    if (/^(?:[-*\u2022]|\d+[.)])\s|\s#\s|^\[.+\]$/.test(cell) || cell.startsWith(`${key}=`))
      throw new RowError(
        row,
        `${quote(cell)} has a bullet, a comment, brackets or the key: leave only the value, or delete it with --where`,
      );
    if (splitIdentifierList(cell) !== null)
      throw new RowError(
        row,
        `${quote(cell)} looks like a list: put each value on its own line. If it is one value, write it as =${quote(cell)}`,
      );
    if (cell.startsWith("'"))
      throw new RowError(row, `${quote(cell)} starts with an apostrophe: remove it, or delete the value with --where`);
    return cell;
  });
}

const quote = (cell: string): string => JSON.stringify(cell.slice(0, 64));

/** Returns '' unless the cell has an exponent, thousands separators or a fraction of zero. */
const getNumberAdvice = (cell: string): string =>
  /^\d(?:[.,]\d+)?E\+\d+$|^\d{1,3}(?:[,'\u2019 \u00a0\u202f]\d{3})+(?:[.,]\d+)?$|^\d+[.,]0+$/i.test(cell)
    ? ': format the column as text, and enter its values again'
    : '';

const normalizeName = (name: string): string => name.toLowerCase().replaceAll(/[^\p{L}\p{N}]/gu, '');

type Item = readonly [Row, string];

interface Column {
  readonly header: Row;
  /** The result of `normalizeName`. */
  readonly name: string;
  readonly titles: readonly Row[];
  readonly items: Item[];
}

/**
 * Returns the cells below the first header that has one of `names`, in order of preference, and the rows above that
 * header. Returns null if there is no such header.
 */
function findColumn(text: string, names: readonly string[]): Column | null {
  const findPosition = ({ cells }: Row): number | undefined =>
    names.map((name) => cells.map(normalizeName).indexOf(name)).find((position) => position >= 0);
  const header = splitRows(text, delimiters.join('')).find((row) => findPosition(row) !== undefined);
  if (header === undefined) return null;
  const headerText = text.split(/\r\n?|\n/)[header.line - 1] ?? '';
  // A list with one column must not hide a second value behind any common delimiter.
  const delimiter = delimiters.find((candidate) => headerText.replaceAll(/"[^"]*"/g, '').includes(candidate)) ?? ',;\t';
  const rows = splitRows(text, delimiter);
  const { cells: columns = [] } = rows.find(({ line }) => line === header.line) ?? {};
  const position = findPosition({ ...header, cells: columns });
  if (position === undefined) throw new RowError(header, 'the header has different delimiters: use only commas');
  const name = normalizeName(columns[position] ?? '');
  if (columns.filter((column) => normalizeName(column) === name).length > 1)
    throw new RowError(header, `several columns are named ${quote(columns[position] ?? '')}: remove all but one`);
  const items = rows
    // Concatenated files repeat the header.
    .filter(({ line, cells }) => line > header.line && cells.join() !== columns.join())
    .map((row): Item => {
      if (row.cells.findLastIndex((cell) => cell !== '') >= columns.length)
        throw new RowError(row, 'it has more columns than the header: quote a value that contains the delimiter');
      const cell = row.cells[position] ?? '';
      if (cell === '')
        throw new RowError(row, `the column ${quote(columns[position] ?? '')} is empty: fill it in, or remove the row`);
      return [row, cell];
    });
  return { header, name, titles: rows.filter(({ line }) => line < header.line), items };
}

/** Splits CSV (RFC 4180) at any character of `separators`. Omits empty rows, comments and Excel's `sep=` line. */
function splitRows(text: string, separators: string): Row[] {
  const cellPattern = new RegExp(
    String.raw` *(?:(?<marker>=)?"(?<quoted>(?:[^"]|"")*)" *(?=[${separators}\r\n]|$)|(?<plain>[^${separators}\r\n]*))(?<end>\r\n?|[^]|$)`,
    'y',
  );
  const skippedPattern = /(?:#(?: [^\r\n]*)?|sep=.)(?:\r\n?|\n|$)/y;
  const rows: Row[] = [];
  for (let offset = 0, line = 1; offset < text.length;) {
    const start = offset;
    const cells: string[] = [];
    const literals: string[] = [];
    skippedPattern.lastIndex = offset;
    if (skippedPattern.test(text)) offset = skippedPattern.lastIndex;
    else
      for (let hasMore = true; hasMore;) {
        cellPattern.lastIndex = offset;
        const { marker, quoted, plain = '', end = '' } = cellPattern.exec(text)?.groups ?? {};
        offset = cellPattern.lastIndex;
        const cell = quoted?.replaceAll('""', '"') ?? plain;
        cells.push(cell.replaceAll(/^[\s\p{Cf}]+|[\s\p{Cf}]+$/gu, '').replace(/^\u201c(.*)\u201d$/, '$1'));
        if (marker !== undefined) literals.push(cell);
        hasMore = end !== '' && separators.includes(end);
      }
    if (cells.some((cell) => cell !== '')) rows.push({ line, cells, literals });
    line += text.slice(start, offset).match(/\r\n?|\n/g)?.length ?? 0;
  }
  return rows;
}
