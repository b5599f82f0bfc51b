/** `--service-graph`: the metrics from which Grafana draws its service graph. */
import { readFileSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { ServiceGraph, type ServiceGraphOptions } from '../../../src/api/metrics/service-graph.ts';
import { limits } from '../../../src/common/limits.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import { realCodec as codec } from '../../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../../src/platform/real/executor.ts';
import { asTerm, emptyLog, type EntryKind, type LogPosition, type Term } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { eventually } from '../../support/quorate-client.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { makeEntryAfter } from '../../store/entry-fixtures.ts';
import { sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const inputs = readFileSync(new URL('../tempo/inputs.jsonl', import.meta.url), 'utf8')
  .trim()
  .split('\n');

test('counts calls between services, and spans by operation and status', async () => {
  const node = await TestNode.start({ serviceGraph: true });
  // Callers' spans arrive after those of their callees.
  for (const body of inputs.toReversed())
    await fetch(`${node.url}/v1/traces`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  const edge = (client: string, server: string): string => `{client="${client}",server="${server}",connection_type=""}`;
  const readMetric = async (name: string, labels: string): Promise<number> =>
    node.readMetric(`traces_${name}${labels}`);
  await eventually(
    'the calls',
    async () => (await readMetric('service_graph_request_total', edge('gate', 'berth'))) === 2,
  );
  expect(await readMetric('service_graph_request_total', edge('berth', 'ledger'))).toBeGreaterThan(0);
  expect(await readMetric('service_graph_request_failed_total', edge('gate', 'cashier'))).toBe(1);
  expect(await readMetric('service_graph_request_server_seconds_count', edge('gate', 'berth'))).toBe(2);
  const operation = (name: string, kind: string, status: string): string =>
    `{service="gate",span_name="${name}",span_kind="SPAN_KIND_${kind}",status_code="STATUS_CODE_${status}"}`;
  expect(await readMetric('spanmetrics_calls_total', operation('POST /bookings', 'SERVER', 'OK'))).toBe(1);
  expect(await readMetric('spanmetrics_latency_count', operation('POST /payments', 'SERVER', 'ERROR'))).toBe(1);
  await node.stop();
});

test('counts each span on exactly one node, across a leader change', async () => {
  const executor = openRealExecutor();
  // Node 1 leads in term 1, and node 2 in term 2.
  let leader = 0;
  const nodes = [1, 2].map((node) => {
    const metrics = new ServerMetrics();
    const getLeaderTerm = (): Term | null => (leader === node ? asTerm(leader) : null);
    return {
      metrics,
      graph: new ServiceGraph({ isDeleted: () => false, clock, codec, executor, metrics, getLeaderTerm }),
    };
  });
  let last: LogPosition = emptyLog;
  let spans = 0;
  for (const [index, input] of inputs.entries()) {
    const { request } = decodeJsonExport(Buffer.from(input), limits);
    const builder = new BlockBuilder({ codec, bootId: 'ab'.repeat(16) });
    const walked = walkExportSync(request, limits);
    spans += walked.spanCount;
    builder.add(request, walked);
    leader = index < 8 ? 1 : 2;
    const entry = makeEntryAfter(last, { term: leader, payload: builder.seal(index, 0).payload });
    last = entry;
    for (const { graph } of nodes) graph.apply(entry);
  }
  const readCounts = async (): Promise<number[]> =>
    Promise.all(
      nodes.map(async ({ metrics }) => {
        const lines = (await metrics.registry.metrics()).split('\n');
        const calls = lines.filter((line) => line.startsWith('traces_spanmetrics_calls_total{'));
        return calls.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
      }),
    );
  await eventually('all spans', async () => (await readCounts()).reduce((sum, count) => sum + count, 0) >= spans);
  const [first = 0, second = 0] = await readCounts();
  expect([first + second, first > 0, second > 0]).toEqual([spans, true, true]);
});

test('counts calls without a server span by their address, like the service map', async () => {
  const metrics = new ServerMetrics();
  let nowMs = 1_000_000;
  const graph = new ServiceGraph({
    isDeleted: () => false,
    ...{ codec, metrics, clock: { nowMs: () => nowMs }, executor: openRealExecutor() },
    getLeaderTerm: () => asTerm(1),
  });
  let last: LogPosition = emptyLog;
  const store = (service: string, span: object): void => {
    const resource = { attributes: [{ key: 'service.name', value: { stringValue: service } }] };
    const input = { resourceSpans: [{ resource, scopeSpans: [{ spans: [{ name: 'GET', ...span }] }] }] };
    const { request } = decodeJsonExport(Buffer.from(JSON.stringify(input)), limits);
    const builder = new BlockBuilder({ codec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits));
    last = makeEntryAfter(last, { term: 1, payload: builder.seal(0, 0).payload });
    graph.apply(last as Parameters<ServiceGraph['apply']>[0]);
  };
  const [clientSpanId, serverSpanId] = ['a', 'b'].map((digit) => digit.repeat(16)) as [string, string];
  const storeClientSpan = (service: string, trace: number, address: string, status = {}): void =>
    store(service, {
      ...{ traceId: `${trace}`.repeat(32), spanId: clientSpanId, kind: 3, status },
      attributes: [{ key: 'server.address', value: { stringValue: address } }],
    });
  const storeServerSpan = (trace: number): void =>
    store('shop', { traceId: `${trace}`.repeat(32), spanId: serverSpanId, parentSpanId: clientSpanId, kind: 2 });
  const readCounts = async (): Promise<string[]> =>
    (await metrics.registry.metrics())
      .split('\n')
      .filter((line) => /^traces_service_graph_request_(failed_)?total.* [1-9]/.test(line))
      .map((line) => line.replace(/^traces_service_graph_request_/, '').replaceAll('"', "'"));

  // The server span of this call is in another cell. The server of the next call is not instrumented.
  storeClientSpan('gate', 2, 'shop.svc');
  storeClientSpan('shop', 3, 'push.example', { code: 2 });
  // Blocks are counted in order, so once this call is counted, the clock can advance.
  storeClientSpan('gate', 1, 'shop.svc');
  storeServerSpan(1);
  const internalEdge = "{client='gate',server='shop',connection_type=''}";
  await eventually('the call with a server span', async () => (await readCounts()).includes(`total${internalEdge} 1`));
  nowMs += 60_000;
  const externalEdge = "{client='shop',server='push.example',connection_type='virtual_node'}";
  const expected = [`total${internalEdge} 2`, `total${externalEdge} 1`, `failed_total${externalEdge} 1`];
  await eventually('the other calls', async () => (await readCounts()).length === expected.length);
  expect(await readCounts()).toEqual(expected);
  // A server span that arrives after its call was counted by address must not count that call again.
  storeServerSpan(2);
  await graph.close();
  expect(await readCounts()).toEqual(expected);
});

test('a deletion resets the series, because their labels may come from deleted traces', async () => {
  const metrics = new ServerMetrics();
  const graph = new ServiceGraph({
    isDeleted: () => false,
    ...{ codec, metrics, clock: { nowMs: () => 1_000_000 }, executor: openRealExecutor() },
    getLeaderTerm: () => asTerm(1),
  });
  const listSpanNames = async (): Promise<string[]> =>
    (await metrics.registry.metrics()).match(/(?<=calls_total\{.*span_name=")[^"]+/g) ?? [];
  let last: LogPosition = emptyLog;
  const apply = (payload: Uint8Array, kind: EntryKind = 'block'): void => {
    const entry = { ...makeEntryAfter(last, { term: 1, payload }), kind };
    graph.apply(entry);
    last = entry;
  };
  const buildBlock = (name: string): Uint8Array => {
    const span = { name, traceId: 'ab'.repeat(16), spanId: 'ab'.repeat(8) };
    const input = { resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] };
    const { request } = decodeJsonExport(Buffer.from(JSON.stringify(input)), limits);
    const builder = new BlockBuilder({ codec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits));
    return builder.seal(0, 0).payload;
  };
  apply(buildBlock('GET /users/ada'));
  await eventually('the first span', async () => (await listSpanNames()).length === 1);
  // `erase` is the entry kind of a tombstone.
  apply(new Uint8Array(0), 'erase');
  apply(buildBlock('GET /cart'));
  await eventually('the next span', async () => (await listSpanNames()).includes('GET /cart'));
  expect(await listSpanNames()).toEqual(['GET /cart']);
  await graph.close();
});

test('pairs and counts spans within their tenant, and labels all tenants but the default', async () => {
  const node = await TestNode.start({ serviceGraph: true, trustsTenantHeader: true });
  onTestFinished(() => node.stop());
  const times = { startNs: toNs(Date.now()), endNs: toNs(Date.now() + 1) };
  const client = { trace: 't', id: 'a', service: 'gate', kind: 3, ...times };
  const server = { trace: 't', id: 'b', parent: 'a', service: 'shop', kind: 2, ...times };
  const exports = { callers: [client], callees: [server], default: [client, server], prod: [client, server] };
  for (const [tenant, spans] of Object.entries(exports)) await sendSpans(node.url, spans, { 'x-scope-orgid': tenant });
  const readSeries = async (name: string): Promise<string[]> =>
    (await (await fetch(`${node.url}/metrics`)).text())
      .split('\n')
      .flatMap((line) => (line.startsWith(`traces_${name}_total{`) ? line.slice(line.indexOf('{')) : []));
  await eventually('all spans', async () => (await readSeries('spanmetrics_calls')).length === 6);
  expect(await readSeries('service_graph_request')).toEqual([
    '{client="gate",server="shop",connection_type=""} 1',
    '{client="gate",server="shop",connection_type="",tenant="prod"} 1',
  ]);
});

/** Counts the spans in order, and returns the lines of the counters. */
async function countSpans(spans: readonly object[], options: Partial<ServiceGraphOptions> = {}): Promise<string[]> {
  const metrics = new ServerMetrics();
  const executor = openRealExecutor();
  const graph = new ServiceGraph({
    isDeleted: () => false,
    clock,
    codec,
    executor,
    metrics,
    getLeaderTerm: () => asTerm(1),
    ...options,
  });
  const spansWithIds = spans.map((span, index) => ({
    traceId: 'ab'.repeat(16),
    spanId: String(index + 1).padStart(16, '0'),
    ...span,
  }));
  const input = { resourceSpans: [{ scopeSpans: [{ spans: spansWithIds }] }] };
  const { request } = decodeJsonExport(Buffer.from(JSON.stringify(input)), limits);
  const builder = new BlockBuilder({ codec, bootId: 'ab'.repeat(16) });
  builder.add(request, walkExportSync(request, limits));
  graph.apply(makeEntryAfter(emptyLog, { term: 1, payload: builder.seal(0, 0).payload }));
  await graph.close();
  const names = ['traces_spanmetrics_calls_total', 'traces_service_graph_request_total'];
  const counters = await Promise.all(names.map((name) => metrics.registry.getSingleMetricAsString(name)));
  return counters.flatMap((counter) => counter.split('\n'));
}

test('keeps counting existing operations and edges after the series limit is reached', async () => {
  const names = ['first', ...Array.from({ length: limits.serviceGraphSeriesMax }, (_, index) => `db${index}`), 'first'];
  // A call is counted without an answer only once it has waited for one.
  let nowMs = 0;
  const lines = await countSpans(
    names.map((name) => ({ name, kind: 3, attributes: [{ key: 'db.system', value: { stringValue: name } }] })),
    { clock: { ...clock, nowMs: () => (nowMs += minuteMs) } },
  );
  const getCounts = (label: string): number[] =>
    lines.filter((line) => line.includes(label)).map((line) => Number(line.split(' ').at(-1)));
  expect(['span_name="first"', 'server="first"', 'span_name="other"'].map(getCounts)).toEqual([[2], [2], [1]]);
  expect(getCounts('server=')).toHaveLength(limits.serviceGraphSeriesMax);
});

// Spans that arrive before their parent wait in a map with two generations. Every 10 writes, the older one is dropped.
test.each([
  [15, 15],
  [25, 5],
])('of %i spans that arrive before their common parent, pairs %i with it', async (count, expected) => {
  const parentSpanId = 'f'.repeat(16);
  const callees = Array.from({ length: count }, () => ({ parentSpanId, kind: 2 }));
  expect(await countSpans([...callees, { spanId: parentSpanId, kind: 3 }], { generationSize: 10 })).toContain(
    `traces_service_graph_request_total{client="",server="",connection_type=""} ${expected}`,
  );
});

test('bounds the series of many services, and still counts every span', async () => {
  const { serviceGraphSeriesMax } = limits;
  onTestFinished(() => void Object.assign(limits, { serviceGraphSeriesMax }));
  Object.assign(limits, { serviceGraphSeriesMax: 2 });
  const metrics = new ServerMetrics();
  const executor = openRealExecutor();
  const graph = new ServiceGraph({
    isDeleted: () => false,
    clock,
    codec,
    executor,
    metrics,
    getLeaderTerm: () => asTerm(1),
  });
  const resourceSpans = Array.from({ length: 9 }, (_, index) => ({
    resource: { attributes: [{ key: 'service.name', value: { stringValue: `pod-${index}` } }] },
    scopeSpans: [{ spans: [{ name: 'GET', traceId: 'ab'.repeat(16), spanId: `${index + 1}`.repeat(16) }] }],
  }));
  const { request } = decodeJsonExport(Buffer.from(JSON.stringify({ resourceSpans })), limits);
  const builder = new BlockBuilder({ codec, bootId: 'ab'.repeat(16) });
  builder.add(request, walkExportSync(request, limits));
  graph.apply(makeEntryAfter(emptyLog, { term: 1, payload: builder.seal(0, 0).payload }));
  await graph.close();
  const counter = await metrics.registry.getSingleMetricAsString('traces_spanmetrics_calls_total');
  // Two services keep their span name, two more get the span name `other`, and the remaining five share one series.
  expect(counter.match(/service="pod-/g)).toHaveLength(4);
  expect(counter).toMatch(/service="other",span_name="other".* 5$/m);
});

test('ignores the spans of a deleted trace that are replicated after its tombstone', async () => {
  const deletedId = 'cd'.repeat(16);
  const lines = await countSpans([{ name: 'kept' }, { name: 'secret', traceId: deletedId }], {
    isDeleted: (traceId, tenant) => Buffer.from(traceId).toString('hex') === deletedId && tenant === 'default',
  });
  expect(lines.flatMap((line) => /span_name="(\w+)"/.exec(line)?.[1] ?? [])).toEqual(['kept']);
});
