/**
 * All that reads statistics says what a full scan of the spans that were sent says: on a node, and through a gateway with two
 * cells. All spans came late, and some exports twice.
 */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { isDeepStrictEqual } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { gatewayHeader, failoverHeader } from '../../../src/api/auth/authorizer.ts';
import type { CountAccuracy, GroupsResponse, MapEdge } from '../../../src/common/api-types.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { eventually } from '../../support/quorate-client.ts';
import { testSeed, SeededRandom } from '../../support/seeded-random.ts';
import { OneNode } from '../one-node.ts';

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
  readonly tookMs: number;
  readonly hasFailed: boolean;
  readonly attributes: Readonly<Record<string, string>>;
}
type Wanted = Pick<Span, 'service' | 'name' | 'kind' | 'parentSpanId' | 'attributes'>;

const idOf = (bytes: number): string => random.bytes(bytes).toString('hex');
const tenants = ['kestrel', 'heron', 'wren'];

/** `gate` calls `shop`, which calls a database, somebody outside, or `bill` by a queue. */
function trace(): Span[] {
  const traceId = idOf(16);
  const startMs = fromMs + random.below(119 * minuteMs);
  const tenant = random.pick(tenants);
  const spans: Span[] = [];
  const add = (span: Omit<Wanted, 'attributes'> & Partial<Wanted>): string => {
    const spanId = idOf(8);
    const took = {
      startMs: startMs + random.below(50),
      tookMs: 1 + random.below(400),
      hasFailed: random.below(8) === 0,
    };
    spans.push({ ...span, traceId, spanId, ...took, attributes: { tenant, ...span.attributes } });
    return spanId;
  };
  const root = add({ service: 'gate', name: 'GET /', kind: kinds.server });
  const to = { 'server.address': 'shop.svc' };
  const call = add({ service: 'gate', name: 'GET', kind: kinds.client, parentSpanId: root, attributes: to });
  const parentSpanId = add({ service: 'shop', name: 'POST /buy', kind: kinds.server, parentSpanId: call });
  const inShop = { service: 'shop', parentSpanId };
  const database = { 'server.address': 'db.svc', 'db.system.name': 'postgresql' };
  const queue = { 'messaging.system': 'kafka', 'messaging.destination.name': 'orders' };
  if (random.below(2) === 0) add({ ...inShop, name: 'SELECT', kind: kinds.client, attributes: database });
  if (random.below(2) === 0)
    add({ ...inShop, name: 'POST', kind: kinds.client, attributes: { 'server.address': 'push.example' } });
  if (random.below(2) === 0) {
    const sent = add({ ...inShop, name: 'send', kind: kinds.producer, attributes: queue });
    add({ service: 'bill', name: 'work', kind: kinds.consumer, parentSpanId: sent, attributes: queue });
  }
  return spans;
}

const once = Array.from({ length: 60 }, trace).flat();
/** By service, as SDKs send them. */
const exports: readonly (readonly Span[])[] = [...Map.groupBy(once, ({ service }) => service).values()].flatMap((all) =>
  Array.from({ length: Math.ceil(all.length / 9) }, (_, at) => all.slice(9 * at, 9 * at + 9)),
);
const again = exports.filter(() => random.below(6) === 0);
/** Rows count each copy. */
const stored = [...once, ...again.flat()];

function bodyOf(spans: readonly Span[]): string {
  const texts = (values: Readonly<Record<string, string>>): object[] =>
    Object.entries(values).map(([key, stringValue]) => ({ key, value: { stringValue } }));
  return JSON.stringify({
    resourceSpans: spans.map(({ service, startMs, tookMs, hasFailed, attributes, ...ids }) => {
      const times = { startTimeUnixNano: `${startMs}000000`, endTimeUnixNano: `${startMs + tookMs}000000` };
      const span = { ...ids, ...times, attributes: texts(attributes), status: hasFailed ? { code: 2 } : {} };
      return { resource: { attributes: texts({ 'service.name': service }) }, scopeSpans: [{ spans: [span] }] };
    }),
  });
}

async function send(url: string, spans: readonly Span[], more: Readonly<Record<string, string>> = {}): Promise<void> {
  const headers = { 'content-type': 'application/json', [gatewayHeader]: '1', ...more };
  const answer = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: bodyOf(spans) });
  expect(answer.status, await answer.text()).toBe(200);
}

let one: OneNode;
let cells: FederatedCells;
beforeAll(async () => {
  [one, cells] = await Promise.all([OneNode.start(), FederatedCells.start(2)]);
  const cellOf = new Map(exports.map((spans) => [spans, random.pick(cells.nodes).url]));
  for (const [spans, url] of cellOf) await Promise.all([one.url, url].map((each) => send(each, spans)));
  for (const spans of again) {
    const { url } = random.pick(cells.nodes);
    // As a gateway tries a second cell.
    const headers: Record<string, string> = url === cellOf.get(spans) ? {} : { [failoverHeader]: '1' };
    await Promise.all([send(one.url, spans), send(url, spans, headers)]);
  }
});
afterAll(async () => {
  await Promise.all([one.stop(), cells.stop()]);
});

const sumOf = (counts: readonly number[]): number => counts.reduce((sum, count) => sum + count, 0);
type Found = Readonly<Record<string, number>>;

/** Of the stored spans that are meant, how many there are by name. */
function scan(nameOf: (span: Span) => string | null): Found {
  const names = stored.flatMap((span) => nameOf(span) ?? []);
  return Object.fromEntries([...Map.groupBy(names, (name) => name)].map(([name, { length }]) => [name, length]));
}
const isCall = ({ kind, parentSpanId }: Span): boolean =>
  kind === kinds.server || kind === kinds.consumer || parentSpanId === undefined;
const calledBy = ({ attributes }: Span): string =>
  attributes['server.address'] ?? attributes['messaging.destination.name'] ?? '';
const lineOf = (span: Span): string | null => {
  if (span.kind === kinds.server) return null;
  if (span.kind === kinds.consumer) return `${calledBy(span)} > ${span.service}`;
  return `${span.service} > ${calledBy(span) === 'shop.svc' ? 'shop' : calledBy(span)}`;
};

describe.each(['a node', 'two cells'])('%s (SEED=' + testSeed + ')', (site) => {
  const url = (): string => (site === 'a node' ? one.url : cells.url);
  const json = async <Body>(path: string): Promise<Body> => {
    // On a busy machine, a node or a cell can take too long.
    const answer = await eventually(`an answer of ${path}`, async () => {
      const reply = await fetch(url() + path);
      return reply.status !== 503 && reply;
    });
    const text = await answer.text();
    expect(answer.status, text).toBe(200);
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

  test('services, also those of `quorate services`', async () => {
    const { series, counted } = await json<Rates>(`/api/v1/services?${range}`);
    expect(Object.fromEntries(series.map(({ name, calls }) => [name, sumOf(calls)]))).toEqual(
      scan((span) => (isCall(span) ? span.service : null)),
    );
    const failed = scan((span) => (isCall(span) && span.hasFailed ? span.service : null));
    for (const { name, errors } of series) expect([name, sumOf(errors)]).toEqual([name, failed[name] ?? 0]);
    const calls = stored.filter(isCall).length;
    const limits = typeof counted === 'object' && 'atLeast' in counted ? counted : { atLeast: calls, atMost: calls };
    expect(limits.atMost).toBe(calls);
    expect(limits.atLeast).toBe(once.filter(isCall).length);
  });

  test('the map, Jaeger and Zipkin', async () => {
    const { edges } = await json<{ readonly edges: readonly MapEdge[] }>(`/api/v1/map?${range}`);
    expect(Object.fromEntries(edges.map(({ from, to, calls }) => [`${from} > ${to}`, calls]))).toEqual(scan(lineOf));
    // These draw services and brokers.
    const drawn = scan((span) => {
      const line = lineOf(span);
      return line === null || /db\.svc|push/.test(line) ? null : line.replace('orders', 'kafka');
    });
    const time = `endTs=${toMs}&lookback=${toMs - fromMs}`;
    const found = (dependencies: readonly Dependency[]): Found =>
      Object.fromEntries(dependencies.map(({ parent, child, callCount }) => [`${parent} > ${child}`, callCount]));
    const isDrawn = async (): Promise<boolean> => {
      const { data } = await json<{ readonly data: readonly Dependency[] }>(`/jaeger/api/dependencies?${time}`);
      const links = await json<Dependency[]>(`/zipkin/api/v2/dependencies?${time}`);
      return isDeepStrictEqual([found(data), found(links)], [drawn, drawn]);
    };
    // On a busy machine, the traces that name a broker can come too late.
    await eventually('the same calls at Jaeger and Zipkin', isDrawn);
  });

  test("Jaeger's monitor and TraceQL metrics", async () => {
    const lookback = toMs - fromMs;
    const { metrics } = await json<{
      readonly metrics: readonly { metricPoints: readonly { gaugeValue: { doubleValue: number } }[] }[];
    }>(
      `/jaeger/api/metrics/calls?service=shop&endTs=${toMs}&lookback=${lookback}&step=${lookback}&ratePer=${lookback}`,
    );
    const rate = metrics[0]?.metricPoints[0]?.gaugeValue.doubleValue ?? 0;
    expect(Math.round((rate * lookback) / 1_000)).toBe(
      scan(({ kind, service }) => (kind === kinds.server ? service : null))['shop'],
    );
    const q = encodeURIComponent('{} | count_over_time() by (resource.service.name)');
    const { series } = await json<{
      readonly series: readonly {
        readonly labels: readonly { readonly value: { readonly stringValue: string } }[];
        readonly samples: readonly { readonly value?: number }[];
      }[];
    }>(`/tempo/api/metrics/query_range?q=${q}&start=${fromMs / 1_000}&end=${toMs / 1_000}&step=3600`);
    expect(
      Object.fromEntries(
        series.map(({ labels, samples }) => [
          labels[0]?.value.stringValue,
          sumOf(samples.map(({ value = 0 }) => value)),
        ]),
      ),
    ).toEqual(scan(({ service }) => service));
  });

  test('agents', async () => {
    const client = new Client({ name: 'test', version: '1' });
    await client.connect(new StreamableHTTPClientTransport(new URL(`${url()}/mcp`)));
    const linesOf = async (name: string, asked: Record<string, string>): Promise<string> =>
      JSON.stringify((await client.callTool({ name, arguments: asked })).content);
    const services = await linesOf('list_services', { last: '3h' });
    for (const [name, calls] of Object.entries(scan((span) => (isCall(span) ? span.service : null))))
      expect(services).toContain(`- ${name}: ${calls} calls`);
    const lines = await linesOf('list_calls', { last: '3h' });
    for (const [name, calls] of Object.entries(scan(lineOf))) expect(lines).toContain(`- ${name}: ${calls} calls`);
    await client.close();
  });

  test('spans of traces that meet several groups of conditions', async () => {
    const inTrace = new Set(once.filter(({ service }) => service === 'bill').map(({ traceId }) => traceId));
    const due = once.filter(({ name, traceId }) => name === 'POST /buy' && inTrace.has(traceId));
    const q = encodeURIComponent('{service:shop operation:"POST /buy"} {service:bill}');
    const { groups, counted } = await json<GroupsResponse>(`/api/v1/groups?by=tenant&q=${q}&${range}`);
    const found = Object.fromEntries(groups.map(({ value, calls }) => [value, sumOf(calls)]));
    const sum = sumOf(Object.values(found));
    // On a busy machine, a sample counts, but never none.
    const { atLeast, atMost } =
      typeof counted === 'object' && 'atLeast' in counted ? counted : { atLeast: due.length, atMost: due.length };
    expect([sum > 0, atLeast === sum, due.length <= atMost], JSON.stringify({ found, counted })).toEqual([
      ...[true, true, true],
    ]);
  });

  async function listOf(path: string): Promise<readonly object[]> {
    const all: object[] = [];
    for (let after = ''; ;) {
      const page = await json<{ readonly traces: readonly object[]; readonly next: string | null }>(
        `/api/v1/traces${path}&limit=1000${after}`,
      );
      all.push(...page.traces);
      if (page.next === null) return all;
      after = `&after=${page.next}`;
    }
  }

  test('a chart of traces has as many as the complete list', async () => {
    for (const condition of ['', ' error', ...tenants.map((tenant) => ` tenant=${tenant}`), ' >200ms', ' <=50ms']) {
      const path = `?q=${encodeURIComponent(`root${condition}`)}&${range}`;
      const { counts, counted } = await json<{ readonly counts: readonly number[]; readonly counted: CountAccuracy }>(
        `/api/v1/traces/histogram${path}`,
      );
      const traces = await listOf(path);
      const atLeast = typeof counted === 'object' && 'atLeast' in counted ? counted.atLeast : sumOf(counts);
      expect([atLeast <= traces.length, traces.length <= sumOf(counts)], condition).toEqual([true, true]);
      if (counted === 'all') expect(sumOf(counts), condition).toBe(traces.length);
    }
  });
});

interface Dependency {
  readonly parent: string;
  readonly child: string;
  readonly callCount: number;
}
