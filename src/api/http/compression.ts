/**
 * Compresses large answers for clients that accept it. Compression runs on the thread pool, which log writes need, too.
 * So it uses the lowest level, compresses one piece at a time, and pauses while the client does not read.
 */
import { pipeline, Readable } from 'node:stream';
import { constants, createGzip, createZstdCompress } from 'node:zlib';
import type { FastifyReply, FastifyRequest } from 'fastify';

/** A shorter answer is sent uncompressed: compression would not make it arrive sooner. */
const compressedBytesMin = 4 * 1024;
/** Compressed bytes made in one step. */
const chunkSize = 64 * 1024;

const compressors = {
  zstd: () => createZstdCompress({ chunkSize, params: { [constants.ZSTD_c_compressionLevel]: 1 } }),
  gzip: () => createGzip({ chunkSize, level: 1 }),
} as const;
type Coding = keyof typeof compressors;

/** An `onSend` hook. Returns what is sent instead of `payload`. */
export async function compressAnswer(
  { method, headers }: FastifyRequest,
  reply: FastifyReply,
  payload: unknown,
): Promise<unknown> {
  const isStream = payload instanceof Readable;
  const isLong = (typeof payload === 'string' || payload instanceof Uint8Array) && payload.length >= compressedBytesMin;
  if (method !== 'GET' || !(isStream || isLong) || reply.hasHeader('content-encoding')) return payload;
  // `WebPages` may have set this header, too, so the value is added.
  reply.raw.appendHeader('vary', 'accept-encoding');
  const coding = acceptedCoding(headers['accept-encoding'], ['zstd', 'gzip']);
  if (coding === null) return payload;
  void reply.header('content-encoding', coding).removeHeader('content-length');
  const compressor = compressors[coding]();
  if (!isStream) return compressor.end(payload);
  // When the payload or the compressor fails, or the client disconnects, both streams end.
  return pipeline(payload, compressor, () => undefined);
}

/** The coding that an Accept-Encoding header prefers, the first of equals; null: it accepts none of `codings`. */
export function acceptedCoding<Name extends Coding>(
  header: string | string[] | undefined,
  codings: readonly Name[],
): Name | null {
  const weights = new Map<string, number>();
  for (const offer of String(header ?? '')
    .toLowerCase()
    .split(',')) {
    const [name = '', weight] = offer.replaceAll(/\s/g, '').split(/;q=/);
    weights.set(name.replace(/^x-/, ''), weight === undefined ? 1 : Number(weight));
  }
  // `*` stands for gzip only: an old client that sends it may not know zstd.
  const weightOf = (name: Name): number => weights.get(name) ?? (name === 'gzip' ? weights.get('*') : undefined) ?? 0;
  const [best] = codings.toSorted((a, b) => weightOf(b) - weightOf(a));
  return best !== undefined && weightOf(best) > 0 ? best : null;
}
