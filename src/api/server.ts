/** The HTTP server of nodes and gateways: connection limits, the hooks that precede every route, and error handling. */
import type { RequestListener } from 'node:http';
import type { Socket } from 'node:net';
import Fastify from 'fastify';
import type { ConnectionError, FastifyInstance, FastifyRequest } from 'fastify';
import { limits as fixedLimits } from '../common/limits.ts';
import { strictTenantsHeader } from '../common/tenants.ts';
import type { Address } from '../platform/pipe.ts';
import { bufferExport } from './export/buffered-export.ts';
import { limitJsonBodies } from './http/json-body.ts';
import { isProbe } from './admin/health-routes.ts';
import type { ServerOptions } from './api-options.ts';
import { sendError } from './http/error-responses.ts';
import { describeClient, describeRequest } from './auth/audit.ts';
import { strictServicesHeader } from './auth/strict-services.ts';
import { ConnectionTracker } from './http/connection-tracker.ts';
import { limitConnections } from './http/connections.ts';
import { assertRouteHasRole } from './auth/authorizer.ts';
import { hasProtobufContentType, otlpHttpRoutes, sendOtlpError, tryFastPathExport } from './otlp/otlp-http.ts';
import { runInSpan } from './self-traces/request-span.ts';
import { requireTls } from './http/tls.ts';
import { reportUploadProgress } from './http/upload-progress.ts';
import { OriginPolicy } from './http/origin-policy.ts';
import { checkRouteAccess } from './v1/route.ts';
import { acceptsEventStream } from './query/event-stream.ts';
import { acceptWebSockets, isUpgrade } from './http/web-sockets.ts';
import { sendRawResponse, createNoSuchPathError, rejectOtherProtocol } from './http/wrong-endpoint.ts';

/** Interval at which Node.js checks for requests that have timed out. */
const timeoutCheckIntervalMs = 1_000;

export interface HttpServer {
  /** See `ConnectionManager.listen`. */
  listen(address: Address): Promise<Address>;
  /** Listens on another address, where `prefix` is prepended to every path. See `ConnectionManager.addListener`. */
  listenWithPrefix(prefix: string, address: Address): Promise<void>;
  /** See `ConnectionManager.close`. */
  close(): Promise<void>;
}

/** Creates an HTTP server with the OTLP route and the routes added by `registerRoutes`. It does not start listening. */
export async function createHttpServer(
  options: ServerOptions,
  registerRoutes: (server: FastifyInstance) => Promise<void>,
): Promise<HttpServer> {
  const { audit, authorizer, limits, logger, metrics, selfTraces, tenants } = options;
  /** Path prefixes by local port. */
  const pathPrefixByPort = new Map<number | undefined, string>();
  const tracker = new ConnectionTracker(options);
  const server = Fastify({
    rewriteUrl: ({ method, url: rawUrl = '/', headers, socket }) => {
      // Proxies may send an absolute URL as the request target.
      const url = rawUrl.replace(/^https?:\/\/[^/?#]*(?=\/|$)/i, '') || '/';
      if (isProbe({ method, url, headers })) return '/readyz';
      const prefix = pathPrefixByPort.get(socket.localPort) ?? '';
      // Zipkin's UI already includes /zipkin/ in its requests.
      return url.startsWith(`${prefix}/`) ? url : prefix + url;
    },
    // By default, Fastify fails if a plugin takes ten seconds to load. A process that is paused or starved of CPU while
    // it starts would exit.
    pluginTimeout: 0,
    // The default for routes without their own limit. Exports bypass it: they are streamed after admission control,
    // with separate limits.
    bodyLimit: fixedLimits.jsonBodyBytesMax,
    requestTimeout: limits.requestTimeoutMs,
    keepAliveTimeout: fixedLimits.idleTimeoutMs,
    connectionTimeout: fixedLimits.idleTimeoutMs,
    http: {
      maxHeaderSize: fixedLimits.headerBytesMax,
      headersTimeout: limits.headersTimeoutMs,
      connectionsCheckingInterval: timeoutCheckIntervalMs,
      // By default, HAProxy's health checks have no Host header. Rejecting them would mark this node as down.
      requireHostHeader: false,
    },
    // Exporters keep connections open, and shutdown must not wait for the idle ones.
    forceCloseConnections: 'idle',
    routerOptions: {
      ignoreTrailingSlash: true,
      ignoreDuplicateSlashes: true,
      // Some path parameters are attribute names.
      maxParamLength: fixedLimits.keyBytesMax,
    },
    // Serve requests that arrive during shutdown normally, because Fastify's own 503 is not a valid OTLP response.
    return503OnClosing: false,
    frameworkErrors: (error, _request, reply) => void sendError(reply, error, logger),
    clientErrorHandler: (error, socket) =>
      handleClientError(error, socket, { ...options, isExport: tracker.isExporter(socket) }),
  });
  // A client may half-close the connection after its request and still wait for the response, which Node.js would
  // otherwise drop.
  Object.assign(server.server, { httpAllowHalfOpen: true });
  if (options.tls !== null) requireTls(server.server, options.tls, { ...options, protocol: 'http' });
  acceptWebSockets(server.server);
  const connections = limitConnections(server.server, {
    clock: options.clock,
    protocol: 'http',
    maxPerSource: limits.connectionsPerSourceMax,
    maxTotal: options.maxConnections,
    metrics,
  });
  server.setErrorHandler((error, { is404, headers }, reply) =>
    is404 && hasProtobufContentType(headers) ? sendOtlpError(reply, error, options) : sendError(reply, error, logger),
  );
  limitJsonBodies(server);
  server.decorate('queryOptions', options);
  const originPolicy = new OriginPolicy(options);
  // Hooks apply only to routes that are registered after them.
  server.addHook('onRoute', assertRouteHasRole);
  // Requests are checked before their body is read, in this order:
  // 1. `originPolicy.applyCors`, below, responds to CORS preflight requests, which carry no credentials. It also sets
  //    the headers that an allowed origin needs to read the rejections that follow.
  // 2. An unknown path has no role. Its 404 suggests the correct path, which is useful even to a client without
  //    credentials.
  // 3. A disallowed origin or host name gets the same response for every user, so it cannot probe the user's permissions.
  // 4. The authorizer rejects clients that lack the route's role.
  // 5. An administrative route rejects anonymous pages from other origins.
  // 6. A route of /api/v1 can reject clients that are restricted to some tenants or services. A gateway checks this
  //    too, because its nodes may run without `--auth`, or see only the gateway's token.
  server.decorateRequest('principal');
  server.decorateRequest('span', null);
  server.decorateRequest('outcome', null);
  server.addHook('onRequest', async (request, reply) => {
    if (request.is404) throw createNoSuchPathError(request, options);
    const { role, isAudited = role === 'read' || role === 'admin', isTraced = true } = request.routeOptions.config;
    const { declaration } = request.routeOptions.config;
    request.principal = await audit.runAuthorization(
      () => describeRequest(request),
      () => {
        originPolicy.checkOrigin(request);
        if (declaration?.tenantScope !== 'none') return authorizer.authorize(request.raw, role);
        const { headers, rawHeaders, socket } = request.raw;
        return authorizer.authorize({ headers, rawHeaders, socket, readsNoSpans: true }, role);
      },
    );
    if (role === 'admin')
      await audit.runAuthorization(
        () => ({ ...describeClient(request.principal), ...describeRequest(request) }),
        () => originPolicy.checkAdministration(request),
      );
    if (declaration !== undefined)
      await audit.runAuthorization(
        () => ({ ...describeClient(request.principal), ...describeRequest(request) }),
        () => checkRouteAccess(request.principal, declaration),
      );
    if (isStreamRequest(request)) audit.logStreamStart(request);
    if (isAudited) audit.logOnClose(request, reply);
    if (isAudited && role === 'read') tenants.countQuery(request.principal.tenants);
    if (isAudited && isTraced) selfTraces?.traceRequest(request, reply);
    // A cached response could be served to a client with different permissions.
    if (role !== 'open') void reply.header('cache-control', 'no-store');
  });
  // Run the rest of the request in the context of its span. The events that deliver the body lose that context, so
  // enter it again afterward.
  server.addHook('onRequest', ({ span }, _reply, done) => runInSpan(span, done));
  server.addHook('preValidation', ({ span }, _reply, done) => runInSpan(span, done));
  server.addHook('onResponse', async ({ method, routeOptions }, { elapsedTime, statusCode }) =>
    metrics.recordHttpRequest(elapsedTime, { method, route: routeOptions.url ?? '', status: statusCode }),
  );
  await server.register(otlpHttpRoutes, options);
  server.addHook('onSend', bufferExport);
  await registerRoutes(server);
  let isClosing = false;
  const fastifyListeners = server.server.listeners('request') as RequestListener[];
  server.server.removeAllListeners('request');
  server.server.on('request', (request, response) => {
    if (request.headers[strictTenantsHeader] !== undefined)
      response.setHeader(strictTenantsHeader, '1').setHeader(strictServicesHeader, '1');
    if (!tracker.admitRequest(request, response) || originPolicy.applyCors(request, response)) return;
    reportUploadProgress(request, response, options.clock);
    // During shutdown, Fastify handles all requests, because it asks clients to close their connections. A port with
    // a path prefix has no OTLP route.
    const allowsFastPath = !isClosing && !pathPrefixByPort.has(request.socket.localPort);
    if (allowsFastPath && originPolicy.isHostAllowed(request) && tryFastPathExport(request, response, options)) return;
    for (const listener of fastifyListeners) listener(request, response);
  });
  return {
    listen: (address) => connections.listen(address, (bindAddress) => server.listen(bindAddress)),
    listenWithPrefix: async (prefix, address) => {
      pathPrefixByPort.set(await connections.addListener(address), prefix);
    },
    close: async () => {
      isClosing = true;
      await connections.close(() => server.close());
    },
  };
}

/** Returns true if the response would be endless. A route that also serves batches streams only on request. */
function isStreamRequest(request: FastifyRequest): boolean {
  const { response, isExport = false } = request.routeOptions.config.declaration ?? {};
  if (response?.events === undefined) return isExport;
  return response.eventBatch === undefined || acceptsEventStream(request) || isUpgrade(request.raw);
}

/** Responds to input that never became a request: it timed out, its headers were too large, or it was not HTTP. */
function handleClientError(
  error: ConnectionError,
  socket: Socket,
  options: ServerOptions & { readonly isExport: boolean },
): void {
  if (error.code === 'ECONNRESET' || !socket.writable) {
    socket.destroy();
    return;
  }
  if (error.code === 'ERR_HTTP_REQUEST_TIMEOUT') {
    options.metrics.countRejection({ limit: 'requestTimeoutMs' });
    // Exporters retry after a 503, but drop their spans after a 408.
    sendRawResponse(socket, options.isExport ? 503 : 408, 'timed out while receiving the request: retry');
  } else if (error.code === 'HPE_HEADER_OVERFLOW') {
    sendRawResponse(
      socket,
      431,
      `the URL and headers exceed ${fixedLimits.headerBytesMax} bytes: shorten the query, or have the identity provider put fewer groups in the token`,
    );
  } else {
    // `rawPacket` is a Buffer despite its declared type. Only HTTP parser errors have it.
    const firstBytes = error.rawPacket as unknown as Uint8Array | undefined;
    rejectOtherProtocol(socket, firstBytes ?? new Uint8Array(0), options);
  }
}
