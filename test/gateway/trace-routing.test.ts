/**
 * Even with `--routing load`, a gateway routes by trace ID if its cells' retention rules require it, and does so for
 * every ingest protocol.
 */
import { gzipSync } from 'node:zlib';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest';
import { GrpcClient } from '../support/grpc-client.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { fetchMetric } from '../support/metrics.ts';
import { bytesField, messageField } from '../support/protobuf-writer.ts';
import { eventually } from '../support/quorate-client.ts';
import { createCell, FakeMember } from './fake-members.ts';
import type { TestGateway } from './test-gateway.ts';
import { requestJson, createExport, createTraceId, ProxiedCells } from './proxied-cells.ts';

const byService = [
  { service: 'payment', days: 400 },
  { service: '*', days: 30 },
];
const uniform = [{ service: '*', days: 30 }];
let setup: ProxiedCells<'a' | 'b' | 'c'>;
let gateway: TestGateway;

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: { keep: byService }, b: { keep: uniform }, c: null });
  gateway = await setup.startGateway({ a: 'write', b: 'write', c: 'read' }, 'load');
});
afterEach(() => setup.clearFaults());
afterAll(() => setup.stop());

const createSpanId = (): string => createTraceId().slice(16);

function encodeProtobuf(traceIds: readonly string[]): Buffer {
  const spans = traceIds.map((id) =>
    messageField(2, [bytesField(1, Buffer.from(id, 'hex')), bytesField(2, Buffer.from(createSpanId(), 'hex'))]),
  );
  return messageField(1, [messageField(2, spans)]);
}

async function post(path: string, headers: Readonly<Record<string, string>>, body: Buffer | string): Promise<boolean> {
  return (await fetch(gateway.url + path, { method: 'POST', headers, body: new Uint8Array(Buffer.from(body)) })).ok;
}

const json = { 'content-type': 'application/json' };
const protobuf = { 'content-type': 'application/x-protobuf' };
const protocols: Readonly<Record<string, (traceIds: readonly string[]) => Promise<boolean>>> = {
  'OTLP/HTTP with JSON': (ids) => post('/v1/traces', json, JSON.stringify(createExport(ids))),
  'OTLP/HTTP with protobuf': (ids) => post('/v1/traces', protobuf, encodeProtobuf(ids)),
  'OTLP/HTTP with gzip': (ids) =>
    post('/v1/traces', { ...protobuf, 'content-encoding': 'gzip' }, gzipSync(encodeProtobuf(ids))),
  'OTLP/gRPC': async (ids) => {
    const client = new GrpcClient(gateway.grpcAddress);
    const { code } = await client.export(encodeProtobuf(ids));
    client.close();
    return code === 0;
  },
  Zipkin: (ids) =>
    post(
      '/zipkin/api/v2/spans',
      json,
      JSON.stringify(ids.map((traceId) => ({ traceId, id: createSpanId(), timestamp: Date.now() * 1_000 }))),
    ),
};

/** Returns the concatenated names of the cells that store each trace. */
const locate = (traceIds: readonly string[]): Promise<string[]> =>
  Promise.all(
    traceIds.map(async (id) => {
      const names = await Promise.all(
        Object.values(setup.cells).map(async (cell) => ((await cell.hasTrace(id)) ? cell.name : '')),
      );
      return names.join('');
    }),
  );

test('each trace stays in one writable cell, whichever protocol and gateway its spans use', async () => {
  const traceIds = Array.from({ length: 24 }, createTraceId);
  for (const [name, send] of Object.entries(protocols)) {
    expect(await send(traceIds), name).toBe(true);
    expect(new Set(await locate(traceIds)), name).toEqual(new Set(['a', 'b']));
  }
  const otherGateway = await setup.startGateway({ b: 'write', a: 'write' });
  expect((await requestJson(otherGateway.url, 'POST', '/v1/traces', createExport(traceIds))).status).toBe(200);
  expect(new Set(await locate(traceIds))).toEqual(new Set(['a', 'b']));
  const lookup = await requestJson(gateway.url, 'GET', `/api/v1/traces/${traceIds[0]}`);
  expect(JSON.stringify(lookup.body).match(/"spanId"/g)).toHaveLength(Object.keys(protocols).length + 1);
  expect(await fetchMetric(gateway.url, 'quorate_gateway_trace_routing')).toBe(1);
});

test('the spans of a cell that is down fail over, and the metric counts them', async () => {
  const traceIds = Array.from({ length: 24 }, createTraceId);
  setup.cells.b.fault = () => 'drop';
  expect((await requestJson(gateway.url, 'POST', '/v1/traces', createExport(traceIds))).status).toBe(200);
  expect(new Set(await locate(traceIds))).toEqual(new Set(['a']));
  setup.cells.b.fault = null;
  await requestJson(gateway.url, 'POST', '/v1/traces', createExport(traceIds));
  const split = (await locate(traceIds)).filter((cells) => cells === 'ab');
  expect(split).not.toEqual([]);
  expect(await fetchMetric(gateway.url, 'quorate_gateway_failover_spans_total{cell="b"}')).toBe(split.length);
});

test('without per-service rules in a writable cell, a whole export goes to one cell', async () => {
  const { url } = await setup.startGateway({ a: 'read', b: 'write', c: 'write' }, 'load');
  await eventually(
    'the rules of both cells',
    async () => (await fetchMetric(url, 'quorate_gateway_trace_routing')) === 0,
  );
  const traceIds = Array.from({ length: 24 }, createTraceId);
  expect((await requestJson(url, 'POST', '/v1/traces', createExport(traceIds))).status).toBe(200);
  expect(new Set(await locate(traceIds)).size).toBe(1);
});

// `holdsBack` is true if the cluster is archiving, and `settings.keep` lists the archive's retention rules.
test.each<[string, object | null, boolean]>([
  ['has per-service rules', { archive: { holdsBack: true, settings: { keep: byService } } }, true],
  ['has one rule for all services', { archive: { holdsBack: true, settings: { keep: uniform } } }, false],
  [
    "has per-service rules for a tenant that the gateway's token cannot read",
    { archive: { holdsBack: true, settings: { keep: uniform }, hasHiddenServiceRules: true } },
    true,
  ],
  ['has no archive', { archive: null }, false],
  ['predates the archive', {}, false],
  ['runs without --archive in a cluster that has one', { archive: { holdsBack: true, settings: null } }, true],
  ['has not joined its cluster yet', { ready: false, archive: null }, true],
  ['rejects the token of the gateway', null, true],
])('determines whether a cell may have per-service rules when its node %s', async (_, status, expected) => {
  const member = await FakeMember.start('n1');
  member.onProbe = (_request, response) =>
    void response
      .writeHead(status === null ? 401 : 200)
      .end(JSON.stringify({ id: 'n1', ready: true, members: [], ...status }));
  const cell = createCell([member.url], new ManualClock());
  onTestFinished(async () => {
    await cell.close();
    await member.stop();
  });
  expect(cell.mayNeedWholeTraces).toBe(true);
  await eventually('the status', async () => cell.isReachable);
  expect(cell.mayNeedWholeTraces).toBe(expected);
});
