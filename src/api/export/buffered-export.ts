/**
 * HTTP/1.0 has no chunks, so a download that is cut off looks complete, unless it has a length. nginx uses that version
 * for its upstream requests by default. A plain export is therefore prepared first, also if a gateway only forwards it.
 */
import { Readable } from 'node:stream';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { MiB } from '../../common/units.ts';
import { acceptsLines } from '../query/long-query.ts';

export const isBufferedExport = (reply: FastifyReply): boolean =>
  reply.request.raw.httpVersion === '1.0' &&
  reply.request.routeOptions.config.declaration?.isExport === true &&
  !acceptsLines(reply);

/** An `onSend` hook. Returns the payload to send. If it rejects, the client gets that error instead. */
export async function bufferExport(_request: FastifyRequest, reply: FastifyReply, payload: unknown): Promise<unknown> {
  if (!(payload instanceof Readable) || !isBufferedExport(reply)) return payload;
  const chunks: Buffer[] = [];
  let bytes = 0;
  try {
    for await (const chunk of payload as AsyncIterable<Buffer>) {
      bytes += chunk.length;
      if (bytes > limits.exportBufferedBytesMax) throw createTooLargeError();
      chunks.push(chunk);
    }
  } catch (error) {
    void reply.removeHeader('content-disposition');
    if (error instanceof QuorateError) throw error;
    throw new QuorateError('unavailable', 'the export is incomplete: use `quorate trace export` to see the reason');
  }
  return Buffer.concat(chunks);
}

const createTooLargeError = (): QuorateError =>
  new QuorateError(
    'too-large',
    `the export exceeds the ${limits.exportBufferedBytesMax / MiB} MiB that can be sent over HTTP/1.0: make the proxy use HTTP/1.1, in nginx with \`proxy_http_version 1.1;\`, or use \`quorate trace export\``,
    { limit: 'exportBufferedBytesMax' },
  );
