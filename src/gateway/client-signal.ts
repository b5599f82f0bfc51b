/** Abort signals that cancel a gateway's upstream requests when its client disconnects. */
import type { FastifyReply } from 'fastify';
import { onCancel } from '../api/http/streaming.ts';
import { QuorateError } from '../common/errors.ts';

/** Aborted when the client's connection closes, with an error that is not treated as a gateway failure. */
export function createDisconnectSignal({ raw }: FastifyReply): AbortSignal {
  const controller = new AbortController();
  raw.once('close', () => controller.abort(new QuorateError('unavailable', 'the client disconnected')));
  return controller.signal;
}

/**
 * Like `createDisconnectSignal`, but also aborted when the client half-closes the connection. Use this for expensive
 * work.
 */
export function createCancelSignal(reply: FastifyReply): AbortSignal {
  const controller = new AbortController();
  onCancel(reply, () => controller.abort(new QuorateError('unavailable', 'the client disconnected')));
  return controller.signal;
}
