/**
 * Keys and records of the `index` store. Every key starts with its window number, so keys increase monotonically and a
 * flush never overlaps an earlier one (rule F2 in docs/protocol.md). The flush record has no fixed key: the newest one
 * is the last key in the store. A record's checksum is seeded with the CRC of its key, so a misplaced record is
 * detected as corrupt.
 */
import { crc32 } from '../../platform/digest.ts';
import { invariant } from '../../raft/invariant.ts';
import { asIndex, type EntryHash, type LogMetadata, type LogIndex } from '../../raft/types.ts';
import { BloomFilter } from './bloom-filter.ts';
import { CorruptionError, UnsupportedFormatError } from '../storage-errors.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import { WindowDuplicates } from './duplicate-marks.ts';
import type { HourlyRollupRef } from './hourly-rollups.ts';
import type { EncodedWindow } from './index-window.ts';
import type { ReroutedSpans } from './rerouted-spans.ts';
import { decodePostings, postingBucketCount, getPostingBucket, type Posting } from './postings.ts';
import {
  verifyChecksum,
  checksumBytes,
  decodeJsonRecord,
  encodeJsonRecord,
  getUint64,
  validateFields,
  setUint64,
  toDataView,
  setUint32,
  writeChecksum,
} from '../record.ts';
import type { EntryStats } from '../log/entry.ts';
import {
  emptyTimeRange,
  encodeTimeRanges,
  isEmptyRange,
  readTimeRange,
  type SpanTimes,
  type TimeRange,
} from '../blocks/block-summary.ts';
import { VarintReader } from '../varint.ts';
import {
  literal,
  logIndex,
  optional,
  type Reader,
  type ReadersOf,
  shape,
  storedHash,
  string,
  wholeNumber,
} from '../shape.ts';
import type { RollupFormat } from './window-rollups.ts';
import { storedMetadata } from '../log/log-metadata.ts';

const formatVersion = 1;
/** The byte after the window number in a key. More bytes can follow, such as a bucket number. */
const recordKinds = { window: 0, bucket: 1, flush: 2 } as const;

export const firstKey: Uint8Array = Uint8Array.of(0);
export const endKey: Uint8Array = Uint8Array.of(255, 255, 255, 255, 255);

function encodeKey(window: number, kind: number, ...suffixBytes: number[]): Uint8Array {
  const key = new Uint8Array(5 + suffixBytes.length);
  setUint32(key, 0, window);
  key[4] = kind;
  for (let i = 0; i < suffixBytes.length; i += 1) key[5 + i] = suffixBytes[i] as number;
  return key;
}
export const windowKey = (window: number): Uint8Array => encodeKey(window, recordKinds.window);
/** The key of the window's ranges of span start times. `signaturesKey` has the same suffix, plus one byte. */
export const timesKey = (window: number): Uint8Array => encodeKey(window, recordKinds.window, 8);
/**
 * The key under which Quorate 0.3 stored the time ranges. Releases up to 1.2.0 left them there when they added rollups
 * to such a window, so an index of any age may depend on it.
 */
export const legacyTimesKey = (window: number): Uint8Array => encodeKey(window, recordKinds.window, 1);
/** The key of the window's search summary, which excludes the blocks' Bloom filters. */
export const summaryKey = (window: number): Uint8Array => encodeKey(window, recordKinds.window, 2);
/** The key of one shard of the blocks' Bloom filters. */
export const filterKey = (window: number, shard: number): Uint8Array => encodeKey(window, recordKinds.window, 3, shard);
export const rollupsKey = (window: number): Uint8Array => encodeKey(window, recordKinds.window, 4);
/** The key of the list of the window's spans that another cell may also have. */
export const reroutedSpansKey = (window: number): Uint8Array => encodeKey(window, recordKinds.window, 5);
/**
 * The key of the window's duplicate marks. Two suffixes are not free: versions before 1.0 list recent exports under 6,
 * and releases up to 1.2.0 store marks under 9 that lack the superseded versions, so such windows are marked again.
 */
export const duplicatesKey = (window: number): Uint8Array => encodeKey(window, recordKinds.window, 11);
/** The key of the hourly rollups for the hour that ends with this window. */
export const hourlyRollupsKey = (window: number): Uint8Array => encodeKey(window, recordKinds.window, 7);
/** The key of one bucket of the trace signatures, for the group of windows that ends with this window. */
export const signaturesKey = (window: number, bucket: number): Uint8Array =>
  encodeKey(window, recordKinds.window, 8, bucket);
/** The key of one bucket of the expiry markers that apply while this is the first window. */
export const expiryMarkersKey = (window: number, bucket: number): Uint8Array =>
  encodeKey(window, recordKinds.window, 10, bucket);
/** An edge table covers one window, or the hour that ends with it. See edge-table-store.ts. */
export const edgeTableKinds = ['window', 'hour'] as const;
export type EdgeTableKind = (typeof edgeTableKinds)[number];
export const edgeTableInfoKey = (window: number, kind: EdgeTableKind): Uint8Array =>
  encodeKey(window, recordKinds.window, 12, edgeTableKinds.indexOf(kind));
export const edgeTableKey = (window: number, kind: EdgeTableKind): Uint8Array =>
  encodeKey(window, recordKinds.window, 13, edgeTableKinds.indexOf(kind));
export const bucketKey = (window: number, bucket: number): Uint8Array => encodeKey(window, recordKinds.bucket, bucket);
export const flushKey = (window: number): Uint8Array => encodeKey(window, recordKinds.flush);
/** Returns the window that a key belongs to. */
export const parseWindowNumber = (key: Uint8Array): number => toDataView(key).getUint32(0);
/** Returns the window number in a flush record's key, or null for any other key. */
export function parseFlushKey(key: Uint8Array): number | null {
  return key.length === 5 && key[4] === recordKinds.flush ? toDataView(key).getUint32(0) : null;
}

/** Records how much of the log the index on disk covers (rule F1). */
export interface FlushRecord {
  readonly clusterId: string;
  readonly incarnation: string;
  /** The last log entry that the index on disk covers. */
  readonly applied: LogIndex;
  /** The hash of the entry at `applied`, which must match the log. */
  readonly hash: EntryHash;
  readonly firstWindow: number;
  /** The log metadata as of `applied` or later, under its serialized name. Absent if it is empty (rule H3). */
  readonly facts?: LogMetadata | undefined;
  /** Set if the index was built from a trimmed log, and has not received expiry markers since (rule P14). */
  readonly lacksMarkers?: true | undefined;
}

const flushRecordReader: Reader<FlushRecord> = shape({
  clusterId: string,
  incarnation: string,
  applied: logIndex,
  hash: storedHash,
  firstWindow: wholeNumber,
  facts: optional(storedMetadata),
  lacksMarkers: optional(literal(true)),
} satisfies ReadersOf<FlushRecord>);

export function encodeFlushRecord(key: Uint8Array, flushRecord: FlushRecord): Uint8Array {
  return encodeJsonRecord({ format: formatVersion, ...flushRecord }, crc32(key));
}

export function decodeFlushRecord(key: Uint8Array, record: Uint8Array): FlushRecord {
  const location = 'index flush record';
  const fields = decodeJsonRecord(record, location, crc32(key));
  const { format } = fields;
  if (typeof format === 'number' && format > formatVersion)
    throw new UnsupportedFormatError(location, `index format ${format}`);
  return validateFields(flushRecordReader, fields, location);
}

/** The entry range of a window, with its size and time. */
interface WindowRange {
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly stats: EntryStats;
}

export interface EdgeTableValidity {
  /** The entries up to this one had expired when the table was computed. */
  readonly base: number;
  /** The table is wrong once this entry has expired. */
  readonly oldestEntry: number;
}

/** The description of a stored edge table. */
export interface EdgeTableInfo extends EdgeTableValidity {
  readonly first: LogIndex;
  /** The start times of all spans from which it was computed. */
  readonly times: TimeRange;
  /** Of its contents. */
  readonly checksum: number;
  readonly windowsChecksum: number;
}

/** The in-memory metadata of a window on disk. */
export class StoredWindow {
  readonly number: number;
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly stats: EntryStats;
  /** The same range and stats as one object, which all callers of `TraceIndex.windows` share. */
  readonly info: EntryStats & Pick<WindowRange, 'first' | 'last'>;
  /** The ranges of its span start times. */
  times: SpanTimes = { near: emptyTimeRange, far: emptyTimeRange };
  /**
   * False if the window lacks its summary or its rollups, as one from before 0.4.0 does. Only its postings are usable,
   * and the index must be rebuilt.
   */
  isComplete = true;
  /**
   * The format of the window's rollups, and of the hourly rollup that is stored with it. Those records state their own
   * format; this field lets a node find the ones to convert without reading them.
   */
  rollupFormat: RollupFormat = 1;
  /** The hourly rollup that includes this window, if any. */
  hour: HourlyRollupRef | null = null;
  duplicates: WindowDuplicates;
  readonly edgeTables: Record<EdgeTableKind, EdgeTableInfo | null> = { window: null, hour: null };
  /** Changes when a purge removes traces from the window. */
  readonly contentChecksum: number;
  /** If there are any, they are stored in a separate record. */
  reroutedSpans: readonly ReroutedSpans[] = [];
  /**
   * Non-null once `WindowUpdater.replace` has superseded this object, which earlier searches may still be using.
   * `shardBytes` is an upper bound on the shard size of the blocks' Bloom filters, both before and after the
   * replacement.
   */
  replacement: { readonly shardBytes: number } | null = null;
  /** Null if the window uses trace signatures on disk instead (see trace-signatures.ts). */
  #bloomFilter: BloomFilter | null;
  /** One bit per posting bucket, set if it is not empty. A missing record for such a bucket means corruption. */
  readonly #bucketBitmap: Uint8Array;

  constructor(number: number, fields: WindowRange & { filter: BloomFilter; buckets: Uint8Array }) {
    this.number = number;
    this.first = fields.first;
    this.last = fields.last;
    this.stats = fields.stats;
    this.info = { first: fields.first, last: fields.last, ...fields.stats };
    this.contentChecksum = crc32(fields.filter.bytes, fields.stats.bytes >>> 0);
    this.#bloomFilter = fields.filter;
    this.#bucketBitmap = fields.buckets;
    this.duplicates = new WindowDuplicates(asIndex(this.first - 1));
  }

  static from(number: number, { first, last, stats }: WindowRange, encoded: EncodedWindow): StoredWindow {
    const buckets = new Uint8Array(postingBucketCount / 8);
    for (const { bucket } of encoded.buckets)
      buckets[bucket >>> 3] = (buckets[bucket >>> 3] as number) | (1 << (bucket & 7));
    return new StoredWindow(number, { first, last, stats, filter: encoded.filter, buckets });
  }

  /**
   * Tests the bucket bitmap and the Bloom filter. A window with signatures has no Bloom filter, so the caller should
   * narrow the result with `SignatureReader`.
   */
  mayContain(fingerprint: Fingerprint): boolean {
    return this.hasBucket(getPostingBucket(fingerprint)) && (this.#bloomFilter?.mayContain(fingerprint) ?? true);
  }

  get hasSignatures(): boolean {
    return this.#bloomFilter === null;
  }

  get filterBytes(): number {
    return this.#bloomFilter?.bytes.length ?? 0;
  }

  /** Frees the Bloom filter once the window's signatures are on disk. */
  dropBloomFilter(): void {
    this.#bloomFilter = null;
  }

  /** Whether the bucket is not empty. */
  hasBucket(bucket: number): boolean {
    return ((this.#bucketBitmap[bucket >>> 3] as number) & (1 << (bucket & 7))) !== 0;
  }

  /** Returns the non-empty buckets in ascending order. */
  listBuckets(): number[] {
    return Array.from({ length: postingBucketCount }, (_, bucket) => bucket).filter((bucket) => this.hasBucket(bucket));
  }

  /** Decodes the record of a non-empty bucket, like `decodePostings`. Throws `CorruptionError`. */
  decodeBucket(bucket: number, record: Uint8Array | undefined, onlyTrace?: Fingerprint): readonly Posting[] {
    const location = `bucket ${bucket} of index window ${this.number}`;
    const bytes = verifyRecord(bucketKey(this.number, bucket), record, location);
    const postings = decodePostings(bytes, bucket, this.first, onlyTrace);
    if (postings === null) throw new CorruptionError(location, 'posting list is truncated');
    return postings;
  }

  /**
   * Encodes the window record:
   *
   *   checksum | format u8 | has rollups u8 | has rerouted spans u8 | rollup format minus one u8 | first u64 |
   *   last u64 | bytes u64 | time u64 | bucket bitmap | Bloom filter
   */
  encode(): Uint8Array {
    invariant(this.#bloomFilter !== null, 'the Bloom filter must be loaded to encode a window');
    const record = new Uint8Array(windowHeaderBytes + this.#bucketBitmap.length + this.#bloomFilter.bytes.length);
    const view = toDataView(record);
    view.setUint8(checksumBytes, formatVersion);
    view.setUint8(hasRollupsOffset, 1);
    view.setUint8(hasReroutedSpansOffset, Number(this.reroutedSpans.length > 0));
    view.setUint8(rollupFormatOffset, this.rollupFormat - 1);
    setUint64(view, 8, this.first);
    setUint64(view, 16, this.last);
    setUint64(view, 24, this.stats.bytes);
    setUint64(view, 32, this.stats.timeMs);
    record.set(this.#bucketBitmap, windowHeaderBytes);
    record.set(this.#bloomFilter.bytes, windowHeaderBytes + this.#bucketBitmap.length);
    writeChecksum(record, crc32(windowKey(this.number)));
    return record;
  }

  /**
   * Decodes the records at `windowKey`, `timesKey` and `legacyTimesKey`. Throws `CorruptionError` or `UnsupportedFormatError`.
   */
  static decode(number: number, record: Uint8Array, times?: Uint8Array, legacyTimes?: Uint8Array): StoredWindow {
    if (times === undefined && legacyTimes?.length === prereleaseStatsBytes)
      return StoredWindow.decode(number, upgradePrereleaseRecord(number, record, legacyTimes));
    const location = `index window ${number}`;
    verifyRecord(windowKey(number), record, location);
    const view = toDataView(record);
    if (view.getUint8(checksumBytes) > formatVersion) {
      throw new UnsupportedFormatError(location, `index format ${view.getUint8(checksumBytes)}`);
    }
    const filterOffset = windowHeaderBytes + postingBucketCount / 8;
    if (record.length <= filterOffset) throw new CorruptionError(location, 'data is truncated');
    const window = new StoredWindow(number, {
      first: asIndex(getUint64(view, 8)),
      last: asIndex(getUint64(view, 16)),
      stats: { bytes: getUint64(view, 24), timeMs: getUint64(view, 32) },
      filter: new BloomFilter(record.slice(filterOffset)),
      buckets: record.slice(windowHeaderBytes, filterOffset),
    });
    window.rollupFormat = view.getUint8(rollupFormatOffset) === 0 ? 1 : 2;
    const [key, timesRecord] = times === undefined ? [legacyTimesKey(number), legacyTimes] : [timesKey(number), times];
    if (timesRecord !== undefined)
      window.times = decodeTimes(verifyRecord(key, timesRecord, `time range of ${location}`));
    window.isComplete = timesRecord !== undefined && view.getUint8(hasRollupsOffset) === 1;
    return window;
  }
}

const hasRollupsOffset = checksumBytes + 1;
const hasReroutedSpansOffset = checksumBytes + 2;
const rollupFormatOffset = checksumBytes + 3;

/**
 * Returns the record at `windowKey` with another rollup format. `StoredWindow.encode` cannot be used for that, because
 * old windows have dropped their Bloom filter. Throws `CorruptionError`.
 */
export function withRollupFormat(number: number, record: Uint8Array | undefined, format: RollupFormat): Uint8Array {
  const key = windowKey(number);
  const contents = new Uint8Array(verifyRecord(key, record, `index window ${number}`));
  contents[rollupFormatOffset - checksumBytes] = format - 1;
  return addRecordChecksum(key, contents);
}

/** Whether the record at `windowKey` indicates that there is a record at `reroutedSpansKey`. */
export const hasReroutedSpans = (record: Uint8Array): boolean => record[hasReroutedSpansOffset] === 1;

const windowHeaderBytes = 40;

const prereleaseStatsBytes = 24;
const statsOffset = 24;

/**
 * Converts a window record from the 0.2.0-dev build to the current layout. That build stored the window's size and time
 * in a separate record at `legacyTimesKey`: checksum | format u8, three zeros | bytes u64 | time u64.
 */
function upgradePrereleaseRecord(number: number, record: Uint8Array, stats: Uint8Array): Uint8Array {
  verifyRecord(windowKey(number), record, `index window ${number}`);
  verifyRecord(legacyTimesKey(number), stats, `size record of index window ${number}`);
  const upgraded = Buffer.concat([record.subarray(0, statsOffset), stats.subarray(8), record.subarray(statsOffset)]);
  writeChecksum(upgraded, crc32(windowKey(number)));
  return upgraded;
}

/** Prefixes `bytes` with a checksum that is seeded with the key. */
export function addRecordChecksum(key: Uint8Array, bytes: Uint8Array): Uint8Array {
  const record = new Uint8Array(checksumBytes + bytes.length);
  record.set(bytes, checksumBytes);
  writeChecksum(record, crc32(key));
  return record;
}

/** Returns the contents of a record from `addRecordChecksum`. Throws `CorruptionError` if it is missing or corrupt. */
export function verifyRecord(key: Uint8Array, record: Uint8Array | undefined, location: string): Uint8Array {
  if (record === undefined) throw new CorruptionError(location, 'record is missing');
  return verifyChecksum(record, location, crc32(key));
}

export const encodeTimes = ({ near, far, records = emptyTimeRange }: SpanTimes): Uint8Array =>
  encodeTimeRanges(isEmptyRange(records) ? [near, far] : [near, far, records]);

function decodeTimes(bytes: Uint8Array): SpanTimes {
  const reader = new VarintReader(bytes);
  const [near, far] = [readTimeRange(reader), readTimeRange(reader)];
  const records = reader.isAtEnd ? null : readTimeRange(reader);
  if (!reader.isValid) throw new CorruptionError('time range of an index window', 'data is truncated');
  return { near, far, ...(records && { records }) };
}
