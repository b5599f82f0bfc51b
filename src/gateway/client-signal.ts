/** Abort signals that cancel a gateway's upstream requests when its client disconnects. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import { createDisconnectError, onCancel } from '../api/http/streaming.ts';
import { isLongQueryUrl } from '../api/query/cell-stream.ts';
import { superviseConnection } from '../api/query/long-query.ts';
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import type { Clock } from '../platform/clock.ts';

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

/** The `timeout` of the events route is that of a long poll. */
export const isLongQuery = ({ url, routeOptions }: FastifyRequest): boolean =>
  isLongQueryUrl(url) && routeOptions.config.declaration?.response.events === undefined;

/** For a proxied long query. It is aborted in the same cases as on a node, and after the gateway's own time limit. */
export function createLongQuerySignal(reply: FastifyReply, clock: Clock): AbortSignal {
  const controller = new AbortController();
  const deadlineMs = clock.monotonicMs() + reply.server.queryOptions.maxQueryMs + limits.readDeadlineMs;
  const tick = (): void => {
    superviseConnection(reply, controller);
    if (clock.monotonicMs() >= deadlineMs)
      controller.abort(
        new QuorateError('unavailable', "query exceeded the gateway's --max-query-time: narrow the time range"),
      );
    if (!controller.signal.aborted) cancelTimer = clock.after(limits.querySliceMs, tick);
  };
  let cancelTimer = clock.after(limits.querySliceMs, tick);
  reply.raw.once('close', () => {
    cancelTimer();
    controller.abort(createDisconnectError());
  });
  return controller.signal;
}
