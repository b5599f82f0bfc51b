/** The HTTP API of one real node: requests and their exact responses. */
import { connect } from 'node:net';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { routes } from '../../src/api/v1/routes.ts';
import type { Route } from '../../src/api/v1/route.ts';
import { limits } from '../../src/common/limits.ts';
import { silentLogger } from '../../src/common/logger.ts';
import { type BufferedResponse, HttpClient, type HttpRequest } from '../support/http.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';
import { TestNode, shopOrigin } from './test-node.ts';

const random = new SeededRandom(11);
const protobuf = { 'content-type': 'application/x-protobuf' };
const json = { 'content-type': 'application/json' };

let node: TestNode;
let url: string;
const warnings: string[] = [];

beforeAll(async () => {
  const logger = { ...silentLogger, warn: (_fields: object, message: string) => warnings.push(message) };
  node = await TestNode.start({}, undefined, logger);
  ({ url } = node);
});
afterAll(async () => node.stop());

function post(body: Uint8Array | string, headers: Record<string, string>): Promise<Response> {
  return fetch(`${url}/v1/traces`, {
    method: 'POST',
    headers,
    body: typeof body === 'string' ? body : new Uint8Array(body),
  });
}

const encodeJsonExport = (traceId: string, spanId: string, overrides: object = {}): string =>
  JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [{ traceId, spanId, name: 'a', ...overrides }] }] }] });

describe('POST /v1/traces', () => {
  test('responds to protobuf with 200 and an empty protobuf message', async () => {
    const response = await post(createSmallExport(random, { spans: 3 }).body, protobuf);
    expect([response.status, response.headers.get('content-type'), (await response.arrayBuffer()).byteLength]).toEqual([
      200,
      'application/x-protobuf',
      0,
    ]);
  });

  test('responds to JSON with 200 and {}, ignoring the case and parameters of Content-Type', async () => {
    const response = await post(encodeJsonExport('5b8efff798038103d269b633813fc60c', 'eee19b7ec3c1b174'), {
      'content-type': 'Application/JSON; charset=utf-8',
    });
    expect([response.status, await response.json()]).toEqual([200, {}]);
  });

  test('accepts a gzip-compressed body', async () => {
    const { body, traceId } = createSmallExport(random, { spans: 2 });
    expect((await post(gzipSync(body), { ...protobuf, 'content-encoding': 'gzip' })).status).toBe(200);
    expect((await fetch(`${url}/api/v1/traces/${traceId}`)).status).toBe(200);
  });

  test('accepts an empty request', async () => {
    expect((await post('', protobuf)).status).toBe(200);
    expect(await (await post('{}', json)).json()).toEqual({});
  });

  test('rejects only the invalid span, through partial_success', async () => {
    const good = { traceId: '00000000000000000000000000000001', spanId: '0000000000000001', name: 'good' };
    const bad = { traceId: '00', spanId: '0000000000000002', name: 'bad' };
    const response = await post(JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [good, bad] }] }] }), json);
    expect(response.status).toBe(200);
    expect(await response.json()).toEqual({
      partialSuccess: { rejectedSpans: '1', errorMessage: expect.stringContaining('span 1') },
    });
    expect((await fetch(`${url}/api/v1/traces/${good.traceId}`)).status).toBe(200);
  });

  test.each([
    ['truncated protobuf', () => post(Buffer.from([0x0a, 0x7f, 0x01]), protobuf), 400],
    ['malformed JSON', () => post('{"resourceSpans":', json), 400],
    ['invalid gzip', () => post('plain', { ...protobuf, 'content-encoding': 'gzip' }), 400],
    ['an unsupported encoding', () => post('x', { ...protobuf, 'content-encoding': 'br' }), 415],
    ['an unsupported content type', () => post('x', { 'content-type': 'text/plain' }), 415],
    [
      'a body that is too large after decompression',
      () => post(gzipSync(Buffer.alloc(limits.requestBytesMax + 1)), { ...protobuf, 'content-encoding': 'gzip' }),
      413,
    ],
  ] as const)('returns an RPC status for %s', async (_, send, status) => {
    const response = await send();
    expect(response.status).toBe(status);
    const text = Buffer.from(await response.arrayBuffer()).toString('utf8');
    if (response.headers.get('content-type')?.includes('json') === true) {
      expect(JSON.parse(text)).toMatchObject({ code: expect.any(Number), message: expect.any(String) });
    } else {
      // In google.rpc.Status, the code is field 1 and the message is field 2.
      expect(text.charCodeAt(0)).toBe(0x08);
      expect(text.charCodeAt(2)).toBe(0x12);
    }
  });

  // A large body is parsed on a worker thread.
  test.each([
    ['an array as the body', '[]', 'body', 'the request body: must be an object'],
    ['a wrong type', '{"resourceSpans":7}', 'resourceSpans', 'resourceSpans: must be an array'],
    [
      'a wrong type in a large body',
      `{"resourceSpans":[{"scopeSpans":7}]${' '.repeat(limits.jsonInlineBytesMax)}}`,
      'resourceSpans[0].scopeSpans',
      'resourceSpans[0].scopeSpans: must be an array',
    ],
  ])('returns 400 with the field path for %s', async (_, body, field, description) => {
    const response = await post(body, json);
    expect([response.status, await response.json()]).toEqual([
      400,
      {
        code: 3,
        message: description,
        details: [{ '@type': 'type.googleapis.com/google.rpc.BadRequest', fieldViolations: [{ field, description }] }],
      },
    ]);
  });

  test('returns 405 for another method', async () => {
    const response = await fetch(`${url}/v1/traces`);
    expect([response.status, response.headers.get('allow'), await response.text()]).toEqual([
      405,
      'POST',
      expect.stringContaining('GET /api/v1/traces/TRACE_ID'),
    ]);
  });

  test.each(['//v1/traces', '/v1/traces/', '/v1/traces?team=shop'])('accepts an export to %s', async (path) => {
    expect((await fetch(url + path, { method: 'POST', headers: json, body: '{}' })).status).toBe(200);
  });

  test.each([
    ['/', 'no route for POST /: send traces to /v1/traces'],
    ['/v1/trace?a=b', 'no route for POST /v1/trace: send traces to /v1/traces'],
    ['/v1/traces/v1/traces', 'no route for POST /v1/traces/v1/traces: send traces to /v1/traces'],
    [
      '/opentelemetry.proto.collector.trace.v1.TraceService/Export',
      'send traces to /v1/traces, or use port GRPC for gRPC',
    ],
    ['/v1/metrics', 'does not store this signal: set OTEL_METRICS_EXPORTER=none'],
    ['/v1/traces/v1/logs', 'send log records to /v1/logs'],
  ])(
    'an export to %s gets a 404 that names the correct endpoint, in the encoding of the request',
    async (path, expected) => {
      const message = expected.replace('GRPC', String(node.node.grpc.port));
      const warningsBefore = warnings.length;
      for (const headers of [protobuf, json, { 'content-type': 'text/plain' }]) {
        const response = await fetch(url + path, { method: 'POST', headers, body: 'x' });
        const text = await response.text();
        expect([response.status, text]).toEqual([404, expect.stringContaining(message)]);
        expect(text.startsWith('{')).toBe(headers !== protobuf);
      }
      expect(warnings.slice(warningsBefore)).toEqual(path === '/v1/metrics' ? [] : [expect.stringContaining(message)]);
    },
  );

  test.each([
    ['TLS', '\u0016\u0003\u0001\u0002', 'malformed HTTP/1.1', 'TLS connection on the plaintext HTTP port'],
    ['arbitrary bytes', 'hello\r\n\r\n', 'malformed HTTP/1.1', null],
  ])(
    'responds to %s with a readable error, and logs it at most once',
    async (_, bytes, expectedText, expectedWarning) => {
      const warningsBefore = warnings.length;
      for (let n = 0; n < 2; n += 1) {
        const socket = connect(node.node.http.port, '127.0.0.1');
        socket.write(bytes, 'latin1');
        const text = Buffer.concat(await socket.toArray()).toString();
        expect(text).toMatch(/^HTTP\/1\.1 400 /);
        expect(text).toContain(expectedText);
      }
      const expectedWarnings = expectedWarning === null ? [] : [expect.stringContaining(expectedWarning)];
      expect(warnings.slice(warningsBefore)).toEqual(expectedWarnings);
    },
  );
});

describe('GET /api/v1/traces/:traceId', () => {
  const traceId = 'abcdefabcdefabcdefabcdefabcdef01';
  beforeAll(async () => {
    const span = encodeJsonExport(traceId, '00000000000000aa', {
      startTimeUnixNano: '18446744073709551615',
      attributes: [{ key: 'n', value: { intValue: '9007199254740993' } }],
    });
    expect((await post(span, json)).status).toBe(200);
    expect((await post(span, json)).status).toBe(200);
  });

  test('returns OTLP JSON with exact integers above 2^53, and a resent span only once', async () => {
    const response = await fetch(`${url}/api/v1/traces/${traceId.toUpperCase()}`);
    expect(response.headers.get('quorate-node')).toBe('n1');
    expect(response.headers.get('quorate-consistency')).toBe('linearizable');
    expect(Number(response.headers.get('quorate-applied-index'))).toBeGreaterThan(1);
    expect(await response.json()).toEqual({
      resourceSpans: [
        {
          scopeSpans: [
            {
              spans: [
                {
                  traceId,
                  spanId: '00000000000000aa',
                  name: 'a',
                  startTimeUnixNano: '18446744073709551615',
                  attributes: [{ key: 'n', value: { intValue: '9007199254740993' } }],
                },
              ],
            },
          ],
        },
      ],
    });
  });

  test('returns the original bytes if the client accepts protobuf', async () => {
    const { body, traceId: sentTraceId } = createSmallExport(random, { spans: 1 });
    await post(body, protobuf);
    const response = await fetch(`${url}/api/v1/traces/${sentTraceId}`, {
      headers: { accept: 'application/x-protobuf' },
    });
    expect(response.headers.get('content-type')).toBe('application/x-protobuf');
    expect(Buffer.from(await response.arrayBuffer()).equals(body)).toBe(true);
  });

  test.each([` ${traceId} `, `00-${traceId}-00000000000000aa-01`])(
    'also accepts the ID in the form "%s"',
    async (pastedId) => {
      expect((await fetch(`${url}/api/v1/traces/${encodeURIComponent(pastedId)}`)).status).toBe(200);
    },
  );

  test('serves a stale read on request', async () => {
    const response = await fetch(`${url}/api/v1/traces/${traceId}?consistency=stale`);
    expect([response.status, response.headers.get('quorate-consistency')]).toEqual([200, 'stale']);
  });

  test.each([
    ['an unknown trace', '/api/v1/traces/00000000000000000000000000000fff', 404, 'not-found'],
    ['an invalid ID', '/api/v1/traces/xyz', 400, 'bad-request'],
    ['an all-zero ID', `/api/v1/traces/${'0'.repeat(32)}`, 400, 'bad-request'],
    // Lease reads are not offered, because they depend on clocks (bug r4 in test/raft/known-bugs.ts).
    ['a lease read', `/api/v1/traces/${traceId}?consistency=lease`, 400, 'bad-request'],
    ['an unknown consistency level', `/api/v1/traces/${traceId}?consistency=maybe`, 400, 'bad-request'],
    ['an unknown route', '/api/v9', 404, 'no-such-path'],
  ])('returns an error for %s', async (_, path, status, code) => {
    const response = await fetch(url + path);
    expect(response.status).toBe(status);
    expect(await response.json()).toEqual({ error: { code, message: expect.any(String) } });
  });
});

describe('/api/v1/cluster/members', () => {
  const add = (body?: string): Promise<Response> =>
    fetch(`${url}/api/v1/cluster/members`, { method: 'POST', ...(body === undefined ? {} : { body, headers: json }) });
  const remove = (path: string, request: RequestInit = {}): Promise<Response> =>
    fetch(`${url}/api/v1/cluster/members/${path}`, { method: 'DELETE', ...request });
  const largeBody = { headers: json, body: `"${'n'.repeat(limits.adminBodyBytesMax)}"` };

  test.each([
    [
      'adding a node that is not connected',
      () => add('{"id":"n9"}'),
      409,
      'conflict',
      /^n9 is not connected to the leader/,
    ],
    ['adding an existing member', () => add('{"id":"n1"}'), 409, 'conflict', 'n1 is already a member'],
    ['a missing ID', () => add('{}'), 400, 'bad-request', 'id must be a node ID such as n4, got null'],
    ['an invalid ID', () => add('{"id":"n 1"}'), 400, 'bad-request', 'id must be a node ID such as n4, got "n 1"'],
    [
      'an invalid ID to replace',
      () => add('{"id":"n9","replaces":7}'),
      400,
      'bad-request',
      /^replaces must be a node ID.* got 7/,
    ],
    [
      'a negative configuration index',
      () => add('{"id":"n9","configurationIndex":-1}'),
      400,
      'bad-request',
      /^configurationIndex must be/,
    ],
    ['an unknown field', () => add('{"id":"n9","voter":true}'), 400, 'bad-request', /^the body must be/],
    ['an array as the body', () => add('["n9"]'), 400, 'bad-request', /^the body must be/],
    ['a missing body', () => add(), 400, 'bad-request', /^the body must be/],
    ['removing the last voter', () => remove('n1'), 409, 'conflict', /^cannot remove n1 because it is the last voter/],
    ['removing a non-member', () => remove('n9'), 409, 'conflict', /^n9 is not a member/],
    [
      'a removal with an outdated configuration index',
      () => remove('n1?configurationIndex=5'),
      409,
      'conflict',
      /^the membership was changed concurrently/,
    ],
    [
      'a removal with an invalid configuration index',
      () => remove('n1?configurationIndex=x'),
      400,
      'bad-request',
      /^configurationIndex must be/,
    ],
    ['a removal with an invalid ID', () => remove('n%201'), 400, 'bad-request', /must be a node ID such as n4/],
    ['a removal with a large body', () => remove('n9', largeBody), 413, 'too-large', /./],
  ])('rejects %s', async (_, send, status, code, message) => {
    const response = await send();
    expect([response.status, await response.json()]).toEqual([
      status,
      { error: { code, message: typeof message === 'string' ? message : expect.stringMatching(message) } },
    ]);
  });
});

describe('POST /api/v1/cluster/ok-to-stop', () => {
  const requestStop = (body: string): Promise<Response> =>
    fetch(`${url}/api/v1/cluster/ok-to-stop`, { method: 'POST', body, headers: json });

  test('always allows a single node to stop, and reports the consequence', async () => {
    const response = await requestStop('{}');
    const reason = 'the cluster is too small to keep a quorum, so it will be unavailable until this node is back';
    expect(await response.json()).toEqual({ id: 'n1', okToStop: true, reason, forMs: limits.stopPermitMs });
    expect(await (await requestStop('{"all":true}')).json()).toMatchObject({ okToStop: true, nodes: ['n1'] });
  });

  test.each(['{"all":"yes"}', '{"node":"n1"}', '["n1"]'])('rejects the body %s', async (body) => {
    expect((await requestStop(body)).status).toBe(400);
  });
});

describe('POST /api/v1/cluster/leader', () => {
  const transferLeadership = (body?: string): Promise<Response> =>
    fetch(`${url}/api/v1/cluster/leader`, { method: 'POST', ...(body === undefined ? {} : { body, headers: json }) });

  test.each([
    ['a transfer to the current leader', '{"to":"n1"}', 409, 'conflict', 'n1 is already the leader'],
    ['a transfer when there is no other voter', '{}', 409, 'conflict', /^there is no other voter/],
    ['a transfer without a body when there is no other voter', undefined, 409, 'conflict', /^there is no other voter/],
    [
      'a transfer to a non-member',
      '{"to":"n9"}',
      400,
      'bad-request',
      'n9 is not a member of this cluster: choose one of n1',
    ],
    ['an invalid ID', '{"to":7}', 400, 'bad-request', '"to" must be a node ID such as n2, got 7'],
    ['an unknown field', '{"leader":"n1"}', 400, 'bad-request', /^the body must be/],
    ['an array as the body', '["n1"]', 400, 'bad-request', /^the body must be/],
    ['null', 'null', 400, 'bad-request', /^the body must be/],
    ['malformed JSON', '{"to":', 400, 'bad-request', /JSON/],
    ['an oversized body', `{"to":"${'n'.repeat(limits.adminBodyBytesMax)}"}`, 413, 'too-large', /./],
  ])('rejects %s', async (_, body, status, code, message) => {
    const response = await transferLeadership(body);
    expect([response.status, await response.json()]).toEqual([
      status,
      { error: { code, message: typeof message === 'string' ? message : expect.stringMatching(message) } },
    ]);
  });
});

describe('cross-origin requests', () => {
  let client: HttpClient;
  beforeAll(() => {
    client = new HttpClient(url);
  });
  afterAll(() => client.close());
  const send = (request: Omit<HttpRequest, 'timeoutMs'>): Promise<BufferedResponse> =>
    client.send({ ...request, timeoutMs: hangTimeoutMs });
  const unknownOrigin = 'https://stranger.example';

  test('accepts a preflight request only from an allowed origin', async () => {
    const preflightHeaders = {
      'access-control-request-method': 'POST',
      'access-control-request-headers': 'content-type,x-team',
    };
    const path = '/v1/traces';
    const allowedResponse = await send({
      method: 'OPTIONS',
      path,
      headers: { origin: shopOrigin, ...preflightHeaders },
    });
    expect([allowedResponse.status, allowedResponse.headers]).toEqual([
      204,
      expect.objectContaining({
        'access-control-allow-origin': shopOrigin,
        'access-control-allow-headers': 'content-type,x-team',
        'access-control-allow-methods': 'GET, POST, DELETE',
        'access-control-allow-credentials': 'true',
        vary: 'origin',
      }),
    ]);
    const deniedResponse = await send({
      method: 'OPTIONS',
      path,
      headers: { origin: unknownOrigin, ...preflightHeaders },
    });
    expect([deniedResponse.status, deniedResponse.headers['access-control-allow-origin']]).toEqual([403, undefined]);
    expect(deniedResponse.body.toString()).toContain(`start the nodes with --cors-origins ${unknownOrigin}`);
  });

  test.each([
    ['protobuf, stored', 200, { method: 'POST', path: '/v1/traces', headers: protobuf, body: Buffer.alloc(0) }],
    ['protobuf, malformed', 400, { method: 'POST', path: '/v1/traces', headers: protobuf, body: Buffer.of(1) }],
    ['JSON, stored', 200, { method: 'POST', path: '/v1/traces', headers: json, body: Buffer.from('{}') }],
    ['an unsupported content type', 415, { method: 'POST', path: '/v1/traces', headers: {}, body: Buffer.from('{}') }],
    ['another method', 405, { path: '/v1/traces' }],
    ['an unknown trace', 404, { path: '/api/v1/traces/7' }],
    ['an unknown route', 404, { path: '/nothing' }],
    ['an invalid URL', 400, { path: '/%' }],
  ] as const)('only an allowed origin can read the response: %s', async (_, status, request) => {
    for (const [origin, allowed] of [
      [shopOrigin, shopOrigin],
      [unknownOrigin, undefined],
    ] as const) {
      const response = await send({
        ...request,
        headers: { ...('headers' in request ? request.headers : {}), origin },
      });
      expect([response.status, response.headers['access-control-allow-origin']]).toEqual([status, allowed]);
    }
  });

  test('exposes every quorate-* header to an allowed origin', async () => {
    const { body, traceId } = createSmallExport(random, { spans: 1 });
    await post(body, protobuf);
    const { headers } = await send({ path: `/api/v1/traces/${traceId}`, headers: { origin: shopOrigin } });
    const exposed = headers['access-control-expose-headers']?.toString().split(', ');
    const quorateHeaders = Object.keys(headers).filter((name) => name.startsWith('quorate-'));
    expect(quorateHeaders.length).toBeGreaterThan(2);
    const declaredHeaders = Object.values<Route>(routes)
      .flatMap(({ response }) => Object.keys(response.headers ?? {}))
      .map((name) => name.toLowerCase())
      .filter((name) => name.startsWith('quorate-'));
    const tempoHeaders = ['quorate-more', 'quorate-repeated'];
    expect(exposed).toEqual(expect.arrayContaining([...quorateHeaders, ...declaredHeaders, ...tempoHeaders]));
  });

  // A 409 means that the request passed the origin check: there is no other node to transfer leadership to.
  test.each([
    ['a non-browser client', 409, {}],
    ['an allowed origin without credentials', 403, { origin: shopOrigin, 'sec-fetch-site': 'cross-site' }],
    ['a page served by this node', 409, { origin: 'http://127.0.0.1:9', host: '127.0.0.1:9' }],
    [
      'a page served by this node at localhost',
      409,
      { origin: 'http://localhost:9', host: 'localhost:9', 'sec-fetch-site': 'same-origin' },
    ],
    ['a page served by this node at ::1', 409, { origin: 'http://[::1]:9', host: '[::1]:9' }],
    ['a page behind a proxy with TLS', 409, { origin: 'https://q.example', 'sec-fetch-site': 'same-origin' }],
    ['the address bar', 409, { 'sec-fetch-site': 'none' }],
    ['an unknown origin', 403, { origin: unknownOrigin }],
    ['an unknown origin marked as cross-site', 403, { origin: unknownOrigin, 'sec-fetch-site': 'cross-site' }],
    ['an opaque origin', 403, { origin: 'null' }],
    ['a cross-site page without an Origin header', 403, { 'sec-fetch-site': 'cross-site' }],
    [
      'another port on the same host',
      403,
      { origin: 'http://localhost:8', host: 'localhost:9', 'sec-fetch-site': 'same-site' },
    ],
  ])('a cluster change from %s gets status %i', async (_, status, headers) => {
    const response = await send({ method: 'POST', path: '/api/v1/cluster/leader', headers });
    expect(response.status).toBe(status);
    const removal = await send({ method: 'DELETE', path: '//api/v1/cluster/members/n9', headers });
    expect(removal.status).toBe(status);
    if (status === 403) expect(response.body.toString()).toContain('is not allowed to modify this cluster');
  });

  test.each([
    ['GET', '/api/v1/traces', 403],
    ['GET', '/metrics', 403],
    ['GET', '/jaeger/api/services', 403],
    ['POST', '/v1/traces', 403],
    ['POST', '/mcp', 403],
    ['POST', '/api/v1/deletions', 403],
    ['GET', '/readyz', 200],
  ] as const)('%s %s for a foreign host name gets status %i', async (method, path, status) => {
    const response = await send({
      method,
      path,
      headers: { host: 'page.example:9', 'content-type': 'application/json' },
    });
    expect(response.status).toBe(status);
    if (status === 403) expect(response.body.toString()).toContain('--allowed-hosts page.example');
  });
});

describe('monitoring', () => {
  test('reports disk space, queues and leadership transfers ("hand-overs")', async () => {
    const { body } = createSmallExport(new SeededRandom(77), { spans: 1 });
    await fetch(`${url}/v1/traces`, { method: 'POST', headers: { 'content-type': 'application/x-protobuf' }, body });
    const cluster = (await (await fetch(`${url}/api/v1/cluster`)).json()) as Record<string, unknown>;
    expect(cluster).toMatchObject({
      disk: { level: 'ample', freeBytes: expect.any(Number), totalBytes: expect.any(Number) },
      logWrites: { syncP50Ms: expect.any(Number), queueP50Ms: expect.any(Number) },
      queues: { exports: 0, blocks: 0, logBytes: 0 },
      eventLoopDelayP99Ms: expect.any(Number),
      lastHandOver: null,
      packing: { state: 'on', afterMs: 300_000, packCount: 0, pendingBytes: 0, error: null },
    });
    const metrics = await (await fetch(`${url}/metrics`)).text();
    const readSeries = (series: string): number =>
      Number(metrics.match(new RegExp(`^quorate_${series} (.+)$`, 'm'))?.[1]);
    for (const series of ['disk_free_bytes', 'disk_total_bytes', 'disk_low_mark_bytes', 'log_writes_total'])
      expect(readSeries(series), series).toBeGreaterThan(0);
    for (const series of ['disk_space_level', 'exports_queued', 'log_staged_bytes'])
      expect(readSeries(series), series).toBeGreaterThanOrEqual(0);
    for (const series of ['packs', 'packing_failed']) expect(readSeries(series), series).toBe(0);
    expect(metrics).toMatch(/^quorate_member_match_index\{member="n1"\} [1-9]/m);
    expect(metrics).toMatch(/^quorate_last_hand_over_timestamp_seconds\{why="slow disk"\} 0$/m);
  });

  test('serves the cluster status, the health check and metrics', async () => {
    const cluster = (await (await fetch(`${url}/api/v1/cluster`)).json()) as Record<string, unknown>;
    expect(cluster).toMatchObject({
      mode: 'cp',
      id: 'n1',
      role: 'leader',
      leader: 'n1',
      members: [{ id: 'n1', voter: true, lagMs: 0 }],
    });
    expect((await fetch(`${url}/livez`)).status).toBe(200);
    const metrics = await (await fetch(`${url}/metrics`)).text();
    for (const series of ['is_leader 1', 'log_entries_damaged 0', 'log_entries_repaired_total 0'])
      expect(metrics).toContain(`\nquorate_${series}\n`);
  });
});
