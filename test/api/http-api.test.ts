/** The HTTP face of one real node: what a client sends, and exactly what it is answered. */
import { connect } from 'node:net';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { silentLogger } from '../../src/common/logger.ts';
import { type HttpAnswer, HttpClient, type HttpRequest } from '../support/http.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';
import { OneNode, shopOrigin } from './one-node.ts';

const random = new SeededRandom(11);
const protobuf = { 'content-type': 'application/x-protobuf' };
const json = { 'content-type': 'application/json' };

let node: OneNode;
let url: string;
const warnings: string[] = [];

beforeAll(async () => {
  const logger = { ...silentLogger, warn: (_fields: object, message: string) => warnings.push(message) };
  node = await OneNode.start({}, undefined, logger);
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

const exportOf = (traceId: string, spanId: string, rest: object = {}): string =>
  JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [{ traceId, spanId, name: 'a', ...rest }] }] }] });

describe('POST /v1/traces', () => {
  test('protobuf: 200, empty message, same encoding', async () => {
    const answer = await post(smallExport(random, { spans: 3 }).body, protobuf);
    expect([answer.status, answer.headers.get('content-type'), (await answer.arrayBuffer()).byteLength]).toEqual([
      200,
      'application/x-protobuf',
      0,
    ]);
  });

  test('JSON, with parameters and any case of Content-Type: 200 and {}', async () => {
    const answer = await post(exportOf('5b8efff798038103d269b633813fc60c', 'eee19b7ec3c1b174'), {
      'content-type': 'Application/JSON; charset=utf-8',
    });
    expect([answer.status, await answer.json()]).toEqual([200, {}]);
  });

  test('gzip', async () => {
    const { body, traceId } = smallExport(random, { spans: 2 });
    expect((await post(gzipSync(body), { ...protobuf, 'content-encoding': 'gzip' })).status).toBe(200);
    expect((await fetch(`${url}/api/v1/traces/${traceId}`)).status).toBe(200);
  });

  test('an empty request is a success', async () => {
    expect((await post('', protobuf)).status).toBe(200);
    expect(await (await post('{}', json)).json()).toEqual({});
  });

  test('one bad span is rejected alone, by partial_success', async () => {
    const good = { traceId: '00000000000000000000000000000001', spanId: '0000000000000001', name: 'good' };
    const bad = { traceId: '00', spanId: '0000000000000002', name: 'bad' };
    const answer = await post(JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [good, bad] }] }] }), json);
    expect(answer.status).toBe(200);
    expect(await answer.json()).toEqual({
      partialSuccess: { rejectedSpans: '1', errorMessage: expect.stringContaining('span 1') },
    });
    expect((await fetch(`${url}/api/v1/traces/${good.traceId}`)).status).toBe(200);
  });

  test.each([
    ['protobuf cut short', () => post(Buffer.from([0x0a, 0x7f, 0x01]), protobuf), 400],
    ['no JSON', () => post('{"resourceSpans":', json), 400],
    ['not gzip', () => post('plain', { ...protobuf, 'content-encoding': 'gzip' }), 400],
    ['another encoding', () => post('x', { ...protobuf, 'content-encoding': 'br' }), 415],
    ['another type', () => post('x', { 'content-type': 'text/plain' }), 415],
    [
      'too large once inflated',
      () => post(gzipSync(Buffer.alloc(limits.requestBytesMax + 1)), { ...protobuf, 'content-encoding': 'gzip' }),
      413,
    ],
  ] as const)('%s', async (_, send, status) => {
    const answer = await send();
    expect(answer.status).toBe(status);
    const text = Buffer.from(await answer.arrayBuffer()).toString('utf8');
    if (answer.headers.get('content-type')?.includes('json') === true) {
      expect(JSON.parse(text)).toMatchObject({ code: expect.any(Number), message: expect.any(String) });
    } else {
      // google.rpc.Status: code as field 1, message as field 2.
      expect(text.charCodeAt(0)).toBe(0x08);
      expect(text.charCodeAt(2)).toBe(0x12);
    }
  });

  // A large text is read by another thread.
  test.each([
    ['a list', '[]', 'body', 'the request body: must be an object'],
    ['a wrong type', '{"resourceSpans":7}', 'resourceSpans', 'resourceSpans: must be an array'],
    [
      'a wrong type in a large text',
      `{"resourceSpans":[{"scopeSpans":7}]${' '.repeat(limits.jsonInlineBytesMax)}}`,
      'resourceSpans[0].scopeSpans',
      'resourceSpans[0].scopeSpans: must be an array',
    ],
  ])('%s: 400 names the field', async (_, body, field, description) => {
    const answer = await post(body, json);
    expect([answer.status, await answer.json()]).toEqual([
      400,
      {
        code: 3,
        message: description,
        details: [{ '@type': 'type.googleapis.com/google.rpc.BadRequest', fieldViolations: [{ field, description }] }],
      },
    ]);
  });

  test('another method: 405', async () => {
    const answer = await fetch(`${url}/v1/traces`);
    expect([answer.status, answer.headers.get('allow'), await answer.text()]).toEqual([
      405,
      'POST',
      expect.stringContaining('read at /api/v1/traces/TRACE_ID'),
    ]);
  });

  test.each(['//v1/traces', '/v1/traces/', '/v1/traces?team=shop'])('an export to %s is taken', async (path) => {
    expect((await fetch(url + path, { method: 'POST', headers: json, body: '{}' })).status).toBe(200);
  });

  test.each([
    ['/', 'there is nothing at POST /: send traces to /v1/traces'],
    ['/v1/trace?a=b', 'there is nothing at POST /v1/trace: send traces to /v1/traces'],
    ['/v1/traces/v1/traces', 'there is nothing at POST /v1/traces/v1/traces: send traces to /v1/traces'],
    ['/opentelemetry.proto.collector.trace.v1.TraceService/Export', 'send traces to /v1/traces, or gRPC to port GRPC'],
    ['/v1/metrics', 'this node stores traces only: set OTEL_METRICS_EXPORTER=none OTEL_LOGS_EXPORTER=none'],
    ['/v1/logs', 'this node stores traces only'],
  ])('an export to %s hears the right endpoint, in its own encoding', async (path, expected) => {
    const message = expected.replace('GRPC', String(node.node.grpc.port));
    const logged = warnings.length;
    for (const headers of [protobuf, json, { 'content-type': 'text/plain' }]) {
      const answer = await fetch(url + path, { method: 'POST', headers, body: 'x' });
      const text = await answer.text();
      expect([answer.status, text]).toEqual([404, expect.stringContaining(message)]);
      expect(text.startsWith('{')).toBe(headers !== protobuf);
    }
    expect(warnings.slice(logged)).toEqual(message.includes('traces only') ? [] : [expect.stringContaining(message)]);
  });

  test.each([
    ['TLS', '\u0016\u0003\u0001\u0002', 'not valid HTTP/1.1', 'used TLS on the HTTP port'],
    ['anything', 'hello\r\n\r\n', 'not valid HTTP/1.1', null],
  ])('%s is answered in words, and logged once', async (_, bytes, answer, line) => {
    const port = String(node.node.grpc.port);
    const logged = warnings.length;
    for (let n = 0; n < 2; n += 1) {
      const socket = connect(node.node.http.port, '127.0.0.1');
      socket.write(bytes, 'latin1');
      const text = Buffer.concat(await socket.toArray()).toString();
      expect(text).toMatch(/^HTTP\/1\.1 400 /);
      expect(text).toContain(answer.replace('GRPC', port));
    }
    const lines = line === null ? [] : [expect.stringContaining(line.replace('GRPC', port))];
    expect(warnings.slice(logged)).toEqual(lines);
  });
});

describe('GET /api/v1/traces/:traceId', () => {
  const traceId = 'abcdefabcdefabcdefabcdefabcdef01';
  beforeAll(async () => {
    const span = exportOf(traceId, '00000000000000aa', {
      startTimeUnixNano: '18446744073709551615',
      attributes: [{ key: 'n', value: { intValue: '9007199254740993' } }],
    });
    expect((await post(span, json)).status).toBe(200);
    expect((await post(span, json)).status).toBe(200);
  });

  test('OTLP JSON, exact beyond 2^53, a retried export once', async () => {
    const answer = await fetch(`${url}/api/v1/traces/${traceId.toUpperCase()}`);
    expect(answer.headers.get('quorate-node')).toBe('n1');
    expect(answer.headers.get('quorate-consistency')).toBe('linearizable');
    expect(Number(answer.headers.get('quorate-applied-index'))).toBeGreaterThan(1);
    expect(await answer.json()).toEqual({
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

  test('protobuf by Accept, the bytes that were sent', async () => {
    const { body, traceId: sent } = smallExport(random, { spans: 1 });
    await post(body, protobuf);
    const answer = await fetch(`${url}/api/v1/traces/${sent}`, { headers: { accept: 'application/x-protobuf' } });
    expect(answer.headers.get('content-type')).toBe('application/x-protobuf');
    expect(Buffer.from(await answer.arrayBuffer()).equals(body)).toBe(true);
  });

  test.each([` ${traceId} `, `00-${traceId}-00000000000000aa-01`])('found as "%s", too', async (copied) => {
    expect((await fetch(`${url}/api/v1/traces/${encodeURIComponent(copied)}`)).status).toBe(200);
  });

  test('stale, when asked for', async () => {
    const answer = await fetch(`${url}/api/v1/traces/${traceId}?consistency=stale`);
    expect([answer.status, answer.headers.get('quorate-consistency')]).toEqual([200, 'stale']);
  });

  test.each([
    ['unknown', '/api/v1/traces/00000000000000000000000000000fff', 404, 'not-found'],
    ['a bad id', '/api/v1/traces/xyz', 400, 'bad-request'],
    ['an id of zeros', `/api/v1/traces/${'0'.repeat(32)}`, 400, 'bad-request'],
    ['a lease (bug r4)', `/api/v1/traces/${traceId}?consistency=lease`, 400, 'bad-request'],
    ['a wrong consistency', `/api/v1/traces/${traceId}?consistency=maybe`, 400, 'bad-request'],
    ['no such route', '/api/v9', 404, 'no-such-path'],
  ])('%s', async (_, path, status, code) => {
    const answer = await fetch(url + path);
    expect(answer.status).toBe(status);
    expect(await answer.json()).toEqual({ error: { code, message: expect.any(String) } });
  });
});

describe('/api/v1/cluster/members', () => {
  const add = (body?: string): Promise<Response> =>
    fetch(`${url}/api/v1/cluster/members`, { method: 'POST', ...(body === undefined ? {} : { body, headers: json }) });
  const remove = (path: string, request: RequestInit = {}): Promise<Response> =>
    fetch(`${url}/api/v1/cluster/members/${path}`, { method: 'DELETE', ...request });
  const largeBody = { headers: json, body: `"${'n'.repeat(limits.adminBodyBytesMax)}"` };

  test.each([
    ['a node that never came', () => add('{"id":"n9"}'), 409, 'conflict', /^n9 is not connected to the leader/],
    ['a member', () => add('{"id":"n1"}'), 409, 'conflict', 'n1 is a member already: no action is needed'],
    ['no id', () => add('{}'), 400, 'bad-request', 'id null is not a node id: give for example n4'],
    ['a wrong id', () => add('{"id":"n 1"}'), 400, 'bad-request', 'id "n 1" is not a node id: give for example n4'],
    ['a wrong one to replace', () => add('{"id":"n9","replaces":7}'), 400, 'bad-request', /^replaces 7 is not/],
    [
      'a wrong index',
      () => add('{"id":"n9","configurationIndex":-1}'),
      400,
      'bad-request',
      /^configurationIndex must be/,
    ],
    ['something else', () => add('{"id":"n9","voter":true}'), 400, 'bad-request', /^the body must be/],
    ['a list', () => add('["n9"]'), 400, 'bad-request', /^the body must be/],
    ['no body', () => add(), 400, 'bad-request', /^the body must be/],
    ['the last voter, removed', () => remove('n1'), 409, 'conflict', /^n1 is the last voter/],
    ['nobody, removed', () => remove('n9'), 409, 'conflict', /^n9 is not a member/],
    ['at another configuration', () => remove('n1?configurationIndex=5'), 409, 'conflict', /^the members have changed/],
    ['at none', () => remove('n1?configurationIndex=x'), 400, 'bad-request', /^configurationIndex must be/],
    ['a wrong id, removed', () => remove('n%201'), 400, 'bad-request', /is not a node id: give for example n4$/],
    ['a removal with a large body', () => remove('n9', largeBody), 413, 'too-large', /./],
  ])('%s', async (_, ask, status, code, message) => {
    const answer = await ask();
    expect([answer.status, await answer.json()]).toEqual([
      status,
      { error: { code, message: typeof message === 'string' ? message : expect.stringMatching(message) } },
    ]);
  });
});

describe('POST /api/v1/cluster/ok-to-stop', () => {
  const ask = (body: string): Promise<Response> =>
    fetch(`${url}/api/v1/cluster/ok-to-stop`, { method: 'POST', body, headers: json });

  test('a lone node may always stop, and says what that means', async () => {
    const answer = await ask('{}');
    const reason = 'clients must wait until it is back, because no majority is left';
    expect(await answer.json()).toEqual({ id: 'n1', okToStop: true, reason, forMs: limits.stopPermitMs });
    expect(await (await ask('{"all":true}')).json()).toMatchObject({ okToStop: true, nodes: ['n1'] });
  });

  test.each(['{"all":"yes"}', '{"node":"n1"}', '["n1"]'])('%s is refused', async (body) => {
    expect((await ask(body)).status).toBe(400);
  });
});

describe('POST /api/v1/cluster/leader', () => {
  const ask = (body?: string): Promise<Response> =>
    fetch(`${url}/api/v1/cluster/leader`, { method: 'POST', ...(body === undefined ? {} : { body, headers: json }) });

  test.each([
    ['the leader itself', '{"to":"n1"}', 409, 'conflict', 'n1 is the leader already'],
    ['anybody, where there is nobody', '{}', 409, 'conflict', /^no other voter can become the leader now/],
    ['nobody in particular, without a body', undefined, 409, 'conflict', /^no other voter can become the leader now/],
    [
      'a node that there is not',
      '{"to":"n9"}',
      400,
      'bad-request',
      'n9 is not a member of this cluster: choose one of n1',
    ],
    ['no id', '{"to":7}', 400, 'bad-request', 'to 7 is not a node id: give for example n2'],
    ['something else', '{"leader":"n1"}', 400, 'bad-request', /^the body must be/],
    ['a list', '["n1"]', 400, 'bad-request', /^the body must be/],
    ['null', 'null', 400, 'bad-request', /^the body must be/],
    ['no JSON', '{"to":', 400, 'bad-request', /JSON/],
    ['more than a body holds', `{"to":"${'n'.repeat(limits.adminBodyBytesMax)}"}`, 413, 'too-large', /./],
  ])('%s', async (_, body, status, code, message) => {
    const answer = await ask(body);
    expect([answer.status, await answer.json()]).toEqual([
      status,
      { error: { code, message: typeof message === 'string' ? message : expect.stringMatching(message) } },
    ]);
  });
});

describe('pages in browsers', () => {
  let client: HttpClient;
  beforeAll(() => {
    client = new HttpClient(url);
  });
  afterAll(() => client.close());
  const send = (request: Omit<HttpRequest, 'timeoutMs'>): Promise<HttpAnswer> =>
    client.send({ ...request, timeoutMs: hangTimeoutMs });
  const stranger = 'https://stranger.example';

  test('a browser that asks first is told what its page may do', async () => {
    const asks = { 'access-control-request-method': 'POST', 'access-control-request-headers': 'content-type,x-team' };
    const path = '/v1/traces';
    const known = await send({ method: 'OPTIONS', path, headers: { origin: shopOrigin, ...asks } });
    expect([known.status, known.headers]).toEqual([
      204,
      expect.objectContaining({
        'access-control-allow-origin': shopOrigin,
        'access-control-allow-headers': 'content-type,x-team',
        'access-control-allow-methods': 'GET, POST, DELETE',
        'access-control-allow-credentials': 'true',
        vary: 'origin',
      }),
    ]);
    const unknown = await send({ method: 'OPTIONS', path, headers: { origin: stranger, ...asks } });
    expect([unknown.status, unknown.headers['access-control-allow-origin']]).toEqual([403, undefined]);
    expect(unknown.body.toString()).toContain(`start the nodes with --cors-origins ${stranger}`);
  });

  test.each([
    ['protobuf, stored', 200, { method: 'POST', path: '/v1/traces', headers: protobuf, body: Buffer.alloc(0) }],
    ['protobuf, damaged', 400, { method: 'POST', path: '/v1/traces', headers: protobuf, body: Buffer.of(1) }],
    ['JSON, stored', 200, { method: 'POST', path: '/v1/traces', headers: json, body: Buffer.from('{}') }],
    ['another type', 415, { method: 'POST', path: '/v1/traces', headers: {}, body: Buffer.from('{}') }],
    ['another method', 405, { path: '/v1/traces' }],
    ['no trace', 404, { path: '/api/v1/traces/7' }],
    ['no route', 404, { path: '/nothing' }],
    ['no URL', 400, { path: '/%' }],
  ] as const)('a known page reads every answer, a stranger none: %s', async (_, status, request) => {
    for (const [origin, allowed] of [
      [shopOrigin, shopOrigin],
      [stranger, undefined],
    ] as const) {
      const answer = await send({ ...request, headers: { ...('headers' in request ? request.headers : {}), origin } });
      expect([answer.status, answer.headers['access-control-allow-origin']]).toEqual([status, allowed]);
    }
  });

  test('every header of our own can be read', async () => {
    const { body, traceId } = smallExport(random, { spans: 1 });
    await post(body, protobuf);
    const { headers } = await send({ path: `/api/v1/traces/${traceId}`, headers: { origin: shopOrigin } });
    const exposed = headers['access-control-expose-headers']?.toString().split(', ');
    const own = Object.keys(headers).filter((name) => name.startsWith('quorate-'));
    expect(own.length).toBeGreaterThan(2);
    expect(exposed).toEqual(expect.arrayContaining(own));
  });

  // 409: asked for a successor that there is not.
  test.each([
    ['a program', 409, {}],
    ['a known page', 409, { origin: shopOrigin, 'sec-fetch-site': 'cross-site' }],
    ['a page of this node', 409, { origin: 'http://127.0.0.1:9', host: '127.0.0.1:9' }],
    [
      'the same at localhost',
      409,
      { origin: 'http://localhost:9', host: 'localhost:9', 'sec-fetch-site': 'same-origin' },
    ],
    ['the same at ::1', 409, { origin: 'http://[::1]:9', host: '[::1]:9' }],
    ['a page behind a proxy with TLS', 409, { origin: 'https://q.example', 'sec-fetch-site': 'same-origin' }],
    ['an address typed by hand', 409, { 'sec-fetch-site': 'none' }],
    ['a stranger', 403, { origin: stranger }],
    ['a stranger who says so', 403, { origin: stranger, 'sec-fetch-site': 'cross-site' }],
    ['a stranger who hides', 403, { origin: 'null' }],
    ['a stranger without a name', 403, { 'sec-fetch-site': 'cross-site' }],
    [
      'another port of this machine',
      403,
      { origin: 'http://localhost:8', host: 'localhost:9', 'sec-fetch-site': 'same-site' },
    ],
    ['a stranger whose name points here', 403, { origin: 'http://evil.example:9', host: 'evil.example:9' }],
  ])('who may change the cluster: %s', async (_, status, headers) => {
    const answer = await send({ method: 'POST', path: '/api/v1/cluster/leader', headers });
    expect(answer.status).toBe(status);
    const removal = await send({ method: 'DELETE', path: '//api/v1/cluster/members/n9', headers });
    expect(removal.status).toBe(status);
    if (status === 403)
      expect(answer.body.toString()).toContain('tried to change this cluster, which does not allow it. If you trust');
  });
});

describe('operations', () => {
  test('what an operator is told of disk, queues and lead', async () => {
    const { body } = smallExport(new SeededRandom(77), { spans: 1 });
    await fetch(`${url}/v1/traces`, { method: 'POST', headers: { 'content-type': 'application/x-protobuf' }, body });
    const cluster = (await (await fetch(`${url}/api/v1/cluster`)).json()) as Record<string, unknown>;
    expect(cluster).toMatchObject({
      disk: { level: 'ample', freeBytes: expect.any(Number), totalBytes: expect.any(Number) },
      logWrites: { syncP50Ms: expect.any(Number), queueP50Ms: expect.any(Number) },
      queues: { exports: 0, blocks: 0, logBytes: 0 },
      eventLoopDelayP99Ms: expect.any(Number),
      lastHandOver: null,
    });
    const metrics = await (await fetch(`${url}/metrics`)).text();
    const valueOf = (series: string): number => Number(metrics.match(new RegExp(`^quorate_${series} (.+)$`, 'm'))?.[1]);
    for (const series of ['disk_free_bytes', 'disk_total_bytes', 'disk_low_mark_bytes', 'log_writes_total'])
      expect(valueOf(series), series).toBeGreaterThan(0);
    for (const series of ['disk_space_level', 'exports_queued', 'log_staged_bytes'])
      expect(valueOf(series), series).toBeGreaterThanOrEqual(0);
    expect(metrics).toMatch(/^quorate_member_match_index\{member="n1"\} [1-9]/m);
    expect(metrics).toMatch(/^quorate_last_hand_over_timestamp_seconds\{why="slow disk"\} 0$/m);
  });

  test('cluster, health and metrics', async () => {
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
