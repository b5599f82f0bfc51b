/**
 * The bytes of a file as people save it: gzip and zstd are unpacked, UTF-16 becomes UTF-8, and a byte order mark is dropped.
 * Of a file that breaks off, everything before the break comes first, and then a SourceError.
 */
import { PassThrough, Readable, type Transform } from 'node:stream';
import { createGunzip, createZstdDecompress } from 'node:zlib';
import { toError } from '../../common/errors.ts';

/** Why a source cannot be read further. It continues a sentence that begins with the name of the source. */
export class SourceError extends Error {
  override readonly name = 'SourceError';
}

type Chunks = AsyncIterable<Uint8Array>;

/** Enough to know what a file is, even if spaces or line ends come first. */
const headBytes = 4_096;
/** A compressed file in a compressed file happens. More are a mistake. */
const packingsMax = 3;

const packings: readonly (readonly [magic: string, open: () => Transform])[] = [
  ['1f8b', createGunzip],
  ['28b52ffd', createZstdDecompress],
];

/** Files that people take for traces, by their first bytes. */
const strangers: readonly (readonly [magic: string, sentence: string])[] = [
  ['504b0304', 'is a ZIP archive: unpack it first'],
  ['425a68', 'is packed with bzip2: unpack it first'],
  ['fd377a585a00', 'is packed with xz: unpack it first'],
  ['25504446', 'is a PDF file'],
  ['504152', 'is a Parquet file: ask Tempo itself, with --from URL'],
  ['53514c697465', 'is a database of SQLite'],
];

const startsWith = (bytes: Uint8Array, hex: string): boolean =>
  Buffer.from(hex, 'hex').equals(bytes.subarray(0, hex.length / 2));

export async function* unpacked(raw: Chunks, depth = 0): AsyncGenerator<Buffer, void, undefined> {
  const { head, all } = await peek(raw);
  const packing = packings.find(([magic]) => startsWith(head, magic));
  if (packing !== undefined && depth < packingsMax) {
    yield* unpacked(through(all, packing[1]()), depth + 1);
    return;
  }
  const stranger = strangers.find(([magic]) => startsWith(head, magic));
  if (stranger !== undefined) throw new SourceError(stranger[1]);
  if (head.toString('latin1', 257, 262) === 'ustar') throw new SourceError('is a tar archive: unpack it first');
  const encoding = utf16In(head);
  if (encoding === null) {
    let skipped = startsWith(head, 'efbbbf') ? 3 : 0;
    for await (const chunk of all) {
      yield chunk.subarray(skipped);
      skipped = 0;
    }
    return;
  }
  const decoder = new TextDecoder(encoding);
  for await (const chunk of all) yield Buffer.from(decoder.decode(chunk, { stream: true }));
  yield Buffer.from(decoder.decode());
}

/** PowerShell writes UTF-16 with a mark, and other programs without. The text is JSON, so it begins with ASCII. */
function utf16In(head: Buffer): 'utf-16le' | 'utf-16be' | null {
  if (startsWith(head, 'fffe') || /^[[{\s]\0[^\0]\0/.test(head.toString('latin1', 0, 4))) return 'utf-16le';
  return startsWith(head, 'feff') || /^\0[[{\s]\0[^\0]\0[^\0]\0/.test(head.toString('latin1', 0, 7))
    ? 'utf-16be'
    : null;
}

/** The first bytes, and all of them. */
export async function peek(chunks: Chunks): Promise<{ readonly head: Buffer; readonly all: AsyncIterable<Buffer> }> {
  const rest = chunks[Symbol.asyncIterator]();
  const first: Uint8Array[] = [];
  let failure: Error | null = null;
  for (let bytes = 0; bytes < headBytes;) {
    const step = await rest.next().catch((error: unknown) => {
      failure = toError(error);
      return { done: true, value: undefined } as const;
    });
    if (step.done === true) break;
    first.push(step.value);
    bytes += step.value.length;
  }
  const head = Buffer.concat(first);
  return { head: head.subarray(0, headBytes), all: joined() };

  async function* joined(): AsyncGenerator<Buffer, void, undefined> {
    if (head.length > 0) yield head;
    if (failure !== null) throw failure;
    for (let step = await rest.next(); step.done !== true; step = await rest.next())
      yield Buffer.from(step.value.buffer, step.value.byteOffset, step.value.length);
  }
}

/** What comes out of `unpacker`. Its own iterator would drop what came before an error, so another stream stands behind it. */
async function* through(chunks: Chunks, unpacker: Transform): AsyncGenerator<Buffer, void, undefined> {
  const unpackedBytes = new PassThrough();
  const errors: NodeJS.ErrnoException[] = [];
  const broken = (error: Error): void => {
    errors.push(error);
    unpacker.unpipe(unpackedBytes);
    unpackedBytes.end();
  };
  // What came before an error of the source is still to be unpacked. Then the unpacker misses its end, too.
  const source = Readable.from(chunks).on('error', (error) => {
    errors.push(error);
    unpacker.end();
  });
  source.pipe(unpacker).on('error', broken).pipe(unpackedBytes);
  try {
    yield* unpackedBytes as AsyncIterable<Buffer>;
  } finally {
    source.destroy();
    unpacker.destroy();
  }
  const [error] = errors;
  if (error === undefined) return;
  if (error.code === 'Z_BUF_ERROR') throw new SourceError('breaks off: its end is missing');
  throw /^Z(STD)?_/.test(error.code ?? '') ? new SourceError(`is damaged (${error.message})`) : error;
}
