/** `GET /api/v1/changes`: the changes detected in the last three hours. */
import type { FastifyInstance } from 'fastify';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { markNotSearched } from './gap-responses.ts';

export async function changeRoutes(
  server: FastifyInstance,
  { store, clock }: Pick<ApiOptions, 'clock'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.listChanges, async ({ query, principal }, reply) => {
    // `consistency` is validated but has no effect, because changes are computed only for completed minutes.
    void query.consistency;
    void reply.header('quorate-node', store.id);
    const response = await store.changes.read(principal);
    if (response.isReading) markNotSearched(reply, 'time');
    if (response.share < 1) markNotSearched(reply, 'sample');
    if ((response.unconfirmed ?? 0) > 0) markNotSearched(reply, 'limit');
    return response;
  });
}
