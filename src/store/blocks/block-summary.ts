/**
 * What a block says of itself, so that a search can skip it (rule S1): which services, operations and attribute names
 * it has, how long their spans took, when they started, and a filter of its attributes. Must always hold:
 *
 *   if any span of the block meets a condition, its summary answers "maybe"
 *
 * A summary depends only on the spans of the block, in the order of its frames, and on the block time. It has two sections
 * in the directory of the block. A block of one frame has none: each node makes its summary when it needs one.
 */
import type { Codec } from '../../platform/codec.ts';
import { sectionTags } from './block-format.ts';
import { CorruptionError, UnsupportedFormatError } from '../storage-errors.ts';
import { formatLevelOfRollups } from '../../raft/format-level.ts';
import { getUint64, setUint64, toDataView } from '../record.ts';
import { ByteWriter, type StringColumn, VarintReader } from '../varint.ts';
import { BlockRollups } from './block-rows.ts';
import { checkRowColumns, readRowColumns, type RowColumns } from './row-columns.ts';
import { readSeries, type SeriesColumns, type CountedSeries } from './series-columns.ts';
import { type Labels, labelsIn, labelBits } from './series-labels.ts';
import { filterShards } from './value-filter.ts';
import { PairTable } from './pair-table.ts';

export { longestNs } from './series-columns.ts';
export { labelBits, type Labels } from './series-labels.ts';

/** Spans that start in this time before or after the block time are near. Others have a wrong clock, or were delayed. */
export const nearMs = { before: 600_000, after: 60_000 } as const;

/** Flags of an attribute name: the bits of `valueTypes`, and this one. */
export const manyValues = 0x80;

/** ms since the Unix epoch, both ends included. None if `min > max`. */
export interface TimeRange {
  readonly min: number;
  readonly max: number;
}
export const noTime: TimeRange = { min: Infinity, max: -Infinity };

/** A range as two numbers to store. No time is stored as the range from 1 to 0. */
export const endsOf = ({ min, max }: TimeRange): [number, number] => (min > max ? [1, 0] : [min, max]);
export const rangeOf = (min: number, max: number): TimeRange => (min > max ? noTime : { min, max });

/** What a summary says, except for the filter. */
export interface SummaryColumns extends SeriesColumns {
  /** When its spans start: those near the block time, and all others. */
  readonly near: TimeRange;
  readonly far: TimeRange;
  /** The names of services and operations, at most `nameBytesMax` bytes of each. */
  readonly texts: StringColumn;
  /** The names of attributes. */
  readonly names: StringColumn;
  /** Per name: the types of its values, and `manyValues` if the filter does not keep them by service. */
  readonly nameFlags: Uint8Array;
  /** There are more attribute names than those. */
  readonly hasMoreNames: boolean;
}

/** The labels of a series; null for any labels. */
export function labelsOf({ texts, service, operation, bits }: SummaryColumns, series: number): Labels | null {
  if (series === 0) return null;
  return {
    ...labelsIn(bits[series] as number),
    service: texts.stringAt(service[series] as number),
    operation: texts.stringAt(operation[series] as number),
  };
}

/**
 * The format of the table. 1: per series, how many spans took how long. 2: the same per row, which is a series and a minute, and
 * versions and called addresses tell series apart, too.
 */
export type SummaryFormat = 1 | 2;

/** The format that every node of a cluster with this format level can read. */
export const summaryFormatAt = (formatLevel: number): SummaryFormat => (formatLevel >= formatLevelOfRollups ? 2 : 1);

export class BlockSummary {
  readonly format: SummaryFormat;
  /** All but the filter, as `writeTable` wrote it. */
  readonly table: Uint8Array;
  readonly filter: FilterBytes;
  #contents: Contents | null = null;

  constructor(format: SummaryFormat, table: Uint8Array, filter: FilterBytes) {
    this.format = format;
    this.table = table;
    this.filter = filter;
  }

  /** The clock of its node when it sealed the block. */
  get blockTimeMs(): number {
    return getUint64(toDataView(this.table), 0);
  }

  get #read(): Contents {
    this.#contents ??= readTable(this.table, this.format);
    return this.#contents;
  }

  /** Throws `DamagedError`. */
  get columns(): SummaryColumns {
    return this.#read.columns;
  }

  /** How many spans each of its series has. Throws `DamagedError`. */
  get spans(): Uint32Array {
    return this.#read.spans();
  }

  /** Its spans by minute; null: the summary has format 1. Throws `DamagedError`. */
  get rows(): BlockRollups | null {
    return this.#read.rows;
  }
}

interface Contents {
  readonly columns: SummaryColumns;
  readonly rows: BlockRollups | null;
  readonly spans: () => Uint32Array;
}

/** See value-filter.ts. */
export interface FilterBytes {
  readonly salt: number;
  /** 16 shards of equal length. */
  readonly bytes: Uint8Array;
}

export const newestFormat: SummaryFormat = 2;
const headBytes = 1 + 4;
const where = 'the summary of a block';

/** What a table is made of. */
export interface TableSource {
  readonly blockTimeMs: number;
  readonly near: TimeRange;
  readonly far: TimeRange;
  /** Writes the series, which each format does in its own way: `writeSeries` or `writeRowColumns`. */
  readonly writeSeries: (table: ByteWriter) => void;
  readonly texts: Texts;
  readonly names: Texts;
  readonly nameFlags: Uint8Array;
  readonly hasMoreNames: boolean;
}

interface Texts {
  readonly size: number;
  /** Writes them like `ByteWriter.texts`. */
  writeTo(writer: ByteWriter): void;
}

/** Writes a table as `sectionTags.summary` has it: by columns, because equal things side by side compress better. */
export function writeTable(source: TableSource): Uint8Array {
  const table = new ByteWriter();
  const times = Buffer.allocUnsafe(5 * 8);
  const ends = [source.blockTimeMs, ...endsOf(source.near), ...endsOf(source.far)];
  const view = toDataView(times);
  for (const [at, ms] of ends.entries()) setUint64(view, 8 * at, ms);
  table.put(times);
  source.writeSeries(table);
  source.texts.writeTo(table);
  source.names.writeTo(table);
  table.put(source.nameFlags.subarray(0, source.names.size));
  table.byte(Number(source.hasMoreNames));
  return table.bytes;
}

function readTable(table: Uint8Array, format: SummaryFormat): Contents {
  const reader = new VarintReader(table);
  const times = toDataView(reader.take(5 * 8));
  const time = (at: number): number => (reader.ok ? getUint64(times, 8 * at) : 0);
  const stored =
    format === 1
      ? { counted: readSeries(reader), rows: null }
      : { counted: null, rows: readRowColumns(reader, time(0)) };
  const texts = reader.stringColumn();
  const names = reader.stringColumn();
  const nameFlags = reader.take(names.length);
  const hasMoreNames = reader.byte() !== 0;
  if (!reader.ok || !reader.atEnd) throw new CorruptionError(where, 'its columns do not fill it');
  const [near, far] = [rangeOf(time(1), time(2)), rangeOf(time(3), time(4))];
  if (stored.rows !== null) checkRowColumns(stored.rows, texts.length, where);
  const { series, spans } = stored.rows === null ? stored.counted : searchedSeries(stored.rows);
  const { service, operation } = series;
  for (let at = 1; at < service.length; at += 1)
    if (Math.max(service[at] as number, operation[at] as number) >= texts.length)
      throw new CorruptionError(where, 'its series have names that are not there');
  const columns = { near, far, texts, ...series, names, nameFlags, hasMoreNames };
  return { columns, rows: stored.rows === null ? null : new BlockRollups(stored.rows, texts), spans };
}

/** The two sections of a summary, as `sectionTags` has them. */
export function encodeSummary(
  { format, table, filter }: BlockSummary,
  codec: Codec,
): [tag: number, bytes: Uint8Array][] {
  const frame = codec.compress(table);
  const tableSection = new Uint8Array(headBytes + frame.length);
  tableSection[0] = format;
  toDataView(tableSection).setUint32(1, table.length);
  tableSection.set(frame, headBytes);
  const filterSection = new Uint8Array(4 + filter.bytes.length);
  toDataView(filterSection).setUint32(0, filter.salt);
  filterSection.set(filter.bytes, 4);
  return [
    [sectionTags.summary, tableSection],
    [sectionTags.filter, filterSection],
  ];
}

/**
 * Opens both sections, and copies what it keeps. Throws `DamagedError` or `UnsupportedFormatError`. The columns are read when
 * somebody asks for them: the index reads those of several blocks in a row, which takes less time.
 */
export function decodeSummary(table: Uint8Array, filter: Uint8Array, codec: Codec): BlockSummary {
  const version = table[0];
  if (version !== undefined && version > newestFormat) throw new UnsupportedFormatError(where, `format ${version}`);
  if (table.length <= headBytes || filter.length <= 4 || (filter.length - 4) % filterShards !== 0)
    throw new CorruptionError(where, 'it is cut');
  let raw: Uint8Array;
  try {
    raw = codec.decompress(table.subarray(headBytes), toDataView(table).getUint32(1));
  } catch (error) {
    throw new CorruptionError(where, 'it cannot be decompressed', { cause: error });
  }
  return new BlockSummary(version === 2 ? 2 : 1, raw, {
    salt: toDataView(filter).getInt32(0),
    bytes: filter.slice(4),
  });
}

/**
 * The series of a block as searches know them. Versions and called addresses do not tell them apart, so both formats of a summary
 * say the same of the same spans. Only of a block with too many series, format 2 says more: of which service its others are.
 */
function searchedSeries(columns: RowColumns): CountedSeries {
  const { numbers, count } = numbered(columns);
  const [service, operation] = [new Uint32Array(count), new Uint32Array(count)];
  const [bits, longest, frames] = [new Uint8Array(count), new Uint8Array(count), new Uint8Array(count)];
  for (let series = 0; series < numbers.length; series += 1) {
    const number = numbers[series] as number;
    service[number] = columns.placeService[columns.place[series] as number] ?? 0;
    operation[number] = columns.operation[series] as number;
    bits[number] = (columns.bits[series] as number) & searchedBits;
    longest[number] = Math.max(longest[number] as number, columns.longest[series] as number);
    frames[number] = (frames[number] as number) | (columns.frames[series] as number);
  }
  return { series: { service, operation, bits, longest, frames }, spans: () => spansOf(columns, numbers, count) };
}

function spansOf({ series, bucketsEnd, counts }: RowColumns, numbers: Uint32Array, count: number): Uint32Array {
  const spans = new Uint32Array(count);
  for (let row = 0, at = 0; row < series.length; row += 1) {
    const number = numbers[series[row] as number] as number;
    for (; at < (bucketsEnd[row] as number); at += 1)
      spans[number] = (spans[number] as number) + (counts[at] as number);
  }
  return spans;
}

const searchedBits = (1 << labelBits.others) - 1;

/** By series of the block: its number for searches. `count`: how many of these there are. */
function numbered({ place, placeService, operation, bits }: RowColumns): { numbers: Uint32Array; count: number } {
  const known = new PairTable();
  const numbers = new Uint32Array(place.length);
  for (let series = 1; series < numbers.length; series += 1) {
    // A block has less than 2^22 texts.
    const label = (operation[series] as number) * 2 ** 7 + ((bits[series] as number) & searchedBits);
    numbers[series] = known.add(placeService[place[series] as number] as number, label) + 1;
  }
  return { numbers, count: known.size + 1 };
}
