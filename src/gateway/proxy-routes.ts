/**
 * Proxies a node's routes through the gateway: the HTTP API, the compatibility APIs, events and `/mcp`. The list of
 * routes is produced by the node's own registration code, so paths and required roles are always the same on both.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Duplex, Readable } from 'node:stream';
import { json } from 'node:stream/consumers';
import Fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest, type RouteOptions } from 'fastify';
import type { ServerOptions, StatusOptions } from '../api/api-options.ts';
import { describeTenants } from '../api/auth/tenant-routes.ts';
import { isUpgrade, proxyWebSocket } from '../api/http/web-sockets.ts';
import { ServerMetrics } from '../api/metrics/server-metrics.ts';
import { registerDataRoutes } from '../api/node-routes.ts';
import type { Cell, CellRequest } from './cell.ts';
import type { MemberResponse } from './member.ts';
import { createDisconnectSignal, createLongQuerySignal, isLongQuery } from './client-signal.ts';
import { getUpstreamCredentials } from './credentials.ts';
import { routes as declaredRoutes } from '../api/v1/routes.ts';
import { isReadOnlyRequest, type Principal } from '../api/auth/authorizer.ts';
import { bindRequest, type Route } from '../api/v1/route.ts';
import { type ArchiveStatus, hideOtherTenantsRules } from '../archive/archive-status.ts';
import { badRequest, QuorateError } from '../common/errors.ts';
import { defaultTenants, strictTenantsHeader, tenantHeader } from '../common/tenants.ts';
import { routingHeader } from '../common/routing-history.ts';

/** Returns the response if the gateway handles the request itself, or null to proxy it. */
export type RouteOverrides = (request: FastifyRequest, reply: FastifyReply) => Promise<object> | null;

export interface ProxyOptions extends ServerOptions {
  /** The gateway's token, or null if it has none. */
  readonly token: string | null;
  /** Whether the gateway authorizes clients itself. The nodes may then grant a request more tenants than it does. */
  readonly hasAuthFile: boolean;
  /** Sends the request to the appropriate cell. */
  readonly forward: (request: CellRequest) => Promise<MemberResponse>;
  /** Selects the routes to proxy. Routes outside /api/v1 have no declaration. */
  readonly shouldProxy: (route: Route | undefined) => boolean;
  readonly overrides?: RouteOverrides;
  readonly getWebSocketCell: () => Cell;
}

/** Hop-by-hop headers, and headers that the gateway has already acted on. */
const strippedHeaders: ReadonlySet<string> = new Set([
  ...'connection keep-alive proxy-connection te trailer transfer-encoding upgrade http2-settings expect host content-length origin referer cookie'.split(
    ' ',
  ),
  tenantHeader,
  strictTenantsHeader,
  routingHeader,
]);

/** Whether a route concerns a cluster's own state, such as its members or holds, rather than its spans. */
export const isClusterRoute = (route: Route | undefined): boolean =>
  route?.gateway === 'forward' || route?.gateway === 'fan-out';

export async function proxyRoutes(server: FastifyInstance, options: ProxyOptions): Promise<void> {
  const { forward, getWebSocketCell } = options;
  const streams = new Set<Duplex | Readable>();
  // Event streams never end, so close them on shutdown. Clients resume at another gateway from their last event ID.
  server.addHook('preClose', async () => {
    for (const stream of streams) stream.destroy();
  });
  const trackStream = (stream: Duplex | Readable): void => {
    streams.add(stream);
    stream.once('close', () => streams.delete(stream));
  };
  // Deletion requests carry binary trace IDs.
  server.addContentTypeParser('application/octet-stream', { parseAs: 'buffer' }, (_request, ids, done) =>
    done(null, ids),
  );
  const handler = async (request: FastifyRequest, reply: FastifyReply): Promise<FastifyReply | void> => {
    const { raw, method, body, url, routeOptions } = request;
    const { declaration } = routeOptions.config;
    // For a client with only a certificate, a node would list the tenants of the gateway's own token.
    if (declaration === declaredRoutes.listTenants && options.hasAuthFile)
      return reply.send(describeTenants(request.principal, true));
    // A stop permit applies to the node that receives the request, which may not be the one that the client will stop.
    if (
      declaration === declaredRoutes.requestStopPermit &&
      !bindRequest(declaredRoutes.requestStopPermit, request, options.clock.nowMs()).body.all
    )
      throw badRequest('a gateway cannot check whether a single node may stop: send the request directly to that node');
    const overrideResponse = options.overrides?.(request, reply) ?? null;
    if (overrideResponse !== null) return reply.send(await overrideResponse);
    const headers = { ...stripHeaders(request.headers), ...getUpstreamCredentials(request.principal, options.token) };
    if (isUpgrade(raw)) {
      const upgradeRequest = { method, path: url, headers, body: null };
      const { status, socket, body: errorBody, ...response } = await getWebSocketCell().openWebSocket(upgradeRequest);
      if (socket === null)
        return reply.code(status).headers(stripHeaders(response.headers)).send(Buffer.concat(errorBody));
      trackStream(socket);
      return proxyWebSocket(reply, socket, response.headers);
    }
    const needsFilter = options.hasAuthFile && declaration === declaredRoutes.getClusterStatus && method === 'GET';
    if (needsFilter) headers['accept-encoding'] = 'identity';
    const response = await forward({
      kind: isReadOnlyRequest(request) ? 'read' : 'mutation',
      method,
      path: url,
      headers,
      body: body === undefined ? null : body instanceof Uint8Array ? body : Buffer.from(JSON.stringify(body)),
      signal: isLongQuery(request) ? createLongQuerySignal(reply, options.clock) : createDisconnectSignal(reply),
      shouldPreferLeader: isClusterRoute(declaration),
    });
    trackStream(response.body);
    // A plain export has its last warnings in a trailer. This listener precedes that of the pipe, which ends the response.
    if (declaration?.isExport === true) response.body.once('end', () => reply.raw.addTrailers(response.trailers ?? {}));
    const { vary, ...otherHeaders } = response.headers;
    // Append, because the gateway may have set this header too.
    if (vary !== undefined) reply.raw.appendHeader('vary', vary);
    const content =
      needsFilter && response.status === 200 ? await filterStatus(response.body, request.principal) : response.body;
    return reply.code(response.status).headers(stripHeaders(otherHeaders)).send(content);
  };
  const routes = (await listNodeRoutes(options)).filter(({ config }) => options.shouldProxy(config?.declaration));
  for (const { method, url, config, exposeHeadRoute, bodyLimit } of routes)
    server.route({
      method,
      url,
      handler,
      ...(config === undefined ? {} : { config }),
      ...(exposeHeadRoute === undefined ? {} : { exposeHeadRoute }),
      ...(bodyLimit === undefined ? {} : { bodyLimit }),
    });
}

/** Other responses cover the tenants that a request selects. The status covers all that the node grants to it. */
async function filterStatus(body: Readable, { grantedTenants = defaultTenants }: Principal): Promise<string> {
  const status = (await json(body).catch(() => {
    throw new QuorateError('unavailable', 'the response from the node was truncated: retry the request');
  })) as { readonly archive?: ArchiveStatus | null };
  return JSON.stringify({
    ...status,
    archive: status.archive && hideOtherTenantsRules(status.archive, grantedTenants),
  });
}

async function listNodeRoutes(options: ServerOptions): Promise<readonly RouteOptions[]> {
  const routes: RouteOptions[] = [];
  const scratchServer = Fastify({ pluginTimeout: 0 });
  scratchServer.addHook('onRoute', (route) => void routes.push(route));
  // The cast is safe: only the route handlers use the dependencies that a gateway lacks, such as the store, and these
  // handlers are never called.
  await registerDataRoutes(scratchServer, { ...options, metrics: new ServerMetrics() } as StatusOptions);
  await scratchServer.close();
  return routes.filter(({ method }) => method !== 'HEAD');
}

const stripHeaders = (headers: IncomingHttpHeaders): Record<string, string | string[]> =>
  Object.fromEntries(
    Object.entries(headers).filter(
      (entry): entry is [string, string | string[]] =>
        entry[1] !== undefined && !strippedHeaders.has(entry[0]) && !entry[0].startsWith('sec-fetch-'),
    ),
  );
