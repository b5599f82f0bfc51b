/** Exports of log records through a gateway: which destinations receive them, and which response the client gets. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { readGatewayConfig } from '../../src/config/gateway-flags.ts';
import { limits } from '../../src/common/limits.ts';
import { decodeJsonExport } from '../../src/otlp/json/json-decode.ts';
import type { LogPolicy } from '../../src/common/log-policy.ts';
import { decodeExportResponse, encodeExportResponse } from '../../src/otlp/responses.ts';
import { TestNode } from '../api/test-node.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { buildLogsExport, type JsonLogRecord, postLogs, sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, sendSpans, toNs } from '../support/json-spans.ts';
import { fetchMetric } from '../support/metrics.ts';
import { eventually } from '../support/quorate-client.ts';
import { ProxiedCell, ProxiedCells } from './proxied-cells.ts';
import { TestGateway } from './test-gateway.ts';

const grpcPath = '/opentelemetry.proto.collector.logs.v1.LogsService/Export';
const timeNs = toNs(Date.now());
const createEvent = (trace: string): JsonLogRecord => ({ trace, span: 's', timeNs, eventName: 'paid', body: 'event' });
/** An event, an ordinary record of the same span, and a record without a trace. */
const createMixedRecords = (trace: string): JsonLogRecord[] => [
  createEvent(trace),
  { trace, span: 's', timeNs, body: 'ordinary' },
  { timeNs, body: 'untraced' },
];
const encodeLogs = (records: readonly JsonLogRecord[]): Buffer =>
  Buffer.from(decodeJsonExport(Buffer.from(JSON.stringify(buildLogsExport(records))), limits, 'logs').request);
const listBodies = (text: string): string[] => ['event', 'ordinary', 'untraced'].filter((body) => text.includes(body));
async function fetchBodies(url: string, trace: string): Promise<string[]> {
  const response = await fetch(`${url}/api/v1/traces/${deriveTraceId(trace)}/logs`);
  expect(response.status).toBe(200);
  return listBodies((await response.text()).replaceAll('eventName', ''));
}

const postProtobuf = (url: string, body: Uint8Array): Promise<Response> =>
  fetch(`${url}/v1/logs`, {
    method: 'POST',
    headers: { 'content-type': 'application/x-protobuf' },
    body: new Uint8Array(body),
  });

async function callGrpc({ grpcAddress }: TestGateway, records: readonly JsonLogRecord[]) {
  const client = new GrpcClient(grpcAddress);
  return client.call(grpcPath, encodeLogs(records)).finally(() => client.close());
}

/** Each function exports the records, and returns the number that were rejected. */
const protocols: Readonly<Record<string, (gateway: TestGateway, records: JsonLogRecord[]) => Promise<number>>> = {
  JSON: async ({ url }, records) => Number((await sendLogs(url, records)).partialSuccess?.rejectedLogRecords ?? 0),
  protobuf: async ({ url }, records) => {
    const response = await postProtobuf(url, encodeLogs(records));
    expect(response.status).toBe(200);
    return decodeExportResponse(new Uint8Array(await response.arrayBuffer())).rejectedSpans;
  },
  gRPC: async (gateway, records) => {
    const { code, body } = await callGrpc(gateway, records);
    expect(code).toBe(0);
    return decodeExportResponse(body).rejectedSpans;
  },
};

test.each([
  [{}, 'all'],
  [{ QUORATE_LOGS_TO: 'http://127.0.0.1:3100' }, 'all'],
  [{ QUORATE_LOGS_TO: 'http://127.0.0.1:3100', QUORATE_LOGS: 'events' }, 'events'],
])('with the settings %j, --logs is %s', (settings, policy) => {
  const environment = { QUORATE_MEMBERS: 'http://127.0.0.1:4318', ...settings };
  expect(readGatewayConfig({ flags: {}, environment, readFile: () => '' }).logs).toBe(policy);
});

describe('one cluster', () => {
  let node: TestNode;
  let cell: ProxiedCell;
  const backend = { url: '', status: 204, rejectedSpans: 0, bodies: [] as string[] };
  const backendServer = createServer((request, response) => {
    void buffer(request).then((body) => {
      backend.bodies.push(...listBodies(body.toString().replaceAll('eventName', '')));
      response.writeHead(backend.status, { 'content-type': 'application/x-protobuf' });
      response.end(encodeExportResponse('protobuf', { rejectedSpans: backend.rejectedSpans, message: '' }));
    });
  });
  beforeAll(async () => {
    [node, cell] = await Promise.all([TestNode.start({ logs: 'all' }), ProxiedCell.start('a', null)]);
    await once(backendServer.listen(0, '127.0.0.1'), 'listening');
    backend.url = `http://127.0.0.1:${(backendServer.address() as AddressInfo).port}`;
  });
  afterEach(() => {
    Object.assign(backend, { status: 204, rejectedSpans: 0, bodies: [] });
    cell.fault = null;
  });
  afterAll(async () => {
    backendServer.close();
    await Promise.all([node.stop(), cell.stop()]);
  });

  async function startGateway(member: string, logs: LogPolicy, { forwards = false } = {}): Promise<TestGateway> {
    const signalForwarding = { metrics: null, logs: forwards ? backend.url : null };
    const gateway = await TestGateway.start({ members: [member], logs, signalForwarding });
    onTestFinished(() => gateway.stop());
    return gateway;
  }

  test.each([
    [{ traceId: '0' }, false],
    [{ traceId: 'W47/95gDgQPSabYzgT/GDA==' }, false],
    [{ traceId: 7 }, false],
    [{ spanId: '0' }, true],
    [{ spanId: '-' }, true],
    [{ spanId: 'abcd' }, true],
    [{ spanId: 7 }, true],
    [{ timeUnixNano: 'yesterday' }, true],
    [{ observedTimeUnixNano: -1 }, true],
    [{ attributes: { key: 'value' } }, true],
    [{ body: 'ordinary' }, true],
  ])('a JSON record with %j reaches the log backend with its body (stored: %s)', async (fields, isStored) => {
    const { url } = await startGateway(node.url, 'all', { forwards: true });
    const trace = JSON.stringify(fields);
    const logRecords = [{ traceId: deriveTraceId(trace), body: { stringValue: 'ordinary' }, ...fields }];
    const body = JSON.stringify({ resourceLogs: [{ scopeLogs: [{ logRecords }] }] });
    await fetch(`${url}/v1/logs`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
    expect([backend.bodies, await fetchBodies(url, trace)]).toEqual([['ordinary'], isStored ? ['ordinary'] : []]);
  });

  test.each([
    { logs: 'all', forwards: false, stored: ['event', 'ordinary'], rejected: 1 },
    { logs: 'events', forwards: false, stored: ['event'], rejected: 2 },
    { logs: 'all', forwards: true, stored: ['event', 'ordinary'], rejected: 0 },
    { logs: 'events', forwards: true, stored: ['event'], rejected: 0 },
    { logs: 'off', forwards: true, stored: [], rejected: 0 },
  ] as const)(
    '--logs $logs stores $stored when --logs-to is $forwards',
    async ({ logs, forwards, stored, rejected }) => {
      const gateway = await startGateway(node.url, logs, { forwards });
      for (const [protocol, send] of Object.entries(protocols)) {
        const trace = `${logs} ${forwards} ${protocol}`;
        expect(await send(gateway, createMixedRecords(trace))).toBe(rejected);
        expect(await fetchBodies(gateway.url, trace)).toEqual(stored);
        expect(backend.bodies.splice(0)).toEqual(forwards ? ['event', 'ordinary', 'untraced'] : []);
      }
    },
  );

  test("the nodes' --logs setting applies to the records that the gateway passes on", async () => {
    const eventsNode = await TestNode.start({ logs: 'events' });
    onTestFinished(() => eventsNode.stop());
    const gateway = await startGateway(eventsNode.url, 'all');
    const records = createMixedRecords('node setting');
    expect(await sendLogs(gateway.url, records)).toEqual(await sendLogs(eventsNode.url, records));
    expect(await fetchBodies(gateway.url, 'node setting')).toEqual(['event']);
  });

  test.each(['all', 'events'] as const)('--logs %s rejects a malformed export', async (logs) => {
    const gateway = await startGateway(node.url, logs);
    expect((await postProtobuf(gateway.url, encodeLogs([createEvent('cut')]).subarray(0, -3))).status).toBe(400);
  });

  test('clients receive 404 or UNIMPLEMENTED if the gateway or the node runs with --logs off', async () => {
    const nodeWithoutLogs = await TestNode.start({ logs: 'off' });
    onTestFinished(() => nodeWithoutLogs.stop());
    const largeExport = Array.from({ length: 200 }, () => ({ ...createEvent('off'), body: 'x'.repeat(10_000) }));
    for (const [{ url }, logs] of [
      [node, 'off'],
      [nodeWithoutLogs, 'all'],
      [nodeWithoutLogs, 'events'],
    ] as const) {
      const gateway = await startGateway(url, logs);
      for (const records of [[createEvent('off')], [{ body: 'untraced' }], largeExport]) {
        const response = await postLogs(gateway.url, records);
        expect([response.status, await response.text()]).toEqual([404, expect.stringContaining('--logs off')]);
      }
      expect(await callGrpc(gateway, [createEvent('off')])).toMatchObject({ code: 12 });
      expect(await (await fetch(`${gateway.url}/metrics`)).text()).toMatch(/^quorate_gateway_member_answers\{.*\} 1$/m);
    }
  });

  test('if the nodes run with --logs off, the log backend alone acknowledges an export', async () => {
    const nodeWithoutLogs = await TestNode.start({ logs: 'off' });
    onTestFinished(() => nodeWithoutLogs.stop());
    const gateway = await startGateway(nodeWithoutLogs.url, 'all', { forwards: true });
    const { status, headers } = await postLogs(gateway.url, [createEvent('backend only')]);
    expect([status, headers.get('quorate-mode'), backend.bodies]).toEqual([200, null, ['event']]);
    expect(await callGrpc(gateway, [createEvent('backend only')])).toMatchObject({ code: 0 });
  });

  test.each([
    ['off', 200],
    ['events', 503],
  ] as const)('while the cluster is down, --logs %s forwards every record and returns %i', async (logs, status) => {
    const gateway = await startGateway(cell.proxyUrl, logs, { forwards: true });
    cell.fault = () => 'drop';
    expect((await postLogs(gateway.url, createMixedRecords('down'))).status).toBe(status);
    expect(backend.bodies).toEqual(['event', 'ordinary', 'untraced']);
  });

  test("with both destinations, the client receives the backend's errors and rejections", async () => {
    const gateway = await startGateway(node.url, 'events', { forwards: true });
    backend.status = 429;
    expect((await postLogs(gateway.url, [createEvent('both')])).status).toBe(503);
    Object.assign(backend, { status: 200, rejectedSpans: 1 });
    expect(await sendLogs(gateway.url, createMixedRecords('both'))).toEqual({
      partialSuccess: { rejectedLogRecords: '1' },
    });
  });
});

describe('cells that are routed by trace ID', () => {
  let setup: ProxiedCells<'a' | 'b'>;
  let gateway: TestGateway;
  beforeAll(async () => {
    setup = await ProxiedCells.start({ a: { keep: [{ service: 'payment', days: 400 }] }, b: null });
    gateway = await setup.startGateway({ a: 'write', b: 'write' });
    await eventually('routing', async () => (await fetchMetric(gateway.url, 'quorate_gateway_trace_routing')) === 1);
  });
  afterEach(() => setup.clearFaults());
  afterAll(() => setup.stop());
  const createTraces = (prefix: string): string[] => Array.from({ length: 12 }, (_, index) => `${prefix} ${index}`);

  test('store each record in the cell of its span, and count the rejections of all cells', async () => {
    const traces = createTraces('routed');
    await sendSpans(
      gateway.url,
      traces.map((trace) => ({ trace, id: 's', startNs: timeNs, endNs: timeNs })),
    );
    const { partialSuccess } = await sendLogs(gateway.url, traces.flatMap(createMixedRecords));
    expect(partialSuccess?.rejectedLogRecords).toBe(String(traces.length));
    const owners = new Set<string>();
    for (const trace of traces)
      for (const cell of Object.values(setup.cells)) {
        const hasSpan = await cell.hasTrace(deriveTraceId(trace));
        if (hasSpan) owners.add(cell.name);
        expect(await fetchBodies(cell.node.url, trace)).toEqual(hasSpan ? ['event', 'ordinary'] : []);
      }
    expect(owners.size).toBe(2);
  });

  test('fail over to another cell, which receives only requests to /v1/logs', async () => {
    const paths = new Set<string | undefined>();
    setup.cells.a.fault = () => 'drop';
    setup.cells.b.fault = ({ url }) => {
      paths.add(url);
      return null;
    };
    const traces = createTraces('failover');
    expect(await sendLogs(gateway.url, traces.map(createEvent))).toEqual({});
    for (const trace of traces) expect(await fetchBodies(setup.cells.b.node.url, trace)).toEqual(['event']);
    expect([...paths]).toEqual(['/v1/logs']);
  });
});
