/**
 * Closes a proxied stream once its client loses read permission. The nodes check this too, but they may run without
 * authorization, or see only the gateway's identity.
 */
import type { FastifyInstance } from 'fastify';
import type { ServerOptions } from '../api/api-options.ts';
import { reauthorize } from '../api/auth/reauthorization.ts';

const recheckIntervalMs = 1_000;

/** Adds the periodic check to the streaming routes that are registered afterward. */
export function closeUnauthorizedStreams(
  server: FastifyInstance,
  { clock, authorizer }: Pick<ServerOptions, 'clock' | 'authorizer'>,
): void {
  server.addHook('onRequest', async (request, { raw }) => {
    // Streaming routes are recognized by `isTraced: false`, which no other route sets.
    if (request.routeOptions.config.isTraced !== false) return;
    let isClosed = false;
    let cancelTimer = (): void => undefined;
    const scheduleRecheck = (): void => {
      if (isClosed) return;
      cancelTimer = clock.after(recheckIntervalMs, () => {
        reauthorize(authorizer, request).then(scheduleRecheck, () => request.raw.socket.destroy());
      });
    };
    scheduleRecheck();
    raw.once('close', () => {
      isClosed = true;
      cancelTimer();
    });
  });
}
