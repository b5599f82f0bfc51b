/** Every request goes through the authorizer, with the role that its route declares. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { FastifyInstance, RouteOptions } from 'fastify';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { ApiOptions } from '../../../src/api/api-options.ts';
import { AuditLog } from '../../../src/api/auth/audit.ts';
import { ClientWarnings } from '../../../src/api/http/client-warnings.ts';
import type { Authorizer } from '../../../src/api/auth/authorizer.ts';
import { FileAuthorizer } from '../../../src/api/auth/file-authorizer.ts';
import type { UserResolver, User } from '../../../src/api/auth/users.ts';
import { browserRoutes } from '../../../src/api/auth/sign-in/browser-routes.ts';
import { deviceRoutes } from '../../../src/api/auth/sign-in/device-routes.ts';
import { serveResourceMetadata } from '../../../src/api/auth/sign-in/resource-metadata.ts';
import { SignInService } from '../../../src/api/auth/sign-in/sign-in.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { createGrpcServer, type GrpcServer, methodRoles } from '../../../src/api/otlp/grpc-server.ts';
import { createServer } from '../../../src/api/node-routes.ts';
import type { HttpServer } from '../../../src/api/server.ts';
import { parseAuthFile } from '../../../src/config/auth-file.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger as logger } from '../../../src/common/logger.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { deriveTestToken, createTokenEntry } from '../../support/secrets.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';

const pageOrigin = 'https://shop.example';
const anyPort = { host: '127.0.0.1', port: 0 };
/** Rejects with `overloaded`, so that its responses differ from any other rejection. */
const denyAllAuthorizer: Authorizer = {
  authorize: (_request, role) => {
    if (role !== 'open') throw new QuorateError('overloaded', `closed for ${role}`);
    return { name: 'anybody', services: null, quota: null };
  },
};

const routes: RouteOptions[] = [];
let fastify: FastifyInstance;
let options: ApiOptions;
let http: HttpServer;

/** Fastify announces each new server on this channel. */
const channel = 'fastify.initialization';
const recordRoutes = (message: unknown): void => {
  fastify = (message as { readonly fastify: FastifyInstance }).fastify;
  fastify.addHook('onRoute', (route) => void routes.push(route));
};

beforeAll(async () => {
  // The backends are empty stubs, so a request that bypasses the authorizer gets a different response.
  const stubs = { tls: null, archive: {}, store: {}, ingestPipeline: { acceptsLogs: true }, json: {} };
  const warnings = new ClientWarnings({ clock, logger });
  const ports = { http: 4318, grpc: 4317 };
  const audit = new AuditLog({ clock, logger });
  const deps = {
    authorizer: denyAllAuthorizer,
    tenants: { countQuery: () => undefined, isNamed: () => false },
    audit,
    metrics: new ServerMetrics(),
    limits,
    clock,
    logger,
    corsOrigins: [pageOrigin],
    hostRules: { isEnforced: false, names: [] },
    signInRoutes: async (server: FastifyInstance) => {
      const evaluateAccess = (user: User) => ({ sessionUser: user, roles: [], denialReason: null });
      const signInOptions = { audit, clock, logger, signIn: new SignInService({ clock, logger }), evaluateAccess };
      await browserRoutes(server, signInOptions);
      await deviceRoutes(server, signInOptions);
      serveResourceMetadata(server, signInOptions.signIn);
    },
    maxQueryMs: 1_800_000,
    getMaxConnectionAgeMs: () => 300_000,
    warnings,
    ports,
  };
  options = { ...stubs, ...deps } as unknown as ApiOptions;
  subscribe(channel, recordRoutes);
  http = await createServer(options);
  unsubscribe(channel, recordRoutes);
});
afterAll(async () => http.close());

/** Every new route must be added here, which forces a decision about who may use it. */
test('every route and gRPC method declares the expected role', () => {
  const roles = routes
    .filter(({ method }) => method !== 'HEAD')
    .map(({ method, url: path, config }) => [`${Array.isArray(method) ? 'any' : method} ${path}`, config?.role]);
  expect(Object.fromEntries(roles)).toEqual({
    'any /v1/traces': 'write',
    'any /v1/logs': 'write',
    'any /v1/*': 'open',
    'GET /': 'open',
    'GET /ui': 'open',
    'GET /ui/*': 'open',
    'GET /ui/docs': 'open',
    'GET /ui/docs/*': 'open',
    'GET /trace/:traceId': 'open',
    'GET /api/v1/traces': 'read',
    'GET /api/v1/traces/:traceId': 'read',
    'GET /api/v1/traces/:traceId/logs': 'read',
    'GET /api/v1/events': 'read',
    'GET /api/v1/tail': 'read',
    'GET /api/v1/traces/histogram': 'read',
    'GET /api/v1/conditions': 'read',
    'GET /api/v1/traces/archived': 'read',
    'GET /api/v1/traces/differences': 'read',
    'GET /api/v1/usual': 'read',
    'GET /api/v1/turns': 'read',
    'GET /api/v1/usage': 'read',
    'GET /api/v1/prices': 'read',
    'any /mcp': 'read',
    'GET /api/v1/services': 'read',
    'GET /api/v1/services/red': 'read',
    'GET /api/v1/services/:service/red': 'read',
    'GET /api/v1/services/:service/operations': 'read',
    'GET /api/v1/attributes': 'read',
    'GET /api/v1/attributes/values': 'read',
    'GET /api/v1/attributes/:key/values': 'read',
    'GET /api/v1/groups': 'read',
    'GET /api/v1/aggregate': 'read',
    'GET /api/v1/export/spans': 'read',
    'GET /api/v1/export/groups': 'read',
    'GET /api/v1/query-warnings': 'read',
    'POST /api/v1/traces/join': 'read',
    'GET /api/v1/map': 'read',
    'GET /api/v1/changes': 'read',
    'GET /api/v1/alerts': 'read',
    'GET /api/v1/alerts/history': 'read',
    'GET /api/v1/alerts/summary': 'read',
    'POST /api/v1/alerts/test': 'read',
    'GET /api/v1/openapi.json': 'read',
    'GET /api/v1/tenants': 'read',
    'GET /api/v1/team-settings': 'read',
    'GET /api/v1/cluster': 'read',
    'GET /api/v1/cluster/digest': 'read',
    'GET /api/v1/cluster/history': 'read',
    'GET /api/v1/cluster/cell-summary': 'read',
    'POST /api/v1/cluster/sync-cells': 'admin',
    'POST /api/v1/cluster/members': 'admin',
    'DELETE /api/v1/cluster/members/:id': 'admin',
    'POST /api/v1/cluster/leader': 'admin',
    'POST /api/v1/cluster/ok-to-stop': 'admin',
    'POST /api/v1/cluster/mode': 'admin',
    'POST /api/v1/cluster/archive': 'admin',
    'GET /api/v1/cluster/archive/verification': 'read',
    'GET /api/v1/cluster/archive/files': 'admin',
    'POST /api/v1/cluster/archive/accept': 'admin',
    'GET /api/v1/cluster/archive/journal': 'admin',
    'GET /api/v1/cluster/archive/take-over': 'admin',
    'POST /api/v1/cluster/archive/take-over': 'admin',
    'GET /api/v1/cluster/holds': 'admin',
    'POST /api/v1/cluster/holds': 'admin',
    'DELETE /api/v1/cluster/holds/:traceId': 'admin',
    'GET /api/v1/cluster/checkpoint': 'admin',
    'GET /api/v1/cluster/proofs/:traceId': 'admin',
    'GET /api/v1/log': 'admin',
    'GET /api/v1/log/markers': 'admin',
    'GET /api/v1/backups': 'admin',
    'POST /api/v1/backups': 'admin',
    'DELETE /api/v1/backups/:id': 'admin',
    'GET /api/v1/deletions/tombstones': 'admin',
    'GET /api/v1/deletions/traces': 'admin',
    'POST /api/v1/deletions/found': 'admin',
    'POST /api/v1/deletions': 'admin',
    'GET /api/v1/deletions': 'admin',
    'GET /api/v1/tenants/stored': 'admin',
    'GET /api/v1/deletions/:number': 'admin',
    'GET /api/v1/deletions/allowed': 'read',
    'GET /tempo/api/echo': 'open',
    'GET /tempo/ready': 'open',
    'GET /tempo/api/status/buildinfo': 'open',
    'GET /tempo/api/traces/:traceId': 'read',
    'GET /tempo/api/v2/traces/:traceId': 'read',
    'GET /tempo/api/search': 'read',
    'GET /tempo/api/metrics/query_range': 'read',
    'GET /tempo/api/metrics/query': 'read',
    'GET /tempo/api/search/tags': 'read',
    'GET /tempo/api/v2/search/tags': 'read',
    'GET /tempo/api/search/tag/:tag/values': 'read',
    'GET /tempo/api/v2/search/tag/:tag/values': 'read',
    'GET /tempo/api/search/tag/*': 'read',
    'GET /tempo/api/v2/search/tag/*': 'read',
    'any /tempo/api/mcp': 'read',
    'GET /jaeger/api/services': 'read',
    'GET /jaeger/api/services/*': 'read',
    'GET /jaeger/api/operations': 'read',
    'GET /jaeger/api/dependencies': 'read',
    'GET /jaeger/api/traces': 'read',
    'GET /jaeger/api/traces/:traceId': 'read',
    'GET /jaeger/api/metrics/calls': 'read',
    'GET /jaeger/api/metrics/errors': 'read',
    'GET /jaeger/api/metrics/latencies': 'read',
    'GET /jaeger/api/metrics/minstep': 'open',
    'GET /jaeger/api/v3/services': 'read',
    'GET /jaeger/api/v3/operations': 'read',
    'GET /jaeger/api/v3/trace-summaries': 'read',
    'GET /jaeger/api/v3/traces': 'read',
    'GET /jaeger/api/v3/traces/:traceId': 'read',
    // These routes only report that they are not supported.
    'POST /jaeger/api/archive/:traceId': 'open',
    'POST /jaeger/api/transform': 'open',
    'POST /zipkin/api/v2/spans': 'write',
    'GET /zipkin/config.json': 'open',
    'GET /zipkin/api/v2/services': 'read',
    'GET /zipkin/api/v2/spans': 'read',
    'GET /zipkin/api/v2/remoteServices': 'read',
    'GET /zipkin/api/v2/autocompleteKeys': 'read',
    'GET /zipkin/api/v2/autocompleteValues': 'read',
    'GET /zipkin/api/v2/dependencies': 'read',
    'GET /zipkin/api/v2/trace/:traceId': 'read',
    'GET /zipkin/api/v2/traceMany': 'read',
    'GET /zipkin/api/v2/traces': 'read',
    'GET /livez': 'open',
    'GET /readyz': 'open',
    'OPTIONS /livez': 'open',
    'OPTIONS /readyz': 'open',
    'GET /metrics': 'metrics',
    'GET /sign-in': 'open',
    'GET /sign-in/callback': 'open',
    'GET /sign-in/session': 'open',
    'POST /sign-out': 'open',
    'GET /.well-known/oauth-protected-resource': 'open',
    'GET /.well-known/oauth-protected-resource/mcp': 'open',
    'GET /.well-known/oauth-protected-resource/tempo/api/mcp': 'open',
    'POST /sign-in/device': 'open',
    'POST /sign-in/device/session': 'open',
  });
  expect(methodRoles).toEqual({
    '/opentelemetry.proto.collector.trace.v1.TraceService/Export': 'write',
    '/opentelemetry.proto.collector.logs.v1.LogsService/Export': 'write',
    '/grpc.health.v1.Health/Check': 'open',
    '/grpc.health.v1.Health/Watch': 'open',
    '/jaeger.api_v3.QueryService/GetServices': 'read',
    '/jaeger.api_v3.QueryService/GetOperations': 'read',
    '/jaeger.api_v3.QueryService/GetDependencies': 'read',
    '/jaeger.api_v3.QueryService/GetTrace': 'read',
    '/jaeger.api_v3.QueryService/FindTraces': 'read',
    '/jaeger.api_v3.QueryService/FindTraceSummaries': 'read',
    '/jaeger.storage.v2.TraceReader/GetServices': 'read',
    '/jaeger.storage.v2.TraceReader/GetOperations': 'read',
    '/jaeger.storage.v2.TraceReader/GetTraces': 'read',
    '/jaeger.storage.v2.TraceReader/FindTraces': 'read',
    '/jaeger.storage.v2.TraceReader/FindTraceIDs': 'read',
    '/jaeger.storage.v2.TraceReader/FindTraceSummaries': 'read',
    '/jaeger.storage.v2.DependencyReader/GetDependencies': 'read',
    '/jaeger.storage.v2.Capabilities/GetCapabilities': 'read',
  });
});

test('rejects the registration of a route without a role', () => {
  expect(() => fastify.get('/new', async () => null)).toThrow('route GET /new has no role');
});

describe('role enforcement', () => {
  const roleNames = ['write', 'read', 'admin', 'metrics'] as const;
  /** Two unauthenticated clients, and a static token and a user for each role. */
  const clients: readonly (readonly [token: string, statusIfDenied: 401 | 403])[] = [
    ['', 401],
    ['unknown', 401],
    ...roleNames.map((name) => [name, 403] as const),
    ...roleNames.map((name) => [`user.${name}`, 403] as const),
  ];
  /** Resolves the token `user.GROUP` to a user in that group. */
  const userResolver: UserResolver = {
    readSession: () => null,
    resolveUser: (token) => {
      const [, group] = /^user\.(.*)/.exec(token) ?? [];
      const claims = { issuer: 'https://login.example', isFromFirstIssuer: true, groupsClaim: 'groups', claims: {} };
      return group === undefined
        ? null
        : Promise.resolve({ ...claims, name: token, groups: [group], expiresAtMs: Number.POSITIVE_INFINITY });
    },
  };
  let url: string;
  let server: HttpServer;
  let grpc: GrpcServer;
  beforeAll(async () => {
    const tokens = roleNames.map((name) => createTokenEntry(name, [name]));
    const authorizer = new FileAuthorizer(
      parseAuthFile(JSON.stringify({ tokens, people: roleNames.map((name) => ({ group: name, roles: [name] })) })),
      {
        clock,
        warnings: options.warnings,
        metrics: new ServerMetrics(),
        userResolver,
      },
    );
    server = await createServer({ ...options, authorizer, metrics: new ServerMetrics() });
    grpc = createGrpcServer({ ...options, authorizer });
    url = `http://127.0.0.1:${(await server.listen(anyPort)).port}`;
  });
  afterAll(async () => Promise.all([server.close(), grpc.close()]));

  const authHeaders = (name: string): Record<string, string> =>
    name === '' ? {} : { authorization: `Bearer ${name.startsWith('user.') ? name : deriveTestToken(name)}` };
  /** Returns the status if it is an authentication or authorization failure, and null if the request was allowed. */
  const toAuthFailure = (status: number): number | null => (status === 401 || status === 403 ? status : null);

  test('every HTTP route admits only clients with its role', async () => {
    const cases = routes
      .filter(({ config }) => config?.role !== undefined)
      .flatMap(({ method, url: path, config }) =>
        clients.map(([token, status]) => ({
          method: Array.isArray(method) ? 'POST' : method,
          path,
          role: config?.role,
          token,
          status,
        })),
      );
    for (const { method, path, role, token, status } of cases) {
      const response = await fetch(url + path.replace('*', 'x'), {
        method,
        headers: authHeaders(token),
        redirect: 'manual',
      });
      const isAllowed = role === 'open' || role === token.replace('user.', '');
      expect([method, path, token, toAuthFailure(response.status)]).toEqual([
        method,
        path,
        token,
        isAllowed ? null : status,
      ]);
      expect(response.headers.get('www-authenticate')).toBe(response.status === 401 ? 'Bearer' : null);
    }
    expect(cases.length).toBeGreaterThan(27 * clients.length);
  });

  test('every gRPC method admits only clients with its role', async () => {
    const client = new GrpcClient(`127.0.0.1:${(await grpc.listen(anyPort)).port}`);
    const cases = Object.entries(methodRoles).flatMap(([path, role]) =>
      clients.map(async ([token, status]) => {
        // A health watch never ends.
        const timeoutMs = role === 'open' ? 500 : hangTimeoutMs;
        const { code } = await client.call(path, Buffer.alloc(0), { headers: authHeaders(token), timeoutMs });
        const isAllowed = role === 'open' || role === token.replace('user.', '');
        // 16 is UNAUTHENTICATED, and 7 is PERMISSION_DENIED.
        const authFailure = code === 16 || code === 7 ? code : null;
        expect([path, token, authFailure]).toEqual([path, token, isAllowed ? null : status === 401 ? 16 : 7]);
      }),
    );
    await Promise.all(cases);
    client.close();
  });
});

describe('an authorizer that denies every request', () => {
  let grpc: GrpcServer;
  let client: GrpcClient;
  let url: string;
  beforeAll(async () => {
    url = `http://127.0.0.1:${(await http.listen(anyPort)).port}`;
    grpc = createGrpcServer(options);
    client = new GrpcClient(`127.0.0.1:${(await grpc.listen(anyPort)).port}`);
  });
  afterAll(async () => {
    client.close();
    await grpc.close();
  });

  const body = new Uint8Array(2);
  const protobuf = { 'content-type': 'application/x-protobuf' };

  test.each([
    ['an export that bypasses Fastify', 'write', '/v1/traces', { method: 'POST', headers: protobuf, body }],
    [
      'an export that goes through Fastify',
      'write',
      '/v1/traces',
      { method: 'POST', headers: { ...protobuf, 'content-encoding': 'gzip' }, body },
    ],
    ['a lookup', 'read', '/api/v1/traces/1', {}],
    ['a scrape', 'metrics', '/metrics', {}],
    ['a cluster change', 'admin', '/api/v1/cluster/leader', { method: 'POST' }],
  ])('rejects %s', async (_name, role, path, { headers = {}, ...request }: RequestInit) => {
    const response = await fetch(url + path, { ...request, headers: { ...headers, origin: pageOrigin } });
    expect([response.status, await response.text()]).toEqual([
      role === 'write' ? 503 : 429,
      expect.stringContaining(`closed for ${role}`),
    ]);
    // The CORS header lets a web page read the error.
    expect(response.headers.get('access-control-allow-origin')).toBe(pageOrigin);
  });

  test('rejects an export over gRPC', async () => {
    expect(await client.export(Buffer.from(body))).toMatchObject({ code: 14, message: 'closed for write' });
  });

  test.each([
    ['/livez', 200, {}],
    ['/no/such/path', 404, {}],
    ['/v1/metrics', 404, { method: 'POST', headers: protobuf, body }],
    [
      '/v1/traces',
      204,
      { method: 'OPTIONS', headers: { origin: pageOrigin, 'access-control-request-method': 'POST' } },
    ],
    ['/api/v1/cluster/leader', 403, { method: 'POST', headers: { origin: 'https://foreign.example' } }],
  ])('does not affect the response at %s: %i', async (path, status, request) => {
    expect((await fetch(url + path, request)).status).toBe(status);
  });

  test('does not reject a health check over gRPC', async () => {
    expect(await client.call('/grpc.health.v1.Health/Check', Buffer.alloc(0))).toMatchObject({ code: 0 });
  });
});
