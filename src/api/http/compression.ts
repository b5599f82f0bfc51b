/**
 * Compresses large responses for clients that accept it. Compression shares the thread pool with Raft log writes, so it
 * uses the lowest level, processes one chunk at a time, and respects backpressure from the client.
 */
import { pipeline, Readable } from 'node:stream';
import { constants, createGzip, createZstdCompress } from 'node:zlib';
import type { FastifyReply, FastifyRequest } from 'fastify';

/** Smaller responses are sent uncompressed, because compression would not make them arrive sooner. */
const minCompressibleBytes = 4 * 1024;
/** Size of each compressed output chunk, in bytes. */
const chunkSize = 64 * 1024;

/** With the value `no`, each chunk must reach the client at once. nginx honors this header too. */
export const unbufferedHeader = 'x-accel-buffering';

const compressors = {
  zstd: () => createZstdCompress({ chunkSize, params: { [constants.ZSTD_c_compressionLevel]: 1 } }),
  gzip: () => createGzip({ chunkSize, level: 1 }),
} as const;
type Coding = keyof typeof compressors;

/** An `onSend` hook. Returns the payload to send. */
export async function compressResponse(
  { method, headers }: FastifyRequest,
  reply: FastifyReply,
  payload: unknown,
): Promise<unknown> {
  const isStream = payload instanceof Readable;
  const isLarge =
    (typeof payload === 'string' || payload instanceof Uint8Array) && payload.length >= minCompressibleBytes;
  if (method !== 'GET' || !(isStream || isLarge) || reply.hasHeader('content-encoding')) return payload;
  if (reply.hasHeader(unbufferedHeader)) return payload;
  // Append, because `OriginPolicy` may have set this header too.
  reply.raw.appendHeader('vary', 'accept-encoding');
  const coding = negotiateCoding(headers['accept-encoding'], ['zstd', 'gzip']);
  if (coding === null) return payload;
  void reply.header('content-encoding', coding).removeHeader('content-length');
  const compressor = compressors[coding]();
  if (!isStream) return compressor.end(payload);
  // `pipeline` destroys both streams if either fails or the client disconnects.
  return pipeline(payload, compressor, () => undefined);
}

/** Returns the first of `codings` with the highest weight in an Accept-Encoding header, or null if it accepts none. */
export function negotiateCoding<Name extends Coding>(
  header: string | string[] | undefined,
  codings: readonly Name[],
): Name | null {
  const weights = new Map<string, number>();
  for (const offer of String(header ?? '').split(',')) {
    const [name = '', weight] = offer.toLowerCase().replaceAll(/\s/g, '').split(/;q=/);
    weights.set(name.replace(/^x-/, ''), weight === undefined ? 1 : Number(weight));
  }
  // `*` matches only gzip, because an old client that sends it may not support zstd.
  const getWeight = (name: Name): number => weights.get(name) ?? (name === 'gzip' ? weights.get('*') : undefined) ?? 0;
  const [preferredCoding] = codings.toSorted((a, b) => getWeight(b) - getWeight(a));
  return preferredCoding !== undefined && getWeight(preferredCoding) > 0 ? preferredCoding : null;
}
