/** Answers over gRPC to Jaeger's clients, and to a stock Jaeger that keeps its traces in Quorate, compared with a real Jaeger's. */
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
  movedToNow,
  ordered,
  otlpSpans,
  readCorpus,
  sendInput,
  sorted,
} from '../../support/corpus.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { OneGateway } from '../../gateway/one-gateway.ts';
import { OneNode } from '../one-node.ts';

interface GrpcExchange {
  readonly name: string;
  readonly request: { readonly service: string; readonly method: string; readonly message: JsonObject };
  readonly answer: { readonly status: number; readonly messages?: readonly JsonMap[] };
}

const movedBy = movedToNow();
let node: OneNode;
let gateway: OneGateway;
let clients: Readonly<Record<'node' | 'gateway', GrpcClient>>;
beforeAll(async () => {
  node = await OneNode.start();
  gateway = await OneGateway.start({ members: [node.url] });
  clients = { node: new GrpcClient(node.grpcAddress), gateway: new GrpcClient(gateway.grpcAddress) };
  await sendInput(node.url, movedBy);
});
afterAll(async () => {
  for (const client of Object.values(clients)) client.close();
  await gateway.stop();
  await node.stop();
});

type Schemas = Readonly<Record<string, readonly [request: MessageSchema, answer: MessageSchema]>>;
const schemas: Schemas = {
  GetServices: [jaegerRequests.empty, jaegerResponses.services],
  GetOperations: [jaegerRequests.operations, jaegerResponses.operations],
  GetDependencies: [jaegerRequests.dependencies, jaegerResponses.dependencies],
  GetCapabilities: [jaegerRequests.empty, jaegerResponses.capabilities],
  GetTrace: [jaegerRequests.queryTrace, tracesData],
  GetTraces: [jaegerRequests.storageTraces, tracesData],
  FindTraceIDs: [jaegerRequests.storageSearch, jaegerResponses.traceIds],
};
const searches: Schemas = {
  'jaeger.api_v3.QueryService/FindTraces': [jaegerRequests.querySearch, tracesData],
  'jaeger.storage.v2.TraceReader/FindTraces': [jaegerRequests.storageSearch, tracesData],
  'jaeger.api_v3.QueryService/FindTraceSummaries': [jaegerRequests.querySearch, jaegerResponses.querySummaries],
  'jaeger.storage.v2.TraceReader/FindTraceSummaries': [jaegerRequests.storageSearch, jaegerResponses.storageSummaries],
};

/** The map of tags of `api_v3` is a list of entries on the wire. */
function onTheWire(message: JsonObject): JsonObject {
  const { query } = message as { readonly query?: JsonObject };
  const tags = query?.['attributes'];
  if (query === undefined || tags === undefined || Array.isArray(tags)) return message;
  return { query: { ...query, attributes: Object.entries(tags).map(([key, value]) => ({ key, value })) } };
}

async function ask(
  client: GrpcClient,
  service: string,
  method: string,
  message: JsonObject,
): Promise<{ code: number; messages: JsonMap[] }> {
  const path = `${service}/${method}`;
  const [request, answer] = searches[path] ?? schemas[method] ?? [jaegerRequests.empty, jaegerRequests.empty];
  const { code, messages } = await client.all(`/${path}`, writeObject(request, onTheWire(message)));
  return { code, messages: messages.map((one) => readObject(answer, new WireReader(one))) };
}

function comparable(messages: readonly JsonMap[]): Json {
  const traces = messages.flatMap(({ resourceSpans = [] }) => resourceSpans as readonly JsonMap[]);
  if (traces.length > 0) return otlpSpans(traces);
  // One message can have what others are sent in.
  const joined: Record<string, Json[]> = {};
  for (const message of messages)
    for (const [name, list] of Object.entries(message))
      joined[name] = [...(joined[name] ?? []), ...[list ?? []].flat()];
  return sorted(joined);
}

/** Where Quorate answers otherwise, on purpose: the status, or what is asked elsewhere. */
const ours: Readonly<Record<string, number>> = {
  'query-trace-bad-id': 3,
  'query-trace-no-id': 3,
  'storage-dependencies-no-times': 3,
  'storage-find-traces-no-depth': 0,
  'storage-summaries': 0,
  // `error=true` finds failed spans and the attribute.
  'query-find-traces': 0,
  // A span that was sent twice is shown once.
  'query-trace-raw': 0,
  'jaeger-sends-summaries': 0,
};

const named = ['jaeger-grpc', 'jaeger-storage']
  .flatMap((file) => readCorpus<GrpcExchange>(file, movedBy))
  .filter(({ request }) => request.method !== 'Export')
  .map((exchange) => [exchange.name.replace('grpc-', ''), exchange] as const);

const ofBoth = (['node', 'gateway'] as const).flatMap((by) => named.map(([name, one]) => [by, name, one] as const));

test.each(ofBoth)('a %s answers %s', async (by, name, { request, answer }) => {
  const { code, messages } = await ask(clients[by], request.service, request.method, request.message);
  expect(code).toBe(ours[name] ?? answer.status);
  if (ours[name] !== undefined || code !== 0) return;
  // The same counts as over HTTP.
  if (request.method === 'GetDependencies') {
    expect(comparable(messages)).toMatchObject({ dependencies: expect.arrayContaining([frontendToCheckout]) });
    return;
  }
  if (request.method === 'GetCapabilities') {
    expect(messages).toEqual([{ search: { withoutServiceName: true, sameSpanConjunction: true } }]);
    return;
  }
  if (request.method === 'FindTraceIDs') {
    const idsIn = (list: readonly JsonMap[]): string[] =>
      list.flatMap(({ traceIds }) => traceIds as readonly { readonly traceId: string }[]).map(({ traceId }) => traceId);
    expect(ordered(idsIn(messages)).toSorted()).toEqual(idsIn(answer.messages ?? []).toSorted());
    return;
  }
  const text = JSON.stringify(answer.messages).replaceAll(
    /"(?:empty-service-name|service-name-wrong-type)",|"parentSpanId":"",/g,
    '',
  );
  expect(comparable(messages)).toEqual(comparable(JSON.parse(text) as JsonMap[]));
});

test.each<readonly [key: string, value: JsonObject, found: number]>([
  [
    'a.array',
    { arrayValue: { values: [{ stringValue: 'x' }, { intValue: '1' }, { boolValue: true }, { doubleValue: 2.5 }] } },
    1,
  ],
  ['a.array', { arrayValue: { values: [{ stringValue: 'y' }] } }, 0],
  ['a.int', { intValue: '42' }, 1],
  ['a.bool', { boolValue: false }, 0],
  ['e.bytes', { bytesValue: 'AA==' }, 1],
])('a stock Jaeger can ask for %s = %o', async (key, value, found) => {
  const query = { serviceName: 'kinds', searchDepth: 5, attributes: [{ key, value }] };
  const { code, messages } = await ask(clients.node, 'jaeger.storage.v2.TraceReader', 'FindTraceIDs', { query });
  expect([code, messages.flatMap(({ traceIds = [] }) => traceIds).length]).toEqual([0, found]);
});

test('a stock Jaeger gets a name for each service', async () => {
  const query = [{ traceId: '11a0000000000000000000000000011a' }];
  const { messages } = await ask(clients.node, 'jaeger.storage.v2.TraceReader', 'GetTraces', { query });
  expect(JSON.stringify(messages).match(/"missing-service-name"/g)).toHaveLength(4);
});

const frontendToCheckout = { parent: 'frontend', child: 'checkout', callCount: '2' };

describe('a large trace', () => {
  const path = '/jaeger.storage.v2.TraceReader/GetTraces';
  const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
  const request = writeObject(jaegerRequests.storageTraces, { query: [{ traceId }] });

  test.each(['node', 'gateway'] as const)('comes from a %s in messages that every client takes', async (by) => {
    const spans = Array.from({ length: 40 }, (_, at) => ({
      traceId,
      spanId: String(at + 1).padStart(16, '0'),
      name: `step ${at}`,
      startTimeUnixNano: String(at + 1),
      attributes: [{ key: 'text', value: { stringValue: String(at % 10).repeat(60_000) } }],
    }));
    const resources = [spans.slice(0, 25), spans.slice(25)].map((own, at) => ({
      resource: { attributes: [{ key: 'service.name', value: { stringValue: `s${at}` } }] },
      scopeSpans: [{ spans: own }],
    }));
    const headers = { 'content-type': 'application/json' };
    const sent = JSON.stringify({ resourceSpans: resources });
    expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: sent })).status).toBe(200);
    const { messages } = await clients[by].all(path, request);
    expect(messages.length).toBeGreaterThan(1);
    expect(Math.max(...messages.map(({ length }) => length))).toBeLessThan(1.2 * 1024 * 1024);
    const got = messages.flatMap(
      (one) => readObject(tracesData, new WireReader(one))['resourceSpans'] as unknown as readonly JsonMap[],
    );
    expect(otlpSpans(got)).toEqual(otlpSpans(resources as unknown as readonly JsonMap[]));
  });

  test.each(['node', 'gateway'] as const)('does not keep others waiting when a client of a %s leaves', async (by) => {
    for (let left = 2 * limits.largeLookupsAtOnce; left > 0; left -= 1)
      await clients[by].watch(path, Buffer.from(request), 1, () => undefined);
    const { code, messages } = await clients[by].all(path, request);
    expect([code, messages.length]).toEqual([0, expect.any(Number)]);
    expect(messages.length).toBeGreaterThan(1);
  });
});
