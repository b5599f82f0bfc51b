/** The HTTP server of a node and of a gateway: what stands in front of all routes, and how errors become answers. */
import type { RequestListener } from 'node:http';
import type { Socket } from 'node:net';
import Fastify from 'fastify';
import type { ConnectionError, FastifyInstance } from 'fastify';
import { limits as fixedLimits } from '../common/limits.ts';
import type { Address } from '../platform/pipe.ts';
import { limitJsonBodies } from './http/json-body.ts';
import { isProbe } from './admin/health-routes.ts';
import type { ServerOptions } from './api-options.ts';
import { sendError } from './http/error-responses.ts';
import { askedBy } from './auth/audit.ts';
import { ConnectionUse } from './http/connection-use.ts';
import { boundConnections } from './http/connections.ts';
import { checkRole } from './auth/door.ts';
import { isExport, otlpHttp, sendOtlpError, takePlainExport } from './otlp/otlp-http.ts';
import { within } from './self-traces/request-span.ts';
import { requireTls } from './http/tls.ts';
import { WebPages } from './http/web-pages.ts';
import { acceptSockets } from './http/web-sockets.ts';
import { endWith, noSuchPath, refuseOtherProtocol } from './http/wrong-endpoint.ts';

/** How often the server looks for requests that arrive too slowly. */
const slowRequestsEveryMs = 1_000;

/** The HTTP server as the node uses it. */
export interface HttpServer {
  /** See `Connections.listenAt`. */
  listen(address: Address): Promise<Address>;
  /** Also listens at this address. Paths there are below `prefix`. See `Connections.alsoListenAt`. */
  listenBelow(prefix: string, address: Address): Promise<void>;
  /** See `Connections.close`. */
  close(): Promise<void>;
}

/**
 * Creates an HTTP server that takes exports, and serves what `routes` registers. It does not listen yet.
 */
export async function createHttpServer(
  options: ServerOptions,
  routes: (server: FastifyInstance) => Promise<void>,
): Promise<HttpServer> {
  const { audit, door, limits, logger, meters, selfTraces } = options;
  /** By port: what stands before the paths there. */
  const prefixes = new Map<number | undefined, string>();
  const use = new ConnectionUse(options);
  const server = Fastify({
    rewriteUrl: ({ method, url: given = '/', headers, socket }) => {
      // Proxies may send the whole address.
      const url = given.replace(/^https?:\/\/[^/?#]*(?=\/|$)/i, '') || '/';
      if (isProbe({ method, url, headers })) return '/readyz';
      const prefix = prefixes.get(socket.localPort) ?? '';
      // Zipkin's UI asks below /zipkin/ by itself.
      return url.startsWith(`${prefix}/`) ? url : prefix + url;
    },
    // For routes that set none. Exports bypass it: they are streamed after admission, with limits of their own.
    bodyLimit: fixedLimits.jsonBodyBytesMax,
    requestTimeout: limits.requestTimeoutMs,
    keepAliveTimeout: fixedLimits.idleTimeoutMs,
    connectionTimeout: fixedLimits.idleTimeoutMs,
    http: {
      maxHeaderSize: fixedLimits.headerBytesMax,
      headersTimeout: limits.headersTimeoutMs,
      connectionsCheckingInterval: slowRequestsEveryMs,
      // The checks of HAProxy have no Host unless it is told one, and would take this node for dead.
      requireHostHeader: false,
    },
    // Exporters keep connections open. A stop must not wait for those that are idle.
    forceCloseConnections: 'idle',
    routerOptions: {
      ignoreTrailingSlash: true,
      ignoreDuplicateSlashes: true,
      // Some paths have the name of an attribute.
      maxParamLength: fixedLimits.keyBytesMax,
    },
    // A request that arrives while the server closes is answered like any other. Fastify's own 503 is not valid OTLP.
    return503OnClosing: false,
    frameworkErrors: (error, _request, reply) => void sendError(reply, error, logger),
    clientErrorHandler: (error, socket) =>
      answerBrokenRequest(error, socket, { ...options, isExport: use.isExporter(socket) }),
  });
  // A client may close its side after the request and still wait for the answer. Node.js would drop that answer.
  Object.assign(server.server, { httpAllowHalfOpen: true });
  if (options.tls !== null) requireTls(server.server, options.tls, { ...options, protocol: 'http' });
  acceptSockets(server.server);
  const connections = boundConnections(server.server, {
    clock: options.clock,
    protocol: 'http',
    perSourceMax: limits.connectionsPerSourceMax,
    max: options.connectionsMax,
    meters,
  });
  server.setErrorHandler((error, { is404, headers }, reply) =>
    is404 && isExport(headers) ? sendOtlpError(reply, error, options) : sendError(reply, error, logger),
  );
  limitJsonBodies(server);
  const pages = new WebPages(options);
  // A route only gets the hooks that were added before it.
  server.addHook('onRoute', checkRole);
  // A request is refused before its body is read, in this order:
  // 1. `pages.applyCors`, below, answers a browser that asks for permission (CORS). The browser sends no credentials then.
  //    It also sets the headers without which an allowed page could not read the refusals that follow.
  // 2. A path that does not exist has no role. Its 404 names the right path, which a client needs before credentials.
  // 3. A foreign page gets the same answer for every user, so it does not learn what its user may do.
  // 4. The door refuses clients without the role of the route.
  server.decorateRequest('principal');
  server.decorateRequest('span', null);
  server.decorateRequest('outcome', null);
  server.addHook('onRequest', async (request, reply) => {
    if (request.is404) throw noSuchPath(request, options);
    const { role, isAudited = role === 'read' || role === 'admin', isTraced = true } = request.routeOptions.config;
    request.principal = await audit.guard(
      () => askedBy(request),
      () => {
        pages.guard(request);
        return door.enter(request.raw, role);
      },
    );
    if (isAudited) audit.follow(request, reply);
    if (isAudited && isTraced) selfTraces?.follow(request, reply);
    // The next client may have other rights.
    if (role !== 'open') void reply.header('cache-control', 'no-store');
  });
  // What the request causes from here on is in its span. The events that bring a body are not, so it begins again after them.
  server.addHook('onRequest', ({ span }, _reply, done) => within(span, done));
  server.addHook('preValidation', ({ span }, _reply, done) => within(span, done));
  server.addHook('onResponse', async ({ method, routeOptions }, { elapsedTime, statusCode }) =>
    meters.httpRequest(elapsedTime, { method, route: routeOptions.url ?? '', status: statusCode }),
  );
  await server.register(otlpHttp, options);
  await routes(server);
  let isClosing = false;
  const framework = server.server.listeners('request') as RequestListener[];
  server.server.removeAllListeners('request');
  server.server.on('request', (request, response) => {
    if (!use.accepts(request, response) || pages.applyCors(request, response)) return;
    // While the server closes, the framework takes all requests and tells clients to close their connections.
    if (!isClosing && takePlainExport(request, response, options)) return;
    for (const listener of framework) listener(request, response);
  });
  return {
    listen: (address) => connections.listenAt(address, (one) => server.listen(one)),
    listenBelow: async (prefix, address) => {
      prefixes.set(await connections.alsoListenAt(address), prefix);
    },
    close: async () => {
      isClosing = true;
      await connections.close(() => server.close());
    },
  };
}

/** Answers bytes that never became a request: too slow, with too long headers, or not HTTP. */
function answerBrokenRequest(
  error: ConnectionError,
  socket: Socket,
  options: ServerOptions & { readonly isExport: boolean },
): void {
  if (error.code === 'ECONNRESET' || !socket.writable) {
    socket.destroy();
    return;
  }
  if (error.code === 'ERR_HTTP_REQUEST_TIMEOUT') {
    options.meters.refused({ limit: 'requestTimeoutMs' });
    // Exporters drop their spans after 408.
    endWith(socket, options.isExport ? 503 : 408, 'the request did not arrive in time: send it again');
  } else if (error.code === 'HPE_HEADER_OVERFLOW') {
    endWith(
      socket,
      431,
      `the URL and headers exceed ${fixedLimits.headerBytesMax} bytes: shorten the query, or have the identity provider put fewer groups in the token`,
    );
  } else {
    // This is a Buffer, although its type says otherwise. Only errors of the HTTP parser have it.
    const first = error.rawPacket as unknown as Uint8Array | undefined;
    refuseOtherProtocol(socket, first ?? new Uint8Array(0), options);
  }
}
