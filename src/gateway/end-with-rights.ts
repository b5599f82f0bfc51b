/**
 * Ends the streams that a gateway passes on once their client may no longer read. The nodes look, too, but they may have no door, or
 * only know the gateway.
 */
import type { FastifyInstance } from 'fastify';
import type { ServerOptions } from '../api/api-options.ts';
import { reauthorize } from '../api/auth/reauthorization.ts';

const everyMs = 1_000;

/** For the routes that are registered afterwards. */
export function endWithRights(
  server: FastifyInstance,
  { clock, authorizer }: Pick<ServerOptions, 'clock' | 'authorizer'>,
): void {
  server.addHook('onRequest', async (request, { raw }) => {
    // Only those who follow the log have such a route.
    if (request.routeOptions.config.isTraced !== false) return;
    let isOver = false;
    let cancel = (): void => undefined;
    const look = (): void => {
      if (isOver) return;
      cancel = clock.after(everyMs, () => {
        reauthorize(authorizer, request).then(look, () => request.raw.socket.destroy());
      });
    };
    look();
    raw.once('close', () => {
      isOver = true;
      cancel();
    });
  });
}
