/**
 * Turns messages into frames and back. What a message holds is described in `transport.ts`; blocks, entries and bases
 * travel in the body of its frame, and are checked down to their hashes. So every decoded message is well-formed, and
 * damage ends a connection instead of reaching the log. Malformed bytes throw a `FrameError` and nothing else.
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
import { packFields, type Fields, FrameError, readHeader } from './fields.ts';
import { encodeFrame, type Frame, fieldsOf } from './frame.ts';
import { type PeerMessage, peerMessage } from './transport.ts';

/** Bytes of the blocks in `message`: nearly all of its size, known without encoding it. */
export function payloadBytesOf(message: PeerMessage): number {
  if (message.kind === 'forward' || message.kind === 'early') return message.payload.length;
  if (message.kind === 'fetched') return message.entry.payload.length;
  if (message.kind !== 'raft' || message.message.type !== 'append') return 0;
  return message.message.entries.reduce((sum, entry) => sum + entry.payload.length, 0);
}

/** The pieces to write for `message`. Throws RangeError when it is larger than any node takes. */
export function encodeMessage(message: PeerMessage): Uint8Array[] {
  if (message.kind !== 'raft') {
    const { fields, body } = split(message);
    return encodeFrame(packFields(fields), body);
  }
  const { fields, body } = split(message.message);
  return encodeFrame(packFields({ kind: 'raft', message: fields }), body);
}

interface Split {
  /** For the header. */
  readonly fields: object;
  readonly body?: readonly Uint8Array[];
}

/** Takes out of a message what travels in the body. `takeBody` puts it back. */
function split(message: Message | Exclude<PeerMessage, { kind: 'raft' }>): Split {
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
  return { fields: message };
}

/** Throws `FrameError`. Entries and payloads are views of the frame's body. */
export function decodeMessage(frame: Frame): PeerMessage {
  return readHeader(() => {
    const header = fieldsOf(frame);
    const inner = header.get('kind') === 'raft' ? header.get('message') : null;
    const hasBody = inner instanceof Map ? takeBody(inner, 'type', frame.body) : takeBody(header, 'kind', frame.body);
    const message = peerMessage(header);
    if (hasBody || frame.body.length === 0) return message;
    throw new FrameError(`a ${message.kind === 'raft' ? message.message.type : message.kind} with a body`);
  });
}

const appendHead = shape({ sizes: list(wholeNumber, limits.appendEntriesMax), previousIndex: logIndex });
const crcIn = shape({ crc: wholeNumber });
const placeIn = shape({ index: logIndex });

/** Adds to a message the field that `encodeMessage` has put into the body. False: such a message has no body. */
function takeBody(message: Fields, tag: 'kind' | 'type', body: Uint8Array): boolean {
  switch (message.get(tag)) {
    case 'append': {
      const { sizes, previousIndex } = appendHead(message);
      message.set('entries', entriesIn(body, sizes, previousIndex));
      return true;
    }
    case 'snapshot':
    case 'trimmed':
      message.set('base', baseIn(body, crcIn(message).crc));
      return true;
    case 'forward':
    case 'early':
    case 'archive-written':
    case 'erase-traces':
      if (crc32(body) !== crcIn(message).crc) throw new FrameError('a payload was damaged on the way');
      message.set('payload', body);
      return true;
    case 'fetched':
      message.set('entry', entryIn(body, placeIn(message).index));
      return true;
    default:
      return false;
  }
}

/**
 * The entries of an append: consecutive from `previousIndex` + 1, each chained to the one before, all hashes checked.
 */
function entriesIn(body: Uint8Array, sizes: readonly number[], previousIndex: LogIndex): Entry[] {
  const entries: Entry[] = [];
  let at = 0;
  for (const size of sizes) {
    const expected = previousIndex + 1 + entries.length;
    if (at + size > body.length || !Number.isSafeInteger(expected)) throw new FrameError('an append that is cut short');
    const entry = entryIn(body.subarray(at, at + size), asIndex(expected));
    const previous = entries.at(-1);
    if (previous !== undefined && (entry.previousHash !== previous.hash || entry.term < previous.term)) {
      throw new FrameError(`entry ${expected} does not follow the entry before it`);
    }
    entries.push(entry);
    at += size;
  }
  if (at !== body.length) throw new FrameError('an append with bytes behind its entries');
  return entries;
}

function entryIn(record: Uint8Array, expected: LogIndex): Entry {
  try {
    const entry = decodeEntry(record, expected);
    verifyEntry(entry);
    attachRecord(entry, record);
    return entry;
  } catch (error) {
    throw new FrameError(`entry ${expected} arrived damaged (${toError(error).message})`);
  }
}

function baseIn(body: Uint8Array, crc: number): LogBase {
  if (crc32(body) !== crc) throw new FrameError('a base was damaged on the way');
  try {
    const base = decodeTrim(body);
    // Records may have names and hashes in any form. Messages must not.
    hash(base.position.hash);
    listReplicas(base.configuration).forEach(replicaId);
    return base;
  } catch (error) {
    throw new FrameError(`a base that is none (${toError(error).message})`);
  }
}
