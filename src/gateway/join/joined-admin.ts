/** The routes under /api/v1/cluster that concern traces rather than one cluster. Without `?cell=NAME`, they cover all cells. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import { parseHold, parseRelease, requireAllServices } from '../../api/admin/hold-routes.ts';
import { type Parameters, parseTraceId } from '../../api/query/parameters.ts';
import { clientSignal } from '../client-signal.ts';
import { credentialsOf } from '../credentials.ts';
import type { RouteOverrides } from '../pass-on.ts';
import { CellAdmin, type CellDirectory } from './cell-admin.ts';
import { listHolds, placeHold, releaseHold } from './joined-holds.ts';
import { createCheckpoint, proveTrace } from './joined-proofs.ts';

type Handler = (admin: CellAdmin, request: FastifyRequest, reply: FastifyReply) => Promise<object>;

const getTraceId = ({ params }: FastifyRequest): string => (params as { readonly traceId: string }).traceId;

/** By method and route. */
const handlers: Readonly<Record<string, Handler>> = {
  'GET /api/v1/cluster/holds': listHolds,
  'POST /api/v1/cluster/holds': (admin, { body }) => placeHold(admin, parseHold(body)),
  'DELETE /api/v1/cluster/holds/:traceId': (admin, request) => {
    const { traceId, ticket } = parseRelease(getTraceId(request), request.query as Parameters);
    return releaseHold(admin, traceId, ticket);
  },
  'GET /api/v1/cluster/checkpoint': createCheckpoint,
  'GET /api/v1/cluster/proofs/:traceId': (admin, request, reply) =>
    proveTrace(admin, parseTraceId(getTraceId(request)), clientSignal(reply)),
};

const wholeTraceRoutes = /^\/api\/v1\/(cluster\/(holds|proofs)|deletions\/traces|log)\b/;

/** `token` is that of the gateway, or null if it has none. */
export function createAdminOverrides(cells: CellDirectory, token: string | null): RouteOverrides {
  return (request, reply) => {
    const { method, principal, query, routeOptions } = request;
    const handler = handlers[`${method === 'HEAD' ? 'GET' : method} ${routeOptions.url}`];
    // The cells check this too, but only if they have --auth.
    if (wholeTraceRoutes.test(routeOptions.url ?? '')) requireAllServices(principal);
    if (handler === undefined || Object.hasOwn(query as object, 'cell')) return null;
    return handler(new CellAdmin(cells, credentialsOf(principal, token)), request, reply);
  };
}
