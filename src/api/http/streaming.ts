/** Helpers for streaming responses. */
import { PassThrough, Readable } from 'node:stream';
import type { FastifyReply } from 'fastify';
import { QuorateError, toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';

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

/**
 * Sends JSON that is generated from stored traces, and calls `release` to free them once the response has closed. Each
 * chunk of a stream costs a system call and a trip to the compressor, so `pieces` are joined into large chunks, and a
 * body that fits into one is not streamed at all. Rejects if `pieces` fails before anything was sent.
 */
export async function sendJsonStream(
  reply: FastifyReply,
  pieces: AsyncIterable<string>,
  { clock, release }: { readonly clock: Pick<Clock, 'monotonicMs'>; readonly release: () => void },
): Promise<FastifyReply> {
  onDisconnect(reply, release);
  const iterator = pieces[Symbol.asyncIterator]();
  const firstChunk = await readChunk(iterator, clock);
  void reply.type('application/json');
  if (firstChunk.isLast) return reply.send(firstChunk.bytes);
  const chunks = async function* (): AsyncGenerator<Uint8Array, void, void> {
    try {
      for (let chunk = firstChunk; ; chunk = await readChunk(iterator, clock)) {
        yield chunk.bytes;
        if (chunk.isLast) return;
      }
    } finally {
      await iterator.return?.();
    }
  };
  return sendStream(reply, chunks());
}

/** A slow source must still reach the client, or the connection would be closed as stalled. */
const maxChunkDelayMs = 100;

async function readChunk(
  pieces: AsyncIterator<string>,
  clock: Pick<Clock, 'monotonicMs'>,
): Promise<{ readonly bytes: Buffer; readonly isLast: boolean }> {
  const deadlineMs = clock.monotonicMs() + maxChunkDelayMs;
  let text = '';
  while (text === '' || (text.length < limits.jsonChunkBytes && clock.monotonicMs() < deadlineMs)) {
    const piece = await pieces.next();
    if (piece.done === true) return { bytes: Buffer.from(text), isLast: true };
    text += piece.value;
  }
  return { bytes: Buffer.from(text), isLast: false };
}
