/**
 * Every API that reports statistics agrees with a full scan of the exported spans, both on one node and through a
 * gateway with two cells. All spans arrive late, and some exports are sent twice.
 */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { isDeepStrictEqual } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { pluralize } from '../../../src/common/format.ts';
import { gatewayHeader, failoverHeader } from '../../../src/api/auth/authorizer.ts';
import type { CountAccuracy, GroupsResponse, MapEdge } from '../../../src/common/api-types.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { eventually } from '../../support/quorate-client.ts';
import { testSeed, SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

const random = new SeededRandom(testSeed);
const minuteMs = 60_000;
const toMs = Math.floor(Date.now() / minuteMs) * minuteMs;
const fromMs = toMs - 120 * minuteMs;
const range = `from=${fromMs}000000&to=${toMs}000000`;
const kinds = { server: 2, client: 3, producer: 4, consumer: 5 } as const;

interface Span {
  readonly service: string;
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string;
  readonly name: string;
  readonly kind: number;
  readonly startMs: number;
  readonly durationMs: number;
  readonly hasFailed: boolean;
  readonly attributes: Readonly<Record<string, string>>;
}
type SpanSpec = Pick<Span, 'service' | 'name' | 'kind' | 'parentSpanId' | 'attributes'>;

const generateId = (bytes: number): string => random.bytes(bytes).toString('hex');
const tenants = ['kestrel', 'heron', 'wren'];

/** `gate` calls `shop`, which may call a database, an external server, and `bill` through a queue. */
function generateTrace(): Span[] {
  const traceId = generateId(16);
  const startMs = fromMs + random.below(119 * minuteMs);
  const tenant = random.pick(tenants);
  const spans: Span[] = [];
  const add = (span: Omit<SpanSpec, 'attributes'> & Partial<SpanSpec>): string => {
    const spanId = generateId(8);
    const outcome = {
      startMs: startMs + random.below(50),
      durationMs: 1 + random.below(400),
      hasFailed: random.below(8) === 0,
    };
    spans.push({ ...span, traceId, spanId, ...outcome, attributes: { tenant, ...span.attributes } });
    return spanId;
  };
  const root = add({ service: 'gate', name: 'GET /', kind: kinds.server });
  const shopAddress = { 'server.address': 'shop.svc' };
  const call = add({ service: 'gate', name: 'GET', kind: kinds.client, parentSpanId: root, attributes: shopAddress });
  const parentSpanId = add({ service: 'shop', name: 'POST /buy', kind: kinds.server, parentSpanId: call });
  const inShop = { service: 'shop', parentSpanId };
  const database = { 'server.address': 'db.svc', 'db.system.name': 'postgresql' };
  const queue = { 'messaging.system': 'kafka', 'messaging.destination.name': 'orders' };
  if (random.below(2) === 0) add({ ...inShop, name: 'SELECT', kind: kinds.client, attributes: database });
  if (random.below(2) === 0)
    add({ ...inShop, name: 'POST', kind: kinds.client, attributes: { 'server.address': 'push.example' } });
  if (random.below(2) === 0) {
    const producerSpanId = add({ ...inShop, name: 'send', kind: kinds.producer, attributes: queue });
    add({ service: 'bill', name: 'work', kind: kinds.consumer, parentSpanId: producerSpanId, attributes: queue });
  }
  return spans;
}

const uniqueSpans = Array.from({ length: 60 }, generateTrace).flat();
/** Batched by service, as SDKs send them. */
const exports: readonly (readonly Span[])[] = [...Map.groupBy(uniqueSpans, ({ service }) => service).values()].flatMap(
  (serviceSpans) =>
    Array.from({ length: Math.ceil(serviceSpans.length / 9) }, (_, index) =>
      serviceSpans.slice(9 * index, 9 * index + 9),
    ),
);
const resentExports = exports.filter(() => random.below(6) === 0);

function encodeExport(spans: readonly Span[]): string {
  const encodeAttributes = (values: Readonly<Record<string, string>>): object[] =>
    Object.entries(values).map(([key, stringValue]) => ({ key, value: { stringValue } }));
  return JSON.stringify({
    resourceSpans: spans.map(({ service, startMs, durationMs, hasFailed, attributes, ...ids }) => {
      const times = { startTimeUnixNano: `${startMs}000000`, endTimeUnixNano: `${startMs + durationMs}000000` };
      const span = { ...ids, ...times, attributes: encodeAttributes(attributes), status: hasFailed ? { code: 2 } : {} };
      return {
        resource: { attributes: encodeAttributes({ 'service.name': service }) },
        scopeSpans: [{ spans: [span] }],
      };
    }),
  });
}

async function send(
  url: string,
  spans: readonly Span[],
  extraHeaders: Readonly<Record<string, string>> = {},
): Promise<void> {
  const headers = { 'content-type': 'application/json', [gatewayHeader]: '1', ...extraHeaders };
  const response = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: encodeExport(spans) });
  expect(response.status, await response.text()).toBe(200);
}

let singleNode: TestNode;
let cells: FederatedCells;
/** The distinct spans of each cell, by its URL. */
const cellSpans = new Map<string, Set<Span>>();
const addToCell = (url: string, spans: readonly Span[]): unknown =>
  cellSpans.set(url, new Set([...(cellSpans.get(url) ?? []), ...spans]));
beforeAll(async () => {
  [singleNode, cells] = await Promise.all([TestNode.start(), FederatedCells.start(2)]);
  const cellUrlByExport = new Map(exports.map((spans) => [spans, random.pick(cells.nodes).url]));
  for (const [spans, url] of cellUrlByExport) {
    addToCell(url, spans);
    await Promise.all([singleNode.url, url].map((target) => send(target, spans)));
  }
  for (const spans of resentExports) {
    const { url } = random.pick(cells.nodes);
    addToCell(url, spans);
    // A resend to another cell is marked as a failover, as a gateway would mark it.
    const headers: Record<string, string> = url === cellUrlByExport.get(spans) ? {} : { [failoverHeader]: '1' };
    await Promise.all([send(singleNode.url, spans), send(url, spans, headers)]);
  }
});
afterAll(async () => {
  await Promise.all([singleNode.stop(), cells.stop()]);
});

const sumValues = (counts: readonly number[]): number => counts.reduce((sum, count) => sum + count, 0);
type CountsByName = Readonly<Record<string, number>>;

/** Counts the spans by the name that `getName` returns, and skips those for which it returns null. */
function countBy(getName: (span: Span) => string | null, spans: readonly Span[]): CountsByName {
  const names = spans.flatMap((span) => getName(span) ?? []);
  return Object.fromEntries([...Map.groupBy(names, (name) => name)].map(([name, { length }]) => [name, length]));
}

/** Whether the span represents an incoming call, which is what the service list counts. */
const isCall = ({ kind, parentSpanId }: Span): boolean =>
  kind === kinds.server || kind === kinds.consumer || parentSpanId === undefined;
const getPeerName = ({ attributes }: Span): string =>
  attributes['server.address'] ?? attributes['messaging.destination.name'] ?? '';
const getEdgeName = (span: Span): string | null => {
  if (span.kind === kinds.server) return null;
  if (span.kind === kinds.consumer) return `${getPeerName(span)} > ${span.service}`;
  return `${span.service} > ${getPeerName(span) === 'shop.svc' ? 'shop' : getPeerName(span)}`;
};

describe.each(['a node', 'two cells'])('%s (SEED=' + testSeed + ')', (deployment) => {
  const url = (): string => (deployment === 'a node' ? singleNode.url : cells.url);
  /** Each cell counts a resent span once. */
  const listCountedSpans = (): Span[] =>
    url() === cells.url ? [...cellSpans.values()].flatMap((spans) => [...spans]) : uniqueSpans;
  const fetchJson = async <Body>(path: string): Promise<Body> => {
    // On a busy machine, a node or a cell can time out.
    const response = await eventually(`a response from ${path}`, async () => {
      const reply = await fetch(url() + path);
      return reply.status !== 503 && reply;
    });
    const text = await response.text();
    expect(response.status, text).toBe(200);
    return JSON.parse(text) as Body;
  };
  interface Rates {
    readonly series: readonly {
      readonly name: string;
      readonly calls: readonly number[];
      readonly errors: readonly number[];
    }[];
    readonly counted: CountAccuracy;
  }

  test('the service list, which `quorate services` also uses, matches a full scan', async () => {
    const { series, counted } = await fetchJson<Rates>(`/api/v1/services?${range}`);
    expect(Object.fromEntries(series.map(({ name, calls }) => [name, sumValues(calls)]))).toEqual(
      countBy((span) => (isCall(span) ? span.service : null), listCountedSpans()),
    );
    const failed = countBy((span) => (isCall(span) && span.hasFailed ? span.service : null), listCountedSpans());
    for (const { name, errors } of series) expect([name, sumValues(errors)]).toEqual([name, failed[name] ?? 0]);
    const calls = listCountedSpans().filter(isCall).length;
    const bounds = typeof counted === 'object' && 'atLeast' in counted ? counted : { atLeast: calls, atMost: calls };
    expect(bounds.atMost).toBe(calls);
    expect(bounds.atLeast).toBe(uniqueSpans.filter(isCall).length);
  });

  test('the service map and the Jaeger and Zipkin dependencies match a full scan', async () => {
    const { edges } = await fetchJson<{ readonly edges: readonly MapEdge[] }>(`/api/v1/map?${range}`);
    expect(Object.fromEntries(edges.map(({ from, to, calls }) => [`${from} > ${to}`, calls]))).toEqual(
      countBy(getEdgeName, uniqueSpans),
    );
    // Jaeger and Zipkin show only services and message brokers.
    const expectedEdges = countBy((span) => {
      const edge = getEdgeName(span);
      return edge === null || /db\.svc|push/.test(edge) ? null : edge.replace('orders', 'kafka');
    }, uniqueSpans);
    const time = `endTs=${toMs}&lookback=${toMs - fromMs}`;
    const toCounts = (dependencies: readonly Dependency[]): CountsByName =>
      Object.fromEntries(dependencies.map(({ parent, child, callCount }) => [`${parent} > ${child}`, callCount]));
    const hasExpectedEdges = async (): Promise<boolean> => {
      const { data } = await fetchJson<{ readonly data: readonly Dependency[] }>(`/jaeger/api/dependencies?${time}`);
      const links = await fetchJson<Dependency[]>(`/zipkin/api/v2/dependencies?${time}`);
      return isDeepStrictEqual([toCounts(data), toCounts(links)], [expectedEdges, expectedEdges]);
    };
    // On a busy machine, the traces that identify a broker may not be read in time.
    await eventually('the same calls at Jaeger and Zipkin', hasExpectedEdges);
  });

  test("Jaeger's Monitor metrics and TraceQL metrics match a full scan", async () => {
    const lookback = toMs - fromMs;
    const { metrics } = await fetchJson<{
      readonly metrics: readonly { metricPoints: readonly { gaugeValue: { doubleValue: number } }[] }[];
    }>(
      `/jaeger/api/metrics/calls?service=shop&endTs=${toMs}&lookback=${lookback}&step=${lookback}&ratePer=${lookback}`,
    );
    const rate = metrics[0]?.metricPoints[0]?.gaugeValue.doubleValue ?? 0;
    expect(Math.round((rate * lookback) / 1_000)).toBe(
      countBy(({ kind, service }) => (kind === kinds.server ? service : null), listCountedSpans())['shop'],
    );
    const q = encodeURIComponent('{} | count_over_time() by (resource.service.name)');
    const { series } = await fetchJson<{
      readonly series: readonly {
        readonly labels: readonly { readonly value: { readonly stringValue: string } }[];
        readonly samples: readonly { readonly value?: number }[];
      }[];
    }>(`/tempo/api/metrics/query_range?q=${q}&start=${fromMs / 1_000}&end=${toMs / 1_000}&step=3600`);
    expect(
      Object.fromEntries(
        series.map(({ labels, samples }) => [
          labels[0]?.value.stringValue,
          sumValues(samples.map(({ value = 0 }) => value)),
        ]),
      ),
    ).toEqual(countBy(({ service }) => service, listCountedSpans()));
  });

  test('the MCP tools match a full scan', async () => {
    const client = new Client({ name: 'test', version: '1' });
    await client.connect(new StreamableHTTPClientTransport(new URL(`${url()}/mcp`)));
    const callTool = async (name: string, args: Record<string, string>): Promise<string> =>
      JSON.stringify((await client.callTool({ name, arguments: args })).content);
    const services = await callTool('list_services', { last: '3h' });
    for (const [name, calls] of Object.entries(
      countBy((span) => (isCall(span) ? span.service : null), listCountedSpans()),
    ))
      expect(services).toContain(`- ${name}: ${pluralize(calls, 'call')}`);
    const callList = await callTool('list_calls', { last: '3h' });
    for (const [name, calls] of Object.entries(countBy(getEdgeName, uniqueSpans)))
      expect(callList).toContain(`- ${name}: ${pluralize(calls, 'call')}`);
    await client.close();
  });

  test('groups for a query with several span sets have the true count', async () => {
    const billedTraceIds = new Set(
      uniqueSpans.filter(({ service }) => service === 'bill').map(({ traceId }) => traceId),
    );
    const expectedSpans = uniqueSpans.filter(
      ({ name, traceId }) => name === 'POST /buy' && billedTraceIds.has(traceId),
    );
    const q = encodeURIComponent('{service:shop operation:"POST /buy"} {service:bill}');
    const { groups, counted } = await fetchJson<GroupsResponse>(`/api/v1/groups?by=tenant&q=${q}&${range}`);
    const callsByTenant = Object.fromEntries(groups.map(({ value, calls }) => [value, sumValues(calls)]));
    const sum = sumValues(Object.values(callsByTenant));
    expect([sum, counted]).toEqual([expectedSpans.length, 'all']);
  });

  async function listAllTraces(path: string): Promise<readonly object[]> {
    const traces: object[] = [];
    for (let after = ''; ;) {
      const page = await fetchJson<{ readonly traces: readonly object[]; readonly next: string | null }>(
        `/api/v1/traces${path}&limit=1000${after}`,
      );
      traces.push(...page.traces);
      if (page.next === null) return traces;
      after = `&after=${page.next}`;
    }
  }

  test('the trace histogram agrees with the complete trace list', async () => {
    for (const condition of ['', ' error', ...tenants.map((tenant) => ` tenant=${tenant}`), ' >200ms', ' <=50ms']) {
      const path = `?q=${encodeURIComponent(`root${condition}`)}&${range}`;
      const { counts, counted } = await fetchJson<{
        readonly counts: readonly number[];
        readonly counted: CountAccuracy;
      }>(`/api/v1/traces/histogram${path}`);
      const traces = await listAllTraces(path);
      const atLeast = typeof counted === 'object' && 'atLeast' in counted ? counted.atLeast : sumValues(counts);
      expect([atLeast <= traces.length, traces.length <= sumValues(counts)], condition).toEqual([true, true]);
      if (counted === 'all') expect(sumValues(counts), condition).toBe(traces.length);
    }
  });
});

interface Dependency {
  readonly parent: string;
  readonly child: string;
  readonly callCount: number;
}
