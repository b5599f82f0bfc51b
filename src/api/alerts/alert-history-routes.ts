/** `GET /api/v1/alerts/history` and `GET /api/v1/alerts/summary`. Like the list of rules, both work without a quorum. */
import type { FastifyInstance } from 'fastify';
import type { ApiOptions } from '../api-options.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';

export async function alertHistoryRoutes(
  server: FastifyInstance,
  { store, clock }: Pick<ApiOptions, 'store' | 'clock'>,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.getAlertHistory, async ({ query, principal }, reply) => {
    void reply.header('quorate-node', store.id);
    return store.alerts.readHistory(query, principal);
  });
  serve(routes.getAlertSummary, async ({ principal }, reply) => {
    void reply.header('quorate-node', store.id);
    if (principal.services !== null) return { firing: null };
    return { firing: store.alerts.list(principal).filter(({ state }) => state === 'firing').length };
  });
}
