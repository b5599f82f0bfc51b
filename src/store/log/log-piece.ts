/**
 * A piece of the log outside of a node: an answer to `GET /api/v1/log`, and a file of a backup.
 *
 *   length u32 of the base record | base record | the records of consecutive entries, as a node stores them
 *
 * The base says where the piece begins, so each piece can be restored without those before it. No entry is returned
 * unless its checksum, both of its hashes and its place in the hash chain are right.
 */
import { limits } from '../../common/limits.ts';
import { asIndex, type Entry, type LogPosition } from '../../raft/types.ts';
import { CorruptionError } from '../damaged.ts';
import { toDataView } from '../record.ts';
import { type BaseRecord, decodeBaseRecord, encodeBaseRecord } from './base-record.ts';
import { decodeEntry, entryLengthAt, entryHeadBytes, getPosition, verifyEntry } from './entry.ts';

const lengthBytes = 4;

export function encodePieceStart(base: BaseRecord): Uint8Array {
  const record = encodeBaseRecord(base);
  const start = new Uint8Array(lengthBytes + record.length);
  toDataView(start).setUint32(0, record.length);
  start.set(record, lengthBytes);
  return start;
}

export interface LogPiece {
  readonly base: BaseRecord;
  /** Can be read once. Throws `DamagedError` at the first wrong byte. */
  readonly entries: AsyncGenerator<Entry, void, undefined>;
}

/** Throws `DamagedError`, or `UnsupportedFormatError` for a piece of a newer version. */
export async function readPiece(chunks: AsyncIterable<Uint8Array>): Promise<LogPiece> {
  const bytes = new ByteQueue(chunks);
  const length = toDataView(await bytes.take(lengthBytes, 'its beginning')).getUint32(0);
  if (length > limits.frameBytesMax) throw new CorruptionError('its beginning', `it says that it has ${length} bytes`);
  const base = decodeBaseRecord(await bytes.take(length, 'its beginning'));
  return { base, entries: entriesIn(bytes, base.position) };
}

async function* entriesIn(bytes: ByteQueue, from: LogPosition): AsyncGenerator<Entry, void, undefined> {
  try {
    for (let before = from; await bytes.hasMore();) {
      const entry = await nextEntry(bytes, before);
      yield entry;
      before = getPosition(entry);
    }
  } finally {
    await bytes.close();
  }
}

async function nextEntry(bytes: ByteQueue, before: LogPosition): Promise<Entry> {
  const index = asIndex(before.index + 1);
  const where = `entry ${index}`;
  const length = entryLengthAt(await bytes.peek(entryHeadBytes, where));
  if (length > limits.frameBytesMax) throw new CorruptionError(where, `it says that it has ${length} bytes`);
  const record = await bytes.take(length, where);
  try {
    const entry = decodeEntry(record, index);
    verifyEntry(entry);
    if (entry.previousHash === before.hash) return entry;
  } catch (error) {
    throw error instanceof CorruptionError ? new CorruptionError(where, error.what, { cause: error }) : error;
  }
  throw new CorruptionError(where, `it does not follow entry ${before.index}`);
}

/** The bytes of a stream, in pieces of any size. */
class ByteQueue {
  readonly #chunks: AsyncIterator<Uint8Array>;
  #held: Uint8Array[] = [];
  #length = 0;

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }

  async hasMore(): Promise<boolean> {
    return this.#fill(1);
  }

  async peek(length: number, where: string): Promise<Uint8Array> {
    if (!(await this.#fill(length))) throw new CorruptionError(where, 'the file ends before it');
    const [first = new Uint8Array(0)] = this.#held;
    if (first.length >= length) return first.subarray(0, length);
    const joined = Buffer.concat(this.#held);
    this.#held = [joined];
    return joined.subarray(0, length);
  }

  async take(length: number, where: string): Promise<Uint8Array> {
    const taken = await this.peek(length, where);
    const [first = taken, ...rest] = this.#held;
    this.#held = first.length === length ? rest : [first.subarray(length), ...rest];
    this.#length -= length;
    return taken;
  }

  /** Whether there are so many bytes. */
  async #fill(length: number): Promise<boolean> {
    while (this.#length < length) {
      const next = await this.#chunks.next();
      if (next.done === true) return false;
      this.#held.push(next.value);
      this.#length += next.value.length;
    }
    return true;
  }
}
