/** The routes for holds, checkpoints, proofs and new cells. Without `?cell=NAME`, they cover all cells. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { CellAdmission } from '../cell-admission.ts';
import { createDisconnectSignal } from '../client-signal.ts';
import { getUpstreamCredentials } from '../credentials.ts';
import type { RouteOverrides } from '../proxy-routes.ts';
import { CellAdmin, type CellDirectory } from './cell-admin.ts';
import { listHolds, placeHold, releaseHold } from './federated-holds.ts';
import { createCheckpoint, proveTrace } from './federated-proofs.ts';
import { bindRequest, type ResponseBody, type Route, type RouteInput } from '../../api/v1/route.ts';
import { routes } from '../../api/v1/routes.ts';
import type { Clock } from '../../platform/clock.ts';

type Handler = (admin: CellAdmin, request: FastifyRequest, reply: FastifyReply, nowMs: number) => Promise<object>;

const defineFanOutRoute = <Declared extends Route & { readonly gateway: 'fan-out' }>(
  route: Declared,
  handle: (
    admin: CellAdmin,
    input: RouteInput<Declared>,
    reply: FastifyReply,
  ) => Promise<ResponseBody<Declared> & object>,
): [Route, Handler] => [
  route,
  (admin, request, reply, nowMs) => handle(admin, bindRequest(route, request, nowMs), reply),
];

const createHandlers = (admission: CellAdmission): Map<Route, Handler> =>
  new Map([
    defineFanOutRoute(routes.syncCells, (admin, _input, reply) => {
      // The connection is idle during the copy.
      reply.raw.setTimeout(0);
      return admission.sync(admin);
    }),
    defineFanOutRoute(routes.listHolds, listHolds),
    defineFanOutRoute(routes.placeHold, (admin, { body }) => placeHold(admin, body)),
    defineFanOutRoute(routes.releaseHold, (admin, { params, query: { ticket } }) =>
      releaseHold(admin, params.traceId, ticket),
    ),
    defineFanOutRoute(routes.getCheckpoint, createCheckpoint),
    defineFanOutRoute(routes.proveTrace, (admin, { params }, reply) =>
      proveTrace(admin, params.traceId, createDisconnectSignal(reply)),
    ),
  ]);

/** `token` is the gateway's token, or null if it has none. */
export function createAdminOverrides(
  cells: CellDirectory,
  token: string | null,
  clock: Clock,
  admission: CellAdmission,
): RouteOverrides {
  const handlers = createHandlers(admission);
  return (request, reply) => {
    const { principal, query, routeOptions } = request;
    const route = routeOptions.config.declaration;
    const handler = route && handlers.get(route);
    if (handler === undefined || Object.hasOwn(query as object, 'cell')) return null;
    return handler(new CellAdmin(cells, getUpstreamCredentials(principal, token)), request, reply, clock.nowMs());
  };
}
