/**
 * The summaries of all blocks of an index window, joined (rule S2): a search looks through a window at once, and opens only
 * the blocks that may hold what it wants. Texts are kept once for the window.
 *
 * The filters of the blocks are kept apart from the rest, in 16 shards, because a search needs one or two of them.
 */
import type { Codec } from '../../platform/codec.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import {
  type BlockSummary,
  toStoredRange,
  type FilterBytes,
  type SeriesLabels,
  getSeriesLabels,
  nearRangeMs,
  emptyTimeRange,
  fromStoredRange,
  type SummaryColumns,
  type TimeRange,
} from '../blocks/block-summary.ts';
import { NameTable } from '../blocks/name-table.ts';
import { none } from '../blocks/scope-table.ts';
import { filterShards } from '../blocks/value-filter.ts';
import { CorruptionError, UnsupportedFormatError } from '../storage-errors.ts';
import { setUint64, toDataView } from '../record.ts';
import { ByteWriter, type StringColumn, VarintReader } from '../varint.ts';

/** A window with more of them has blocks that may hold anything. Names made of ids would fill the index otherwise. */
const seriesMax = 8_192;
const namesMax = 8_192;
/** Series 0 of every window: spans with any labels. */
const anySeries = 0;
const formatVersion = 1;

export interface SummarisedBlock {
  readonly index: LogIndex;
  readonly near: TimeRange;
  readonly far: TimeRange;
  // Per series of the block: its number in the window, its highest duration (`toDurationStep`), and the frames it is in.
  readonly series: Uint16Array;
  readonly longest: Uint8Array;
  readonly frames: Uint8Array;
  // Per attribute name of the block, ascending: its number in the window, and its flags.
  readonly names: Uint16Array;
  readonly nameFlags: Uint8Array;
  readonly hasMoreNames: boolean;
  readonly salt: number;
  /** Bytes of one shard of its filter. */
  readonly shardBytes: number;
}

export class WindowSummary {
  /** By number. null: any labels. */
  readonly labels: (SeriesLabels | null)[] = [null];
  readonly names: string[] = [];
  readonly blocks: SummarisedBlock[] = [];
  near = emptyTimeRange;
  far = emptyTimeRange;
  #isWhole = true;
  /** null until a block is added: a summary that came from the disk has no use for them. */
  #tables: Tables | null = null;
  /** The filters of the blocks; empty when the summary came from the disk. */
  readonly #filters: FilterBytes[] = [];

  /** The summary of a window whose blocks nobody has looked into. `timeMs`: the entry time of the last one. */
  static unknown(first: LogIndex, last: LogIndex, timeMs: number): WindowSummary {
    const summary = new WindowSummary();
    for (let index = first; index <= last; index = asIndex(index + 1)) summary.addUnknown(index, timeMs);
    return summary;
  }

  /** About how much memory it takes, without filters. */
  get memoryBytes(): number {
    const ofBlocks = this.blocks.reduce(
      (sum, { series, names }) => sum + 4 * series.length + 3 * names.length + 500,
      0,
    );
    return ofBlocks + 200 * this.labels.length + 100 * this.names.length;
  }

  /** Whether all blocks are summarised. */
  get isWhole(): boolean {
    return this.#isWhole;
  }

  /** Adds an entry that may be a block with any spans, as long as their clocks were right. */
  addUnknown(index: LogIndex, timeMs: number): void {
    this.#isWhole = false;
    this.#push({ ...unknownBlock, index, near: { min: 0, max: timeMs + nearRangeMs.after } });
    this.#filters.push(noFilter);
  }

  /** Adds the block at `index`. Every node does this for every block: no object per series. */
  add(index: LogIndex, { columns, filter }: Pick<BlockSummary, 'columns' | 'filter'>): void {
    const first = columns.frames[0] === 0 ? 1 : 0;
    const series = new Uint16Array(columns.bits.length - first);
    const services: number[] = [];
    const tables = (this.#tables ??= newTables());
    for (let at = 0; at < series.length; at += 1) series[at] = this.#seriesOf(columns, first + at, services, tables);
    const names = this.#namesOf(columns, tables);
    const numbers = new Uint16Array(names.length);
    const nameFlags = new Uint8Array(names.length);
    for (let at = 0; at < names.length; at += 1) {
      numbers[at] = (names[at] as number) >>> 8;
      nameFlags[at] = names[at] as number;
    }
    this.#push({
      index,
      near: columns.near,
      far: columns.far,
      series,
      longest: columns.longest.slice(first),
      frames: columns.frames.slice(first),
      names: numbers,
      nameFlags,
      hasMoreNames: columns.hasMoreNames || names.length < columns.names.length,
      salt: filter.salt,
      shardBytes: filter.bytes.length / filterShards,
    });
    this.#filters.push(filter);
  }

  /** The number that series `at` of a block has in the window. `services`: those of the block, as far as they are known. */
  #seriesOf(columns: SummaryColumns, at: number, services: number[], tables: Tables): number {
    if (at === 0) return anySeries;
    const { strings, service, operation, bits } = columns;
    const one = (services[service[at] as number] ??= numberIn(tables.services, strings, service[at] as number));
    if (one === none) return anySeries;
    const label = (one << 8) | (bits[at] as number);
    const number = numberIn(tables.series, strings, operation[at] as number, label) + 1;
    if (number === this.labels.length) this.labels.push(getSeriesLabels(columns, at));
    return number;
  }

  /** The attribute names of a block, ascending: for each its number in the window, and its flags in the lower 8 bits. */
  #namesOf({ names, nameFlags }: SummaryColumns, tables: Tables): Uint32Array {
    const known = new Uint32Array(names.length);
    let length = 0;
    for (let at = 0; at < names.length; at += 1) {
      const number = numberIn(tables.names, names, at);
      if (number === none) continue;
      if (number === this.names.length) this.names.push(names.stringAt(at));
      known[length] = (number << 8) | (nameFlags[at] as number);
      length += 1;
    }
    return known.subarray(0, length).sort();
  }

  #push(block: SummarisedBlock): void {
    this.blocks.push(block);
    this.near = joined(this.near, block.near);
    this.far = joined(this.far, block.far);
  }

  /** One shard of all filters: that of every block, one after the other. Only before the summary went to the disk. */
  filterShard(shard: number): Uint8Array {
    const joinedShard = new Uint8Array(this.blocks.reduce((sum, { shardBytes }) => sum + shardBytes, 0));
    let at = 0;
    for (const { bytes } of this.#filters) {
      const length = bytes.length / filterShards;
      joinedShard.set(bytes.subarray(shard * length, (shard + 1) * length), at);
      at += length;
    }
    return joinedShard;
  }

  /** All but the filters: version u8, bytes of the columns u32, and the columns as one frame. */
  encode(codec: Codec): Uint8Array {
    const columns = this.columns();
    const frame = codec.compress(columns);
    const record = new Uint8Array(headBytes + frame.length);
    record[0] = formatVersion;
    toDataView(record).setUint32(1, columns.length);
    record.set(frame, headBytes);
    return record;
  }

  /** All but the filters, before compression. Equal for equal blocks in equal order. */
  columns(): Uint8Array {
    const raw = new ByteWriter();
    writeLabels(raw, this.labels.slice(1) as SeriesLabels[]);
    raw.strings(this.names);
    raw.varint(this.blocks.length);
    const times = new Uint8Array(8);
    const time = (ms: number): void => {
      setUint64(toDataView(times), 0, ms);
      raw.put(times);
    };
    for (const { index } of this.blocks) time(index);
    for (const { near, far } of this.blocks)
      for (const range of [near, far]) for (const ms of toStoredRange(range)) time(ms);
    for (const { series } of this.blocks) raw.varint(series.length);
    for (const { series } of this.blocks) for (const number of series) raw.varint(number);
    for (const { longest } of this.blocks) raw.put(longest);
    for (const { frames } of this.blocks) raw.put(frames);
    for (const { names } of this.blocks) raw.varint(names.length);
    for (const { names } of this.blocks)
      for (const [at, number] of names.entries()) raw.varint(number - (names[at - 1] ?? 0));
    for (const { nameFlags } of this.blocks) raw.put(nameFlags);
    for (const { hasMoreNames } of this.blocks) raw.byte(Number(hasMoreNames));
    for (const { salt } of this.blocks) raw.varint(salt >>> 0);
    for (const { shardBytes } of this.blocks) raw.varint(shardBytes);
    // Version 0.3 counted spans here, by the minute in which they entered the log.
    raw.varint(0);
    return raw.bytes;
  }

  /** Throws `DamagedError` or `UnsupportedFormatError`. */
  static decode(record: Uint8Array, codec: Codec): WindowSummary {
    if ((record[0] ?? 0) > formatVersion) throw new UnsupportedFormatError(where, `format ${record[0]}`);
    let reader: VarintReader;
    try {
      reader = new VarintReader(codec.decompress(record.subarray(headBytes), toDataView(record).getUint32(1)));
    } catch (error) {
      throw new CorruptionError(where, 'it cannot be decompressed', { cause: error });
    }
    const summary = new WindowSummary();
    summary.#read(reader);
    // Nobody reads the counts of version 0.3, which are last.
    if (!reader.ok) throw new CorruptionError(where, 'its columns are cut');
    return summary;
  }

  #read(reader: VarintReader): void {
    this.labels.push(...readLabels(reader));
    this.names.push(...reader.strings());
    const count = reader.next();
    const number = (): number => reader.next();
    const byte = (): number => reader.byte();
    const time = (): number => reader.uint64();
    /** The columns of all blocks in one array: a window has thousands of them. */
    const uint16s = (lengths: readonly number[]): Uint16Array[] => {
      const all = reader.uint16s(lengths.reduce((sum, length) => sum + length, 0));
      let end = 0;
      return lengths.map((length) => all.subarray(end, (end += length)));
    };
    const range = (): TimeRange => fromStoredRange(time(), time());
    const indices = column(count, reader, time);
    const ranges = column(count, reader, () => [range(), range()] as const);
    const seriesCounts = column(count, reader, number);
    const series = uint16s(seriesCounts);
    const longest = seriesCounts.map((length) => reader.take(length));
    const frames = seriesCounts.map((length) => reader.take(length));
    const nameCounts = column(count, reader, number);
    const names = uint16s(nameCounts);
    for (const numbers of names)
      for (let at = 1; at < numbers.length; at += 1)
        numbers[at] = (numbers[at] as number) + (numbers[at - 1] as number);
    const nameFlags = nameCounts.map((length) => reader.take(length));
    const hasMoreNames = column(count, reader, byte);
    const salts = column(count, reader, number);
    const shardBytes = column(count, reader, number);
    for (const [at, [near, far]] of ranges.entries())
      this.#push({
        index: asIndex(indices[at] as number),
        near,
        far,
        series: series[at] as Uint16Array,
        longest: longest[at] as Uint8Array,
        frames: frames[at] as Uint8Array,
        names: names[at] as Uint16Array,
        nameFlags: nameFlags[at] as Uint8Array,
        hasMoreNames: hasMoreNames[at] === 1,
        salt: (salts[at] as number) | 0,
        shardBytes: shardBytes[at] as number,
      });
  }
}

/** The numbers that texts have in a window. */
interface Tables {
  readonly services: NameTable;
  /** All series but `anySeries`, by operation. Its label is the number of the service and the other labels as bits. */
  readonly series: NameTable;
  /** Of attributes. */
  readonly names: NameTable;
}
const newTables = (): Tables => ({
  services: new NameTable(seriesMax),
  series: new NameTable(seriesMax - 1),
  names: new NameTable(namesMax),
});

const noFilter: FilterBytes = { salt: 0, bytes: new Uint8Array(0) };
/** Every condition may hold in it. */
export const unknownBlock: SummarisedBlock = {
  index: asIndex(0),
  near: emptyTimeRange,
  far: emptyTimeRange,
  series: Uint16Array.of(anySeries),
  longest: Uint8Array.of(255),
  frames: Uint8Array.of(255),
  names: new Uint16Array(0),
  nameFlags: new Uint8Array(0),
  hasMoreNames: true,
  salt: 0,
  shardBytes: 0,
};

const where = 'the search summary of an index window';
const headBytes = 5;

function writeLabels(raw: ByteWriter, labels: readonly SeriesLabels[]): void {
  const services = [...new Set(labels.map(({ service }) => service))];
  const numbers = new Map(services.map((service, number) => [service, number]));
  raw.strings(services);
  raw.strings(labels.map(({ operation }) => operation));
  for (const { service } of labels) raw.varint(numbers.get(service) as number);
  for (const { kind, status, isRoot, isTruncated } of labels)
    raw.byte(kind | (status << 3) | (Number(isRoot) << 5) | (Number(isTruncated) << 6));
}

function readLabels(reader: VarintReader): SeriesLabels[] {
  const services = reader.strings();
  const operations = reader.strings();
  const serviceOf = column(operations.length, reader, () => reader.next());
  return operations.map((operation, at) => {
    const bits = reader.byte();
    return {
      service: services[serviceOf[at] as number] ?? '',
      operation,
      kind: bits & 7,
      status: (bits >>> 3) & 3,
      isRoot: (bits & 32) !== 0,
      isCut: (bits & 64) !== 0,
    };
  });
}

/** The number that a text has in a table; `none` if the table is full. */
function numberIn(table: NameTable, texts: StringColumn, text: number, label = 0): number {
  return table.add(texts.view, texts.startOffset(text), texts.ends[text] as number, label);
}

/** `length` values, or fewer when the reader has failed. */
function column<Value>(length: number, reader: VarintReader, next: () => Value): Value[] {
  const values: Value[] = [];
  while (values.length < length && reader.ok) values.push(next());
  return values;
}

function joined(one: TimeRange, other: TimeRange): TimeRange {
  return { min: Math.min(one.min, other.min), max: Math.max(one.max, other.max) };
}
