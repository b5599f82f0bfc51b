/** A real gateway in front of a real node: clients get what the node would have answered. */
import { once } from 'node:events';
import { createServer, get } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { silentLogger } from '../../src/common/logger.ts';
import { OneNode } from '../api/one-node.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { metric } from '../support/metrics.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { OneGateway } from './one-gateway.ts';

const random = new SeededRandom(24);
const span = { traceId: '5b8efff798038103d269b633813fc60c', spanId: 'eee19b7ec3c1b174', name: 'a' };

let node: OneNode;
let gateway: OneGateway;
const errors: string[] = [];
beforeAll(async () => {
  node = await OneNode.start();
  const logger = { ...silentLogger, error: (_fields: object, message: string) => void errors.push(message) };
  gateway = await OneGateway.start({ members: [node.url] }, logger);
});
afterAll(async () => {
  await gateway.stop();
  await node.stop();
});

const send = (url: string, spans: readonly object[]): Promise<Response> =>
  fetch(`${url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] }),
  });

test('an export over HTTP is on the node, and the gateway shows it', async () => {
  const answer = await send(gateway.url, [span]);
  expect([answer.status, answer.headers.get('quorate-mode'), await answer.json()]).toEqual([200, 'cp', {}]);
  for (const { url } of [node, gateway]) expect((await fetch(`${url}/api/v1/traces/${span.traceId}`)).status).toBe(200);
});

test('an export over gRPC', async () => {
  const client = new GrpcClient(gateway.grpcAddress);
  const { body, traceId } = smallExport(random, { spans: 3 });
  expect(await client.export(body)).toMatchObject({ code: 0, message: '' });
  client.close();
  expect((await fetch(`${node.url}/api/v1/traces/${traceId}`)).status).toBe(200);
});

test.each([
  ['one bad span', [span, { ...span, traceId: '00' }]],
  ['no good span', [{ ...span, spanId: '' }]],
])('%s: the answer of the node', async (_, spans) => {
  const [own, passed] = await Promise.all([node, gateway].map(async ({ url }) => (await send(url, spans)).json()));
  expect(own).toHaveProperty('partialSuccess');
  expect(passed).toEqual(own);
});

test.each([
  '/api/v1/cluster',
  '/api/v1/services',
  '/api/v1/traces?q=name:a',
  '/jaeger/api/services',
  '/tempo/api/echo',
])('GET %s is passed on', async (path) => {
  const answers = await Promise.all([node, gateway].map(({ url }) => fetch(url + path)));
  const [own, passed] = answers.map(({ status, headers }) => [status, headers.get('content-type')]);
  expect(passed).toEqual(own);
  expect(answers[0]?.status).toBe(200);
});

test('events come through a WebSocket and as a stream', async () => {
  const socket = new WebSocket(`${gateway.url.replace('http', 'ws')}/api/v1/events`);
  await once(socket, 'open');
  const stream = await fetch(`${gateway.url}/api/v1/events`, { headers: { accept: 'text/event-stream' } });
  const [[message]] = await Promise.all([once(socket, 'message'), send(gateway.url, [span])]);
  const event = JSON.parse(String((message as MessageEvent).data)) as { readonly id: string };
  for await (const line of stream.body ?? []) if (Buffer.from(line).includes(event.id)) break;
  socket.close();
});

test('a client that leaves before the answer is no fault of the gateway', async () => {
  const inFlight = (): Promise<number> =>
    metric(gateway.url, `quorate_gateway_requests_in_flight{member="${node.url}"}`);
  const before = await inFlight();
  const socket = connect(Number(new URL(gateway.url).port), '127.0.0.1');
  socket.write('GET /api/v1/events?timeout=30s HTTP/1.1\r\nhost: gateway\r\n\r\n');
  await eventually('the question', async () => (await inFlight()) > before);
  socket.resetAndDestroy();
  await eventually('its end', async () => (await inFlight()) <= before);
  expect(errors).toEqual([]);
});

test('agents ask through /mcp', async () => {
  const ask = async ({ url }: { readonly url: string }): Promise<unknown[]> => {
    const answer = await fetch(`${url}/mcp`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', accept: 'application/json, text/event-stream' },
      body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/list', params: {} }),
    });
    return [answer.status, await answer.text()];
  };
  const own = await ask(node);
  expect(own).toEqual([200, expect.stringContaining('inputSchema')]);
  expect(await ask(gateway)).toEqual(own);
});

test('a wrong query for a WebSocket gets the answer of the node', async () => {
  const ask = ({ url }: { readonly url: string }): Promise<string> =>
    new Promise((resolve, reject) => {
      const headers = {
        connection: 'upgrade',
        upgrade: 'websocket',
        'sec-websocket-version': '13',
        'sec-websocket-key': 'A'.repeat(22) + '==',
      };
      get(
        `${url}/api/v1/tail?q=((`,
        { headers },
        (answer) => void text(answer).then((body) => resolve(`${answer.statusCode} ${body}`), reject),
      ).on('error', reject);
    });
  const own = await ask(node);
  expect(own).toMatch(/^400 /);
  expect(await ask(gateway)).toBe(own);
});

test('a request that names WebSockets, but cannot become one, is answered as any other', async () => {
  const ask = ({ url }: { readonly url: string }, headers = {}): Promise<unknown> =>
    new Promise((resolve, reject) => {
      get(`${url}/api/v1/events?after=0`, { headers }, (answer) => {
        answer.destroy();
        resolve({ status: answer.statusCode, type: answer.headers['content-type'] });
      }).on('error', reject);
    });
  for (const one of [node, gateway]) {
    const usual = await ask(one);
    expect(usual).toEqual({ status: 200, type: 'application/cloudevents-batch+json; charset=utf-8' });
    expect(await ask(one, { upgrade: 'websocket' })).toEqual(usual);
  }
});

test('JSON without spans is told so', async () => {
  const ask = async ({ url }: { readonly url: string }): Promise<unknown> => {
    const headers = { 'content-type': 'application/json' };
    return (await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: '{"resourceLogs":[{}]}' })).json();
  };
  const own = await ask(node);
  expect(own).toMatchObject({ partialSuccess: { errorMessage: expect.stringContaining('held no spans') } });
  expect(await ask(gateway)).toEqual(own);
});

describe('metrics and logs', () => {
  const taken: string[] = [];
  const other = createServer((request, response) => {
    void text(request).then((body) => {
      taken.push(`${request.method} ${request.url} ${request.headers['content-type']} ${body}`);
      if (request.url === '/otlp/v1/logs') response.writeHead(503, { 'retry-after': '7' });
      response.end('answer');
    });
  });
  let signals: OneGateway;
  beforeAll(async () => {
    other.listen(0, '127.0.0.1');
    await once(other, 'listening');
    const url = `http://127.0.0.1:${(other.address() as AddressInfo).port}`;
    signals = await OneGateway.start({ members: [node.url], signals: { metrics: url, logs: `${url}/otlp` } });
  });
  afterAll(async () => {
    await signals.stop();
    other.close();
  });
  const exportTo = (url: string, signal: string): Promise<Response> =>
    fetch(`${url}/v1/${signal}`, {
      method: 'POST',
      headers: { 'content-type': 'application/x-protobuf' },
      body: signal,
    });

  test('go to endpoints of their own, with their answers', async () => {
    expect(await (await exportTo(signals.url, 'metrics')).text()).toBe('answer');
    const refused = await exportTo(signals.url, 'logs');
    expect([refused.status, refused.headers.get('retry-after')]).toEqual([503, '7']);
    expect(taken.splice(0)).toEqual([
      'POST /v1/metrics application/x-protobuf metrics',
      'POST /otlp/v1/logs application/x-protobuf logs',
    ]);
  });

  test('over gRPC, too', async () => {
    const client = new GrpcClient(signals.grpcAddress);
    const path = (signal: string, service: string): string =>
      `/opentelemetry.proto.collector.${signal}.v1.${service}/Export`;
    const answer = await client.call(path('metrics', 'MetricsService'), Buffer.from('metrics'));
    expect([answer.code, String(answer.body)]).toEqual([0, 'answer']);
    expect(await client.call(path('logs', 'LogsService'), Buffer.from('logs'))).toMatchObject({ code: 14 });
    client.close();
    expect(taken.splice(0)).toEqual([
      'POST /v1/metrics application/x-protobuf metrics',
      'POST /otlp/v1/logs application/x-protobuf logs',
    ]);
  });

  describe('the answers of other products', () => {
    let status = 200;
    let type = 'text/plain';
    const seen: unknown[] = [];
    const loki = createServer((request, response) => {
      seen.push(request.headers['x-scope-orgid']);
      request.resume().once('end', () => {
        response.writeHead(status, { 'content-type': type });
        response.end(status === 204 ? undefined : 'a sentence');
      });
    });
    let passing: OneGateway;
    beforeAll(async () => {
      loki.listen(0, '127.0.0.1');
      await once(loki, 'listening');
      const url = `http://127.0.0.1:${(loki.address() as AddressInfo).port}`;
      const headers = { metrics: {}, logs: { 'x-scope-orgid': 'shop' } };
      const nobody = 'http://127.0.0.1:1';
      passing = await OneGateway.start({ members: [node.url], signals: { metrics: nobody, logs: url, headers } });
    });
    afterAll(async () => {
      await passing.stop();
      loki.close();
    });

    test('no answer at all is one that exporters understand', async () => {
      const answer = await exportTo(passing.url, 'metrics');
      const head = ['content-type', 'retry-after'].map((name) => answer.headers.get(name));
      expect([answer.status, ...head]).toEqual([503, 'application/x-protobuf', null]);
      expect(await answer.text()).toContain('check --metrics-to');
    });

    // The HTTP and gRPC status that exporters get. They repeat 503 and 14.
    test.each([
      [200, 200, 0],
      [202, 200, 0],
      // Loki.
      [204, 200, 0],
      [301, 301, 3],
      [400, 400, 3],
      [401, 401, 16],
      [404, 404, 3],
      [408, 503, 14],
      [422, 422, 3],
      [429, 503, 14],
      [500, 500, 13],
      [501, 501, 13],
      [502, 502, 14],
      [503, 503, 14],
    ])('%i is %i over HTTP, and %i over gRPC', async (given, http, grpc) => {
      status = given;
      type = 'text/plain';
      const answer = await fetch(`${passing.url}/v1/logs`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: '{}',
        redirect: 'manual',
      });
      expect([answer.status, await answer.text()]).toEqual([http, http === 200 ? '{}' : 'a sentence']);
      const client = new GrpcClient(passing.grpcAddress);
      const path = '/opentelemetry.proto.collector.logs.v1.LogsService/Export';
      const called = await client.call(path, Buffer.from('logs'));
      client.close();
      expect(called).toMatchObject({ code: grpc, message: grpc === 0 ? '' : 'a sentence', body: Buffer.alloc(0) });
      expect(seen.splice(0)).toEqual(['shop', 'shop']);
    });
  });

  test('are refused by a gateway that does not know where to', async () => {
    const answer = await exportTo(gateway.url, 'metrics');
    expect([answer.status, await answer.text()]).toEqual([404, expect.stringContaining('OTEL_METRICS_EXPORTER=none')]);
  });
});

test('small exports that come together: each client gets its own answer, and every stored span is shown once', async () => {
  // The gateway does not know this limit, so it joins exports that the node will not take whole.
  const strict = await OneNode.start({ attributesMax: 1 });
  const strictGateway = await OneGateway.start({ members: [strict.url] });
  const sendSome = async (name: number): Promise<void> => {
    const client = new QuorateClient({ id: `client ${name}`, url: strictGateway.url });
    for (let sent = 0; sent < 6; sent += 1) {
      const hasNames = name === 0 && sent >= 4;
      const { body, traceId, spanIds } = smallExport(random, { spans: 2, hasNames });
      const { outcome, why } = await client.export(body);
      expect([outcome, why]).toEqual(hasNames ? ['unknown', expect.stringContaining('attributes')] : ['ok', '200 ']);
      expect((await client.spanIds(traceId)).toSorted()).toEqual(hasNames ? [] : spanIds.toSorted());
    }
    client.close();
  };
  await Promise.all(Array.from({ length: 8 }, (_, name) => sendSome(name)));
  await strictGateway.stop();
  await strict.stop();
});

test('a gateway refuses another one, which names it as a member', async () => {
  const answer = await fetch(`${gateway.url}/api/v1/cluster`, { headers: { 'quorate-gateway': '1' } });
  expect([answer.status, await answer.text()]).toEqual([400, expect.stringContaining('--members')]);
});
