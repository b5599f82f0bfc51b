/** Abort signals that cancel a gateway's upstream requests when its client disconnects. */
import type { FastifyReply } from 'fastify';
import { onCancel } from '../api/http/streaming.ts';
import { QuorateError } from '../common/errors.ts';

/** A `QuorateError`, so that the aborted request is not logged as an internal error. */
const createDisconnectError = (): QuorateError => new QuorateError('unavailable', 'the client disconnected');

/** Aborted when the client's connection closes. */
export function createDisconnectSignal({ raw }: FastifyReply): AbortSignal {
  const controller = new AbortController();
  raw.once('close', () => controller.abort(createDisconnectError()));
  return controller.signal;
}

/**
 * Like `createDisconnectSignal`, but also aborted when the client half-closes the connection. Use this for expensive
 * work.
 */
export function createCancelSignal(reply: FastifyReply): AbortSignal {
  const controller = new AbortController();
  onCancel(reply, () => controller.abort(createDisconnectError()));
  return controller.signal;
}
