/** Compares the responses of the Jaeger gRPC query and remote storage APIs with those recorded from a real Jaeger. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { jaegerResponses, jaegerRequests } from '../../../src/api/jaeger/grpc-messages.ts';
import { limits } from '../../../src/common/limits.ts';
import { type MessageSchema, tracesData } from '../../../src/otlp/schema.ts';
import { type JsonObject, readObject } from '../../../src/otlp/read-object.ts';
import { WireReader } from '../../../src/otlp/wire.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import {
  type Json,
  type JsonMap,
  computeShiftSeconds,
  normalizeTies,
  flattenOtlpSpans,
  readCorpus,
  sendRecordedSpans,
  normalizeJson,
} from '../../support/corpus.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { TestNode } from '../test-node.ts';

interface GrpcExchange {
  readonly name: string;
  readonly request: { readonly service: string; readonly method: string; readonly message: JsonObject };
  /** The response recorded from Jaeger. */
  readonly answer: { readonly status: number; readonly messages?: readonly JsonMap[] };
}

const timeShift = computeShiftSeconds();
let node: TestNode;
let gateway: TestGateway;
let clients: Readonly<Record<'node' | 'gateway', GrpcClient>>;
beforeAll(async () => {
  node = await TestNode.start();
  gateway = await TestGateway.start({ members: [node.url] });
  clients = { node: new GrpcClient(node.grpcAddress), gateway: new GrpcClient(gateway.grpcAddress) };
  await sendRecordedSpans(node.url, timeShift);
});
afterAll(async () => {
  for (const client of Object.values(clients)) client.close();
  await gateway.stop();
  await node.stop();
});

type Schemas = Readonly<Record<string, readonly [request: MessageSchema, response: MessageSchema]>>;
const schemas: Schemas = {
  GetServices: [jaegerRequests.empty, jaegerResponses.services],
  GetOperations: [jaegerRequests.operations, jaegerResponses.operations],
  GetDependencies: [jaegerRequests.dependencies, jaegerResponses.dependencies],
  GetCapabilities: [jaegerRequests.empty, jaegerResponses.capabilities],
  GetTrace: [jaegerRequests.queryTrace, tracesData],
  GetTraces: [jaegerRequests.storageTraces, tracesData],
  FindTraceIDs: [jaegerRequests.storageSearch, jaegerResponses.traceIds],
};
const searchSchemas: Schemas = {
  'jaeger.api_v3.QueryService/FindTraces': [jaegerRequests.querySearch, tracesData],
  'jaeger.storage.v2.TraceReader/FindTraces': [jaegerRequests.storageSearch, tracesData],
  'jaeger.api_v3.QueryService/FindTraceSummaries': [jaegerRequests.querySearch, jaegerResponses.querySummaries],
  'jaeger.storage.v2.TraceReader/FindTraceSummaries': [jaegerRequests.storageSearch, jaegerResponses.storageSummaries],
};

/** Converts the attribute map of `api_v3` to its wire format, a list of entries. */
function toWireFormat(message: JsonObject): JsonObject {
  const { query } = message as { readonly query?: JsonObject };
  const tags = query?.['attributes'];
  if (query === undefined || tags === undefined || Array.isArray(tags)) return message;
  return { query: { ...query, attributes: Object.entries(tags).map(([key, value]) => ({ key, value })) } };
}

async function call(
  client: GrpcClient,
  service: string,
  method: string,
  message: JsonObject,
): Promise<{ code: number; messages: JsonMap[] }> {
  const path = `${service}/${method}`;
  const [requestSchema, responseSchema] = searchSchemas[path] ??
    schemas[method] ?? [jaegerRequests.empty, jaegerRequests.empty];
  const { code, messages } = await client.readStream(`/${path}`, writeObject(requestSchema, toWireFormat(message)));
  return { code, messages: messages.map((bytes) => readObject(responseSchema, new WireReader(bytes))) };
}

function normalize(messages: readonly JsonMap[]): Json {
  const traces = messages.flatMap(({ resourceSpans = [] }) => resourceSpans as readonly JsonMap[]);
  if (traces.length > 0) return flattenOtlpSpans(traces);
  // The same items can be split across messages in different ways.
  const merged: Record<string, Json[]> = {};
  for (const message of messages)
    for (const [name, list] of Object.entries(message))
      merged[name] = [...(merged[name] ?? []), ...[list ?? []].flat()];
  return normalizeJson(merged);
}

/** Exchanges in which Quorate deliberately differs from Jaeger. Only the status code given here is checked. */
const divergentStatuses: Readonly<Record<string, number>> = {
  'query-trace-bad-id': 3,
  'query-trace-no-id': 3,
  'storage-dependencies-no-times': 3,
  'storage-find-traces-no-depth': 0,
  'storage-summaries': 0,
  // `error=true` matches both failed spans and the attribute.
  'query-find-traces': 0,
  // A resent span is returned only once.
  'query-trace-raw': 0,
  'jaeger-sends-summaries': 0,
};

const exchanges = ['jaeger-grpc', 'jaeger-storage']
  .flatMap((file) => readCorpus<GrpcExchange>(file, timeShift))
  .filter(({ request }) => request.method !== 'Export')
  .map((exchange) => [exchange.name.replace('grpc-', ''), exchange] as const);

const cases = (['node', 'gateway'] as const).flatMap((target) =>
  exchanges.map(([name, exchange]) => [target, name, exchange] as const),
);

test.each(cases)('a %s matches the recorded response to %s', async (target, name, { request, answer: recorded }) => {
  const { code, messages } = await call(clients[target], request.service, request.method, request.message);
  expect(code).toBe(divergentStatuses[name] ?? recorded.status);
  if (divergentStatuses[name] !== undefined || code !== 0) return;
  // Quorate's dependencies deliberately differ from Jaeger's. v1.test.ts checks the full list, so one edge is enough.
  if (request.method === 'GetDependencies') {
    const frontendToCheckout = { parent: 'frontend', child: 'checkout', callCount: '2' };
    expect(normalize(messages)).toMatchObject({ dependencies: expect.arrayContaining([frontendToCheckout]) });
    return;
  }
  if (request.method === 'GetCapabilities') {
    expect(messages).toEqual([{ search: { withoutServiceName: true, sameSpanConjunction: true } }]);
    return;
  }
  if (request.method === 'FindTraceIDs') {
    const listTraceIds = (list: readonly JsonMap[]): string[] =>
      list.flatMap(({ traceIds }) => traceIds as readonly { readonly traceId: string }[]).map(({ traceId }) => traceId);
    expect(normalizeTies(listTraceIds(messages)).toSorted()).toEqual(listTraceIds(recorded.messages ?? []).toSorted());
    return;
  }
  // Remove Jaeger's two extra placeholders for a missing service name, and its empty parent IDs.
  const text = JSON.stringify(recorded.messages).replaceAll(
    /"(?:empty-service-name|service-name-wrong-type)",|"parentSpanId":"",/g,
    '',
  );
  expect(normalize(messages)).toEqual(normalize(JSON.parse(text) as JsonMap[]));
});

test.each<readonly [key: string, value: JsonObject, expectedCount: number]>([
  [
    'a.array',
    { arrayValue: { values: [{ stringValue: 'x' }, { intValue: '1' }, { boolValue: true }, { doubleValue: 2.5 }] } },
    1,
  ],
  ['a.array', { arrayValue: { values: [{ stringValue: 'y' }] } }, 0],
  ['a.int', { intValue: '42' }, 1],
  ['a.bool', { boolValue: false }, 0],
  ['e.bytes', { bytesValue: 'AA==' }, 1],
])('the storage API searches by the typed attribute %s = %o', async (key, value, expectedCount) => {
  const query = { serviceName: 'kinds', searchDepth: 5, attributes: [{ key, value }] };
  const { code, messages } = await call(clients.node, 'jaeger.storage.v2.TraceReader', 'FindTraceIDs', { query });
  expect([code, messages.flatMap(({ traceIds = [] }) => traceIds).length]).toEqual([0, expectedCount]);
});

test('the storage API substitutes a placeholder for a missing service name', async () => {
  const query = [{ traceId: '11a0000000000000000000000000011a' }];
  const { messages } = await call(clients.node, 'jaeger.storage.v2.TraceReader', 'GetTraces', { query });
  expect(JSON.stringify(messages).match(/"missing-service-name"/g)).toHaveLength(4);
});

describe('a large trace', () => {
  const path = '/jaeger.storage.v2.TraceReader/GetTraces';
  const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
  const request = writeObject(jaegerRequests.storageTraces, { query: [{ traceId }] });

  test.each(['node', 'gateway'] as const)(
    "is streamed by a %s in messages that fit every client's size limit",
    async (target) => {
      const spans = Array.from({ length: 40 }, (_, index) => ({
        traceId,
        spanId: String(index + 1).padStart(16, '0'),
        name: `step ${index}`,
        startTimeUnixNano: String(index + 1),
        attributes: [{ key: 'text', value: { stringValue: String(index % 10).repeat(60_000) } }],
      }));
      const resources = [spans.slice(0, 25), spans.slice(25)].map((resourceSpans, index) => ({
        resource: { attributes: [{ key: 'service.name', value: { stringValue: `s${index}` } }] },
        scopeSpans: [{ spans: resourceSpans }],
      }));
      const headers = { 'content-type': 'application/json' };
      const body = JSON.stringify({ resourceSpans: resources });
      expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
      const { messages } = await clients[target].readStream(path, request);
      expect(messages.length).toBeGreaterThan(1);
      expect(Math.max(...messages.map(({ length }) => length))).toBeLessThan(1.2 * 1024 * 1024);
      const received = messages.flatMap(
        (bytes) => readObject(tracesData, new WireReader(bytes))['resourceSpans'] as unknown as readonly JsonMap[],
      );
      expect(flattenOtlpSpans(received)).toEqual(flattenOtlpSpans(resources as unknown as readonly JsonMap[]));
    },
  );

  test.each(['node', 'gateway'] as const)(
    'does not block later lookups when clients of a %s disconnect',
    async (target) => {
      for (let remaining = 2 * limits.largeLookupsAtOnce; remaining > 0; remaining -= 1)
        await clients[target].watch(path, Buffer.from(request), 1, () => undefined);
      const { code, messages } = await clients[target].readStream(path, request);
      expect([code, messages.length]).toEqual([0, expect.any(Number)]);
      expect(messages.length).toBeGreaterThan(1);
    },
  );
});
