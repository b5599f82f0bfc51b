/**
 * The binary format and hashes of a Raft entry. Invariants:
 *
 * - `hash` covers the header, which includes `payloadHash` and `previousHash`, so equal hashes imply equal log
 *   prefixes.
 * - No entry is decoded from a record with a wrong checksum, length, version or index.
 *
 *   record: CRC-32 of the rest | payload length u32 | header | payload
 *   header: version u8 | kind u8 | six zeros | term u64 | index u64 | time u64 | previous hash | payload hash
 *
 * The payload length is outside the hashed header, so rewriting a payload leaves the hash chain intact (rule C5 in
 * docs/protocol.md).
 *
 * If deleted traces were purged from the payload, the top bit of the length is set and a rewrite mark follows the
 * payload. The mark holds the hash of the new payload and, as a u64, the index of the newest `erase` entry that the
 * purge covered. The payload must then match the hash in the mark instead of the one in the header.
 */
import { limits } from '../../common/limits.ts';
import { digestSizeBytes, sha256Hex } from '../../platform/digest.ts';
import {
  asHash,
  asIndex,
  asTerm,
  type Entry,
  type EntryHash,
  type EntryKind,
  entryKinds,
  type LogIndex,
  type LogPosition,
} from '../../raft/types.ts';
import { CorruptionError, UnsupportedFormatError } from '../storage-errors.ts';
import {
  verifyChecksum,
  checksumBytes,
  getUint32,
  getUint64,
  setUint64,
  toDataView,
  writeChecksum,
} from '../record.ts';

const formatVersion = 1;
export const kindsByCode: ReadonlyMap<number, EntryKind> = new Map<number, EntryKind>(
  Object.entries(entryKinds).map(([kind, { code }]) => [code, kind as EntryKind]),
);

const lengthBytes = 4;
const headerBytes = 32 + 2 * digestSizeBytes;
const headerOffset = checksumBytes + lengthBytes;
/** The size of the part of a record that precedes the payload. */
export const entryPrefixBytes = headerOffset + headerBytes;
const rewrittenBit = 0x8000_0000;
const markBytes = digestSizeBytes + 8;

type Header = Omit<Entry, 'hash' | 'payload' | 'rewritten'>;

export function hashPayload(payload: Uint8Array): EntryHash {
  return asHash(sha256Hex(payload));
}

const scratchHeader = Buffer.alloc(headerBytes);

/** Returns the hash of an entry, which is the hash of its encoded header. */
export function computeEntryHash(header: Header): EntryHash {
  writeHeader(scratchHeader, header);
  return asHash(sha256Hex(scratchHeader));
}

/** Adds the hash to a new entry. */
export function sealEntry(fields: Omit<Entry, 'hash'>): Entry {
  return { ...fields, hash: computeEntryHash(fields) };
}

/** The size and time of one entry or of a run of entries, as used by retention. */
export interface EntryStats {
  /** The encoded size in the log. */
  readonly bytes: number;
  /** The time of the last entry. */
  readonly timeMs: number;
}

export const getEntryBytes = ({ payload }: Entry): number => payload.length + entryPrefixBytes;

export function getEntryStats(entry: Entry): EntryStats {
  return { bytes: getEntryBytes(entry), timeMs: entry.timeMs };
}

export function getPosition(entry: Entry): LogPosition {
  return { index: entry.index, term: entry.term, hash: entry.hash };
}

/**
 * Verifies both hashes of an entry from a peer or from disk. Returns a description of the mismatch, or null if there is
 * none.
 */
export function findHashError(entry: Entry): string | null {
  const { payloadHash, rewritten } = entry;
  if (hashPayload(entry.payload) !== (rewritten?.payloadHash ?? payloadHash))
    return `payload does not match the hash in the ${rewritten === undefined ? 'header' : 'rewrite marker'}`;
  if (computeEntryHash(entry) !== entry.hash) return 'header hash mismatch';
  return null;
}

/**
 * Returns the entry with a new payload, which is purged of all traces deleted through the log index `purgedThrough`.
 */
export function withPurgedPayload(entry: Entry, payload: Uint8Array, purgedThrough: LogIndex): Entry {
  return { ...entry, payload, rewritten: { payloadHash: hashPayload(payload), cleanTo: purgedThrough } };
}

/** Throws `CorruptionError` unless both hashes of the entry match. */
export function verifyEntry(entry: Entry): void {
  const reason = findHashError(entry);
  if (reason !== null) throw new CorruptionError(`entry ${entry.index}`, reason);
}

/** Encodes an entry into a new record, copying the payload. */
export function encodeEntry(entry: Entry): Uint8Array {
  const { payload, rewritten } = entry;
  const markOffset = entryPrefixBytes + payload.length;
  const record = Buffer.allocUnsafeSlow(markOffset + (rewritten === undefined ? 0 : markBytes));
  toDataView(record).setUint32(checksumBytes, payload.length + (rewritten === undefined ? 0 : rewrittenBit));
  writeHeader(record.subarray(headerOffset, entryPrefixBytes), entry);
  record.set(payload, entryPrefixBytes);
  if (rewritten !== undefined) {
    writeHash(record, markOffset, rewritten.payloadHash);
    setUint64(toDataView(record), markOffset + digestSizeBytes, rewritten.cleanTo);
  }
  writeChecksum(record);
  return record;
}

/** Returns the total length of a record, given the bytes that precede its payload. Those bytes are not verified. */
export function readEntryLength(prefix: Uint8Array): number {
  const { payloadBytes, isRewritten } = readPayloadLength(prefix);
  return entryPrefixBytes + payloadBytes + (isRewritten ? markBytes : 0);
}

function readPayloadLength(prefix: Uint8Array): { readonly payloadBytes: number; readonly isRewritten: boolean } {
  const length = getUint32(prefix, checksumBytes);
  return { payloadBytes: length % rewrittenBit, isRewritten: length >= rewrittenBit };
}

/**
 * The encoded records of entries received from peers. Keeping a record costs no extra memory, because the entry's
 * payload is a view of it.
 */
const receivedRecords = new WeakMap<Entry, Uint8Array>();
/** A FIFO cache of recently encoded records. */
const encodedRecords = new Map<Entry, Uint8Array>();
let encodedRecordBytes = 0;

/**
 * Returns the record of `entry`, reusing a cached encoding if possible. A leader sends one record to every follower and
 * writes it to its log, and a follower writes the record that it received. The caller must not modify the result.
 */
export function getEntryRecord(entry: Entry): Uint8Array {
  const cached = receivedRecords.get(entry) ?? encodedRecords.get(entry);
  if (cached !== undefined) return cached;
  const record = encodeEntry(entry);
  encodedRecords.set(entry, record);
  encodedRecordBytes += record.length;
  for (const [oldestEntry, { length }] of encodedRecords) {
    if (encodedRecordBytes <= limits.recordsBytesMax) break;
    encodedRecords.delete(oldestEntry);
    encodedRecordBytes -= length;
  }
  return record;
}

/**
 * Associates `entry` with the record that it was decoded from. The record's bytes must not be reused for anything else.
 */
export function attachRecord(entry: Entry, record: Uint8Array): void {
  receivedRecords.set(entry, record);
}

/**
 * Decodes a record. The entry's payload is a view of `record`. Throws `CorruptionError` if the record is corrupt or its
 * index is not `expectedIndex`, and `UnsupportedFormatError` if it is intact but has an unknown version or kind.
 */
export function decodeEntry(record: Uint8Array, expectedIndex?: LogIndex): Entry {
  const location = expectedIndex === undefined ? 'log entry' : `log entry ${expectedIndex}`;
  verifyChecksum(record, location);
  if (record.length < entryPrefixBytes)
    throw new CorruptionError(location, `record is too short (${record.length} bytes)`);
  const view = toDataView(record);
  const version = view.getUint8(headerOffset);
  if (version > formatVersion) throw new UnsupportedFormatError(location, `entry format ${version}`);
  const kind = kindsByCode.get(view.getUint8(headerOffset + 1));
  if (kind === undefined) throw new UnsupportedFormatError(location, `entry kind ${view.getUint8(headerOffset + 1)}`);
  if (version !== formatVersion || view.getUint16(headerOffset + 2) !== 0 || view.getUint32(headerOffset + 4) !== 0) {
    throw new CorruptionError(location, 'invalid header');
  }
  if (record.length !== readEntryLength(record))
    throw new CorruptionError(location, `expected ${readEntryLength(record)} bytes, got ${record.length}`);
  const { payloadBytes, isRewritten } = readPayloadLength(record);
  const markOffset = entryPrefixBytes + payloadBytes;
  const payload = record.subarray(entryPrefixBytes, markOffset);
  const header = record.subarray(headerOffset, entryPrefixBytes);
  const term = getUint64(view, headerOffset + 8);
  const index = getUint64(view, headerOffset + 16);
  const timeMs = getUint64(view, headerOffset + 24);
  const purgedThrough = isRewritten ? getUint64(view, markOffset + digestSizeBytes) : 0;
  if (![term, index, timeMs, purgedThrough].every(Number.isSafeInteger)) {
    throw new CorruptionError(location, 'header field is out of range');
  }
  if (expectedIndex !== undefined && index !== expectedIndex)
    throw new CorruptionError(location, `header has unexpected index ${index}`);
  const bytes = Buffer.from(record.buffer, record.byteOffset, record.length);
  const readHash = (offset: number): EntryHash => asHash(bytes.toString('hex', offset, offset + digestSizeBytes));
  const entry: Entry = {
    index: asIndex(index),
    term: asTerm(term),
    kind,
    timeMs,
    previousHash: readHash(headerOffset + 32),
    payloadHash: readHash(headerOffset + 32 + digestSizeBytes),
    payload,
    hash: asHash(sha256Hex(header)),
  };
  return isRewritten
    ? { ...entry, rewritten: { payloadHash: readHash(markOffset), cleanTo: asIndex(purgedThrough) } }
    : entry;
}

/** Like `decodeEntry`, but also verifies both hashes, and reports any corruption as being at `location`. */
export function decodeVerifiedEntry(record: Uint8Array, location: string, expectedIndex?: LogIndex): Entry {
  try {
    const entry = decodeEntry(record, expectedIndex);
    verifyEntry(entry);
    return entry;
  } catch (error) {
    throw error instanceof CorruptionError ? new CorruptionError(location, error.reason, { cause: error }) : error;
  }
}

function writeHeader(target: Buffer, header: Header): void {
  if (!Number.isSafeInteger(header.timeMs) || header.timeMs < 0)
    throw new RangeError(`invalid entry time: ${header.timeMs}`);
  const view = toDataView(target);
  target.fill(0, 0, 8);
  view.setUint8(0, formatVersion);
  view.setUint8(1, entryKinds[header.kind].code);
  setUint64(view, 8, header.term);
  setUint64(view, 16, header.index);
  setUint64(view, 24, header.timeMs);
  writeHash(target, 32, header.previousHash);
  writeHash(target, 32 + digestSizeBytes, header.payloadHash);
}

function writeHash(target: Buffer, offset: number, hash: EntryHash): void {
  const writtenBytes = target.write(hash, offset, digestSizeBytes, 'hex');
  if (writtenBytes !== digestSizeBytes || hash.length !== 2 * digestSizeBytes)
    throw new RangeError(`invalid hash: ${hash}`);
}
