/**
 * A block: the spans of one or more exports, regrouped by trace (rules C1, C5). The log, the network and the index
 * handle it as a whole.
 *
 *   CRC-32 of header and directory | header | directory | frames
 *
 * - A frame is compressed on its own and holds whole slices. A slice holds spans of one trace, in the bytes the client
 *   sent. What spans share, their scope with its resource, is stored once per block (frame-writer.ts).
 * - The directory is a list of sections {tag u8, length u32, bytes}. A reader skips unknown tags, so search can add
 *   sections. The directory names the slices by fingerprint, in the order of the frames. A trace too large for a frame
 *   has several slices.
 * - Nothing is returned from a header, directory or frame whose checksum does not match.
 */
import { digestBytes } from '../../platform/digest.ts';
import { CorruptionError, UnsupportedFormatError } from '../storage-errors.ts';
import type { LocalPosition } from '../../raft/types.ts';
import { verifyChecksum, checksumBytes, getUint64, toHex, setUint64, toDataView, writeChecksum } from '../record.ts';

export const blockFormatVersion = 1;
export const blockMagic = 0x51424c4b;
/** Where the fields of the header stand, from the start of the payload. */
export const headerAt = {
  magic: checksumBytes,
  version: 8,
  flags: 9,
  /** Of an own block: its origin, and its start. */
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
  /** Per frame: raw bytes u32, compressed bytes u32, CRC-32 of the compressed bytes, slices u32. */
  frames: 1,
  /** Per slice: its trace's fingerprint. */
  fingerprints: 2,
  /** Per slice: its raw bytes, as a varint. */
  lengths: 3,
  /**
   * What the block says of itself, for searches (block-summary.ts). A block of one frame has neither this section nor the next.
   * Format u8, raw bytes u32, and a compressed table of columns. Numbers of the table are varints unless a type is named:
   *
   * - the block time, then the lowest and highest start time near it, then those of all other spans: ms, u64. A range without
   *   spans is stored as 1, 0.
   * - the series: see below
   * - texts: their number, the bytes of each, and all of them in UTF-8. All names but those of attributes are numbers of texts.
   * - attribute names, in the same form
   * - per attribute name: its flags u8 (`valueTypes`, `manyValues`)
   * - 1 if there are more attribute names, otherwise 0: u8
   *
   * A series is the spans with equal labels. The first one is all spans that have no other series. Each value that is named here is
   * a column: one for each series, then the next column. In format 1:
   *
   * - the number of series
   * - per series: its service; its operation; its labels as bits u8 (`labelBits`); its longest duration as a step u8
   *   (`longestStep`); its frames u8, where bit n is set if frame n, n + 8, n + 16... has such a span; its first bucket of
   *   durations u8; the end of its buckets u8
   * - per series and bucket: spans whose duration is in the bucket (`durationBuckets`)
   *
   * In format 2, from format level 3 on, versions and called addresses tell series apart, too. A row is the spans of a series that
   * start in the same minute:
   *
   * - the number of places; per place: its service; its version
   * - the number of series; per series: its place; its operation; its called address; its labels, longest duration and frames as in
   *   format 1
   * - the number of rows; per row: its series; its minute as a distance from that of the block time, where 2n is n minutes earlier and
   *   2n - 1 is n minutes later; its longest duration in us, rounded up: first the lower 32 bits, then the higher ones; its number of
   *   buckets
   * - per row and bucket with spans: its number (`toFineBucket`) as a distance from the one before; its spans
   */
  summary: 4,
  /** Salt u32, and the 16 shards of a Bloom filter over the hashes of all attributes (value-filter.ts, canonical-value.ts). */
  filter: 5,
  /** Of blocks that were joined to this one (join-blocks.ts): boot id and counter u64 of each. */
  joined: 6,
  /** The exports that its spans came in (export-list.ts), from format level 3 on. */
  exports: 7,
} as const;
export const frameRecordBytes = 16;
/** Tag and length in front of a section. */
export const sectionHeadBytes = 5;

const where = 'a block';

/** The id of a block: the boot id of its node in hex, and a number. Never used twice (rule C1). */
export const blockIdFrom = (bootId: string, counter: number): string => `${bootId}:${counter}`;

export interface BlockHeader {
  readonly id: string;
  readonly spanCount: number;
  /** Distinct fingerprints. */
  readonly traceCount: number;
  /** Earliest start and latest end of its spans, ns since the Unix epoch. */
  readonly minStartUnixNano: bigint;
  readonly maxEndUnixNano: bigint;
  /** Header, directory and checksum; the frames follow. */
  readonly headBytes: number;
}

/** The id of a block, without checking more than its magic. Throws `DamagedError` when it is no block. */
export function blockIdOf(payload: Uint8Array): string {
  const view = toDataView(payload);
  if (payload.length < headerAt.end || view.getUint32(headerAt.magic) !== blockMagic) {
    throw new CorruptionError(where, 'it does not begin like one');
  }
  const bootId = toHex(payload.subarray(headerAt.bootId, headerAt.bootId + digestBytes));
  return blockIdFrom(bootId, getUint64(view, headerAt.counter));
}

/** Set in `flags` if the block was acknowledged alone, or could have been: its id is its place in an own log. */
const ownFlag = 1;
const originBytes = 8;

/** The name of an own block (rule H2). `origin`: 16 hex digits, the beginning of the disk's incarnation. */
export interface LocalBlockId extends LocalPosition {
  readonly origin: string;
}

/** The part of an incarnation that names the blocks of its own log. */
export const originOf = (incarnation: string): string => incarnation.slice(0, 2 * originBytes);

/** Names a block by its place in an own log, and no longer by its id. The payload must not be in use yet. */
export function nameOwnBlock(payload: Uint8Array, { origin, start, number }: LocalBlockId): void {
  const view = toDataView(payload);
  view.setUint8(headerAt.flags, view.getUint8(headerAt.flags) | ownFlag);
  payload.set(Buffer.from(origin, 'hex'), headerAt.bootId);
  setUint64(view, headerAt.bootId + originBytes, start);
  setUint64(view, headerAt.counter, number);
  writeChecksum(payload.subarray(0, headerAt.end + view.getUint32(headerAt.directoryBytes)));
}

/** The name of an own block; null for any other. Checks nothing. */
export function ownBlockNameOf(payload: Uint8Array): LocalBlockId | null {
  if (payload.length < headerAt.end || ((payload[headerAt.flags] as number) & ownFlag) === 0) return null;
  const view = toDataView(payload);
  return {
    origin: toHex(payload.subarray(headerAt.bootId, headerAt.bootId + originBytes)),
    start: getUint64(view, headerAt.bootId + originBytes),
    number: getUint64(view, headerAt.counter),
  };
}

/** The spans in a block. Checks nothing. */
export const spanCountOf = (payload: Uint8Array): number => toDataView(payload).getUint32(headerAt.spanCount);

/** Checks and reads what stands before the frames. Throws `DamagedError`, or `UnsupportedFormatError`. */
export function readBlockHeader(payload: Uint8Array): BlockHeader {
  const id = blockIdOf(payload);
  const view = toDataView(payload);
  const headBytes = headerAt.end + view.getUint32(headerAt.directoryBytes);
  if (headBytes > payload.length) throw new CorruptionError(where, 'its directory reaches behind its end');
  verifyChecksum(payload.subarray(0, headBytes), `block ${id}`);
  const version = view.getUint8(headerAt.version);
  if (version > blockFormatVersion) throw new UnsupportedFormatError(`block ${id}`, `block format ${version}`);
  return {
    id,
    spanCount: view.getUint32(headerAt.spanCount),
    traceCount: view.getUint32(headerAt.traceCount),
    minStartUnixNano: view.getBigUint64(headerAt.minStart),
    maxEndUnixNano: view.getBigUint64(headerAt.maxEnd),
    headBytes,
  };
}
