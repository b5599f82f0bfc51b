/** Answers that are sent while they are made. */
import { PassThrough, Readable } from 'node:stream';
import type { FastifyReply } from 'fastify';
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';

/**
 * Calls `end` when the connection of the client closes, also if it has closed already. Otherwise a trace that nobody reads
 * would keep others waiting. A client that reads nothing is disconnected.
 */
export function whenGone({ raw }: FastifyReply, end: () => void): void {
  if (raw.closed) end();
  raw.once('close', end).setTimeout(limits.answerStallMs);
}

/**
 * As `whenGone`, and also when the client has closed only its own side. Somebody who cancels a request does that. A few clients then still
 * wait for the answer, so this is for work that costs much.
 */
export function whenCancelled(reply: FastifyReply, end: () => void): void {
  const { raw } = reply;
  const { socket } = raw;
  whenGone(reply, end);
  if (socket === null || raw.closed) return;
  if (socket.readableEnded) end();
  socket.once('end', end);
  raw.once('close', () => socket.off('end', end));
}

/** If the text fails half way, the connection breaks, so that a cut answer never looks complete. */
export const sendText = (reply: FastifyReply, text: AsyncIterable<string | Uint8Array>): FastifyReply =>
  reply.send(Readable.from(text, { objectMode: false }));

/** The content type of JSON line by line. */
export const ndjson = 'application/x-ndjson';

/**
 * Sends what `ask` gives to `takePart` and then its answer, a line each. If the answer fails before there is anything to send, this
 * rejects. Later the connection breaks.
 */
export async function sendParts(
  reply: FastifyReply,
  ask: (takePart: (part: object) => void) => Promise<object>,
): Promise<FastifyReply> {
  const lines = new PassThrough();
  // Without a listener, an error before the first line would end the process.
  lines.on('error', () => undefined);
  const begun = Promise.withResolvers<void>();
  const answering = ask((part) => {
    lines.write(`${JSON.stringify({ ...part, isPart: true })}\n`);
    begun.resolve();
  });
  answering.then(
    (answer) => lines.end(`${JSON.stringify(answer)}\n`),
    (error: unknown) => lines.destroy(toError(error)),
  );
  await Promise.race([begun.promise, answering]);
  whenGone(reply, () => lines.destroy());
  return reply.type(ndjson).send(lines);
}

/** Sends JSON that is made of stored traces. `release` frees them when the client has gone. */
export function sendJson(reply: FastifyReply, text: AsyncIterable<string>, release: () => void): FastifyReply {
  whenGone(reply, release);
  return sendText(reply.type('application/json'), text);
}
