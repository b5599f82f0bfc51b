/**
 * Finds out how a file is written, and cuts it into pieces. These are the forms:
 * - JSON, in one value or many (split-json.ts);
 * - protobuf messages, each after its length in four bytes, as the Collector's file exporter writes them. With compression it
 *   packs each message by itself, also those in JSON;
 * - one protobuf message, as the APIs answer.
 */
import { zstdDecompressSync } from 'node:zlib';
import { MiB } from '../../common/units.ts';
import { encodeBytesField, makeTag, wireTypes } from '../../otlp/wire.ts';
import { JsonSplitter, pieceBytesMax, truncatedByTempo } from './split-json.ts';
import { peek, SourceError } from './unpack.ts';

export interface Piece {
  readonly form: 'json' | 'protobuf';
  /** In protobuf, a message with spans, or with messages around spans, in field 1. */
  readonly bytes: Buffer;
  /** For error messages, for example `line 3`. */
  readonly where: string;
  /** Why there are no bytes. */
  readonly fault: string | null;
}

const lengthBytes = 4;
/** Below the number that four line ends or tabs are, which may come before JSON. */
const messageBytesMax = 128 * MiB;
const zstdMagic = Buffer.from('28b52ffd', 'hex');
const jsonBegins = /^[\s\0\u001E]*(\{\s*["}]|\[\s*["{}[\]])/;
/** In Tempo's TraceByIDResponse, 1 means that the trace is truncated. */
const tempoStatusTag = makeTag(3, wireTypes.varint);
const pieceTag = makeTag(1, wireTypes.bytes);

export async function* readPieces(chunks: AsyncIterable<Buffer>): AsyncGenerator<Piece, void, undefined> {
  const { head, all } = await peek(chunks);
  const text = head.toString('latin1');
  if (isFramed(head)) yield* framedMessages(new Bytes(all));
  else if (jsonBegins.test(text) || /^[\s\0]*$/.test(text)) yield* jsonPieces(all);
  else if (head[0] === pieceTag) yield* fieldsOf(new Bytes(all));
  else if (/^\s*</.test(text))
    throw new SourceError('is a web page, perhaps one for the login: save the answer of the API');
  // The first line can be the end of a longer one, as in a file that was split by size.
  else if (/\n\s*[{[]/.test(text) || !/[\n\0]/.test(text.slice(0, -1))) yield* jsonPieces(all);
  else if (text.includes('{"resource') || text.includes('"scopeSpans"'))
    throw new SourceError(
      'is a log with OTLP JSON in its lines: remove the text before each `{`, for example with `grep -o "{.*"`',
    );
  else throw new SourceError('has no traces in a known form: neither JSON nor protobuf');
}

async function* jsonPieces(chunks: AsyncIterable<Buffer>): AsyncGenerator<Piece, void, undefined> {
  const splitter = new JsonSplitter();
  const pieceOf = ({ text, line, fault }: ReturnType<JsonSplitter['end']>[number]): Piece => ({
    form: 'json',
    bytes: text,
    where: `line ${line}`,
    fault,
  });
  try {
    for await (const chunk of chunks) for (const piece of splitter.add(chunk)) yield pieceOf(piece);
  } catch (error) {
    // What came before the break counts.
    for (const piece of splitter.end()) if (piece.fault === null) yield pieceOf(piece);
    throw error;
  }
  for (const piece of splitter.end()) yield pieceOf(piece);
}

/** Whether a length comes first, and then a message. */
function isFramed(head: Buffer): boolean {
  const length = head.length > lengthBytes ? head.readUInt32BE(0) : 0;
  if (length === 0 || length > messageBytesMax) return false;
  const message = head.subarray(lengthBytes);
  return message[0] === pieceTag || message[0] === 0x7b || message.subarray(0, zstdMagic.length).equals(zstdMagic);
}

async function* framedMessages(bytes: Bytes): AsyncGenerator<Piece, void, undefined> {
  for (let number = 1; ; number += 1) {
    const length = await bytes.take(lengthBytes);
    if (length.length === 0) return;
    const size = length.length === lengthBytes ? length.readUInt32BE(0) : Number.NaN;
    if (size > messageBytesMax) throw new SourceError(`is damaged: message ${number} cannot have ${size} bytes`);
    const message = Number.isNaN(size) ? length : await bytes.take(size);
    const where = `message ${number}`;
    if (message.length !== size)
      yield { form: 'protobuf', bytes: message, where, fault: 'the file ends in the middle of it' };
    else if (size > 0) yield unpackedMessage(message, where);
  }
}

function unpackedMessage(message: Buffer, where: string): Piece {
  try {
    const isPacked = message.subarray(0, zstdMagic.length).equals(zstdMagic);
    const bytes = isPacked ? zstdDecompressSync(message, { maxOutputLength: pieceBytesMax }) : message;
    return { form: bytes[0] === 0x7b ? 'json' : 'protobuf', bytes, where, fault: null };
  } catch (error) {
    return { form: 'protobuf', bytes: message, where, fault: `it cannot be unpacked (${(error as Error).message})` };
  }
}

/** The fields of one message that may hold spans, each as a message of its own. */
async function* fieldsOf(bytes: Bytes): AsyncGenerator<Piece, void, undefined> {
  for (;;) {
    const where = `byte ${bytes.at}`;
    const tag = await bytes.varint();
    if (tag === null) return;
    const kind = tag % 8;
    const size = kind === wireTypes.bytes ? await bytes.varint() : { 0: 0, 1: 8, 5: 4 }[kind];
    const value = kind === wireTypes.varint ? await bytes.varint() : null;
    if (tag === tempoStatusTag && value === 1)
      yield { form: 'protobuf', bytes: Buffer.alloc(0), where, fault: truncatedByTempo };
    if (size == null || size > pieceBytesMax) throw new SourceError(`has no traces in a known form (${where})`);
    const content = await bytes.take(size);
    const fault = content.length < size ? 'the file ends in the middle of a message' : null;
    if (tag === pieceTag) yield { form: 'protobuf', bytes: Buffer.from(encodeBytesField(1, content)), where, fault };
  }
}

/** Takes exact amounts out of chunks. */
class Bytes {
  readonly #chunks: AsyncIterator<Buffer>;
  #chunk: Buffer = Buffer.alloc(0);
  /** Bytes taken. */
  at = 0;

  constructor(chunks: AsyncIterable<Buffer>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** The next `count` bytes, or fewer at the end. */
  async take(count: number): Promise<Buffer> {
    const parts: Buffer[] = [];
    let missing = count;
    while (missing > 0) {
      if (this.#chunk.length === 0) {
        const step = await this.#chunks.next();
        if (step.done === true) break;
        this.#chunk = step.value;
      }
      const part = this.#chunk.subarray(0, missing);
      parts.push(part);
      missing -= part.length;
      this.#chunk = this.#chunk.subarray(part.length);
    }
    this.at += count - missing;
    return parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts);
  }

  /** null at the end, and for numbers that no length has. */
  async varint(): Promise<number | null> {
    let value = 0;
    for (let factor = 1; factor <= 2 ** 63; factor *= 128) {
      const [byte] = await this.take(1);
      if (byte === undefined) return null;
      value += (byte % 128) * factor;
      if (byte < 128) return value;
    }
    return null;
  }
}
