/**
 * Decompresses an input file that uses gzip or zstd. For a truncated file, it yields everything before the truncation,
 * and then throws SourceError.
 */
import { PassThrough, Readable, type Transform } from 'node:stream';
import { finished } from 'node:stream/promises';
import { createGunzip, createZstdDecompress, type Zlib } from 'node:zlib';
import { toError } from '../../common/errors.ts';

/** A source cannot be read any further. The message completes a sentence that starts with the name of the source. */
export class SourceError extends Error {
  override readonly name = 'SourceError';
}

type Chunks = AsyncIterable<Uint8Array>;
type Decompressor = Transform & Zlib;

/** This many leading bytes are enough to detect the format, even after leading whitespace. */
const prefixBytes = 4_096;
/** Files are sometimes compressed twice, but deeper nesting indicates an error. */
const maxCompressionDepth = 3;

const compressions: readonly (readonly [magic: string, open: () => Decompressor])[] = [
  ['1f8b', createGunzip],
  ['28b52ffd', createZstdDecompress],
];

/** The magic numbers of formats that users mistake for importable traces. */
const unsupportedFormats: readonly (readonly [magic: string, message: string])[] = [
  ['504b0304', 'is a ZIP archive: extract it first'],
  ['425a68', 'is compressed with bzip2: decompress it first'],
  ['fd377a585a00', 'is compressed with xz: decompress it first'],
  ['25504446', 'is a PDF file'],
  ['504152', 'is a Parquet file: import directly from Tempo with --from URL'],
  ['53514c697465', 'is a SQLite database'],
];

const startsWithHex = (bytes: Uint8Array, hex: string): boolean =>
  Buffer.from(hex, 'hex').equals(bytes.subarray(0, hex.length / 2));

export async function* decodeInput(rawChunks: Chunks, depth = 0): AsyncGenerator<Buffer, void, undefined> {
  const { prefix, stream } = await peek(rawChunks);
  const compression = compressions.find(([magic]) => startsWithHex(prefix, magic));
  if (compression !== undefined && depth < maxCompressionDepth) {
    yield* decodeInput(decompress(stream, compression[1]()), depth + 1);
    return;
  }
  const unsupportedFormat = unsupportedFormats.find(([magic]) => startsWithHex(prefix, magic));
  if (unsupportedFormat !== undefined) throw new SourceError(unsupportedFormat[1]);
  if (prefix.toString('latin1', 257, 262) === 'ustar') throw new SourceError('is a tar archive: extract it first');
  yield* stream;
}

/** Returns the first bytes of a stream as `prefix`, and the whole stream, including those bytes, as `stream`. */
export async function peek(
  chunks: Chunks,
): Promise<{ readonly prefix: Buffer; readonly stream: AsyncIterable<Buffer> }> {
  const iterator = chunks[Symbol.asyncIterator]();
  const prefixChunks: Uint8Array[] = [];
  let failure: Error | null = null;
  for (let bytes = 0; bytes < prefixBytes;) {
    const step = await iterator.next().catch((error: unknown) => {
      failure = toError(error);
      return { done: true, value: undefined } as const;
    });
    if (step.done === true) break;
    prefixChunks.push(step.value);
    bytes += step.value.length;
  }
  const prefix = Buffer.concat(prefixChunks);
  return { prefix: prefix.subarray(0, prefixBytes), stream: replay() };

  async function* replay(): AsyncGenerator<Buffer, void, undefined> {
    if (prefix.length > 0) yield prefix;
    if (failure !== null) throw failure;
    for (let step = await iterator.next(); step.done !== true; step = await iterator.next())
      yield Buffer.from(step.value.buffer, step.value.byteOffset, step.value.length);
  }
}

/**
 * Pipes the chunks through `decompressor`. The decompressor's own iterator would drop buffered output on an error, so
 * the output goes through a second stream.
 */
async function* decompress(chunks: Chunks, decompressor: Decompressor): AsyncGenerator<Buffer, void, undefined> {
  const output = new PassThrough();
  const errors: NodeJS.ErrnoException[] = [];
  const onError = (error: Error): void => {
    errors.push(error);
    decompressor.unpipe(output);
    output.end();
  };
  // After a read error, still decompress the preceding data. The decompressor then also reports a truncation.
  const source = Readable.from(chunks).on('error', (error) => {
    errors.push(error);
    decompressor.end();
  });
  let inputBytes = 0;
  /** The length of the input so far, excluding trailing zeros. */
  let unpaddedBytes = 0;
  source.on('data', (chunk: Uint8Array) => {
    const lastOffset = chunk.findLastIndex((byte) => byte !== 0);
    if (lastOffset !== -1) unpaddedBytes = inputBytes + lastOffset + 1;
    inputBytes += chunk.length;
  });
  source.pipe(decompressor).on('error', onError).pipe(output);
  try {
    yield* output as AsyncIterable<Buffer>;
    // A decompressor can stop at trailing garbage without an error. Drain the input, so that `unpaddedBytes` reveals
    // any data that it skipped.
    if (errors.length === 0) await finished(source.unpipe().resume());
  } finally {
    source.destroy();
    decompressor.destroy();
  }
  const [error] = errors;
  const hasStoppedEarly =
    error === undefined ? unpaddedBytes > decompressor.bytesWritten : error.code === 'ERR_STREAM_PUSH_AFTER_EOF';
  if (hasStoppedEarly) throw new SourceError('has more data after the end of its compressed stream, which was skipped');
  if (error === undefined) return;
  if (error.code === 'Z_BUF_ERROR') throw new SourceError('is truncated');
  throw /^Z(STD)?_/.test(error.code ?? '') ? new SourceError(`is corrupt (${error.message})`) : error;
}
