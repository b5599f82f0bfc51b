/**
 * The routes of a node that a gateway passes on: the API, the APIs of other tools, events and `/mcp`. Their list is made by the
 * code of the nodes, so each has the same path and needs the same role here and there.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Duplex, Readable } from 'node:stream';
import Fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest, type RouteOptions } from 'fastify';
import type { ServerOptions, StatusOptions } from '../api/api-options.ts';
import { isUpgrade, proxyWebSocket } from '../api/http/web-sockets.ts';
import { Meters } from '../api/metrics/meters.ts';
import { registerDataRoutes } from '../api/node-routes.ts';
import type { Cell, CellRequest } from './cell.ts';
import type { MemberAnswer } from './member.ts';
import { clientSignal } from './client-signal.ts';
import { credentialsOf } from './credentials.ts';
import type { Route } from '../api/v1/route.ts';

/** Returns the response if the gateway handles the request itself, or null to pass it on. */
export type RouteOverrides = (request: FastifyRequest, reply: FastifyReply) => Promise<object> | null;

export interface PassOnOptions extends ServerOptions {
  /** The token of this gateway; null: it has none. */
  readonly token: string | null;
  /** Asks the cells, and makes one answer of theirs. */
  readonly ask: (request: CellRequest) => Promise<MemberAnswer>;
  /** Whether it passes on this route of the nodes. Routes outside /api/v1 have no declaration. */
  readonly passesOn: (route: Route | undefined) => boolean;
  readonly overrides?: RouteOverrides;
  /** The cell for a WebSocket. */
  readonly cellForSocket: () => Cell;
}

/** They are about one connection, or the gateway has already done what they ask for. */
const ownHeaders: ReadonlySet<string> = new Set(
  'connection keep-alive proxy-connection te trailer transfer-encoding upgrade http2-settings expect host content-length origin referer cookie'.split(
    ' ',
  ),
);

/** Whether a route concerns one cluster, rather than the spans of all. */
export const isAboutCluster = (route: Route | undefined): boolean =>
  route?.gateway === 'forward' || route?.gateway === 'fan-out';

export async function passOnRoutes(server: FastifyInstance, options: PassOnOptions): Promise<void> {
  const { ask, cellForSocket } = options;
  const streams = new Set<Duplex | Readable>();
  // A stream of events has no end of its own. Its client goes on at another gateway, after the last event that it has.
  server.addHook('preClose', async () => {
    for (const stream of streams) stream.destroy();
  });
  const keep = (stream: Duplex | Readable): void => {
    streams.add(stream);
    stream.once('close', () => streams.delete(stream));
  };
  // The ids of deleted traces.
  server.addContentTypeParser('application/octet-stream', { parseAs: 'buffer' }, (_request, ids, done) =>
    done(null, ids),
  );
  const handler = async (request: FastifyRequest, reply: FastifyReply): Promise<FastifyReply | void> => {
    const { raw, method, body, url, routeOptions } = request;
    const overridden = options.overrides?.(request, reply) ?? null;
    if (overridden !== null) return reply.send(await overridden);
    const headers = { ...withoutOwn(request.headers), ...credentialsOf(request.principal, options.token) };
    if (isUpgrade(raw)) {
      const asked = { method, path: url, headers, body: null };
      const { status, socket, body: refusal, ...answer } = await cellForSocket().openSocket(asked);
      if (socket === null) return reply.code(status).headers(withoutOwn(answer.headers)).send(Buffer.concat(refusal));
      keep(socket);
      return proxyWebSocket(reply, socket, answer.headers);
    }
    const answer = await ask({
      kind: method === 'GET' || method === 'HEAD' ? 'read' : 'change',
      method,
      path: url,
      headers,
      body: body === undefined ? null : body instanceof Uint8Array ? body : Buffer.from(JSON.stringify(body)),
      signal: clientSignal(reply),
      isForLeader: isAboutCluster(routeOptions.config.declaration),
    });
    keep(answer.body);
    const { vary, ...others } = answer.headers;
    // The gateway may have set this header, too.
    if (vary !== undefined) reply.raw.appendHeader('vary', vary);
    return reply.code(answer.status).headers(withoutOwn(others)).send(answer.body);
  };
  const routes = (await routesOfNodes(options)).filter(({ config }) => options.passesOn(config?.declaration));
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

async function routesOfNodes(options: ServerOptions): Promise<readonly RouteOptions[]> {
  const routes: RouteOptions[] = [];
  const list = Fastify();
  list.addHook('onRoute', (route) => void routes.push(route));
  // Only the handlers use what a gateway lacks, such as a store, and nobody calls those of this server.
  await registerDataRoutes(list, { ...options, meters: new Meters() } as StatusOptions);
  await list.close();
  return routes.filter(({ method }) => method !== 'HEAD');
}

const withoutOwn = (headers: IncomingHttpHeaders): Record<string, string | string[]> =>
  Object.fromEntries(
    Object.entries(headers).filter(
      (one): one is [string, string | string[]] =>
        one[1] !== undefined && !ownHeaders.has(one[0]) && !one[0].startsWith('sec-fetch-'),
    ),
  );
