/**
 * The `--audit` log records span reads, cluster changes and rejected requests. In each line, `audit` is the kind of
 * record, and `asked` holds the request parameters.
 */
import { createHash } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { pino } from 'pino';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { WebSocket } from 'ws';
import { AuditLog } from '../../../src/api/auth/audit.ts';
import { jaegerRequests } from '../../../src/api/jaeger/grpc-messages.ts';
import { getTenantScope, type Route } from '../../../src/api/v1/route.ts';
import { routes } from '../../../src/api/v1/routes.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { realClock } from '../../../src/platform/real/clock.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-audit-'));
const file = join(directory, 'audit.log');
const createTokenEntry = (name: string, roles: readonly string[]): object => ({
  name,
  sha256: createHash('sha256').update(`secret-of-${name}`).digest('hex'),
  roles,
});
const { traceId, body } = createSmallExport(new SeededRandom(5), { spans: 3 });
const protobuf = { 'content-type': 'application/x-protobuf' };

let node: TestNode;
beforeAll(async () => {
  const auth = join(directory, 'auth.json');
  const tokens = [
    createTokenEntry('ada', ['read']),
    createTokenEntry('shop', ['write']),
    createTokenEntry('ops', ['admin']),
  ];
  writeFileSync(auth, JSON.stringify({ tokens }));
  node = await TestNode.start({ auth, audit: file });
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

const authHeaders = (name: string): { authorization: string } => ({ authorization: `Bearer secret-of-${name}` });
const send = async (path: string, request: RequestInit = {}): Promise<number> => {
  const response = await fetch(node.url + path, request);
  await response.arrayBuffer();
  return response.status;
};

type AuditLine = Readonly<Record<string, unknown>>;
const readLines = (path: string): AuditLine[] =>
  existsSync(path)
    ? readFileSync(path, 'utf8')
        .split('\n')
        .filter((line) => line !== '')
        .map((line) => JSON.parse(line) as AuditLine)
    : [];

/** Waits for `action` to add at least `count` lines. Checks and strips the fields that every line has. */
async function captureLines(count: number, action: () => Promise<unknown>): Promise<AuditLine[]> {
  const before = readLines(file).length;
  await action();
  const lines = await eventually('the lines', async () => {
    const added = readLines(file).slice(before);
    return added.length >= count && added;
  });
  return lines.map(({ time, node: id, address, ...line }) => {
    expect([Math.abs(Date.parse(String(time)) - Date.now()) < 60_000, id, address]).toEqual([true, 'n1', '127.0.0.1']);
    return line;
  });
}

test('logs span reads, but not exports or cluster status requests', async () => {
  const lines = await captureLines(4, async () => {
    const headers = { ...authHeaders('shop'), ...protobuf };
    expect(await send('/v1/traces', { method: 'POST', headers, body: new Uint8Array(body) })).toBe(200);
    expect(await send('/api/v1/cluster', { headers: authHeaders('ada') })).toBe(200);
    expect(await send('/livez')).toBe(200);
    expect(await send(`/api/v1/traces/0x${traceId.toUpperCase()}`, { headers: authHeaders('ada') })).toBe(200);
    await send(`/api/v1/traces/${'ab'.repeat(16)}`, { headers: authHeaders('ada') });
    await send('/api/v1/traces?q=user.id%3D4711&token=secret-of-ada', { headers: authHeaders('ada') });
    await send('/api/v1/attributes/user.id/values', { headers: authHeaders('ada') });
  });
  const read = { audit: 'read', client: 'ada', status: 200 };
  expect(lines).toEqual([
    { ...read, request: 'GET /api/v1/traces/:traceId', asked: { traceId } },
    { ...read, request: 'GET /api/v1/traces/:traceId', asked: { traceId: 'ab'.repeat(16) }, status: 404 },
    { ...read, request: 'GET /api/v1/traces', asked: { q: 'user.id=***' } },
    { ...read, request: 'GET /api/v1/attributes/:key/values', asked: { key: 'user.id' } },
  ]);
});

test.each([
  ['/tempo/api/search?user.id=4711&limit=5&access_token=secret-of-ada', { tags: 'user.id=*** access_token=***' }],
  ['/tempo/api/search?minDuration=1s&start=1&end=2', { minDuration: '1s', start: '1', end: '2' }],
  ['/jaeger/api/traces?service=a&maxDuration=1s', { service: 'a', maxDuration: '1s' }],
  ['/jaeger/api/v3/traces?query.duration_min=1s', { 'query.duration_min': '1s' }],
  ['/api/v1/groups?by=user.id', { by: 'user.id' }],
  ['/api/v1/traces?columns=user.email', { columns: 'user.email' }],
])('logs what %s searches for', async (path, asked) => {
  const [line] = await captureLines(1, () => send(path, { headers: authHeaders('ada') }));
  expect(line?.['asked']).toEqual(asked);
});

test('writes records to the ordinary log at any log level', () => {
  const lines: unknown[] = [];
  const logger = pino({ level: 'error' }, { write: (line) => void lines.push(JSON.parse(line)) });
  new AuditLog({ clock: realClock, logger }).logGrpcRead({
    address: '',
    request: 'GetTrace',
    client: 'ada',
    status: 200,
  });
  expect(lines).toMatchObject([{ audit: 'read', client: 'ada' }]);
});

test('logs a read whose client disconnects in the middle of a large response', async () => {
  const large = createSmallExport(new SeededRandom(6), { spans: 12_000 });
  const headers = { ...authHeaders('shop'), ...protobuf };
  expect(await send('/v1/traces', { method: 'POST', headers, body: new Uint8Array(large.body) })).toBe(200);
  const [line] = await captureLines(1, async () => {
    const socket = connect(node.node.http.port, '127.0.0.1');
    const { authorization } = authHeaders('ada');
    socket.write(`GET /api/v1/traces/${large.traceId} HTTP/1.1\r\nHost: n1\r\nAuthorization: ${authorization}\r\n\r\n`);
    await once(socket, 'data');
    socket.resetAndDestroy();
  });
  expect(line).toMatchObject({ audit: 'read', client: 'ada', status: 200 });
});

test('logs WebSocket connections, which require a token like any other request', async () => {
  const url = `${node.url.replace('http', 'ws')}/api/v1/events`;
  const lines = await captureLines(3, async () => {
    const unauthenticated = new WebSocket(url);
    await once(unauthenticated, 'unexpected-response');
    unauthenticated.on('error', () => undefined).terminate();
    const socket = new WebSocket(url, { headers: authHeaders('ada') });
    await once(socket, 'open');
    socket.close();
  });
  expect(lines).toMatchObject([
    { audit: 'refused', status: 401, request: 'GET /api/v1/events' },
    { audit: 'stream-start', client: 'ada', request: 'GET /api/v1/events' },
    { audit: 'read', client: 'ada', status: 101, request: 'GET /api/v1/events' },
  ]);
});

test.each<[string, Record<string, string>, string]>([
  ['/api/v1/events', { service: 'shop' }, 'text/event-stream'],
  ['/api/v1/tail', { q: 'error' }, '*/*'],
])('logs %s while the stream is open, and as a read once it has closed', async (path, asked, accept) => {
  const socket = connect(node.node.http.port, '127.0.0.1');
  const head = `GET ${path}?${String(new URLSearchParams(asked))} HTTP/1.1\r\nHost: n1\r\nAccept: ${accept}`;
  const record = { client: 'ada', request: `GET ${path}`, asked };
  const startLines = await captureLines(1, async () => {
    socket.write(`${head}\r\nAuthorization: ${authHeaders('ada').authorization}\r\n\r\n`);
    await once(socket, 'data');
  });
  expect(startLines).toEqual([{ audit: 'stream-start', ...record }]);
  const endLines = await captureLines(1, async () => socket.resetAndDestroy());
  expect(endLines).toEqual([{ audit: 'read', ...record, status: 200 }]);
});

test('logs a request for a batch of events only as a read', async () => {
  const lines = await captureLines(1, () => send('/api/v1/events', { headers: authHeaders('ada') }));
  expect(lines).toMatchObject([{ audit: 'read', request: 'GET /api/v1/events' }]);
});

test('logs both successful and failed cluster changes', async () => {
  const change = (path: string, requestBody: object): Promise<number> =>
    send(path, {
      method: 'POST',
      headers: { ...authHeaders('ops'), 'content-type': 'application/json' },
      body: JSON.stringify(requestBody),
    });
  const lines = await captureLines(2, async () => {
    expect(await change('/api/v1/cluster/mode', { mode: 'cp' })).toBe(200);
    expect(await change('/api/v1/cluster/members', { id: 'n4', replaces: 'n9', secret: 'secret-of-ops' })).toBe(400);
  });
  expect(lines).toEqual([
    { audit: 'change', client: 'ops', request: 'POST /api/v1/cluster/mode', asked: { mode: 'cp' }, status: 200 },
    {
      audit: 'change',
      client: 'ops',
      request: 'POST /api/v1/cluster/members',
      asked: { id: 'n4', replaces: 'n9' },
      status: 400,
    },
  ]);
});

test('logs rejected requests over HTTP and gRPC', async () => {
  const grpc = new GrpcClient(node.grpcAddress);
  const lines = await captureLines(6, async () => {
    await send(`/api/v1/traces/${traceId}`);
    await send('/api/v1/traces', { headers: authHeaders('nobody') });
    await send('/api/v1/cluster', { headers: authHeaders('shop') });
    await send('/v1/traces', {
      method: 'POST',
      headers: { ...authHeaders('ada'), ...protobuf },
      body: new Uint8Array(body),
    });
    await send('/api/v1/cluster/mode', {
      method: 'POST',
      headers: { ...authHeaders('ops'), origin: 'https://foreign.example' },
    });
    expect(await grpc.export(Buffer.from(body), { headers: authHeaders('ada') })).toMatchObject({ code: 7 });
  });
  grpc.close();
  const rejection = { audit: 'refused', client: null };
  const method = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';
  expect(lines).toEqual([
    { ...rejection, request: 'GET /api/v1/traces/:traceId', asked: { traceId }, status: 401 },
    { ...rejection, request: 'GET /api/v1/traces', asked: {}, status: 401 },
    { ...rejection, client: 'shop', request: 'GET /api/v1/cluster', asked: {}, status: 403 },
    { ...rejection, client: 'ada', request: 'POST /v1/traces', status: 403 },
    { ...rejection, request: 'POST /api/v1/cluster/mode', asked: {}, status: 403 },
    { ...rejection, client: 'ada', request: method, status: 403 },
  ]);
});

test('logs the start of an export, and then its outcome and size', async () => {
  const query = `q=trace:${traceId}&column=user.id`;
  const headers = { ...authHeaders('shop'), ...protobuf };
  await send('/v1/traces', { method: 'POST', headers, body: new Uint8Array(body) });
  const lines = await captureLines(2, () => send(`/api/v1/export/spans?${query}`, { headers: authHeaders('ada') }));
  const record = {
    client: 'ada',
    request: 'GET /api/v1/export/spans',
    asked: { q: `trace:${traceId}`, column: 'user.id' },
  };
  expect(lines).toEqual([
    { audit: 'stream-start', ...record },
    { audit: 'read', ...record, status: 200, export: 'complete', rows: 3 },
  ]);
});

test.each([
  ['services', { services: ['cart'] }, (route: Route) => route.requiresAllServices !== undefined],
  ['tenants', { tenants: ['shop'] }, (route: Route) => getTenantScope(route) === 'cluster'],
])('logs every route that rejects an admin who is restricted to some %s', async (name, restriction, isRejected) => {
  const [auth, audit] = [join(directory, `${name}.json`), join(directory, `${name}.log`)];
  writeFileSync(auth, JSON.stringify({ tokens: [{ ...createTokenEntry(name, ['read', 'admin']), ...restriction }] }));
  const rejectingRoutes = Object.values<Route>(routes).filter(isRejected);
  expect(rejectingRoutes.length).toBeGreaterThan(5);
  // A node logs only a limited number of distinct rejections per minute.
  const routesPerNode = limits.auditRejectionsMax;
  for (let start = 0; start < rejectingRoutes.length; start += routesPerNode) {
    const restrictedNode = await TestNode.start({ auth, audit });
    try {
      for (const { method, path } of rejectingRoutes.slice(start, start + routesPerNode))
        await (await fetch(restrictedNode.url + path, { method, headers: authHeaders(name) })).arrayBuffer();
    } finally {
      await restrictedNode.stop();
    }
  }
  expect(readLines(audit)).toMatchObject(
    rejectingRoutes.map(({ method, path }) => ({
      audit: 'refused',
      client: name,
      request: `${method} ${path}`,
      status: 403,
    })),
  );
});

test('reopens the file after rotation, restricts it to its owner, and never writes a token', async () => {
  const moved = `${file}.1`;
  const before = readLines(file).length;
  renameSync(file, moved);
  await send('/api/v1/services', { headers: authHeaders('ada') });
  await eventually('the new file', async () => readLines(file).length === 1);
  expect(readLines(moved)).toHaveLength(before);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  expect(readFileSync(file, 'utf8') + readFileSync(moved, 'utf8')).not.toContain('secret');
});

test('aggregates a flood of rejections into a bounded number of lines with counts', () => {
  const lines: AuditLine[] = [];
  let endMinute = (): void => undefined;
  const clock = {
    nowMs: () => 0,
    monotonicMs: () => 0,
    after: (_: number, fire: () => void) => {
      endMinute = fire;
      return () => undefined;
    },
  };
  const audit = new AuditLog({ clock, logger: { info: (fields) => void lines.push(fields as AuditLine) } });
  const rejectRequest = (address: string): void =>
    expect(() =>
      audit.runAuthorization(
        () => ({ address, request: 'GET /' }),
        () => {
          throw new QuorateError('forbidden', 'no', { client: 'ada' });
        },
      ),
    ).toThrow('no');
  for (let client = 0; client < 1_000; client += 1)
    for (let attempt = 0; attempt < 3; attempt += 1) rejectRequest(`10.0.0.${client}`);
  expect(lines).toHaveLength(limits.auditRejectionsMax);
  endMinute();
  // In a summary line, `more` counts the rejections that did not get a line of their own.
  const summaries = lines.slice(limits.auditRejectionsMax);
  expect(summaries[0]).toEqual({
    audit: 'refused',
    client: 'ada',
    address: '10.0.0.0',
    request: 'GET /',
    status: 403,
    more: 2,
  });
  expect(summaries).toHaveLength(limits.auditRejectionsMax + 1);
  expect(lines.length + summaries.reduce((sum, { more }) => sum + Number(more), 0) - summaries.length).toBe(3_000);
  rejectRequest('10.0.0.1');
  expect(lines.at(-1)).not.toHaveProperty('more');
});

test.each([
  ['during authorization', true],
  ['after authorization', false],
])('logs a request whose client disconnects %s', (_, closed) => {
  const lines: object[] = [];
  const audit = new AuditLog({ clock: realClock, logger: { info: (fields) => void lines.push(fields) } });
  const socket: { remoteAddress?: string } = { remoteAddress: '192.0.2.7' };
  const request = { method: 'DELETE', principal: { name: 'ops' }, routeOptions: { config: { role: 'admin' } }, socket };
  const raw = Object.assign(new EventEmitter(), { closed });
  audit.logOnClose(request as unknown as FastifyRequest, { raw } as unknown as FastifyReply);
  delete socket.remoteAddress;
  if (!closed) raw.emit('close');
  expect(lines).toMatchObject([{ audit: 'change', client: 'ops', address: '192.0.2.7', status: null }]);
});

test.each([
  ['/jaeger/api/traces?traceID=a1&traceID=b2', { traceID: 'a1,b2' }],
  [`/jaeger/api/traces/${Buffer.from(traceId, 'hex').toString('base64url')}`, { traceId }],
  ['/jaeger/api/traces?service=shop&tag=user.id:7', { service: 'shop', tag: 'user.id:***' }],
  ['/jaeger/api/v3/traces?query.service_name=shop', { 'query.service_name': 'shop' }],
  ['/jaeger/api/v3/traces?service_name=shop&operation_name=pay', { service_name: 'shop', operation_name: '***' }],
  ['/jaeger/api/v3/traces?operationName=pay&attributes={"id":"7"}', { operationName: '***', attributes: '{"id":***}' }],
  ['/jaeger/api/v3/traces/q6urq6urq6s', { traceId: 'ab'.repeat(8).padStart(32, '0') }],
  ['/jaeger/api/services/shop/operations', { '*': 'shop/operations' }],
  ['/tempo/api/search/tag/k8s.io/name/values', { '*': 'k8s.io/name/values' }],
])('logs the parameters of %s', async (path, asked) => {
  expect(await captureLines(1, () => send(path, { headers: authHeaders('ada') }))).toMatchObject([{ asked }]);
});

test.each([
  [`/api/v1/cluster/holds/${traceId}?ticket=1`, { traceId: 'ab'.repeat(16), ticket: '2' }, { traceId, ticket: '1' }],
  ['/api/v1/cluster/members/n8', { id: 'n9' }, { id: 'n8' }],
  ['/api/v1/cluster/members/n8', { params: { arguments: { id: 'n9' } } }, { id: 'n8' }],
])('logs the target of DELETE %s, and not the ignored body %j', async (path, ignoredBody, asked) => {
  const headers = { ...authHeaders('ops'), 'content-type': 'application/json' };
  const lines = await captureLines(1, () =>
    send(path, { method: 'DELETE', headers, body: JSON.stringify(ignoredBody) }),
  );
  expect(lines).toMatchObject([{ asked }]);
});

test.each<[string, Uint8Array, object]>([
  ['api_v3.QueryService/GetServices', new Uint8Array(0), {}],
  ['api_v3.QueryService/GetTrace', writeObject(jaegerRequests.queryTrace, { traceId }), { traceId }],
  ['api_v3.QueryService/GetTrace', Uint8Array.of(255), {}],
  ['api_v3.QueryService/GetOperations', writeObject(jaegerRequests.operations, { service: 'a' }), { service: 'a' }],
  [
    'api_v3.QueryService/FindTraces',
    writeObject(jaegerRequests.querySearch, { query: { serviceName: 'a', attributes: [{ key: 'id', value: '7' }] } }),
    { 'query.serviceName': 'a', 'query.attributes': '{"id":***}' },
  ],
  [
    'storage.v2.TraceReader/FindTraceIDs',
    writeObject(jaegerRequests.storageSearch, { query: { attributes: [{ key: 'id', value: { stringValue: '7' } }] } }),
    { 'query.attributes': '{"id":***}' },
  ],
  [
    'storage.v2.TraceReader/GetTraces',
    writeObject(jaegerRequests.storageTraces, { query: [{ traceId }, { traceId }] }),
    { traceIds: `${traceId},${traceId}` },
  ],
])('logs the parameters of the gRPC method %s (%#)', async (method, request, asked) => {
  const grpc = new GrpcClient(node.grpcAddress);
  onTestFinished(() => grpc.close());
  const [line] = await captureLines(1, () => grpc.readStream(`/jaeger.${method}`, request, authHeaders('ada')));
  expect(line?.['asked']).toEqual(asked);
});

test.each([
  { path: '/mcp', callCount: 2, status: 200 },
  { path: '/tempo/api/mcp', callCount: 2, status: 200 },
  { path: '/mcp', callCount: 100, status: 200 },
  { path: '/mcp', callCount: 101, status: 400 },
  { path: '/mcp', callCount: 0, status: 400 },
])('logs each executed call of an MCP batch of $callCount sent to $path', async ({ path, callCount, status }) => {
  const traceIds = Array.from({ length: callCount }, (_, index) => String(index).padStart(32, 'a'));
  const calls = traceIds.map((id) => ({
    jsonrpc: '2.0',
    id,
    method: 'tools/call',
    params: { name: 'get_trace', arguments: { traceId: id } },
  }));
  const headers = {
    ...authHeaders('ada'),
    'content-type': 'application/json',
    accept: 'application/json, text/event-stream',
  };
  const expected = status === 200 ? traceIds.map((id) => ({ asked: { traceId: id }, status })) : [{ status }];
  const lines = await captureLines(expected.length, () =>
    send(path, { method: 'POST', headers, body: JSON.stringify(calls) }),
  );
  expect(lines).toMatchObject(expected);
});

test('logs no status for a gRPC read that is canceled before its response', async () => {
  const session = connectHttp2(`http://${node.grpcAddress}`);
  onTestFinished(() => session.destroy());
  await once(session, 'connect');
  const lines = await captureLines(1, async () => {
    const controller = new AbortController();
    const stream = session.request(
      {
        ...authHeaders('ada'),
        ':method': 'POST',
        ':path': '/jaeger.api_v3.QueryService/GetServices',
        'content-type': 'application/grpc',
      },
      { signal: controller.signal },
    );
    stream.on('error', () => undefined);
    await new Promise((resolve) => session.ping(resolve));
    controller.abort();
  });
  expect(lines).toMatchObject([{ audit: 'read', client: 'ada', status: null }]);
});
