/** Several cells answer as one node that has all their spans, however the exports went to them. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { gatewayHeader, failoverHeader } from '../../../src/api/auth/authorizer.ts';
import type { CountAccuracy, GroupsResponse } from '../../../src/common/api-types.ts';
import { limits } from '../../../src/common/limits.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { OneNode } from '../../api/one-node.ts';
import { naiveSpans } from '../../query/naive-search.ts';
import { computeExportFingerprint } from '../../api/export-fingerprint.ts';
import { RandomLog } from '../../query/random-log.ts';
import { generateTraceCondition } from '../../query/random-query.ts';
import { deepTest, isDeep } from '../../support/depth.ts';
import { freshSeed, SeededRandom } from '../../support/seeded-random.ts';
import { eventually } from '../../support/quorate-client.ts';
import { JoinedCells } from './federated-cells.ts';

const random = new SeededRandom(freshSeed);
const log = logOfMany();
const traces = log.traces(0, log.entries.length);

function logOfMany(): RandomLog {
  for (;;) {
    // From 100 blocks on, some statistics would be samples.
    const made = new RandomLog(random, { entries: 40, includesEdgeCases: false });
    if (made.exports.length < 80 && made.traces(0, made.entries.length).length >= 10) return made;
  }
}
let cells: JoinedCells;
let one: OneNode;
/** By the name of an export: the cell that has it. */
const cellOf = new Map<number, string>();
/** Exports that come a second time, once the spans of the others were counted. */
const again: Uint8Array[] = [];

async function send(
  url: string,
  sent: Uint8Array,
  type = 'application/x-protobuf',
  more: Readonly<Record<string, string>> = {},
): Promise<void> {
  await eventually('room for an export', async () => {
    const headers = { 'content-type': type, [gatewayHeader]: '1', ...more };
    const { status } = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: Buffer.from(sent) });
    expect([200, 503]).toContain(status);
    return status === 200;
  });
}

beforeAll(async () => {
  [cells, one] = await Promise.all([JoinedCells.start(3), OneNode.start()]);
  const first: Uint8Array[] = [];
  for (const body of log.exports) {
    const name = computeExportFingerprint(body);
    const known = first.find((other) => computeExportFingerprint(other) === name);
    if (known === undefined) {
      cellOf.set(name, random.pick(cells.nodes).url);
      first.push(body);
      // Two clients can use the same ids. Such an export does not come again.
    } else if (Buffer.compare(known, body) === 0) again.push(body);
  }
  while (first.length > 0)
    await Promise.all(
      first
        .splice(0, 8)
        .flatMap((body) => [one.url, cellOf.get(computeExportFingerprint(body)) ?? ''].map((url) => send(url, body))),
    );
});
afterAll(async () => {
  await Promise.all([cells.stop(), one.stop()]);
});

/** One that people can write: durations are not negative there. */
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

/** Asks again after a 503: on a busy machine, a cell can take too long. */
async function whenAnswered(url: string): Promise<Response> {
  return eventually(`an answer of ${url}`, async () => {
    const answer = await fetch(url);
    return answer.status !== 503 && answer;
  });
}

async function json<Body>(url: string, path: string): Promise<Body> {
  const answer = await whenAnswered(url + path);
  const text = await answer.text();
  expect(answer.status, `${path} ${text}`).toBe(200);
  return JSON.parse(text) as Body;
}

/** Equal start times leave the order open. */
const comparable = ({ root, services, ...rest }: Summary): object => ({
  ...rest,
  hasRoot: root !== null,
  services: services.map(String).toSorted(),
});

async function pages(url: string, q: string, limit: number, begin: string | null = null): Promise<readonly object[]> {
  const found: object[] = [];
  for (let after = begin === null ? '' : `&after=${begin}`; ;) {
    const path = `/api/v1/traces?${String(new URLSearchParams({ q, limit: String(limit) }))}${after}`;
    const page = await json<Page>(url, path);
    found.push(...page.traces.map(comparable));
    if (page.next === null) return found;
    after = `&after=${page.next}`;
  }
}

const both = async <Body>(path: string): Promise<[joined: Body, expected: Body]> =>
  Promise.all([json<Body>(cells.url, path), json<Body>(one.url, path)]);

/** The time of most spans. */
const started = 'from=1749900000000000000&to=1750100000123456789';
const sumOf = (counts: readonly number[]): number => counts.reduce((sum, count) => sum + count, 0);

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

test.each(countedPaths)('%s counts what one node counts', async (path) => {
  const [joined, expected] = await both<object>(path + started);
  expect(joined).toEqual(expected);
  // Something was counted.
  expect(JSON.stringify(expected)).toMatch(/"calls":\[[\d,]*[1-9]|"counts":\[[\d,]*[1-9]|"operations":\[\{/);
});

interface Counts {
  readonly counted?: CountAccuracy;
  readonly counts?: readonly number[];
  readonly series?: readonly { readonly calls: readonly number[] }[];
  readonly groups?: readonly { readonly calls: readonly number[] }[];
  readonly all?: { readonly counts: readonly number[] };
}
const totalOf = ({ counts = [], series = [], groups = [], all }: Counts): number =>
  sumOf([...counts, ...(all?.counts ?? []), ...[...series, ...groups].flatMap(({ calls }) => calls)]);

test('exports that come again, perhaps to another cell: the true number is between the limits', async () => {
  const answers = async (): Promise<Counts[]> =>
    (await Promise.all(countedPaths.map((path) => both<Counts>(path + started)))).flat();
  const due = (await answers()).map(totalOf);
  for (const body of again) {
    const { url } = random.pick(cells.nodes);
    // As a gateway tries a second cell.
    const headers: Record<string, string> =
      cellOf.get(computeExportFingerprint(body)) === url ? {} : { [failoverHeader]: '1' };
    await Promise.all([send(one.url, body), send(url, body, 'application/x-protobuf', headers)]);
  }
  for (const [at, answer] of (await answers()).entries()) {
    const { counted = 'all' } = answer;
    const total = totalOf(answer);
    const { atLeast, atMost } =
      typeof counted === 'object' && 'atLeast' in counted ? counted : { atLeast: total, atMost: total };
    const isTrue = atLeast <= (due[at] ?? 0) && (due[at] ?? 0) <= atMost && atMost === total;
    expect(isTrue, `${countedPaths[Math.floor(at / 2)]}: ${due[at]} in ${atLeast} to ${atMost}, ${total} shown`).toBe(
      true,
    );
  }
});

test('a search finds what one node finds, in its order, on pages of any size', async () => {
  let found = 0;
  for (let left = isDeep ? 400 : 8; left > 0; left -= 1) {
    const q = randomQuery();
    const expected = await pages(one.url, q, 1_000);
    found += expected.length;
    expect(await pages(cells.url, q, 1 + random.below(8)), q).toEqual(expected);
  }
  expect(found).toBeGreaterThan(0);
});

test('pages are about the spans that were there when the first one was asked for', async () => {
  const first = await json<Page>(cells.url, '/api/v1/traces?q=&limit=3');
  const expected = await pages(one.url, '', 1_000);
  // Each trace gets a span that is newer than all others.
  for (const [at, [span]] of traces.entries()) {
    const newer = { traceId: span?.traceId, spanId: '00000000000000aa', startTimeUnixNano: `${1.8e18 + at}` };
    const body = Buffer.from(JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [newer] }] }] }));
    for (const url of [one.url, random.pick(cells.nodes).url]) await send(url, body, 'application/json');
  }
  const rest = await pages(cells.url, '', 4, first.next);
  expect([...first.traces.map(comparable), ...rest]).toEqual(expected);
});

test.each(['/tempo/api/v2/traces', '/tempo/api/traces'])('%s of Grafana has the spans of all cells', async (path) => {
  const id = traces[0]?.[0]?.traceId;
  const spansAt = async (url: string): Promise<string[]> =>
    JSON.stringify(await json(url, `${path}/${id}`))
      .match(/"spanId":"\w+"/g)
      ?.toSorted() ?? [];
  const expected = await spansAt(one.url);
  expect(expected).not.toHaveLength(0);
  expect(await spansAt(cells.url)).toEqual(expected);
});

describe('statistics', () => {
  const range = `from=${nsAgo(3_600_000)}&to=${nsAgo(-60_000)}`;

  test('a span that was sent to two cells counts in both', async () => {
    const path = `/api/v1/traces/histogram?q=service:cart+user%3D1&${started}`;
    const [joined, expected] = await both<{ readonly counts: readonly number[] }>(path);
    expect(sumOf(expected.counts)).toBeGreaterThan(0);
    expect(sumOf(joined.counts)).toBeGreaterThanOrEqual(sumOf(expected.counts));
  });

  test('groups of an attribute have the spans of all cells', async () => {
    const [joined, expected] = await both<GroupsResponse>(`/api/v1/groups?by=user&${started}`);
    const callsIn = ({ groups }: GroupsResponse): Map<string, number> =>
      new Map(groups.map(({ value, calls }) => [value, sumOf(calls)]));
    expect([...callsIn(joined).keys()].toSorted()).toEqual([...callsIn(expected).keys()].toSorted());
    for (const [value, calls] of callsIn(expected))
      expect(callsIn(joined).get(value), value).toBeGreaterThanOrEqual(calls);
    expect(joined.groups[0]?.query).toMatch(/^user=/);
    // What a cell does not list by itself is among the others.
    const { groups, others } = await json<GroupsResponse>(cells.url, `/api/v1/groups?by=user&limit=1&${started}`);
    expect([groups.length, others?.query]).toEqual([1, `user!=${groups[0]?.value}`]);
  });

  test.each([
    '/api/v1/attributes?',
    '/api/v1/attributes?service=cart&',
    '/api/v1/attributes/host/values?',
    '/api/v1/attributes/user/values?service=cart&prefix=1&',
    '/api/v1/conditions?text=cart&',
  ])('%s', async (path) => {
    const [joined, expected] = await both<object>(path + range);
    expect(comparableStatistics(joined)).toEqual(comparableStatistics(expected));
  });

  test.each([
    '/tempo/api/v2/search/tags',
    '/tempo/api/search/tags?scope=span',
    '/tempo/api/v2/search/tag/resource.service.name/values',
    '/tempo/api/search/tag/host/values',
    '/jaeger/api/services',
    '/jaeger/api/v3/operations?service=cart',
    '/zipkin/api/v2/services',
    '/jaeger/api/metrics/calls?service=cart&step=60000&spanKind=server&spanKind=client&groupByOperation=true',
    '/jaeger/api/metrics/errors?service=cart&step=60000&spanKind=server',
  ])('%s', async (path) => {
    const [joined, expected] = await both<object>(path);
    expect(joined).toEqual(expected);
  });

  test('the service map has calls between spans in different cells', async () => {
    const from = nsAgo(0);
    for (let trace = 0; trace < 12; trace += 1)
      for (const [at, service] of ['shop', 'cart', 'db-proxy'].entries()) {
        const body = Buffer.from(JSON.stringify(callOf(trace, at, service)));
        for (const url of [one.url, random.pick(cells.nodes).url]) await send(url, body, 'application/json');
      }
    const [joined, expected] = await both<ServiceMap>(`/api/v1/map?from=${from}`);
    expect(callsIn(joined)).toEqual(callsIn(expected));
    expect(joined.edges).toHaveLength(2);
  });
});

/** Each node stored the same spans at another time, and in other blocks. */
const comparableStatistics = (answer: object): unknown =>
  JSON.parse(
    JSON.stringify(answer, (key, value: unknown) => {
      if (key === 'firstMs' || key === 'lastMs') return undefined;
      if (key !== 'sample') return value;
      const { blocks, of } = value as { readonly blocks: number; readonly of: number };
      return { isWhole: blocks === of };
    }),
  );

/** Each span calls the next one. */
function callOf(trace: number, at: number, service: string): object {
  const idOf = (span: number): string => `${trace}`.padStart(15, '0') + span;
  const span = {
    traceId: `${trace}`.padStart(32, 'c'),
    spanId: idOf(at + 1),
    ...(at === 0 ? {} : { parentSpanId: idOf(at) }),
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

const callsIn = ({ nodes, edges }: ServiceMap): object => ({
  nodes: nodes.map(({ name }) => name).toSorted(),
  edges: edges.map(({ from, to, calls }) => `${from} > ${to}: ${calls}`).toSorted(),
});

function nsAgo(ms: number): string {
  return `${Date.now() - ms}000000`;
}

deepTest('answers of cells that are large leave room for the next ones', async () => {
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
    for (let left = limits.largeLookupsAtOnce + 1; left > 0; left -= 1) {
      const answer = await fetch(cells.url + path);
      expect([path, answer.status, (await answer.text()).length]).toEqual([path, 200, expect.any(Number)]);
    }
});

describe('while a cell does not answer', () => {
  const paths = [
    `/api/v1/traces/${traces[0]?.[0]?.traceId}?`,
    '/api/v1/traces?',
    '/api/v1/services?',
    '/api/v1/map?',
    '/api/v1/traces/differences?q=service:cart&',
    '/jaeger/api/services?',
    '/tempo/api/search?',
  ];
  beforeAll(() => void cells.silent.add(1));
  afterAll(() => cells.silent.clear());

  test.each(paths)('%s is refused, or says which cell is missing', async (path) => {
    const refused = await fetch(cells.url + path);
    expect([refused.status, refused.headers.get('retry-after')]).toEqual([503, '1']);
    expect(await refused.text()).toContain('cell c2 does not answer');
    const part = await fetch(`${cells.url}${path}consistency=stale`);
    // The whole trace may have been there.
    expect([200, 404]).toContain(part.status);
    expect(part.headers.get('quorate-partial')).toBe('c2');
  });

  test('without any cell, there is no answer', async () => {
    cells.silent.add(0).add(2);
    expect((await fetch(`${cells.url}/api/v1/traces?consistency=stale`)).status).toBe(503);
  });
});

describe('one trace', () => {
  test('has the spans of all cells, each once', async () => {
    for (const [span] of traces) {
      const path = `/api/v1/traces/${span?.traceId}`;
      const [joined, expected] = await Promise.all([cells.url, one.url].map((url) => fetch(url + path)));
      expect(naiveSpans((await joined?.text()) ?? '')).toEqual(naiveSpans((await expected?.text()) ?? ''));
    }
  });

  deepTest('can be large, for many at the same time, also after a cell has failed', async () => {
    const traceId = 'd'.repeat(32);
    const spanOf = (at: number): object => ({
      traceId,
      spanId: `${at}`.padStart(16, '0'),
      startTimeUnixNano: '1',
      endTimeUnixNano: '2',
      attributes: [{ key: 'text', value: { stringValue: `${at}`.repeat(150) } }],
    });
    const spansEach = 3_000;
    for (const [cell, { url }] of cells.nodes.entries()) {
      const spans = Array.from({ length: spansEach }, (_, at) => spanOf(1_000 + cell * spansEach + at));
      await send(
        url,
        Buffer.from(JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] })),
        'application/json',
      );
    }
    const path = `${cells.url}/api/v1/traces/${traceId}`;
    cells.silent.add(0);
    for (let left = 3; left > 0; left -= 1) expect((await fetch(path)).status).toBe(503);
    cells.silent.clear();
    const texts = await Promise.all(Array.from({ length: 3 }, async () => (await whenAnswered(path)).text()));
    for (const text of texts) expect(naiveSpans(text)).toHaveLength(3 * spansEach);
  });

  test('that no cell has is not found', async () => {
    const answer = await whenAnswered(`${cells.url}/api/v1/traces/${'9'.repeat(32)}`);
    expect(answer.status).toBe(404);
  });
});
