/** Reads and decompresses the body of a request as it arrives. Memory is reserved before it is used (rule C6). */
import type { Readable, Transform } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { constants, createGunzip, createInflate, createZstdDecompress } from 'node:zlib';
import { badRequest, toError, QuorateError } from '../../common/errors.ts';
import { openSnappy } from './snappy-body.ts';

export interface Body {
  /** The reader may stop early. The connection stays open, because it still has to carry the answer. */
  readonly source: AsyncIterable<Uint8Array>;
  readonly coding: Coding;
  /** The length that the client announced; null when it announced none. */
  readonly announcedBytes: number | null;
  /** Reads an uncompressed body into a buffer of exactly `announcedBytes`, instead of `source`. Not for gRPC. */
  readonly fill?: (buffer: Uint8Array) => Promise<void>;
}

export interface BodyLimits {
  readonly requestBytesMax: number;
  readonly inflationRatioMax: number;
}

export interface ReadBody {
  readonly bytes: Uint8Array;
  /** Size before decompression. */
  readonly receivedBytes: number;
}

/** Reserves memory for `total` bytes in all; false when there is no room for them. */
export type Reserve = (total: number) => boolean;

const KiB = 1024;
const MiB = 1024 * KiB;
/** Up to this size after decompression any ratio is allowed, because small requests can be very repetitive. */
const ratioFreeBytes = MiB;
/** Reserved at first for a body without an announced length. */
export const unannouncedBytes = 64 * KiB;
/** A first chunk of this size or more is used as the buffer, without a copy. */
const wholeChunkBytesMin = 4 * KiB;
const noBytes: Uint8Array = new Uint8Array(0);
/** Bytes decompressed in one step. A usual export fits, so it needs the thread pool only once. */
const inflatedChunkBytes = 256 * KiB;
/** The largest window that a zstd decoder has to support (RFC 9659): 8 MiB. */
const zstdWindowLogMax = 23;

const inflaters = {
  gzip: () => createGunzip({ chunkSize: inflatedChunkBytes }),
  deflate: () => createInflate({ chunkSize: inflatedChunkBytes }),
  zstd: () =>
    createZstdDecompress({
      chunkSize: inflatedChunkBytes,
      params: { [constants.ZSTD_d_windowLogMax]: zstdWindowLogMax },
    }),
} as const satisfies Record<string, () => Transform & { readonly bytesWritten: number }>;

/** How a body is compressed; null when it is not. */
export type Coding = keyof typeof inflaters | 'snappy' | null;

/** Names of the accepted codings, best first, for answers to clients. */
export const codingNames = [...Object.keys(inflaters), 'snappy'].join(', ');

const codingsByName: Readonly<Record<string, Coding>> = {
  '': null,
  identity: null,
  gzip: 'gzip',
  'x-gzip': 'gzip',
  deflate: 'deflate',
  // The OpenTelemetry Collector's name for deflate.
  zlib: 'deflate',
  zstd: 'zstd',
  snappy: 'snappy',
  'x-snappy-framed': 'snappy',
};

/** The coding that a Content-Encoding or grpc-encoding names; undefined when it is unknown, or names several. */
export function codingOf(name: string | undefined): Coding | undefined {
  const key = name?.trim().toLowerCase() ?? '';
  return Object.hasOwn(codingsByName, key) ? codingsByName[key] : undefined;
}

/**
 * All bytes of `body`, decompressed. Rejects with `too-large`, with `overloaded` when there is no room, with
 * `bad-request` when the body is not valid in its coding, or with the error of its source.
 */
export async function readBody(body: Body, limits: BodyLimits, reserve: Reserve): Promise<ReadBody> {
  const { requestBytesMax } = limits;
  const received = new Counted(body.source, requestBytesMax);
  if (body.coding === null) {
    const { announcedBytes } = body;
    const bytes = await collect(received.chunks(), { limits, reserve, announcedBytes });
    return { bytes, receivedBytes: received.bytes };
  }
  if (body.coding === 'snappy') return readSnappy(received, { limits, reserve, announcedBytes: body.announcedBytes });
  const inflater = inflaters[body.coding]();
  let bytes = noBytes;
  // A failed pipeline waits for its source to end, and a silent client may never end it. So this rejects at once.
  const { promise: refused, reject: refuse } = Promise.withResolvers<never>();
  try {
    const inflating = pipeline(received.chunks(), inflater, async (inflated: AsyncIterable<Uint8Array>) => {
      bytes = await collect(inflated, { limits, reserve, announcedBytes: null, received }).catch((error: unknown) => {
        refuse(error);
        throw error;
      });
    });
    await Promise.race([inflating, refused]);
  } catch (error) {
    if (error instanceof QuorateError) throw error;
    throw badRequest(
      `the body is not valid ${body.coding}: ${toError(error).message}. Make the client send the Content-Encoding that it really uses`,
    );
  }
  // Node.js stops without an error after the first compressed stream, or for gzip at padding. The data behind that
  // point was not read, so it must not be acknowledged.
  if (inflater.bytesWritten !== received.bytes) {
    throw badRequest(
      `the body has more data after the end of its ${body.coding} data: send one compressed stream per request`,
    );
  }
  return { bytes, receivedBytes: received.bytes };
}

/** A snappy body states its decompressed size at its start. Both forms must fit into memory together. */
async function readSnappy(received: Counted, options: CollectOptions): Promise<ReadBody> {
  const { limits, reserve } = options;
  const packed = await collect(received.chunks(), options);
  try {
    const { rawBytes, unpack } = openSnappy(Buffer.from(packed.buffer, packed.byteOffset, packed.length));
    checkInflated(rawBytes, packed.length, limits);
    // A larger body would never be admitted (limits.admissionBytesMax), so a retry would not help.
    if (packed.length + rawBytes > 1.5 * limits.requestBytesMax) throw tooLarge(limits.requestBytesMax);
    if (!reserve(packed.length + rawBytes)) throw noRoom();
    const bytes = new Uint8Array(rawBytes);
    const job = unpack(bytes);
    while (job.next().done !== true) await nextTurn();
    return { bytes, receivedBytes: received.bytes };
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw badRequest(
      `the body is not valid snappy: ${error.message}. Make the client send the Content-Encoding that it really uses`,
    );
  }
}

interface CollectOptions {
  readonly limits: BodyLimits;
  readonly reserve: Reserve;
  readonly announcedBytes: number | null;
  /** The compressed bytes, when `source` is the output of a decompressor. */
  readonly received?: Counted;
}

/** A source that counts its bytes, and throws `too-large` above a limit. */
class Counted {
  bytes = 0;
  readonly #source: AsyncIterable<Uint8Array>;
  readonly #bytesMax: number;

  constructor(source: AsyncIterable<Uint8Array>, bytesMax: number) {
    this.#source = source;
    this.#bytesMax = bytesMax;
  }

  async *chunks(): AsyncGenerator<Uint8Array, void, void> {
    for await (const chunk of this.#source) {
      this.bytes += chunk.length;
      if (this.bytes > this.#bytesMax) throw tooLarge(this.#bytesMax);
      yield chunk;
    }
  }
}

/**
 * All bytes of `source` in one buffer. The buffer grows as they arrive, because joining all pieces at the end would
 * block the event loop for long. Buffers that are no longer needed are freed at once: until V8 collects them, they could
 * take as much memory as all requests in progress.
 */
async function collect(
  source: AsyncIterable<Uint8Array>,
  { limits, reserve, announcedBytes, received }: CollectOptions,
): Promise<Uint8Array> {
  const { requestBytesMax } = limits;
  let buffer = noBytes;
  /** The memory of `buffer`, if it was allocated here. */
  let own: ArrayBuffer | null = null;
  let length = 0;
  try {
    for await (const chunk of source) {
      const total = length + chunk.length;
      if (received === undefined) checkSize(total, limits);
      else checkInflated(total, received.bytes, limits);
      if (total > buffer.length) {
        // Most bodies are one chunk. That chunk is used as the buffer, until another one follows.
        const isAnnounced = announcedBytes !== null && announcedBytes >= total;
        const isWhole = length === 0 && (isAnnounced ? total === announcedBytes : total >= wholeChunkBytesMin);
        const room = isAnnounced ? announcedBytes : Math.min(Math.max(2 * total, unannouncedBytes), requestBytesMax);
        const size = isWhole ? total : room;
        if (!reserve(size)) throw noRoom();
        if (isWhole) buffer = chunk;
        else {
          const larger = Buffer.allocUnsafeSlow(size);
          larger.set(buffer.subarray(0, length));
          own?.transfer(0);
          own = larger.buffer;
          buffer = larger;
        }
      }
      if (buffer !== chunk) buffer.set(chunk, length);
      length = total;
    }
  } catch (error) {
    own?.transfer(0);
    throw error;
  }
  return buffer.subarray(0, length);
}

function checkSize(bytes: number, { requestBytesMax }: BodyLimits): void {
  if (bytes > requestBytesMax) throw tooLarge(requestBytesMax);
}

function checkInflated(bytes: number, receivedBytes: number, limits: BodyLimits): void {
  checkSize(bytes, limits);
  const { inflationRatioMax } = limits;
  if (bytes <= ratioFreeBytes || bytes <= inflationRatioMax * receivedBytes) return;
  throw new QuorateError(
    'too-large',
    `the request grows to more than ${inflationRatioMax} times its size when decompressed: send smaller batches, or send them uncompressed`,
    { limit: 'inflationRatioMax' },
  );
}

export function tooLarge(bytesMax: number): QuorateError {
  return new QuorateError('too-large', `the request is larger than ${bytesMax} bytes: send smaller batches`, {
    limit: 'requestBytesMax',
  });
}

export function noRoom(): QuorateError {
  return new QuorateError('overloaded', 'this node has too many requests in progress: send it again later', {
    limit: 'admissionBytesMax',
  });
}

/** The bytes of an incoming stream, which stays open when reading stops early. Throws `unavailable` when it breaks. */
export async function* bytesOf(stream: Readable): AsyncGenerator<Uint8Array, void, void> {
  try {
    yield* stream.iterator({ destroyOnReturn: false }) as AsyncIterable<Uint8Array>;
  } catch {
    throw cutShort();
  }
}

/** Fills `buffer` from `stream`. Rejects with `unavailable` when the stream has fewer bytes, or more. */
export function fillFrom(stream: Readable, buffer: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    let at = 0;
    let isWhole = false;
    // Every stream closes, also after success. An error that nobody sees is not made: its stack is expensive.
    const fail = (): void => {
      if (!isWhole) reject(cutShort());
    };
    stream.on('data', (chunk: Uint8Array) => {
      if (at + chunk.length <= buffer.length) buffer.set(chunk, at);
      at += chunk.length;
    });
    stream.once('end', () => {
      isWhole = at === buffer.length;
      if (isWhole) resolve();
      else fail();
    });
    stream.once('error', fail);
    stream.once('close', fail);
  });
}

/** The client has done nothing wrong, and can send the request again. */
function cutShort(): QuorateError {
  return new QuorateError(
    'unavailable',
    'the end of the request did not arrive, and nothing of it was stored: send it again. If this repeats, check the network and any proxy in between',
  );
}
