/** Helpers for streaming responses. */
import { PassThrough, Readable } from 'node:stream';
import type { FastifyReply } from 'fastify';
import { QuorateError, toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';

/** A `QuorateError`, so that the aborted request is not logged as an internal error. */
export const createDisconnectError = (): QuorateError => new QuorateError('unavailable', 'the client disconnected');

/**
 * Calls `callback` when the client's connection closes, or immediately if it is already closed, so that an abandoned
 * large lookup does not block others. Also disconnects a client that stops reading.
 */
export function onDisconnect({ raw }: FastifyReply, callback: () => void): void {
  if (raw.closed) callback();
  raw.once('close', callback).setTimeout(limits.answerStallMs);
}

/**
 * Like `onDisconnect`, but also fires when the client half-closes the connection, as clients do to cancel a request. A
 * few clients still expect a response after a half-close, so use this only for expensive work.
 */
export function onCancel(reply: FastifyReply, callback: () => void): void {
  const { raw } = reply;
  const { socket } = raw;
  onDisconnect(reply, callback);
  if (socket === null || raw.closed) return;
  if (socket.readableEnded) callback();
  socket.once('end', callback);
  raw.once('close', () => socket.off('end', callback));
}

/** If `chunks` fails midway, the connection is aborted, so that a truncated response never appears complete. */
export const sendStream = (reply: FastifyReply, chunks: AsyncIterable<string | Uint8Array>): FastifyReply =>
  reply.send(Readable.from(chunks, { objectMode: false }));

/** The content type of newline-delimited JSON. */
export const ndjsonContentType = 'application/x-ndjson';

/**
 * Streams NDJSON: one line for each partial result that `compute` passes to `onPartial`, then the final result. Rejects
 * if `compute` fails before the first line. A later failure aborts the connection.
 */
export async function sendPartialResults(
  reply: FastifyReply,
  compute: (onPartial: (partial: object) => void) => Promise<object>,
): Promise<FastifyReply> {
  const lines = new PassThrough();
  // Without a listener, an error before the first line would crash the process.
  lines.on('error', () => undefined);
  const firstLine = Promise.withResolvers<void>();
  const finalResult = compute((partial) => {
    lines.write(`${JSON.stringify({ ...partial, isPart: true })}\n`);
    firstLine.resolve();
  });
  finalResult.then(
    (result) => lines.end(`${JSON.stringify(result)}\n`),
    (error: unknown) => lines.destroy(toError(error)),
  );
  await Promise.race([firstLine.promise, finalResult]);
  onDisconnect(reply, () => lines.destroy());
  return reply.type(ndjsonContentType).send(lines);
}

/** Streams JSON that is generated from stored traces, and calls `release` to free them once the response has closed. */
export function sendJsonStream(reply: FastifyReply, chunks: AsyncIterable<string>, release: () => void): FastifyReply {
  onDisconnect(reply, release);
  return sendStream(reply.type('application/json'), chunks);
}
