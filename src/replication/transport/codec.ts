/**
 * Encodes messages into frames and decodes them. `transport.ts` defines the messages. Blocks, entries and bases travel
 * in the frame body and are verified down to their hashes, so every decoded message is well-formed, and corruption
 * closes a connection instead of reaching the log. Malformed input always throws a `FrameError`.
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { crc32 } from '../../platform/digest.ts';
import { listReplicas } from '../../raft/configuration.ts';
import type { Message } from '../../raft/message.ts';
import { asIndex, type Entry, type LogBase, type LogIndex } from '../../raft/types.ts';
import { decodeEntry, encodeEntry, getEntryRecord, attachRecord, verifyEntry } from '../../store/log/entry.ts';
import { decodeTrim, encodeTrim } from '../../store/log/trim-record.ts';
import { hash, list, logIndex, replicaId, shape, wholeNumber } from '../../store/shape.ts';
import { packFields, type HeaderFields, FrameError, readHeader, unpackFields } from './frame-header.ts';
import { encodeFrame, type Frame, getHeaderFields } from './frame.ts';
import { truncateLongString, type PeerMessage, peerMessage } from './transport.ts';

/** Returns the size of the blocks in `message`, which approximates its encoded size without encoding it. */
export function getPayloadBytes(message: PeerMessage): number {
  if (message.kind === 'forward' || message.kind === 'early' || message.kind === 'packed-append')
    return message.payload.length;
  if (message.kind === 'transfer-response') return message.payload.length;
  if (message.kind === 'fetched') return message.entry.payload.length;
  if (message.kind !== 'raft' || message.message.type !== 'append') return 0;
  return message.message.entries.reduce((sum, entry) => sum + entry.payload.length, 0);
}

/** Returns the chunks to write. Throws a RangeError if the message exceeds the maximum frame size. */
export function encodeMessage(message: PeerMessage): Uint8Array[] {
  if (message.kind !== 'raft') {
    const { fields, body } = splitMessage(message);
    return encodeFrame(packFields(fields), body);
  }
  const { fields, body } = splitMessage(message.message);
  return encodeFrame(packFields({ kind: 'raft', message: fields }), body);
}

interface SplitMessage {
  /** The fields that go into the frame header. */
  readonly fields: object;
  readonly body?: readonly Uint8Array[];
}

/** Separates a message into header fields and body. `attachBody` is the inverse. */
function splitMessage(message: Message | Exclude<PeerMessage, { kind: 'raft' }>): SplitMessage {
  if ('entries' in message) {
    const { entries, ...fields } = message;
    const body = entries.map((entry) => getEntryRecord(entry));
    return { fields: { ...fields, sizes: body.map((record) => record.length) }, body };
  }
  if ('payload' in message) {
    const { payload, ...fields } = message;
    return { fields: { ...fields, crc: crc32(payload) }, body: [payload] };
  }
  if ('base' in message) {
    const { base, ...fields } = message;
    const body = encodeTrim(base);
    return { fields: { ...fields, crc: crc32(body) }, body: [body] };
  }
  if ('entry' in message) {
    const { entry, ...fields } = message;
    return { fields: { ...fields, index: entry.index }, body: [encodeEntry(entry)] };
  }
  if ('policy' in message && message.policy !== undefined) {
    const { policy, ...fields } = message;
    const body = packFields(policy);
    return { fields: { ...fields, crc: crc32(body) }, body: [body] };
  }
  // An error message (`sentence`) can quote user input.
  if ('result' in message && 'sentence' in message.result) {
    const sentence = truncateLongString(message.result.sentence);
    return { fields: { ...message, result: { ...message.result, sentence } } };
  }
  return { fields: message };
}

/** Throws `FrameError` for malformed input. Entries and payloads are views of the frame's body. */
export function decodeMessage(frame: Frame): PeerMessage {
  return readHeader(() => {
    const header = getHeaderFields(frame);
    const raftFields = header.get('kind') === 'raft' ? header.get('message') : null;
    const hasBody =
      raftFields instanceof Map ? attachBody(raftFields, 'type', frame.body) : attachBody(header, 'kind', frame.body);
    const message = peerMessage(header);
    if (hasBody || frame.body.length === 0) return message;
    throw new FrameError(`unexpected body in ${message.kind === 'raft' ? message.message.type : message.kind} message`);
  });
}

const parseAppendHeader = shape({ sizes: list(wholeNumber, limits.appendEntriesMax), previousIndex: logIndex });
const parseChecksumHeader = shape({ crc: wholeNumber });
const parseIndexHeader = shape({ index: logIndex });

/** Restores the field that `encodeMessage` moved into the body. Returns false if this kind of message has no body. */
function attachBody(message: HeaderFields, tag: 'kind' | 'type', body: Uint8Array): boolean {
  switch (message.get(tag)) {
    case 'append': {
      const { sizes, previousIndex } = parseAppendHeader(message);
      message.set('entries', decodeEntries(body, sizes, previousIndex));
      return true;
    }
    case 'snapshot':
    case 'trimmed':
      message.set('base', decodeVerifiedBase(body, parseChecksumHeader(message).crc));
      return true;
    case 'packed-append':
    case 'transfer-response':
    case 'forward':
    case 'early':
    case 'archive-written':
    case 'erase-traces':
    case 'change-backups':
      if (crc32(body) !== parseChecksumHeader(message).crc) throw new FrameError('payload checksum mismatch');
      message.set('payload', body);
      return true;
    case 'report':
      if (!message.has('crc')) return false;
      if (crc32(body) !== parseChecksumHeader(message).crc) throw new FrameError('policy checksum mismatch');
      message.set('policy', unpackFields(body));
      return true;
    case 'fetched':
      message.set('entry', decodeVerifiedEntry(body, parseIndexHeader(message).index));
      return true;
    default:
      return false;
  }
}

/** Decodes the entries of an append, verifying that they start at `previousIndex` + 1 and form a valid hash chain. */
function decodeEntries(body: Uint8Array, sizes: readonly number[], previousIndex: LogIndex): Entry[] {
  const entries: Entry[] = [];
  let offset = 0;
  for (const size of sizes) {
    const expectedIndex = previousIndex + 1 + entries.length;
    if (offset + size > body.length || !Number.isSafeInteger(expectedIndex))
      throw new FrameError('truncated append message');
    const entry = decodeVerifiedEntry(body.subarray(offset, offset + size), asIndex(expectedIndex));
    const previous = entries.at(-1);
    if (previous !== undefined && (entry.previousHash !== previous.hash || entry.term < previous.term)) {
      throw new FrameError(`entry ${expectedIndex} does not follow the previous entry`);
    }
    entries.push(entry);
    offset += size;
  }
  if (offset !== body.length) throw new FrameError('trailing bytes in append message');
  return entries;
}

function decodeVerifiedEntry(record: Uint8Array, expectedIndex: LogIndex): Entry {
  try {
    const entry = decodeEntry(record, expectedIndex);
    verifyEntry(entry);
    attachRecord(entry, record);
    return entry;
  } catch (error) {
    throw new FrameError(`invalid entry ${expectedIndex} (${toError(error).message})`);
  }
}

function decodeVerifiedBase(body: Uint8Array, crc: number): LogBase {
  if (crc32(body) !== crc) throw new FrameError('base record checksum mismatch');
  try {
    const base = decodeTrim(body);
    // Validate the hash and the replica IDs: stored records allow any format, but the message schemas are stricter.
    hash(base.position.hash);
    listReplicas(base.configuration).forEach(replicaId);
    return base;
  } catch (error) {
    throw new FrameError(`invalid base record (${toError(error).message})`);
  }
}
