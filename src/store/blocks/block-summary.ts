/**
 * A block summary lets a search skip the block (rule S1 in docs/protocol.md). It lists the block's services, operations
 * and attribute names, the durations and start times of its spans, and a Bloom filter over its attributes. It has no
 * false negatives:
 *
 *   if any span in the block matches a predicate, the summary evaluates that predicate to "maybe"
 *
 * A summary depends only on the block time (when the block was sealed) and on the block's spans in frame order. It is
 * stored in two sections of the block's directory. A single-frame block stores no summary, and each node computes one
 * on demand.
 */
import type { Codec } from '../../platform/codec.ts';
import type { Section } from './block-encoding.ts';
import { sectionTags } from './block-format.ts';
import { CorruptionError } from '../storage-errors.ts';
import { decodeCompressed, encodeCompressed, getUint64, setUint64, toDataView } from '../record.ts';
import { ByteWriter, type StringColumn, VarintReader } from '../varint.ts';
import { BlockRollups } from './block-rollups.ts';
import { validateRollupColumns, readRollupColumns, type SummaryRollupColumns } from './rollup-columns.ts';
import { readSeries, type SeriesColumns, type SeriesWithCounts } from './series-columns.ts';
import { type SeriesLabels, decodeLabelBits, labelBits, parseStoredService } from './series-labels.ts';
import { filterShardCount } from './value-filter.ts';
import { PairTable } from './pair-table.ts';

export { getStepLimitNs } from './series-columns.ts';
export { labelBits, type SeriesLabels } from './series-labels.ts';

/**
 * A span is "near" if it starts within this range of the block time. All others are "far": they were delayed or come
 * from a skewed clock.
 */
export const nearRangeMs = { before: 600_000, after: 60_000 } as const;

/**
 * Set in an attribute name's flags, next to the `valueTypes` bits, if the attribute has too many values for the Bloom
 * filter to index them by service.
 */
export const highCardinalityFlag = 0x80;

/** An inclusive range in milliseconds since the Unix epoch. Empty if `min > max`. */
export interface TimeRange {
  readonly min: number;
  readonly max: number;
}
export const emptyTimeRange: TimeRange = { min: Infinity, max: -Infinity };

/** The start time ranges of near and far spans (see `nearRangeMs`). */
export interface SpanTimes {
  readonly near: TimeRange;
  readonly far: TimeRange;
  /** If present, the parts of `far` that have spans, in ascending order (see index/far-runs.ts). Never stored. */
  readonly farRuns?: readonly TimeRange[];
  /** The time range of log records, which `near` and `far` exclude. Absent or empty if there are none. */
  readonly records?: TimeRange;
}

/** Returns the two numbers to store for a range. The empty range is stored as 1, 0. */
const toStoredRange = ({ min, max }: TimeRange): [number, number] => (min > max ? [1, 0] : [min, max]);
export const isEmptyRange = ({ min, max }: TimeRange): boolean => min > max;

/** Encodes each range as two u64. */
export function encodeTimeRanges(ranges: readonly TimeRange[]): Uint8Array {
  const bytes = new Uint8Array(16 * ranges.length);
  const view = toDataView(bytes);
  for (const [i, ms] of ranges.flatMap(toStoredRange).entries()) setUint64(view, 8 * i, ms);
  return bytes;
}

export function readTimeRange(reader: VarintReader): TimeRange {
  const range = { min: reader.readUint64(), max: reader.readUint64() };
  return isEmptyRange(range) ? emptyTimeRange : range;
}

/** The decoded contents of a summary, except for its Bloom filter. */
export interface SummaryColumns extends SeriesColumns, SpanTimes {
  /** Services (see `toStoredService`), and operation names truncated to `maxNameBytes`. */
  readonly strings: StringColumn;
  /** Attribute names. */
  readonly names: StringColumn;
  /** Per attribute name: the `valueTypes` bits of its values, and `highCardinalityFlag`. */
  readonly nameFlags: Uint8Array;
  /** Whether the block has attribute names that are not in `names`. */
  readonly hasMoreNames: boolean;
}

/** Returns the labels of a series, or null for the catch-all series, whose spans may have any labels. */
export function getSeriesLabels(
  { strings, service, operation, bits }: SummaryColumns,
  series: number,
): SeriesLabels | null {
  if (series === 0) return null;
  return {
    ...decodeLabelBits(bits[series] as number),
    ...parseStoredService(strings.stringAt(service[series] as number)),
    operation: strings.stringAt(operation[series] as number),
  };
}

/**
 * The format of a summary's table. Format 1 has a duration histogram per series. Format 2 has one per series and
 * minute, and also distinguishes series by service version and called address. Format 3 has the same layout, but
 * also derives addresses from the fallback keys of otlp/peer-address.ts.
 */
export type SummaryFormat = 1 | 2 | 3;

/** Decodes a stored format number. */
export const toSummaryFormat = (number: number | undefined): SummaryFormat =>
  number === 2 || number === 3 ? number : 1;

export class BlockSummary {
  readonly format: SummaryFormat;
  /** Everything except the Bloom filter, as encoded by `encodeSummaryTable`. */
  readonly table: Uint8Array;
  readonly filter: FilterBytes;
  #cachedTable: ParsedTable | null = null;

  constructor(format: SummaryFormat, table: Uint8Array, filter: FilterBytes) {
    this.format = format;
    this.table = table;
    this.filter = filter;
  }

  /** The wall-clock time at which the block was sealed. */
  get blockTimeMs(): number {
    return getUint64(toDataView(this.table), 0);
  }

  get #parsedTable(): ParsedTable {
    this.#cachedTable ??= decodeSummaryTable(this.table, this.format);
    return this.#cachedTable;
  }

  /** Parsed on first use. Throws `CorruptionError` if the table is malformed. */
  get columns(): SummaryColumns {
    return this.#parsedTable.columns;
  }

  /** The number of spans in each series. Throws `CorruptionError`. */
  get spanCounts(): Uint32Array {
    return this.#parsedTable.countSpans();
  }

  /** Span counts per minute, or null in format 1. Throws `CorruptionError`. */
  get rollups(): BlockRollups | null {
    return this.#parsedTable.rollups;
  }
}

interface ParsedTable {
  readonly columns: SummaryColumns;
  readonly rollups: BlockRollups | null;
  readonly countSpans: () => Uint32Array;
}

/** A block's serialized Bloom filter (see value-filter.ts). */
export interface FilterBytes {
  readonly salt: number;
  /** 16 shards of equal length. */
  readonly bytes: Uint8Array;
}

/** The format of new blocks. The others are written only to reproduce a stored block. */
export const latestSummaryFormat: SummaryFormat = 3;
const saltBytes = 4;
const location = 'block summary';

/** The input of `encodeSummaryTable`. */
export interface TableSource extends SpanTimes {
  readonly blockTimeMs: number;
  /** Writes the format-specific series columns, using `writeSeries` or `writeRollupColumns`. */
  readonly writeSeries: (table: ByteWriter) => void;
  readonly strings: StringTable;
  readonly names: StringTable;
  readonly nameFlags: Uint8Array;
  readonly hasMoreNames: boolean;
}

interface StringTable {
  readonly size: number;
  /** Writes the strings in the layout of `ByteWriter.writeStrings`. */
  writeTo(writer: ByteWriter): void;
}

/**
 * Encodes the table described at `sectionTags.summary`. The layout is columnar, because adjacent similar values
 * compress better.
 */
export function encodeSummaryTable(source: TableSource): Uint8Array {
  const table = new ByteWriter();
  table.writeUint64(source.blockTimeMs);
  table.writeBytes(encodeTimeRanges([source.near, source.far]));
  source.writeSeries(table);
  source.strings.writeTo(table);
  source.names.writeTo(table);
  table.writeBytes(source.nameFlags.subarray(0, source.names.size));
  table.writeByte(Number(source.hasMoreNames));
  if (source.records !== undefined && !isEmptyRange(source.records))
    table.writeBytes(encodeTimeRanges([source.records]));
  return table.bytes;
}

function decodeSummaryTable(table: Uint8Array, format: SummaryFormat): ParsedTable {
  const reader = new VarintReader(table);
  const blockTimeMs = reader.readUint64();
  const [near, far] = [readTimeRange(reader), readTimeRange(reader)];
  const storedColumns =
    format === 1
      ? { series: readSeries(reader), rollups: null }
      : { series: null, rollups: readRollupColumns(reader, blockTimeMs) };
  const strings = reader.readStringColumn();
  const names = reader.readStringColumn();
  const nameFlags = reader.readBytes(names.length);
  const hasMoreNames = reader.readByte() !== 0;
  const records = reader.isAtEnd ? null : readTimeRange(reader);
  if (!reader.isValid || !reader.isAtEnd)
    throw new CorruptionError(location, 'column sizes do not match the data size');
  if (storedColumns.rollups !== null) validateRollupColumns(storedColumns.rollups, strings.length, location);
  const { series, countSpans } =
    storedColumns.rollups === null ? storedColumns.series : toSearchSeries(storedColumns.rollups);
  const { service, operation } = series;
  for (let i = 1; i < service.length; i += 1)
    if (Math.max(service[i] as number, operation[i] as number) >= strings.length)
      throw new CorruptionError(location, 'series references an unknown name');
  const columns = { near, far, ...(records && { records }), strings, ...series, names, nameFlags, hasMoreNames };
  return {
    columns,
    rollups: storedColumns.rollups === null ? null : new BlockRollups(storedColumns.rollups, strings),
    countSpans,
  };
}

/** Encodes a summary as its two directory sections. */
export function encodeSummary({ format, table, filter }: BlockSummary, codec: Codec): Section[] {
  const filterSection = new Uint8Array(saltBytes + filter.bytes.length);
  toDataView(filterSection).setUint32(0, filter.salt);
  filterSection.set(filter.bytes, saltBytes);
  return [
    [sectionTags.summary, encodeCompressed(table, format, codec)],
    [sectionTags.filter, filterSection],
  ];
}

/**
 * Decodes the two summary sections, copying their bytes. Throws `CorruptionError` or `UnsupportedFormatError`. The
 * columns are parsed lazily, so that the index can parse several blocks in one batch, which is faster.
 */
export function decodeSummary(table: Uint8Array, filter: Uint8Array, codec: Codec): BlockSummary {
  const rawTable = decodeCompressed(table, latestSummaryFormat, codec, location);
  if (filter.length <= saltBytes || (filter.length - saltBytes) % filterShardCount !== 0)
    throw new CorruptionError(location, 'data is truncated');
  return new BlockSummary(toSummaryFormat(table[0]), rawTable, {
    salt: toDataView(filter).getInt32(0),
    bytes: filter.slice(saltBytes),
  });
}

/**
 * Merges the series that differ only in version or called address, which searches ignore. All summary formats
 * therefore give the same result for the same spans, except that format 1 omits the service of overflow series.
 */
function toSearchSeries(columns: SummaryRollupColumns): SeriesWithCounts {
  const { searchIds, count } = assignSearchIds(columns);
  const [service, operation] = [new Uint32Array(count), new Uint32Array(count)];
  const [bits, longest, frames] = [new Uint8Array(count), new Uint8Array(count), new Uint8Array(count)];
  for (let series = 0; series < searchIds.length; series += 1) {
    const searchId = searchIds[series] as number;
    service[searchId] = columns.deploymentService[columns.deployment[series] as number] ?? 0;
    operation[searchId] = columns.operation[series] as number;
    bits[searchId] = (columns.bits[series] as number) & searchLabelMask;
    longest[searchId] = Math.max(longest[searchId] as number, columns.longest[series] as number);
    frames[searchId] = (frames[searchId] as number) | (columns.frames[series] as number);
  }
  return {
    series: { service, operation, bits, longest, frames },
    countSpans: () => countSeriesSpans(columns, searchIds, count),
  };
}

function countSeriesSpans(
  { series, bucketsEnd, counts }: SummaryRollupColumns,
  searchIds: Uint32Array,
  count: number,
): Uint32Array {
  const spanCounts = new Uint32Array(count);
  for (let row = 0, i = 0; row < series.length; row += 1) {
    const searchId = searchIds[series[row] as number] as number;
    for (; i < (bucketsEnd[row] as number); i += 1)
      spanCounts[searchId] = (spanCounts[searchId] as number) + (counts[i] as number);
  }
  return spanCounts;
}

const searchLabelMask = (1 << labelBits.overflow) - 1;

/** Maps each series of the block to the merged series that searches use. `count` is the number of merged series. */
function assignSearchIds({ deployment, deploymentService, operation, bits }: SummaryRollupColumns): {
  searchIds: Uint32Array;
  count: number;
} {
  const pairs = new PairTable();
  const searchIds = new Uint32Array(deployment.length);
  for (let series = 1; series < searchIds.length; series += 1) {
    // Pack the operation and seven label bits into one key. A block has fewer than 2^22 strings, so it fits a u32.
    const operationAndBits = (operation[series] as number) * 2 ** 7 + ((bits[series] as number) & searchLabelMask);
    searchIds[series] = pairs.add(deploymentService[deployment[series] as number] as number, operationAndBits) + 1;
  }
  return { searchIds, count: pairs.size + 1 };
}
