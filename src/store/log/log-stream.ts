/**
 * The portable form of part of the log: the response to `GET /api/v1/log`, and the format of a backup's log files.
 *
 *   length of the base record u32 | base record | records of consecutive entries, as stored on a node
 *
 * The base record identifies where the stream starts, so each stream can be restored without its predecessors. An
 * entry is returned only if its checksum, both hashes and its link in the hash chain are valid.
 */
import { limits } from '../../common/limits.ts';
import { asIndex, type Entry, type LogPosition } from '../../raft/types.ts';
import { CorruptionError } from '../storage-errors.ts';
import { toDataView } from '../record.ts';
import { type BaseRecord, decodeBaseRecord, encodeBaseRecord } from './base-record.ts';
import { decodeVerifiedEntry, readEntryLength, entryPrefixBytes, getPosition } from './entry.ts';

const lengthBytes = 4;

export function encodeLogStreamHeader(base: BaseRecord): Uint8Array {
  const record = encodeBaseRecord(base);
  const header = new Uint8Array(lengthBytes + record.length);
  toDataView(header).setUint32(0, record.length);
  header.set(record, lengthBytes);
  return header;
}

export interface LogStream {
  readonly base: BaseRecord;
  /** Can be iterated only once. Throws `CorruptionError` at the first corrupt entry. */
  readonly entries: AsyncGenerator<Entry, void, undefined>;
}

/** Throws `CorruptionError`, or `UnsupportedFormatError` if a newer version wrote the stream. */
export async function readLogStream(chunks: AsyncIterable<Uint8Array>): Promise<LogStream> {
  const queue = new ByteQueue(chunks);
  const length = toDataView(await queue.read(lengthBytes, 'stream header')).getUint32(0);
  if (length > limits.frameBytesMax)
    throw new CorruptionError('stream header', `declared length of ${length} bytes exceeds the limit`);
  const base = decodeBaseRecord(await queue.read(length, 'stream header'));
  return { base, entries: readEntries(queue, base.position) };
}

async function* readEntries(queue: ByteQueue, basePosition: LogPosition): AsyncGenerator<Entry, void, undefined> {
  try {
    for (let previousPosition = basePosition; await queue.hasMore();) {
      const entry = await readEntry(queue, previousPosition);
      yield entry;
      previousPosition = getPosition(entry);
    }
  } finally {
    await queue.close();
  }
}

async function readEntry(queue: ByteQueue, previousPosition: LogPosition): Promise<Entry> {
  const index = asIndex(previousPosition.index + 1);
  const location = `entry ${index}`;
  const length = readEntryLength(await queue.peek(entryPrefixBytes, location));
  if (length > limits.frameBytesMax)
    throw new CorruptionError(location, `declared length of ${length} bytes exceeds the limit`);
  const entry = decodeVerifiedEntry(await queue.read(length, location), location, index);
  if (entry.previousHash === previousPosition.hash) return entry;
  throw new CorruptionError(location, `hash chain is broken after entry ${previousPosition.index}`);
}

/** Buffers a stream so that it can be read in exact lengths. */
class ByteQueue {
  readonly #chunks: AsyncIterator<Uint8Array>;
  #buffered: Uint8Array[] = [];
  #bufferedBytes = 0;

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }

  async hasMore(): Promise<boolean> {
    return this.#fill(1);
  }

  async peek(length: number, location: string): Promise<Uint8Array> {
    if (!(await this.#fill(length))) throw new CorruptionError(location, 'unexpected end of file');
    const [firstChunk = new Uint8Array(0)] = this.#buffered;
    if (firstChunk.length >= length) return firstChunk.subarray(0, length);
    const combinedChunk = Buffer.concat(this.#buffered);
    this.#buffered = [combinedChunk];
    return combinedChunk.subarray(0, length);
  }

  async read(length: number, location: string): Promise<Uint8Array> {
    const result = await this.peek(length, location);
    const [firstChunk = result, ...otherChunks] = this.#buffered;
    this.#buffered = firstChunk.length === length ? otherChunks : [firstChunk.subarray(length), ...otherChunks];
    this.#bufferedBytes -= length;
    return result;
  }

  /** Buffers at least `length` bytes. Returns false if the stream ends first. */
  async #fill(length: number): Promise<boolean> {
    while (this.#bufferedBytes < length) {
      const next = await this.#chunks.next();
      if (next.done === true) return false;
      this.#buffered.push(next.value);
      this.#bufferedBytes += next.value.length;
    }
    return true;
  }
}
