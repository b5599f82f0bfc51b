/**
 * The block format. A block holds the spans of one or more exports, grouped by trace (rules C1 and C5 in
 * docs/protocol.md). It is the unit of the log, of replication and of the trace index.
 *
 *   CRC-32 of header and directory | header | directory | frames
 *
 * - Each frame is compressed independently and holds whole slices. A slice holds spans of one trace, exactly as the
 *   client encoded them. Each instrumentation scope, with its resource, is stored once per block (see frame-writer.ts).
 * - The directory is a list of sections {tag u8, length u32, bytes}. Readers skip unknown tags, so new sections can be
 *   added. The directory lists the slices by trace fingerprint, in frame order. A trace that is too large for one frame
 *   has several slices.
 * - No data is returned from a header, directory or frame whose checksum does not match.
 */
import { digestSizeBytes } from '../../platform/digest.ts';
import { CorruptionError, UnsupportedFormatError } from '../storage-errors.ts';
import type { LocalPosition } from '../../raft/types.ts';
import { verifyChecksum, checksumBytes, getUint64, toHex, setUint64, toDataView, writeChecksum } from '../record.ts';

export const blockFormatVersion = 1;
export const blockMagic = 0x51424c4b;
/** The byte offsets of the header fields within the payload. */
export const headerOffsets = {
  magic: checksumBytes,
  version: 8,
  flags: 9,
  /** In a local block, this field holds the `origin` and `start` of its `LocalBlockId`. */
  bootId: 12,
  counter: 28,
  spanCount: 36,
  traceCount: 40,
  minStart: 44,
  maxEnd: 52,
  directoryBytes: 60,
  end: 64,
} as const;

export const sectionTags = {
  /** Per frame: raw size u32, compressed size u32, CRC-32 of the compressed bytes, slice count u32. */
  frames: 1,
  /** Per slice: the fingerprint of its trace. */
  fingerprints: 2,
  /** Per slice: its raw size, as a varint. */
  lengths: 3,
  /**
   * The block's search summary (see block-summary.ts). A single-frame block has neither this section nor `filter`. The
   * section holds the format u8, the raw size u32 and a compressed columnar table. Numbers in the table are varints
   * unless a type is given:
   *
   * - the block time, the range of span start times near it, and the range of all other start times, as u64
   *   milliseconds. An empty range is stored as 1, 0.
   * - the series, as described below
   * - the string table: the count, the byte length of each string, and the UTF-8 bytes. All names other than attribute
   *   names are IDs in this table.
   * - the attribute names, in the same layout
   * - per attribute name: its flags u8 (`valueTypes`, `highCardinalityFlag`)
   * - u8: 1 if the list of attribute names is incomplete, and 0 otherwise
   *
   * A series is a set of spans with equal labels. Series 0 is the catch-all for spans without another series. Each
   * value below is stored as a column, with all series before the next column. Format 1 has:
   *
   * - the number of series
   * - per series: service; operation; `labelBits` u8; longest duration u8 (`toDurationStep`); frame mask u8, where bit
   *   n is set if frame n, n + 8, n + 16, ... has a span of the series; first duration bucket u8; end of the duration
   *   buckets u8
   * - per series and bucket: the span count (`durationBucketCount`)
   *
   * Format 2, used from format level 3, also distinguishes series by service version and called address. A deployment
   * is a pair of service and version. A rollup row counts the spans of a series that start in the same minute. Format 2
   * has:
   *
   * - the number of deployments; per deployment: service; version
   * - the number of series; per series: deployment; operation; called address; label bits, longest duration and frame
   *   mask as in format 1
   * - the number of rows; per row: series; minute, zigzag-encoded relative to the block time, so that 2n is n minutes
   *   earlier and 2n - 1 is n minutes later; longest duration in microseconds, rounded up, as the low 32 bits and then
   *   the high bits; number of buckets
   * - per row and non-empty bucket: the delta-encoded fine bucket number (see duration-buckets.ts); the span count
   *
   * Format 3, used from format level 16, differs only in the attributes that can give a span its called address.
   *
   * Log records contribute their attributes, but belong to no series. If the block has any, the table ends with the
   * range of their times, as two u64 milliseconds.
   */
  summary: 4,
  /**
   * A salt u32, then the 16 shards of a Bloom filter over all attributes (see value-filter.ts and canonical-value.ts).
   */
  filter: 5,
  /** The boot ID and counter u64 of each block that was merged into this one (see block-merger.ts). */
  mergedIds: 6,
  /** Counts the rerouted spans (see export-list.ts). May be absent if there are none. */
  exports: 7,
  /** The number of the block's spans that are log records, as a u32. Absent if it is 0. */
  recordCount: 8,
} as const;
export const frameRecordBytes = 16;
/** The size of the tag and length that precede a section. */
export const sectionHeaderBytes = 5;

const errorLocation = 'block';

/** A block ID consists of its node's boot ID in hex and a counter. It is never reused (rule C1). */
export const formatBlockId = (bootId: string, counter: number): string => `${bootId}:${counter}`;

/** The stored size of a block ID: a boot ID, followed by a counter u64. */
export const blockIdBytes = digestSizeBytes + 8;

export interface BlockHeader {
  readonly id: string;
  /** 32 hex digits. */
  readonly bootId: string;
  readonly counter: number;
  readonly flags: number;
  /** Includes log records. See `readRecordCount`. */
  readonly spanCount: number;
  /** The number of distinct trace fingerprints. */
  readonly traceCount: number;
  /** The earliest start and latest end of the block's spans. */
  readonly minStartUnixNano: bigint;
  readonly maxEndUnixNano: bigint;
  /** The combined size of the checksum, header and directory. */
  readonly firstFrameOffset: number;
}

/** Reads the block's ID, checking only the magic number. Throws `CorruptionError` if the payload is not a block. */
export function readBlockId(payload: Uint8Array): string {
  if (payload.length < headerOffsets.end || toDataView(payload).getUint32(headerOffsets.magic) !== blockMagic)
    throw new CorruptionError(errorLocation, 'invalid block header');
  return readBlockIdAt(payload, headerOffsets.bootId);
}

export function readBlockIdAt(bytes: Uint8Array, offset: number): string {
  const counterOffset = offset + digestSizeBytes;
  return formatBlockId(toHex(bytes.subarray(offset, counterOffset)), getUint64(toDataView(bytes), counterOffset));
}

/**
 * Set in `flags` for a local block: one that was, or could have been, acknowledged in AP mode before replication. The
 * ID of a local block is its position in the node's local log.
 */
const localFlag = 1;
/**
 * Set in `flags` if the block's summary has format 3. A single-frame block stores no summary, and every node must
 * compute the same one for it, before and after an upgrade.
 */
export const urlAddressFlag = 2;
const originBytes = 8;

/** The ID of a local block (rule H2). `origin` is the first 16 hex digits of the disk's incarnation. */
export interface LocalBlockId extends LocalPosition {
  readonly origin: string;
}

/** Returns the prefix of an incarnation (a data directory's random ID) that identifies its local blocks. */
export const toLocalBlockOrigin = (incarnation: string): string => incarnation.slice(0, 2 * originBytes);

/** Overwrites the block's ID with its position in a local log. The payload must not have been shared yet. */
export function setLocalBlockId(payload: Uint8Array, { origin, start, number }: LocalBlockId): void {
  const view = toDataView(payload);
  view.setUint8(headerOffsets.flags, view.getUint8(headerOffsets.flags) | localFlag);
  payload.set(Buffer.from(origin, 'hex'), headerOffsets.bootId);
  setUint64(view, headerOffsets.bootId + originBytes, start);
  setUint64(view, headerOffsets.counter, number);
  writeChecksum(payload.subarray(0, headerOffsets.end + view.getUint32(headerOffsets.directoryBytes)));
}

/** Returns the ID of a local block, or null for any other block. Does not validate the payload. */
export function readLocalBlockId(payload: Uint8Array): LocalBlockId | null {
  if (payload.length < headerOffsets.end || ((payload[headerOffsets.flags] as number) & localFlag) === 0) return null;
  const view = toDataView(payload);
  return {
    origin: toHex(payload.subarray(headerOffsets.bootId, headerOffsets.bootId + originBytes)),
    start: getUint64(view, headerOffsets.bootId + originBytes),
    number: getUint64(view, headerOffsets.counter),
  };
}

/** Reads the span count, which includes log records, from the header without validating the payload. */
export const readSpanCount = (payload: Uint8Array): number => toDataView(payload).getUint32(headerOffsets.spanCount);

/** Returns the number of log records in a block, without validating the payload. */
export function readRecordCount(payload: Uint8Array): number {
  const section = findSection(payload, sectionTags.recordCount);
  return section === null || section.length < 4 ? 0 : toDataView(section).getUint32(0);
}

/** Returns a view of the section with this tag, or null. Does not validate the payload. */
export function findSection(payload: Uint8Array, tag: number): Uint8Array | null {
  const view = toDataView(payload);
  const directoryEnd = Math.min(payload.length, headerOffsets.end + view.getUint32(headerOffsets.directoryBytes));
  for (let offset: number = headerOffsets.end; offset + sectionHeaderBytes <= directoryEnd;) {
    const end = offset + sectionHeaderBytes + view.getUint32(offset + 1);
    if (payload[offset] === tag) return payload.subarray(offset + sectionHeaderBytes, end);
    offset = end;
  }
  return null;
}

/** Verifies the header and directory, and decodes the header. Throws `CorruptionError` or `UnsupportedFormatError`. */
export function readBlockHeader(payload: Uint8Array): BlockHeader {
  const id = readBlockId(payload);
  const view = toDataView(payload);
  const firstFrameOffset = headerOffsets.end + view.getUint32(headerOffsets.directoryBytes);
  if (firstFrameOffset > payload.length)
    throw new CorruptionError(errorLocation, 'directory extends past the end of the block');
  verifyChecksum(payload.subarray(0, firstFrameOffset), `block ${id}`);
  const version = view.getUint8(headerOffsets.version);
  if (version > blockFormatVersion) throw new UnsupportedFormatError(`block ${id}`, `block format ${version}`);
  return {
    id,
    bootId: id.slice(0, 2 * digestSizeBytes),
    counter: getUint64(view, headerOffsets.counter),
    flags: view.getUint8(headerOffsets.flags),
    spanCount: view.getUint32(headerOffsets.spanCount),
    traceCount: view.getUint32(headerOffsets.traceCount),
    minStartUnixNano: view.getBigUint64(headerOffsets.minStart),
    maxEndUnixNano: view.getBigUint64(headerOffsets.maxEnd),
    firstFrameOffset,
  };
}
