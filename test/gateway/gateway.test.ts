/** A real gateway in front of a real node. Clients receive the same responses as from the node itself. */
import { once } from 'node:events';
import { createServer, get } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { silentLogger } from '../../src/common/logger.ts';
import { TestNode } from '../api/test-node.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { fetchMetric } from '../support/metrics.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TestGateway } from './test-gateway.ts';

const random = new SeededRandom(24);
const span = { traceId: '5b8efff798038103d269b633813fc60c', spanId: 'eee19b7ec3c1b174', name: 'a' };

let node: TestNode;
let gateway: TestGateway;
const errors: string[] = [];
beforeAll(async () => {
  node = await TestNode.start();
  const logger = { ...silentLogger, error: (_fields: object, message: string) => void errors.push(message) };
  gateway = await TestGateway.start({ members: [node.url] }, logger);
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

test('stores an HTTP export on the node, and serves the trace through the gateway', async () => {
  const response = await send(gateway.url, [span]);
  expect([response.status, response.headers.get('quorate-mode'), await response.json()]).toEqual([200, 'cp', {}]);
  for (const { url } of [node, gateway]) expect((await fetch(`${url}/api/v1/traces/${span.traceId}`)).status).toBe(200);
});

test('stores a gRPC export on the node', async () => {
  const client = new GrpcClient(gateway.grpcAddress);
  const { body, traceId } = createSmallExport(random, { spans: 3 });
  expect(await client.export(body)).toMatchObject({ code: 0, message: '' });
  client.close();
  expect((await fetch(`${node.url}/api/v1/traces/${traceId}`)).status).toBe(200);
});

test.each([
  ['one invalid span', [span, { ...span, traceId: '00' }]],
  ['no valid span', [{ ...span, spanId: '' }]],
])("returns the node's response to an export with %s", async (_, spans) => {
  const [direct, proxied] = await Promise.all([node, gateway].map(async ({ url }) => (await send(url, spans)).json()));
  expect(direct).toHaveProperty('partialSuccess');
  expect(proxied).toEqual(direct);
});

test.each([
  '/api/v1/cluster',
  '/api/v1/services',
  '/api/v1/traces?q=name:a',
  '/jaeger/api/services',
  '/tempo/api/echo',
])('proxies GET %s', async (path) => {
  const responses = await Promise.all([node, gateway].map(({ url }) => fetch(url + path)));
  const [direct, proxied] = responses.map(({ status, headers }) => [status, headers.get('content-type')]);
  expect(proxied).toEqual(direct);
  expect(responses[0]?.status).toBe(200);
});

test('proxies events over WebSocket and server-sent events', async () => {
  const socket = new WebSocket(`${gateway.url.replace('http', 'ws')}/api/v1/events`);
  await once(socket, 'open');
  const stream = await fetch(`${gateway.url}/api/v1/events`, { headers: { accept: 'text/event-stream' } });
  const [[message]] = await Promise.all([once(socket, 'message'), send(gateway.url, [span])]);
  const event = JSON.parse(String((message as MessageEvent).data)) as { readonly id: string };
  socket.close();
  let received = '';
  for await (const chunk of stream.body ?? []) {
    received += Buffer.from(chunk).toString();
    if (received.includes(event.id) && received.endsWith('\n\n')) break;
  }
  const streamedEvents = [...received.matchAll(/^data: (.+)$/gm)].map(([, json = '']): unknown => JSON.parse(json));
  expect(JSON.stringify(event)).toContain(span.traceId);
  expect(streamedEvents).toContainEqual(event);
});

test('logs no error when a client disconnects before the response', async () => {
  const inFlight = (): Promise<number> =>
    fetchMetric(gateway.url, `quorate_gateway_requests_in_flight{member="${node.url}"}`);
  const before = await inFlight();
  const socket = connect(Number(new URL(gateway.url).port), '127.0.0.1');
  socket.write('GET /api/v1/events?timeout=30s HTTP/1.1\r\nhost: localhost\r\n\r\n');
  await eventually('the request to start', async () => (await inFlight()) > before);
  socket.resetAndDestroy();
  await eventually('the request to finish', async () => (await inFlight()) <= before);
  expect(errors).toEqual([]);
});

test('proxies /mcp', async () => {
  const query = async ({ url }: { readonly url: string }): Promise<unknown[]> => {
    const response = await fetch(`${url}/mcp`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', accept: 'application/json, text/event-stream' },
      body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/list', params: {} }),
    });
    return [response.status, await response.text()];
  };
  const direct = await query(node);
  expect(direct).toEqual([200, expect.stringContaining('inputSchema')]);
  expect(await query(gateway)).toEqual(direct);
});

test("returns the node's error for an invalid WebSocket query", async () => {
  const query = ({ url }: { readonly url: string }): Promise<string> =>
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
        (response) => void text(response).then((body) => resolve(`${response.statusCode} ${body}`), reject),
      ).on('error', reject);
    });
  const direct = await query(node);
  expect(direct).toMatch(/^400 /);
  expect(await query(gateway)).toBe(direct);
});

test('treats an incomplete WebSocket upgrade as an ordinary request', async () => {
  const query = ({ url }: { readonly url: string }, headers = {}): Promise<unknown> =>
    new Promise((resolve, reject) => {
      get(`${url}/api/v1/events?after=0`, { headers }, (response) => {
        response.destroy();
        resolve({ status: response.statusCode, type: response.headers['content-type'] });
      }).on('error', reject);
    });
  for (const target of [node, gateway]) {
    const baseline = await query(target);
    expect(baseline).toEqual({ status: 200, type: 'application/cloudevents-batch+json; charset=utf-8' });
    expect(await query(target, { upgrade: 'websocket' })).toEqual(baseline);
  }
});

test("returns the node's warning for a JSON export without spans", async () => {
  const query = async ({ url }: { readonly url: string }): Promise<unknown> => {
    const headers = { 'content-type': 'application/json' };
    return (await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: '{"resourceLogs":[{}]}' })).json();
  };
  const direct = await query(node);
  expect(direct).toMatchObject({ partialSuccess: { errorMessage: expect.stringContaining('contained no spans') } });
  expect(await query(gateway)).toEqual(direct);
});

describe('metrics and logs', () => {
  const received: string[] = [];
  const backend = createServer((request, response) => {
    void text(request).then((body) => {
      received.push(`${request.method} ${request.url} ${request.headers['content-type']} ${body}`);
      if (request.url === '/otlp/v1/logs') response.writeHead(503, { 'retry-after': '7' });
      response.end('answer');
    });
  });
  let signalGateway: TestGateway;
  beforeAll(async () => {
    backend.listen(0, '127.0.0.1');
    await once(backend, 'listening');
    const url = `http://127.0.0.1:${(backend.address() as AddressInfo).port}`;
    signalGateway = await TestGateway.start({
      members: [node.url],
      signalForwarding: { metrics: url, logs: `${url}/otlp` },
    });
  });
  afterAll(async () => {
    await signalGateway.stop();
    backend.close();
  });
  const exportTo = (url: string, signal: string): Promise<Response> =>
    fetch(`${url}/v1/${signal}`, {
      method: 'POST',
      headers: { 'content-type': 'application/x-protobuf' },
      body: signal,
    });

  test('are forwarded to their own endpoints, whose responses are returned', async () => {
    expect(await (await exportTo(signalGateway.url, 'metrics')).text()).toBe('answer');
    const rejected = await exportTo(signalGateway.url, 'logs');
    expect([rejected.status, rejected.headers.get('retry-after')]).toEqual([503, '7']);
    expect(received.splice(0)).toEqual([
      'POST /v1/metrics application/x-protobuf metrics',
      'POST /otlp/v1/logs application/x-protobuf logs',
    ]);
  });

  test('are also forwarded when they arrive over gRPC', async () => {
    const client = new GrpcClient(signalGateway.grpcAddress);
    const path = (signal: string, service: string): string =>
      `/opentelemetry.proto.collector.${signal}.v1.${service}/Export`;
    const result = await client.call(path('metrics', 'MetricsService'), Buffer.from('metrics'));
    expect([result.code, String(result.body)]).toEqual([0, 'answer']);
    expect(await client.call(path('logs', 'LogsService'), Buffer.from('logs'))).toMatchObject({ code: 14 });
    client.close();
    expect(received.splice(0)).toEqual([
      'POST /v1/metrics application/x-protobuf metrics',
      'POST /otlp/v1/logs application/x-protobuf logs',
    ]);
  });

  describe('backend responses', () => {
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
    let lokiGateway: TestGateway;
    beforeAll(async () => {
      loki.listen(0, '127.0.0.1');
      await once(loki, 'listening');
      const url = `http://127.0.0.1:${(loki.address() as AddressInfo).port}`;
      const headers = { metrics: {}, logs: { 'x-scope-orgid': 'shop' } };
      const unreachableUrl = 'http://127.0.0.1:1';
      lokiGateway = await TestGateway.start({
        members: [node.url],
        signalForwarding: { metrics: unreachableUrl, logs: url, headers },
      });
    });
    afterAll(async () => {
      await lokiGateway.stop();
      loki.close();
    });

    test('an unreachable backend yields a retryable OTLP error', async () => {
      const response = await exportTo(lokiGateway.url, 'metrics');
      const headerValues = ['content-type', 'retry-after'].map((name) => response.headers.get(name));
      expect([response.status, ...headerValues]).toEqual([503, 'application/x-protobuf', null]);
      expect(await response.text()).toContain('check --metrics-to');
    });

    // The backend's status, and the HTTP and gRPC statuses that exporters receive. Exporters retry on 503 and 14.
    test.each([
      [200, 200, 0],
      [202, 200, 0],
      // Loki responds with 204.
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
    ])('status %i becomes %i over HTTP and %i over gRPC', async (backendStatus, http, grpc) => {
      status = backendStatus;
      type = 'text/plain';
      const response = await fetch(`${lokiGateway.url}/v1/logs`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: '{}',
        redirect: 'manual',
      });
      expect([response.status, await response.text()]).toEqual([http, http === 200 ? '{}' : 'a sentence']);
      const client = new GrpcClient(lokiGateway.grpcAddress);
      const path = '/opentelemetry.proto.collector.logs.v1.LogsService/Export';
      const grpcResult = await client.call(path, Buffer.from('logs'));
      client.close();
      expect(grpcResult).toMatchObject({ code: grpc, message: grpc === 0 ? '' : 'a sentence', body: Buffer.alloc(0) });
      expect(seen.splice(0)).toEqual(['shop', 'shop']);
    });
  });

  test('are rejected by a gateway that has no endpoint for them', async () => {
    const response = await exportTo(gateway.url, 'metrics');
    expect([response.status, await response.text()]).toEqual([
      404,
      expect.stringContaining('OTEL_METRICS_EXPORTER=none'),
    ]);
  });
});

test('each client of a batch receives its own response, and every stored span is returned once', async () => {
  // The gateway is unaware of this limit, so it batches exports that the node partially rejects.
  const strict = await TestNode.start({ attributesMax: 1 });
  const strictGateway = await TestGateway.start({ members: [strict.url] });
  const runClient = async (clientIndex: number): Promise<void> => {
    const client = new QuorateClient({ id: `client ${clientIndex}`, url: strictGateway.url });
    for (let sent = 0; sent < 6; sent += 1) {
      const hasIdAttribute = clientIndex === 0 && sent >= 4;
      const { body, traceId, spanIds } = createSmallExport(random, { spans: 2, hasIdAttribute });
      const { outcome, detail } = await client.export(body);
      expect([outcome, detail]).toEqual(
        hasIdAttribute ? ['unknown', expect.stringContaining('attributes')] : ['ok', '200 '],
      );
      expect((await client.fetchSpanIds(traceId)).toSorted()).toEqual(hasIdAttribute ? [] : spanIds.toSorted());
    }
    client.close();
  };
  await Promise.all(Array.from({ length: 8 }, (_, clientIndex) => runClient(clientIndex)));
  await strictGateway.stop();
  await strict.stop();
});

test('rejects requests from another gateway that lists it as a member', async () => {
  const response = await fetch(`${gateway.url}/api/v1/cluster`, { headers: { 'quorate-gateway': '1' } });
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('--members')]);
});
