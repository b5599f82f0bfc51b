/**
 * Keys and records of the `index` store. Every key begins with the number of its window, so keys only grow and a flush
 * never overlaps an earlier one (rule F2). There is no fixed key: the newest flush record is the last key of all.
 * The checksum of a record starts from that of its key, so a record in the wrong place counts as damage.
 */
import { crc32 } from '../../platform/digest.ts';
import { invariant } from '../../raft/invariant.ts';
import { asIndex, type EntryHash, type LogMetadata, type LogIndex } from '../../raft/types.ts';
import { BloomFilter } from './bloom-filter.ts';
import { CorruptionError, UnsupportedFormatError } from '../storage-errors.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import type { HourSum } from './hour-sums.ts';
import type { EncodedWindow } from './index-window.ts';
import type { RepeatedSpans } from './recent-exports.ts';
import { bucketCount, bucketOf } from './postings.ts';
import {
  verifyChecksum,
  checksumBytes,
  decodeJsonRecord,
  encodeJsonRecord,
  getUint64,
  readFields,
  setUint64,
  toDataView,
  setUint32,
  writeChecksum,
} from '../record.ts';
import type { EntryStats } from '../log/entry.ts';
import { toStoredRange, fromStoredRange, type TimeRange } from '../blocks/block-summary.ts';
import { logIndex, optional, type Reader, type ReadersOf, shape, storedHash, string, wholeNumber } from '../shape.ts';
import { storedMetadata } from '../log/log-metadata.ts';

const formatVersion = 1;
/** What follows the window's number in a key. More bytes can follow: the number of a bucket, for example. */
const kinds = { window: 0, bucket: 1, flush: 2 } as const;

export const firstKey: Uint8Array = Uint8Array.of(0);
export const keysEnd: Uint8Array = Uint8Array.of(255, 255, 255, 255, 255);

function keyOf(window: number, kind: number, ...rest: number[]): Uint8Array {
  const key = new Uint8Array(5 + rest.length);
  setUint32(key, 0, window);
  key[4] = kind;
  for (let at = 0; at < rest.length; at += 1) key[5 + at] = rest[at] as number;
  return key;
}
export const windowKey = (window: number): Uint8Array => keyOf(window, kinds.window);
/** When the spans of the window start; all of its summary but the filters; each shard of the filters; and its rows. */
export const timesKey = (window: number): Uint8Array => keyOf(window, kinds.window, 8);
/**
 * Where version 0.3 has the times. It counts spans in its summaries, and today's have no counts. So it must not find today's times,
 * if somebody goes back to it: then it makes its summaries again.
 */
export const earlierTimesKey = (window: number): Uint8Array => keyOf(window, kinds.window, 1);
export const summaryKey = (window: number): Uint8Array => keyOf(window, kinds.window, 2);
export const filterKey = (window: number, shard: number): Uint8Array => keyOf(window, kinds.window, 3, shard);
export const rowsKey = (window: number): Uint8Array => keyOf(window, kinds.window, 4);
/** The spans of the window that may have been stored before; and its exports, until they are too old to be repeated. */
export const repeatedKey = (window: number): Uint8Array => keyOf(window, kinds.window, 5);
export const exportsKey = (window: number): Uint8Array => keyOf(window, kinds.window, 6);
/** The sum of the hour that ends with this window. */
export const hourKey = (window: number): Uint8Array => keyOf(window, kinds.window, 7);
/** The marks of traces, by bucket, for the windows that end with this one. */
export const marksKey = (window: number, bucket: number): Uint8Array => keyOf(window, kinds.window, 8, bucket);
export const bucketKey = (window: number, bucket: number): Uint8Array => keyOf(window, kinds.bucket, bucket);
export const flushKey = (window: number): Uint8Array => keyOf(window, kinds.flush);
/** The window that a key belongs to. */
export const windowOfKey = (key: Uint8Array): number => toDataView(key).getUint32(0);
/** The window of a flush record's key; null for any other key. */
export function windowOfFlushKey(key: Uint8Array): number | null {
  return key.length === 5 && key[4] === kinds.flush ? toDataView(key).getUint32(0) : null;
}

/** How far the index on disk goes (rule F1). */
export interface FlushRecord {
  readonly clusterId: string;
  readonly incarnation: string;
  readonly applied: LogIndex;
  /** The hash of the entry at `applied`. The log must have the same one. */
  readonly hash: EntryHash;
  readonly firstWindow: number;
  /** The facts of the log by then, or later; absent: none (rule H3). */
  readonly facts?: LogMetadata | undefined;
}

const flushRecord: Reader<FlushRecord> = shape({
  clusterId: string,
  incarnation: string,
  applied: logIndex,
  hash: storedHash,
  firstWindow: wholeNumber,
  facts: optional(storedMetadata),
} satisfies ReadersOf<FlushRecord>);

export function encodeFlushRecord(key: Uint8Array, flush: FlushRecord): Uint8Array {
  return encodeJsonRecord({ format: formatVersion, ...flush }, crc32(key));
}

export function decodeFlushRecord(key: Uint8Array, record: Uint8Array): FlushRecord {
  const where = 'the flush record of the index';
  const fields = decodeJsonRecord(record, where, crc32(key));
  const { format } = fields;
  if (typeof format === 'number' && format > formatVersion)
    throw new UnsupportedFormatError(where, `index format ${format}`);
  return readFields(flushRecord, fields, where);
}

/** The entries of a window, and what they weigh. */
interface WindowRange {
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly weight: EntryStats;
}

/** The part of a window on disk that stays in memory. */
export class StoredWindow {
  readonly number: number;
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** Of all its entries. */
  readonly weight: EntryStats;
  /** When its spans start; null if its blocks are not summarised yet. */
  times: SpanTimes | null = null;
  /** Whether its rows are on disk. Then a missing record is damage, and never "no spans". */
  hasRows = false;
  /** The sum of an hour that has its rows, if there is one. */
  hour: HourSum | null = null;
  /** The spans that may have been stored before. If there are any, they have a record of their own. */
  repeated: readonly RepeatedSpans[] = [];
  /**
   * The window was made again (`WindowUpdater.replace`), and this object is used by searches that began before. null: it was not.
   * Otherwise: how long a shard of its filters was, or is now, at most.
   */
  replaced: { readonly shardBytes: number } | null = null;
  /** null: the window has marks of its traces (trace-marks.ts). */
  #filter: BloomFilter | null;
  /** One bit per bucket, set when the bucket holds anything. Then a missing key is damage. */
  readonly #buckets: Uint8Array;

  constructor(number: number, fields: WindowRange & { filter: BloomFilter; buckets: Uint8Array }) {
    this.number = number;
    this.first = fields.first;
    this.last = fields.last;
    this.weight = fields.weight;
    this.#filter = fields.filter;
    this.#buckets = fields.buckets;
  }

  static from(number: number, { first, last, weight }: WindowRange, encoded: EncodedWindow): StoredWindow {
    const buckets = new Uint8Array(bucketCount / 8);
    for (const { bucket } of encoded.buckets)
      buckets[bucket >>> 3] = (buckets[bucket >>> 3] as number) | (1 << (bucket & 7));
    return new StoredWindow(number, { first, last, weight, filter: encoded.filter, buckets });
  }

  /** If the window is marked, its marks can say more. */
  mayHave(fingerprint: Fingerprint): boolean {
    return this.hasBucket(bucketOf(fingerprint)) && (this.#filter?.mayHave(fingerprint) ?? true);
  }

  get isMarked(): boolean {
    return this.#filter === null;
  }

  get filterBytes(): number {
    return this.#filter?.bytes.length ?? 0;
  }

  /** Its marks are on disk. */
  forgetFilter(): void {
    this.#filter = null;
  }

  /** Its record will not be written again. */
  get isComplete(): boolean {
    return this.times !== null && this.hasRows;
  }

  /** Whether that bucket holds anything. */
  hasBucket(bucket: number): boolean {
    return ((this.#buckets[bucket >>> 3] as number) & (1 << (bucket & 7))) !== 0;
  }

  /** Record: checksum | format u8, has rows u8, has repeated spans u8, a zero | first u64 | last u64 | bytes u64 | time u64 | bucket bits | filter. */
  encode({ hasRows } = { hasRows: this.hasRows }): Uint8Array {
    invariant(this.#filter !== null, 'a window gets its marks once its record is complete');
    const record = new Uint8Array(windowHeadBytes + this.#buckets.length + this.#filter.bytes.length);
    const view = toDataView(record);
    view.setUint8(checksumBytes, formatVersion);
    view.setUint8(hasRowsAt, Number(hasRows));
    view.setUint8(hasRepeatedAt, Number(this.repeated.length > 0));
    setUint64(view, 8, this.first);
    setUint64(view, 16, this.last);
    setUint64(view, 24, this.weight.bytes);
    setUint64(view, 32, this.weight.timeMs);
    record.set(this.#buckets, windowHeadBytes);
    record.set(this.#filter.bytes, windowHeadBytes + this.#buckets.length);
    writeChecksum(record, crc32(windowKey(this.number)));
    return record;
  }

  /**
   * The window of the records at `windowKey` and at `timesKey`. The second one is absent until the window is summarised.
   * Throws `DamagedError` or `UnsupportedFormatError`.
   */
  static decode(number: number, record: Uint8Array, times?: Uint8Array, earlierTimes?: Uint8Array): StoredWindow {
    if (times === undefined && earlierTimes?.length === earlyWeightBytes)
      return StoredWindow.decode(number, fromEarlyBuild(number, record, earlierTimes));
    const where = `window ${number} of the index`;
    verifyChecksum(record, where, crc32(windowKey(number)));
    const view = toDataView(record);
    if (view.getUint8(checksumBytes) > formatVersion) {
      throw new UnsupportedFormatError(where, `index format ${view.getUint8(checksumBytes)}`);
    }
    const filterAt = windowHeadBytes + bucketCount / 8;
    if (record.length <= filterAt) throw new CorruptionError(where, 'it is cut');
    const window = new StoredWindow(number, {
      first: asIndex(getUint64(view, 8)),
      last: asIndex(getUint64(view, 16)),
      weight: { bytes: getUint64(view, 24), timeMs: getUint64(view, 32) },
      filter: new BloomFilter(record.slice(filterAt)),
      buckets: record.slice(windowHeadBytes, filterAt),
    });
    // 0.3 wrote a zero here.
    window.hasRows = view.getUint8(hasRowsAt) === 1;
    const [key, known] = times === undefined ? [earlierTimesKey(number), earlierTimes] : [timesKey(number), times];
    if (known !== undefined) window.times = decodeTimes(openRecord(key, known, `the times of ${where}`));
    return window;
  }
}

const hasRowsAt = checksumBytes + 1;
const hasRepeatedAt = checksumBytes + 2;

/** Whether the record at `windowKey` says that there is one at `repeatedKey`. */
export const hasRepeated = (record: Uint8Array): boolean => record[hasRepeatedAt] === 1;

const windowHeadBytes = 40;

const earlyWeightBytes = 24;
const weightAt = 24;

/**
 * The window record of today for a window that the build 0.2.0-dev wrote. That build kept the weight of a window in a
 * record of its own, where version 0.3 has the span times: checksum | format u8, three zeros | bytes u64 | time u64.
 */
function fromEarlyBuild(number: number, record: Uint8Array, weight: Uint8Array): Uint8Array {
  verifyChecksum(record, `window ${number} of the index`, crc32(windowKey(number)));
  verifyChecksum(weight, `the weight of window ${number} of the index`, crc32(earlierTimesKey(number)));
  const joined = Buffer.concat([record.subarray(0, weightAt), weight.subarray(8), record.subarray(weightAt)]);
  writeChecksum(joined, crc32(windowKey(number)));
  return joined;
}

/** A record of the index: a checksum that begins with that of its key, and `bytes`. */
export function sealRecord(key: Uint8Array, bytes: Uint8Array): Uint8Array {
  const record = new Uint8Array(checksumBytes + bytes.length);
  record.set(bytes, checksumBytes);
  writeChecksum(record, crc32(key));
  return record;
}

/** What `sealRecord` was given, as a view. Throws `DamagedError`. */
export function openRecord(key: Uint8Array, record: Uint8Array, where: string): Uint8Array {
  return verifyChecksum(record, where, crc32(key));
}

/** When spans start: those near the time of their block, and all others. */
export interface SpanTimes {
  readonly near: TimeRange;
  readonly far: TimeRange;
}

export function encodeTimes({ near, far }: SpanTimes): Uint8Array {
  const bytes = new Uint8Array(4 * 8);
  for (const [at, ms] of [...toStoredRange(near), ...toStoredRange(far)].entries())
    setUint64(toDataView(bytes), 8 * at, ms);
  return bytes;
}

export function decodeTimes(bytes: Uint8Array): SpanTimes {
  const view = toDataView(bytes);
  if (bytes.length < 4 * 8) throw new CorruptionError('the span times of an index window', 'they are cut');
  return {
    near: fromStoredRange(getUint64(view, 0), getUint64(view, 8)),
    far: fromStoredRange(getUint64(view, 16), getUint64(view, 24)),
  };
}
