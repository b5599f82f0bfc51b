/**
 * Detects the format of a file, and splits it into records that can be translated independently. The formats are:
 * - JSON, as one value or many (split-json.ts).
 * - Protobuf messages with a four-byte length prefix, as the Collector's file exporter writes them. With compression,
 *   the exporter frames and compresses each message separately, including JSON messages.
 * - A single protobuf message, as the query APIs return it.
 */
import { zstdDecompressSync } from 'node:zlib';
import { MiB } from '../../common/units.ts';
import { encodeBytesField, makeTag, wireTypes } from '../../otlp/wire.ts';
import { JsonSplitter, maxRecordBytes, tempoTruncationMessage } from './split-json.ts';
import { peek, SourceError } from './decode-input.ts';

/** A part of the input that can be translated on its own. It is unrelated to an OTLP log record. */
export interface InputRecord {
  readonly format: 'json' | 'protobuf';
  /** For protobuf, a message whose field 1 holds spans, directly or in nested messages. */
  readonly bytes: Buffer;
  /** The position in the source, for error messages. For example `line 3`. */
  readonly location: string;
  /** Why the record is unusable, or null if it is usable. */
  readonly problem: string | null;
}

const formatHint = 'expected protobuf or JSON. If it is JSON, save it as UTF-8';
const lengthPrefixBytes = 4;
/**
 * Four newlines or tabs, with which JSON may start, exceed this limit when read as a length prefix, so they are not
 * mistaken for one.
 */
const maxMessageBytes = 128 * MiB;
const openBrace = 0x7b;
const zstdMagic = Buffer.from('28b52ffd', 'hex');
const jsonStartPattern = /^[\s\0\u001E]*(\{\s*["}]|\[\s*["{}[\]])/;
/** The status field of Tempo's TraceByIDResponse, in which 1 means that the trace is truncated. */
const tempoStatusTag = makeTag(3, wireTypes.varint);
const firstFieldTag = makeTag(1, wireTypes.bytes);

export async function* readRecords(chunks: AsyncIterable<Buffer>): AsyncGenerator<InputRecord, void, undefined> {
  const { prefix, stream } = await peek(chunks);
  const text = new TextDecoder().decode(prefix);
  if (isFramed(prefix)) yield* readFramedMessages(new ChunkReader(stream));
  else if (jsonStartPattern.test(text) || /^[\s\0]*$/.test(text)) yield* readJsonRecords(stream);
  else if (prefix[0] === firstFieldTag) yield* readMessageFields(new ChunkReader(stream));
  else if (/^\s*</.test(text))
    throw new SourceError('is an HTML page, possibly a sign-in page: save the API response instead');
  // The first line may be a fragment, as in a file that was split by size.
  else if (/\n\s*[{[]/.test(text) || !/[\n\0]/.test(text.slice(0, -1))) yield* readJsonRecords(stream);
  else if (text.includes('{"resource') || text.includes('"scopeSpans"'))
    throw new SourceError(
      'is a log with OTLP JSON in its lines: remove the text before each `{`, for example with `grep -o "{.*"`',
    );
  else throw new SourceError(`is not in a supported format: ${formatHint}`);
}

async function* readJsonRecords(chunks: AsyncIterable<Buffer>): AsyncGenerator<InputRecord, void, undefined> {
  const splitter = new JsonSplitter();
  const toRecord = ({ text, line, problem }: ReturnType<JsonSplitter['end']>[number]): InputRecord => ({
    format: 'json',
    bytes: text,
    location: `line ${line}`,
    problem,
  });
  try {
    for await (const chunk of chunks) for (const record of splitter.add(chunk)) yield toRecord(record);
  } catch (error) {
    // Keep the complete records that precede the error.
    for (const record of splitter.end()) if (record.problem === null) yield toRecord(record);
    throw error;
  }
  for (const record of splitter.end()) yield toRecord(record);
}

/** Whether the data starts with a length prefix that is followed by a message. */
function isFramed(prefix: Buffer): boolean {
  const length = prefix.length > lengthPrefixBytes ? prefix.readUInt32BE(0) : 0;
  if (length === 0 || length > maxMessageBytes) return false;
  const message = prefix.subarray(lengthPrefixBytes);
  return (
    message[0] === firstFieldTag || message[0] === openBrace || message.subarray(0, zstdMagic.length).equals(zstdMagic)
  );
}

async function* readFramedMessages(reader: ChunkReader): AsyncGenerator<InputRecord, void, undefined> {
  for (let messageNumber = 1; ; messageNumber += 1) {
    const prefix = await reader.read(lengthPrefixBytes);
    if (prefix.length === 0) return;
    const sizeBytes = prefix.length === lengthPrefixBytes ? prefix.readUInt32BE(0) : Number.NaN;
    if (sizeBytes > maxMessageBytes)
      throw new SourceError(`is corrupt: message ${messageNumber} has an invalid length of ${sizeBytes} bytes`);
    const message = Number.isNaN(sizeBytes) ? prefix : await reader.read(sizeBytes);
    const location = `message ${messageNumber}`;
    if (message.length !== sizeBytes)
      yield { format: 'protobuf', bytes: message, location, problem: 'the file ends in the middle of this message' };
    else if (sizeBytes > 0) yield decompressMessage(message, location);
  }
}

function decompressMessage(message: Buffer, location: string): InputRecord {
  try {
    const isCompressed = message.subarray(0, zstdMagic.length).equals(zstdMagic);
    const bytes = isCompressed ? zstdDecompressSync(message, { maxOutputLength: maxRecordBytes }) : message;
    return { format: bytes[0] === openBrace ? 'json' : 'protobuf', bytes, location, problem: null };
  } catch (error) {
    const problem = `failed to decompress the message (${(error as Error).message})`;
    return { format: 'protobuf', bytes: message, location, problem };
  }
}

/** Splits one large message: each occurrence of its field 1, which holds the spans, becomes a separate record. */
async function* readMessageFields(reader: ChunkReader): AsyncGenerator<InputRecord, void, undefined> {
  for (;;) {
    const { offset } = reader;
    const location = `byte ${offset}`;
    const tag = await reader.readVarint();
    if (reader.offset === offset) return;
    if (tag === null) throw new SourceError(`is corrupt (${location})`);
    const wireType = tag % 8;
    const sizeBytes = wireType === wireTypes.bytes ? await reader.readVarint() : { 0: 0, 1: 8, 5: 4 }[wireType];
    const value = wireType === wireTypes.varint ? await reader.readVarint() : null;
    // A zero tag is padding, which may end without a value.
    if (wireType === wireTypes.varint && value === null && tag !== 0)
      throw new SourceError(`is corrupt or truncated (${location})`);
    if (tag === tempoStatusTag && value === 1)
      yield { format: 'protobuf', bytes: Buffer.alloc(0), location, problem: tempoTruncationMessage };
    if (sizeBytes == null || sizeBytes > maxRecordBytes)
      throw new SourceError(`is not in a supported format (${location}): ${formatHint}`);
    const content = await reader.read(sizeBytes);
    const problem = content.length < sizeBytes ? 'the file ends in the middle of a message' : null;
    if (tag === firstFieldTag)
      yield { format: 'protobuf', bytes: Buffer.from(encodeBytesField(1, content)), location, problem };
    else if (problem !== null) throw new SourceError(`is corrupt or truncated (${location})`);
  }
}

/** Reads exact byte counts from a stream of chunks. */
class ChunkReader {
  readonly #chunks: AsyncIterator<Buffer>;
  #chunk: Buffer = Buffer.alloc(0);
  /** The number of bytes read so far. */
  offset = 0;

  constructor(chunks: AsyncIterable<Buffer>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** Returns the next `byteCount` bytes, or fewer at the end of the stream. */
  async read(byteCount: number): Promise<Buffer> {
    const parts: Buffer[] = [];
    let remaining = byteCount;
    while (remaining > 0) {
      if (this.#chunk.length === 0) {
        const step = await this.#chunks.next();
        if (step.done === true) break;
        this.#chunk = step.value;
      }
      const part = this.#chunk.subarray(0, remaining);
      parts.push(part);
      remaining -= part.length;
      this.#chunk = this.#chunk.subarray(part.length);
    }
    this.offset += byteCount - remaining;
    return parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts);
  }

  /** Returns null at the end of the stream, or if the varint is longer than 64 bits. */
  async readVarint(): Promise<number | null> {
    let value = 0;
    for (let factor = 1; factor <= 2 ** 63; factor *= 128) {
      const [byte] = await this.read(1);
      if (byte === undefined) return null;
      value += (byte % 128) * factor;
      if (byte < 128) return value;
    }
    return null;
  }
}
