/**
 * The bytes of a Raft entry, and its hashes. Must always hold:
 * - `hash` covers the header, which holds `payloadHash` and `previousHash`: equal hashes mean equal logs up to there;
 * - no entry is returned from bytes with a wrong checksum, length, version or index.
 *
 * Record: CRC-32 of the rest | payload length u32 | header | payload.
 * Header, which is hashed: version u8, kind u8, six zeros, term u64, index u64, time u64, previous hash, payload hash.
 * The payload's length is not in the header, so a redacted payload leaves the hash chain intact (rule C5).
 *
 * If deleted traces were taken out of the payload, the highest bit of its length is set, and a mark follows it: the hash of the payload
 * as it is now, and the newest `erase` entry that it respects, u64. The payload must then have that hash, and not the one in the header.
 */
import { limits } from '../../common/limits.ts';
import { digestBytes, sha256Hex } from '../../platform/digest.ts';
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
import { CorruptionError, UnsupportedFormatError } from '../damaged.ts';
import { checkedBody, checksumBytes, getUint32, getUint64, setUint64, toDataView, writeChecksum } from '../record.ts';

const formatVersion = 1;
const kinds = new Map<number, EntryKind>(
  Object.entries(entryKinds).map(([kind, { code }]) => [code, kind as EntryKind]),
);

const lengthBytes = 4;
const headerBytes = 32 + 2 * digestBytes;
const headerAt = checksumBytes + lengthBytes;
/** Bytes of a stored entry beside its payload. */
export const entryHeadBytes = headerAt + headerBytes;
const rewrittenBit = 0x8000_0000;
const markBytes = digestBytes + 8;

type Header = Omit<Entry, 'hash' | 'payload' | 'rewritten'>;

/** The hash of a payload alone. */
export function hashPayload(payload: Uint8Array): EntryHash {
  return asHash(sha256Hex(payload));
}

const scratchHeader = Buffer.alloc(headerBytes);

/** The hash of an entry: that of its encoded header. */
export function entryHash(header: Header): EntryHash {
  writeHeader(scratchHeader, header);
  return asHash(sha256Hex(scratchHeader));
}

/** Completes a new entry with its hash. */
export function sealEntry(draft: Omit<Entry, 'hash'>): Entry {
  return { ...draft, hash: entryHash(draft) };
}

/** Size and time of one entry, or of several consecutive ones, as retention counts them. */
export interface EntryWeight {
  /** Bytes in the log. */
  readonly bytes: number;
  /** The entry time; of several entries, that of the last one. */
  readonly timeMs: number;
}

export function weightOf(entry: Entry): EntryWeight {
  return { bytes: entry.payload.length + entryHeadBytes, timeMs: entry.timeMs };
}

export function getPosition(entry: Entry): LogPosition {
  return { index: entry.index, term: entry.term, hash: entry.hash };
}

/** What is wrong with the hashes of an entry, or null. For entries from the network, and for opening the log. */
export function faultOf(entry: Entry): string | null {
  const { payloadHash, rewritten } = entry;
  if (hashPayload(entry.payload) !== (rewritten?.payloadHash ?? payloadHash))
    return `its payload does not have the hash in its ${rewritten === undefined ? 'header' : 'mark'}`;
  if (entryHash(entry) !== entry.hash) return 'its header does not have the hash it names';
  return null;
}

/** The same entry with a payload that lacks the traces that were deleted up to the entry `cleanTo`. */
export function rewrittenEntry(entry: Entry, payload: Uint8Array, cleanTo: LogIndex): Entry {
  return { ...entry, payload, rewritten: { payloadHash: hashPayload(payload), cleanTo } };
}

/** Throws `DamagedError` unless both hashes of the entry are right. */
export function verifyEntry(entry: Entry): void {
  const fault = faultOf(entry);
  if (fault !== null) throw new CorruptionError(`entry ${entry.index}`, fault);
}

/** The record of an entry, with a copy of the payload. */
export function encodeEntry(entry: Entry): Uint8Array {
  const { payload, rewritten } = entry;
  const markAt = entryHeadBytes + payload.length;
  const record = Buffer.allocUnsafeSlow(markAt + (rewritten === undefined ? 0 : markBytes));
  toDataView(record).setUint32(checksumBytes, payload.length + (rewritten === undefined ? 0 : rewrittenBit));
  writeHeader(record.subarray(headerAt, entryHeadBytes), entry);
  record.set(payload, entryHeadBytes);
  if (rewritten !== undefined) {
    writeHash(record, markAt, rewritten.payloadHash);
    setUint64(toDataView(record), markAt + digestBytes, rewritten.cleanTo);
  }
  writeChecksum(record);
  return record;
}

/** The length of a record, from its head, which is all but the payload. The head may be damaged. */
export function entryLengthAt(head: Uint8Array): number {
  const { payloadBytes, isRewritten } = payloadIn(head);
  return entryHeadBytes + payloadBytes + (isRewritten ? markBytes : 0);
}

function payloadIn(head: Uint8Array): { readonly payloadBytes: number; readonly isRewritten: boolean } {
  const length = getUint32(head, checksumBytes);
  return { payloadBytes: length % rewrittenBit, isRewritten: length >= rewrittenBit };
}

/** Records of received entries. A record lives as long as its entry anyway, because the payload is a part of it. */
const received = new WeakMap<Entry, Uint8Array>();
/** Records that this node encoded lately, the oldest first. */
const encoded = new Map<Entry, Uint8Array>();
let encodedBytes = 0;

/**
 * The record of `entry`, encoded once. A leader sends the same record to every follower and writes it to its own log; a
 * follower writes the record that it received. The record must not be changed.
 */
export function recordOf(entry: Entry): Uint8Array {
  const known = received.get(entry) ?? encoded.get(entry);
  if (known !== undefined) return known;
  const record = encodeEntry(entry);
  encoded.set(entry, record);
  encodedBytes += record.length;
  for (const [oldest, { length }] of encoded) {
    if (encodedBytes <= limits.recordsBytesMax) break;
    encoded.delete(oldest);
    encodedBytes -= length;
  }
  return record;
}

/** Keeps the record from which `entry` was decoded. Nothing else may use its bytes. */
export function rememberRecord(entry: Entry, record: Uint8Array): void {
  received.set(entry, record);
}

/**
 * The entry of a record; its payload is a view of `record`. Throws `DamagedError` when a byte is wrong or the entry is
 * not the one at `expectedIndex`, and `UnsupportedFormatError` for an intact record of a version or kind unknown here.
 */
export function decodeEntry(record: Uint8Array, expectedIndex?: LogIndex): Entry {
  const where = expectedIndex === undefined ? 'an entry' : `entry ${expectedIndex} of the log`;
  checkedBody(record, where);
  if (record.length < entryHeadBytes) throw new CorruptionError(where, `it has only ${record.length} bytes`);
  const view = toDataView(record);
  const version = view.getUint8(headerAt);
  if (version > formatVersion) throw new UnsupportedFormatError(where, `entry format ${version}`);
  const kind = kinds.get(view.getUint8(headerAt + 1));
  if (kind === undefined) throw new UnsupportedFormatError(where, `entry kind ${view.getUint8(headerAt + 1)}`);
  if (version !== formatVersion || view.getUint16(headerAt + 2) !== 0 || view.getUint32(headerAt + 4) !== 0) {
    throw new CorruptionError(where, 'its header is not one that any version writes');
  }
  if (record.length !== entryLengthAt(record))
    throw new CorruptionError(where, `it has ${record.length} bytes instead of ${entryLengthAt(record)}`);
  const { payloadBytes, isRewritten } = payloadIn(record);
  const markAt = entryHeadBytes + payloadBytes;
  const payload = record.subarray(entryHeadBytes, markAt);
  const header = record.subarray(headerAt, entryHeadBytes);
  const term = getUint64(view, headerAt + 8);
  const index = getUint64(view, headerAt + 16);
  const timeMs = getUint64(view, headerAt + 24);
  const cleanTo = isRewritten ? getUint64(view, markAt + digestBytes) : 0;
  if (![term, index, timeMs, cleanTo].every(Number.isSafeInteger)) {
    throw new CorruptionError(where, 'its header holds a number out of range');
  }
  if (expectedIndex !== undefined && index !== expectedIndex)
    throw new CorruptionError(where, `it says it is entry ${index}`);
  const bytes = Buffer.from(record.buffer, record.byteOffset, record.length);
  const readHash = (at: number): EntryHash => asHash(bytes.toString('hex', at, at + digestBytes));
  const entry: Entry = {
    index: asIndex(index),
    term: asTerm(term),
    kind,
    timeMs,
    previousHash: readHash(headerAt + 32),
    payloadHash: readHash(headerAt + 32 + digestBytes),
    payload,
    hash: asHash(sha256Hex(header)),
  };
  return isRewritten ? { ...entry, rewritten: { payloadHash: readHash(markAt), cleanTo: asIndex(cleanTo) } } : entry;
}

function writeHeader(target: Buffer, header: Header): void {
  if (!Number.isSafeInteger(header.timeMs) || header.timeMs < 0)
    throw new RangeError(`not an entry time: ${header.timeMs}`);
  const view = toDataView(target);
  target.fill(0, 0, 8);
  view.setUint8(0, formatVersion);
  view.setUint8(1, entryKinds[header.kind].code);
  setUint64(view, 8, header.term);
  setUint64(view, 16, header.index);
  setUint64(view, 24, header.timeMs);
  writeHash(target, 32, header.previousHash);
  writeHash(target, 32 + digestBytes, header.payloadHash);
}

function writeHash(target: Buffer, offset: number, hash: EntryHash): void {
  const written = target.write(hash, offset, digestBytes, 'hex');
  if (written !== digestBytes || hash.length !== 2 * digestBytes) throw new RangeError(`not a hash: ${hash}`);
}
