/**
 * Federated reads over several cells equal those of a single reference node that has all their spans, however the
 * exports were distributed.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { gatewayHeader, failoverHeader } from '../../../src/api/auth/authorizer.ts';
import type { CountAccuracy, GroupsResponse } from '../../../src/common/api-types.ts';
import { limits } from '../../../src/common/limits.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { TestNode } from '../../api/test-node.ts';
import { parseNaiveSpans } from '../../query/naive-search.ts';
import { computeExportFingerprint } from '../../api/export-fingerprint.ts';
import { RandomLog } from '../../query/random-log.ts';
import { generateTraceCondition } from '../../query/random-query.ts';
import { deepTest, isDeep } from '../../support/depth.ts';
import { testSeed, SeededRandom } from '../../support/seeded-random.ts';
import { eventually } from '../../support/quorate-client.ts';
import { FederatedCells } from './federated-cells.ts';

const random = new SeededRandom(testSeed);
const log = createLog();
const traces = log.getTraces(0, log.entries.length);

function createLog(): RandomLog {
  for (;;) {
    // Stay well below 100 blocks, above which some statistics are sampled instead of exact.
    const candidate = new RandomLog(random, { entryCount: 40, includesEdgeCases: false });
    if (candidate.exports.length < 80 && candidate.getTraces(0, candidate.entries.length).length >= 10)
      return candidate;
  }
}
let cells: FederatedCells;
let reference: TestNode;
const cellUrlByFingerprint = new Map<number, string>();
/** Exports that are resent after the original spans have been counted. */
const resentExports: Uint8Array[] = [];

async function send(
  url: string,
  payload: Uint8Array,
  type = 'application/x-protobuf',
  extraHeaders: Readonly<Record<string, string>> = {},
): Promise<void> {
  await eventually('the export to be accepted', async () => {
    const headers = { 'content-type': type, [gatewayHeader]: '1', ...extraHeaders };
    const { status } = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: Buffer.from(payload) });
    expect([200, 503]).toContain(status);
    return status === 200;
  });
}

beforeAll(async () => {
  [cells, reference] = await Promise.all([FederatedCells.start(3), TestNode.start()]);
  const uniqueExports: Uint8Array[] = [];
  for (const body of log.exports) {
    const fingerprint = computeExportFingerprint(body);
    const existing = uniqueExports.find((candidateExport) => computeExportFingerprint(candidateExport) === fingerprint);
    // Two clients can use the same IDs, so an export with a known fingerprint is a resend only if its bytes are equal.
    if (existing === undefined) {
      cellUrlByFingerprint.set(fingerprint, random.pick(cells.nodes).url);
      uniqueExports.push(body);
    } else if (Buffer.compare(existing, body) === 0) resentExports.push(body);
  }
  while (uniqueExports.length > 0)
    await Promise.all(
      uniqueExports
        .splice(0, 8)
        .flatMap((body) =>
          [reference.url, cellUrlByFingerprint.get(computeExportFingerprint(body)) ?? ''].map((url) => send(url, body)),
        ),
    );
  // Some tests need such a span, which the random log may lack.
  const span = {
    traceId: 'ca'.repeat(16),
    spanId: 'ca'.repeat(8),
    name: 'GET /cart',
    kind: 2,
    status: { code: 2 },
    startTimeUnixNano: '1750000000000000000',
    endTimeUnixNano: '1750000000001000000',
    attributes: [{ key: 'user', value: { stringValue: '1' } }],
  };
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'cart' } }] };
  const body = Buffer.from(JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans: [span] }] }] }));
  for (const { url } of [reference, ...cells.nodes.slice(0, 1)]) await send(url, body, 'application/json');
});
afterAll(async () => {
  await Promise.all([cells.stop(), reference.stop()]);
});

/** Returns a query that a user could write, that is, one without negative durations. */
function randomQuery(): string {
  for (;;) {
    const q = formatQuery({ traces: generateTraceCondition(random, random.pick(traces), 2), lastMs: null });
    if (!/[<>=]-\d+\w*s\b/.test(q)) return q;
  }
}

interface Page {
  readonly traces: readonly Summary[];
  readonly next: string | null;
}
interface Summary {
  readonly traceId: string;
  readonly root: object | null;
  readonly services: readonly string[][];
}

/** Retries after a 503, because a cell can time out on a busy machine. */
async function fetchWithRetry(url: string): Promise<Response> {
  return eventually(`a response from ${url}`, async () => {
    const response = await fetch(url);
    return response.status !== 503 && response;
  });
}

async function fetchJson<Body>(url: string, path: string): Promise<Body> {
  const response = await fetchWithRetry(url + path);
  const text = await response.text();
  expect(response.status, `${path} ${text}`).toBe(200);
  return JSON.parse(text) as Body;
}

/** Drops the details that depend on the order of spans with equal start times. */
const normalizeSummary = ({ root, services, ...rest }: Summary): object => ({
  ...rest,
  hasRoot: root !== null,
  services: services.map(String).toSorted(),
});

async function searchAllPages(
  url: string,
  q: string,
  limit: number,
  cursor: string | null = null,
): Promise<readonly object[]> {
  const summaries: object[] = [];
  for (let after = cursor === null ? '' : `&after=${cursor}`; ;) {
    const path = `/api/v1/traces?${String(new URLSearchParams({ q, limit: String(limit) }))}${after}`;
    const page = await fetchJson<Page>(url, path);
    summaries.push(...page.traces.map(normalizeSummary));
    if (page.next === null) return summaries;
    after = `&after=${page.next}`;
  }
}

const fetchBoth = async <Body>(path: string): Promise<[federated: Body, expected: Body]> =>
  Promise.all([fetchJson<Body>(cells.url, path), fetchJson<Body>(reference.url, path)]);

/** Covers the start times of most spans. */
const timeRange = 'from=1749900000000000000&to=1750100000123456789';
const sumCounts = (counts: readonly number[]): number => counts.reduce((sum, count) => sum + count, 0);

const countedPaths = [
  '/api/v1/services?',
  '/api/v1/services/checkout/red?',
  '/api/v1/services/checkout/red?by=call&',
  '/api/v1/services/checkout/red?by=service&',
  '/api/v1/services/checkout/operations?',
  '/api/v1/usual?q=service:cart&',
  '/api/v1/groups?by=operation&q=service:cart&',
  '/api/v1/traces/histogram?q=service:cart&',
  '/api/v1/traces/histogram?q=service:cart+error&step=600000&',
];

test.each(countedPaths)('%s returns the same counts as a single node', async (path) => {
  const [federated, expected] = await fetchBoth<object>(path + timeRange);
  expect(federated).toEqual(expected);
  // Make sure that the comparison is not vacuous.
  expect(JSON.stringify(expected)).toMatch(/"calls":\[[\d,]*[1-9]|"counts":\[[\d,]*[1-9]|"operations":\[\{/);
});

// These APIs cannot report bounds, so they are compared before any export is resent to another cell.
describe('without copies in other cells', () => {
  test.each([
    '/tempo/api/v2/search/tags',
    '/tempo/api/search/tags?scope=span',
    '/tempo/api/v2/search/tag/resource.service.name/values',
    '/tempo/api/search/tag/host/values',
    '/jaeger/api/services',
    '/jaeger/api/v3/operations?service=cart',
    '/zipkin/api/v2/services',
  ])('%s matches a single node', async (path) => {
    const [federated, expected] = await fetchBoth<object>(path);
    expect(federated).toEqual(expected);
  });

  test.each(['calls?spanKind=server&spanKind=client&groupByOperation=true', 'errors?spanKind=server'])(
    'the Jaeger metric %s matches a single node',
    async (metric) => {
      const period = 'endTs=1750100000000&lookback=200000000&step=3600000&ratePer=3600000';
      const [federated, expected] = await fetchBoth<{ metrics: object[] }>(
        `/jaeger/api/metrics/${metric}&service=cart&${period}`,
      );
      expect(expected.metrics.length).toBeGreaterThan(0);
      expect(federated).toEqual(expected);
    },
  );
});

interface Counts {
  readonly counted?: CountAccuracy;
  readonly counts?: readonly number[];
  readonly series?: readonly { readonly calls: readonly number[] }[];
  readonly groups?: readonly { readonly calls: readonly number[] }[];
  readonly all?: { readonly counts: readonly number[] };
}
const computeTotal = ({ counts = [], series = [], groups = [], all }: Counts): number =>
  sumCounts([...counts, ...(all?.counts ?? []), ...[...series, ...groups].flatMap(({ calls }) => calls)]);

test('the reported bounds contain the true count after exports are resent, possibly to another cell', async () => {
  const fetchAllCounts = async (): Promise<Counts[]> =>
    (await Promise.all(countedPaths.map((path) => fetchBoth<Counts>(path + timeRange)))).flat();
  const trueTotals = (await fetchAllCounts()).map(computeTotal);
  for (const body of resentExports) {
    const { url } = random.pick(cells.nodes);
    // A gateway sets this header when it fails over to another cell.
    const headers: Record<string, string> =
      cellUrlByFingerprint.get(computeExportFingerprint(body)) === url ? {} : { [failoverHeader]: '1' };
    await Promise.all([send(reference.url, body), send(url, body, 'application/x-protobuf', headers)]);
  }
  for (const [index, response] of (await fetchAllCounts()).entries()) {
    const { counted = 'all' } = response;
    const total = computeTotal(response);
    const { atLeast, atMost } =
      typeof counted === 'object' && 'atLeast' in counted ? counted : { atLeast: total, atMost: total };
    const isWithinBounds =
      atLeast <= (trueTotals[index] ?? 0) && (trueTotals[index] ?? 0) <= atMost && atMost === total;
    expect(
      isWithinBounds,
      `${countedPaths[Math.floor(index / 2)]}: ${trueTotals[index]} in ${atLeast} to ${atMost}, ${total} shown`,
    ).toBe(true);
  }
});

test('a search returns the same traces in the same order as a single node, for any page size', async () => {
  let matchCount = 0;
  for (let remaining = isDeep ? 400 : 8; remaining > 0; remaining -= 1) {
    const q = randomQuery();
    const expected = await searchAllPages(reference.url, q, 1_000);
    matchCount += expected.length;
    expect(await searchAllPages(cells.url, q, 1 + random.below(8)), q).toEqual(expected);
  }
  expect(matchCount).toBeGreaterThan(0);
});

test('later pages ignore spans that arrived after the first page', async () => {
  const firstPage = await fetchJson<Page>(cells.url, '/api/v1/traces?q=&limit=3');
  const expected = await searchAllPages(reference.url, '', 1_000);
  // Add a span to each trace that is newer than all existing spans.
  for (const [index, [span]] of traces.entries()) {
    const newer = { traceId: span?.traceId, spanId: '00000000000000aa', startTimeUnixNano: `${1.8e18 + index}` };
    const body = Buffer.from(JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [newer] }] }] }));
    for (const url of [reference.url, random.pick(cells.nodes).url]) await send(url, body, 'application/json');
  }
  const rest = await searchAllPages(cells.url, '', 4, firstPage.next);
  expect([...firstPage.traces.map(normalizeSummary), ...rest]).toEqual(expected);
});

test.each(['/tempo/api/v2/traces', '/tempo/api/traces'])(
  'the Tempo route %s returns the spans of all cells',
  async (path) => {
    const id = traces[0]?.[0]?.traceId;
    const fetchSpanIds = async (url: string): Promise<string[]> =>
      JSON.stringify(await fetchJson(url, `${path}/${id}`))
        .match(/"spanId":"\w+"/g)
        ?.toSorted() ?? [];
    const expected = await fetchSpanIds(reference.url);
    expect(expected).not.toHaveLength(0);
    expect(await fetchSpanIds(cells.url)).toEqual(expected);
  },
);

describe('statistics', () => {
  const range = `from=${nsAgo(3_600_000)}&to=${nsAgo(-60_000)}`;

  test('a span that was sent to two cells counts in both', async () => {
    const path = `/api/v1/traces/histogram?q=service:cart+user%3D1&${timeRange}`;
    const [federated, expected] = await fetchBoth<{ readonly counts: readonly number[] }>(path);
    expect(sumCounts(expected.counts)).toBeGreaterThan(0);
    expect(sumCounts(federated.counts)).toBeGreaterThanOrEqual(sumCounts(expected.counts));
  });

  test('groups by attribute include the spans of all cells', async () => {
    const [federated, expected] = await fetchBoth<GroupsResponse>(`/api/v1/groups?by=user&${timeRange}`);
    const countCallsByValue = ({ groups }: GroupsResponse): Map<string, number> =>
      new Map(groups.map(({ value, calls }) => [value, sumCounts(calls)]));
    expect([...countCallsByValue(federated).keys()].toSorted()).toEqual(
      [...countCallsByValue(expected).keys()].toSorted(),
    );
    for (const [value, calls] of countCallsByValue(expected))
      expect(countCallsByValue(federated).get(value), value).toBeGreaterThanOrEqual(calls);
    expect(federated.groups[0]?.query).toMatch(/^user=/);
    // Values that a cell does not list individually are counted in `others`.
    const { groups, others } = await fetchJson<GroupsResponse>(
      cells.url,
      `/api/v1/groups?by=user&limit=1&${timeRange}`,
    );
    expect([groups.length, others?.query]).toEqual([1, `user!=${groups[0]?.value}`]);
  });

  test.each([
    '/api/v1/attributes?',
    '/api/v1/attributes?service=cart&',
    '/api/v1/attributes/host/values?',
    '/api/v1/attributes/user/values?service=cart&prefix=1&',
    '/api/v1/conditions?text=cart&',
  ])('%s matches a single node', async (path) => {
    const [federated, expected] = await fetchBoth<object>(path + range);
    expect(normalizeStatistics(federated)).toEqual(normalizeStatistics(expected));
  });

  test('the service map has calls between spans in different cells', async () => {
    const from = nsAgo(0);
    for (let trace = 0; trace < 12; trace += 1)
      for (const [index, service] of ['shop', 'cart', 'db-proxy'].entries()) {
        const body = Buffer.from(JSON.stringify(createCallExport(trace, index, service)));
        for (const url of [reference.url, random.pick(cells.nodes).url]) await send(url, body, 'application/json');
      }
    const [federated, expected] = await fetchBoth<ServiceMap>(`/api/v1/map?from=${from}`);
    expect(normalizeMap(federated)).toEqual(normalizeMap(expected));
    expect(federated.edges).toHaveLength(2);
  });
});

/** Drops the fields that differ because each node stored the same spans at different times and in different blocks. */
const normalizeStatistics = (response: object): unknown =>
  JSON.parse(
    JSON.stringify(response, (key, value: unknown) => {
      if (key === 'firstMs' || key === 'lastMs') return undefined;
      if (key !== 'sample') return value;
      const { blocks, of } = value as { readonly blocks: number; readonly of: number };
      return { isComplete: blocks === of };
    }),
  );

/** Creates an export with the span at `depth` in a call chain. */
function createCallExport(trace: number, depth: number, service: string): object {
  const toSpanId = (span: number): string => `${trace}`.padStart(15, '0') + span;
  const span = {
    traceId: `${trace}`.padStart(32, 'c'),
    spanId: toSpanId(depth + 1),
    ...(depth === 0 ? {} : { parentSpanId: toSpanId(depth) }),
    startTimeUnixNano: nsAgo(0),
    endTimeUnixNano: nsAgo(0),
  };
  const attributes = [{ key: 'service.name', value: { stringValue: service } }];
  return { resourceSpans: [{ resource: { attributes }, scopeSpans: [{ spans: [span] }] }] };
}

interface ServiceMap {
  readonly nodes: readonly { readonly name: string }[];
  readonly edges: readonly { readonly from: string; readonly to: string; readonly calls: number }[];
}

const normalizeMap = ({ nodes, edges }: ServiceMap): object => ({
  nodes: nodes.map(({ name }) => name).toSorted(),
  edges: edges.map(({ from, to, calls }) => `${from} > ${to}: ${calls}`).toSorted(),
});

function nsAgo(ms: number): string {
  return `${Date.now() - ms}000000`;
}

deepTest('large cell responses release their permits for later requests', async () => {
  const { largeLookupBytes } = limits;
  onTestFinished(() => void Object.assign(limits, { largeLookupBytes }));
  Object.assign(limits, { largeLookupBytes: 1 });
  const q = new URLSearchParams({ q: '{} | rate() by (name)' }).toString();
  const paths = [
    ...['/api/v1/services', '/api/v1/attributes', '/api/v1/map', '/api/v1/traces/histogram', '/api/v1/traces'],
    ...['/tempo/api/v2/search/tags', '/tempo/api/search', `/tempo/api/metrics/query_range?${q}`],
    ...['/jaeger/api/services', '/zipkin/api/v2/services', `/api/v1/traces/${traces[0]?.[0]?.traceId}`],
  ];
  for (const path of paths)
    for (let remaining = limits.largeLookupsAtOnce + 1; remaining > 0; remaining -= 1) {
      const response = await fetch(cells.url + path);
      expect([path, response.status, (await response.text()).length]).toEqual([path, 200, expect.any(Number)]);
    }
});

describe('while a cell is down', () => {
  const paths = [
    `/api/v1/traces/${traces[0]?.[0]?.traceId}?`,
    '/api/v1/traces?',
    '/api/v1/services?',
    '/api/v1/map?',
    '/api/v1/traces/differences?q=service:cart&',
    '/jaeger/api/services?',
  ];
  beforeAll(() => void cells.downCells.add(1));
  afterAll(() => cells.downCells.clear());

  test.each(paths)('%s is rejected, or reports the missing cell if stale reads are allowed', async (path) => {
    const rejected = await fetch(cells.url + path);
    expect([rejected.status, rejected.headers.get('retry-after')]).toEqual([503, '1']);
    expect(await rejected.text()).toContain('cell c2 is unavailable');
    const partial = await fetch(`${cells.url}${path}consistency=stale`);
    // The whole trace may be in the missing cell.
    expect([200, 404]).toContain(partial.status);
    expect(partial.headers.get('quorate-gaps')).toMatch(
      /^(?:more-pages, )?cell-unreachable; cell=c2(?:, more-pages)?$/,
    );
  });

  test('a stale TraceQL search fails, because Grafana would not show the gap', async () => {
    const response = await fetch(`${cells.url}/tempo/api/search?consistency=stale`);
    expect([response.status, await response.text()]).toEqual([503, expect.stringContaining('cell c2 is unavailable')]);
  });

  test('even a stale read fails if all cells are down', async () => {
    cells.downCells.add(0).add(2);
    expect((await fetch(`${cells.url}/api/v1/traces?consistency=stale`)).status).toBe(503);
  });
});

describe('a trace lookup', () => {
  test('returns the spans of all cells without duplicates', async () => {
    for (const [span] of traces) {
      const path = `/api/v1/traces/${span?.traceId}`;
      const [federated, expected] = await Promise.all([cells.url, reference.url].map((url) => fetch(url + path)));
      expect(parseNaiveSpans((await federated?.text()) ?? '')).toEqual(parseNaiveSpans((await expected?.text()) ?? ''));
    }
  });

  deepTest('serves a large trace to concurrent clients, even after a cell has failed', async () => {
    const traceId = 'd'.repeat(32);
    const createSpan = (index: number): object => ({
      traceId,
      spanId: `${index}`.padStart(16, '0'),
      startTimeUnixNano: '1',
      endTimeUnixNano: '2',
      attributes: [{ key: 'text', value: { stringValue: `${index}`.repeat(150) } }],
    });
    const spansPerCell = 3_000;
    for (const [cell, { url }] of cells.nodes.entries()) {
      const spans = Array.from({ length: spansPerCell }, (_, index) => createSpan(1_000 + cell * spansPerCell + index));
      await send(
        url,
        Buffer.from(JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] })),
        'application/json',
      );
    }
    const path = `${cells.url}/api/v1/traces/${traceId}`;
    cells.downCells.add(0);
    for (let remaining = 3; remaining > 0; remaining -= 1) expect((await fetch(path)).status).toBe(503);
    cells.downCells.clear();
    const texts = await Promise.all(Array.from({ length: 3 }, async () => (await fetchWithRetry(path)).text()));
    for (const text of texts) expect(parseNaiveSpans(text)).toHaveLength(3 * spansPerCell);
  });

  test('returns 404 if no cell has the trace', async () => {
    const response = await fetchWithRetry(`${cells.url}/api/v1/traces/${'9'.repeat(32)}`);
    expect(response.status).toBe(404);
  });
});
