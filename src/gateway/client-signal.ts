/** Ends what a gateway asks for a client when that client leaves. */
import type { FastifyReply } from 'fastify';
import { onCancel } from '../api/http/streaming.ts';
import { QuorateError } from '../common/errors.ts';

/** It is aborted when the connection of the client has closed, with an error that is no fault of the gateway. */
export function clientSignal({ raw }: FastifyReply): AbortSignal {
  const control = new AbortController();
  raw.once('close', () => control.abort(new QuorateError('unavailable', 'the client has left')));
  return control.signal;
}

/** The same for work that costs much: see `onCancel`. */
export function cancelSignal(reply: FastifyReply): AbortSignal {
  const control = new AbortController();
  onCancel(reply, () => control.abort(new QuorateError('unavailable', 'the client has left')));
  return control.signal;
}
