/** Every request passes the door, with the role that its route declares. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { FastifyInstance, RouteOptions } from 'fastify';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { ApiOptions } from '../../../src/api/api-options.ts';
import { Audit } from '../../../src/api/auth/audit.ts';
import { ClientWarnings } from '../../../src/api/http/client-warnings.ts';
import type { Authorizer } from '../../../src/api/auth/authorizer.ts';
import { FileAuthorizer } from '../../../src/api/auth/file-authorizer.ts';
import type { UserResolver, User } from '../../../src/api/auth/users.ts';
import { browserRoutes } from '../../../src/api/auth/sign-in/browser-routes.ts';
import { deviceRoutes } from '../../../src/api/auth/sign-in/device-routes.ts';
import { serveResourceMetadata } from '../../../src/api/auth/sign-in/resource-metadata.ts';
import { SignIn } from '../../../src/api/auth/sign-in/sign-in.ts';
import { Meters } from '../../../src/api/metrics/meters.ts';
import { createGrpcServer, type GrpcServer, methodRoles } from '../../../src/api/otlp/grpc-server.ts';
import { createServer } from '../../../src/api/node-routes.ts';
import type { HttpServer } from '../../../src/api/server.ts';
import { parseAuthFile } from '../../../src/config/auth-file.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger as logger } from '../../../src/common/logger.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { testToken, tokenEntry } from '../../support/secrets.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';

const page = 'https://shop.example';
const anyPort = { host: '127.0.0.1', port: 0 };
const closedDoor: Authorizer = {
  authorize: (_request, role) => {
    if (role !== 'open') throw new QuorateError('overloaded', `closed for ${role}`);
    return { name: 'anybody', services: null, quota: null };
  },
};

const routes: RouteOptions[] = [];
let framework: FastifyInstance;
let options: ApiOptions;
let http: HttpServer;

/** Fastify announces each new server on this channel. */
const channel = 'fastify.initialization';
const watchRoutes = (message: unknown): void => {
  framework = (message as { readonly fastify: FastifyInstance }).fastify;
  framework.addHook('onRoute', (route) => void routes.push(route));
};

beforeAll(async () => {
  // There is nothing behind the door: a request that passes it by gets another answer.
  const nothing = { tls: null, archive: {}, store: {}, intake: {}, json: {} };
  const warnings = new ClientWarnings({ clock, logger });
  const ports = { http: 4318, grpc: 4317 };
  const audit = new Audit({ clock, logger });
  const rest = {
    authorizer: closedDoor,
    audit,
    meters: new Meters(),
    limits,
    clock,
    logger,
    corsOrigins: [page],
    signInRoutes: async (server: FastifyInstance) => {
      const evaluateAccess = (kept: User) => ({ sessionUser: kept, roles: [], denialReason: null });
      const given = { audit, clock, logger, signIn: new SignIn({ clock, logger }), evaluateAccess };
      await browserRoutes(server, given);
      await deviceRoutes(server, given);
      serveResourceMetadata(server, given.signIn);
    },
    connectionAgeMs: () => 300_000,
    warnings,
    ports,
  };
  options = { ...nothing, ...rest } as unknown as ApiOptions;
  subscribe(channel, watchRoutes);
  http = await createServer(options);
  unsubscribe(channel, watchRoutes);
});
afterAll(async () => http.close());

/** A new route must be added here by hand: think about who may use it. */
test('the role of each route', () => {
  const roles = routes
    .filter(({ method }) => method !== 'HEAD')
    .map(({ method, url: path, config }) => [`${Array.isArray(method) ? 'any' : method} ${path}`, config?.role]);
  expect(Object.fromEntries(roles)).toEqual({
    'any /v1/traces': 'write',
    'any /v1/*': 'open',
    'GET /': 'open',
    'GET /ui': 'open',
    'GET /ui/*': 'open',
    'GET /trace/:traceId': 'open',
    'GET /api/v1/traces': 'read',
    'GET /api/v1/traces/:traceId': 'read',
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
    'GET /api/v1/services/:service/red': 'read',
    'GET /api/v1/services/:service/operations': 'read',
    'GET /api/v1/attributes': 'read',
    'GET /api/v1/attributes/:key/values': 'read',
    'GET /api/v1/groups': 'read',
    'GET /api/v1/map': 'read',
    'GET /api/v1/changes': 'read',
    'GET /api/v1/openapi.json': 'read',
    'GET /api/v1/cluster': 'read',
    'GET /api/v1/cluster/digest': 'read',
    'GET /api/v1/cluster/history': 'read',
    'POST /api/v1/cluster/members': 'admin',
    'DELETE /api/v1/cluster/members/:id': 'admin',
    'POST /api/v1/cluster/leader': 'admin',
    'POST /api/v1/cluster/ok-to-stop': 'admin',
    'POST /api/v1/cluster/mode': 'admin',
    'POST /api/v1/cluster/archive': 'admin',
    'GET /api/v1/cluster/archive/verification': 'read',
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
    'GET /api/v1/deletions/traces': 'admin',
    'POST /api/v1/deletions/found': 'admin',
    'POST /api/v1/deletions': 'admin',
    'GET /api/v1/deletions': 'admin',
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
    // They say that they are not served.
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

test('a route without a role cannot be registered', () => {
  expect(() => framework.get('/new', async () => null)).toThrow('the route GET /new has no role');
});

describe('who may do what', () => {
  const names = ['write', 'read', 'admin', 'metrics'] as const;
  const clients: readonly (readonly [token: string, status: 401 | 403])[] = [
    ['', 401],
    ['unknown', 401],
    ...names.map((name) => [name, 403] as const),
    ...names.map((name) => [`person.${name}`, 403] as const),
  ];
  /** Whoever has the token `person.read` is in the group `read`. */
  const userResolver: UserResolver = {
    readSession: () => null,
    resolveUser: (token) => {
      const [, group] = /^person\.(.*)/.exec(token) ?? [];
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
    const tokens = names.map((name) => tokenEntry(name, [name]));
    const authorizer = new FileAuthorizer(
      parseAuthFile(JSON.stringify({ tokens, people: names.map((name) => ({ group: name, roles: [name] })) })),
      {
        clock,
        warnings: options.warnings,
        meters: new Meters(),
        userResolver,
      },
    );
    server = await createServer({ ...options, authorizer, meters: new Meters() });
    grpc = createGrpcServer({ ...options, authorizer });
    url = `http://127.0.0.1:${(await server.listen(anyPort)).port}`;
  });
  afterAll(async () => Promise.all([server.close(), grpc.close()]));

  const authorization = (name: string): Record<string, string> =>
    name === '' ? {} : { authorization: `Bearer ${name.startsWith('person.') ? name : testToken(name)}` };
  /** What the door answered; null: it let the client in, to whom something else answered. */
  const refusalIn = (status: number): number | null => (status === 401 || status === 403 ? status : null);

  test('over HTTP, at each route', async () => {
    const cells = routes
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
    for (const { method, path, role, token, status } of cells) {
      const answer = await fetch(url + path.replace('*', 'x'), {
        method,
        headers: authorization(token),
        redirect: 'manual',
      });
      const isIn = role === 'open' || role === token.replace('person.', '');
      expect([method, path, token, refusalIn(answer.status)]).toEqual([method, path, token, isIn ? null : status]);
      expect(answer.headers.get('www-authenticate')).toBe(answer.status === 401 ? 'Bearer' : null);
    }
    expect(cells.length).toBeGreaterThan(27 * clients.length);
  });

  test('over gRPC, at each method', async () => {
    const client = new GrpcClient(`127.0.0.1:${(await grpc.listen(anyPort)).port}`);
    const cells = Object.entries(methodRoles).flatMap(([path, role]) =>
      clients.map(async ([token, status]) => {
        // A health watch has no end.
        const timeoutMs = role === 'open' ? 500 : hangTimeoutMs;
        const { code } = await client.call(path, Buffer.alloc(0), { headers: authorization(token), timeoutMs });
        const isIn = role === 'open' || role === token.replace('person.', '');
        const refused = code === 16 || code === 7 ? code : null;
        expect([path, token, refused]).toEqual([path, token, isIn ? null : status === 401 ? 16 : 7]);
      }),
    );
    await Promise.all(cells);
    client.close();
  });
});

describe('a closed door', () => {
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
    ['an export past the framework', 'write', '/v1/traces', { method: 'POST', headers: protobuf, body }],
    [
      'an export through the framework',
      'write',
      '/v1/traces',
      { method: 'POST', headers: { ...protobuf, 'content-encoding': 'gzip' }, body },
    ],
    ['a lookup', 'read', '/api/v1/traces/1', {}],
    ['a scrape', 'metrics', '/metrics', {}],
    ['a change of the cluster', 'admin', '/api/v1/cluster/leader', { method: 'POST' }],
  ])('refuses %s', async (_what, role, path, { headers = {}, ...request }: RequestInit) => {
    const answer = await fetch(url + path, { ...request, headers: { ...headers, origin: page } });
    expect([answer.status, await answer.text()]).toEqual([
      role === 'write' ? 503 : 429,
      expect.stringContaining(`closed for ${role}`),
    ]);
    // A page can read why.
    expect(answer.headers.get('access-control-allow-origin')).toBe(page);
  });

  test('refuses an export over gRPC', async () => {
    expect(await client.export(Buffer.from(body))).toMatchObject({ code: 14, message: 'closed for write' });
  });

  test.each([
    ['/livez', 200, {}],
    ['/no/such/path', 404, {}],
    ['/v1/metrics', 404, { method: 'POST', headers: protobuf, body }],
    ['/v1/traces', 204, { method: 'OPTIONS', headers: { origin: page, 'access-control-request-method': 'POST' } }],
    ['/api/v1/cluster/leader', 403, { method: 'POST', headers: { origin: 'https://foreign.example' } }],
  ])('does not change the answer at %s: %i', async (path, status, request) => {
    expect((await fetch(url + path, request)).status).toBe(status);
  });

  test('does not refuse a health check over gRPC', async () => {
    expect(await client.call('/grpc.health.v1.Health/Check', Buffer.alloc(0))).toMatchObject({ code: 0 });
  });
});
