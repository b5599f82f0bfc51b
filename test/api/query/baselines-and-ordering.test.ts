/** Latency baselines (`GET /api/v1/usual`), and the order and columns of trace lists, on a real node. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../test-node.ts';

const minuteNs = 60_000_000_000n;
/** The middle of a minute five hours ago. */
const middleNs = ((BigInt(Date.now()) * 1_000_000n) / minuteNs - 300n) * minuteNs + minuteNs / 2n;
/** The durations of the orders, from 10 to 309 ms. */
const durationsMs = Array.from({ length: 300 }, (_, index) => 10 + ((index * 7) % 300));

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  const createSpan = (index: number, name: string, startNs: bigint, ms: number, parentSpanId?: string): object => ({
    traceId: `${index + 1}`.padStart(32, '0'),
    spanId: `${index + 1}`.padStart(16, parentSpanId === undefined ? '1' : '2'),
    ...(parentSpanId === undefined ? {} : { parentSpanId }),
    ...{ name, kind: parentSpanId === undefined ? 2 : 3 },
    ...{ startTimeUnixNano: String(startNs), endTimeUnixNano: String(startNs + BigInt(ms) * 1_000_000n) },
    attributes:
      parentSpanId === undefined ? [] : [{ key: 'server.address', value: { stringValue: `bank${index % 2}` } }],
  });
  const spans = durationsMs.flatMap((ms, index) => {
    const startNs = middleNs + BigInt((index % 50) - 25) * minuteNs;
    const root = createSpan(index, 'Order', startNs, ms);
    return [root, createSpan(index, 'POST', startNs, index % 2 === 0 ? 1 : 5, `${index + 1}`.padStart(16, '1'))];
  });
  // An hour later, there is one much slower order.
  spans.push(
    createSpan(900, 'Order', middleNs + 60n * minuteNs, 5_000),
    createSpan(900, 'Pack', middleNs + 61n * minuteNs, 1, '901'.padStart(16, '1')),
  );
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'shop' } }] };
  const response = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans }] }] }),
  });
  expect(response.status).toBe(200);
});
afterAll(() => node.stop());

async function fetchJson<Body>(path: string, parameters: Record<string, string>): Promise<Body> {
  const response = await fetch(`${node.url}/api/v1/${path}?${new URLSearchParams(parameters).toString()}`);
  return (await response.json()) as Body;
}

test("returns an operation's call count and latencies for the hour around a given time", async () => {
  const calls = { service: 'shop', name: 'Order', kind: 'server', to: '' };
  const baseline = await fetchJson<{ fromMs: number; toMs: number; operations: { p50Ns: number; p95Ns: number }[] }>(
    'usual',
    { q: 'service:shop operation:Order', at: String(middleNs) },
  );
  expect(baseline).toMatchObject({ summarisedFrom: null, operations: [{ ...calls, calls: 300, longestNs: 309e6 }] });
  expect(baseline.toMs - baseline.fromMs).toBe(3_600_000);
  expect(baseline.operations).toHaveLength(1);
  // The exact quantiles are 159 ms and 294 ms. Histogram buckets overestimate them by up to 6.25%.
  expect((baseline.operations[0]?.p50Ns ?? 0) / 159e6).toBeCloseTo(1.03, 1);
  expect((baseline.operations[0]?.p95Ns ?? 0) / 294e6).toBeCloseTo(1.03, 1);
  // The trace list and the trace view can also request an explicit time range.
  const later = await fetchJson('usual', { q: 'root', from: String(middleNs + 59n * minuteNs), to: 'now' });
  expect(later).toMatchObject({ operations: [{ ...calls, calls: 1, longestNs: 5e9, p50Ns: 5e9 }] });
});

test('separates calls with the same name by their server', async () => {
  const { operations } = await fetchJson<{ operations: object[] }>('usual', { q: 'kind:client', at: String(middleNs) });
  expect(operations).toHaveLength(2);
  expect(operations).toEqual(
    expect.arrayContaining([
      expect.objectContaining({ name: 'POST', to: 'bank0', calls: 150, longestNs: 1e6 }),
      expect.objectContaining({ name: 'POST', to: 'bank1', calls: 150, longestNs: 5e6 }),
    ]),
  );
});

test('order=longest sorts by duration, regardless of start time', async () => {
  const time = { from: String(middleNs - 30n * minuteNs), to: String(middleNs + 30n * minuteNs) };
  const listLongest = async (q: string, limit: number): Promise<number[]> => {
    const parameters = { q, ...time, order: 'longest', limit: String(limit) };
    const { traces } = await fetchJson<{ traces: { root: { durationNs: string } }[] }>('traces', parameters);
    return traces.map(({ root }) => Number(root.durationNs) / 1e6);
  };
  const ordered = durationsMs.toSorted((a, b) => b - a);
  expect(await listLongest('root', 20)).toEqual(ordered.slice(0, 20));
  expect(await listLongest('root', 1_000)).toEqual(ordered);
  // The index alone cannot determine which of the long traces match.
  const short = durationsMs.filter((ms) => ms <= 50).toSorted((a, b) => b - a);
  expect(await listLongest('root <=50ms', 10)).toEqual(short.slice(0, 10));
});

test('order=oldest sorts by start time, however many traces start in one minute', async () => {
  const listOldest = async (q: string, limit: number, from = 0n): Promise<number[]> => {
    const parameters = { q, from: String(from), order: 'oldest', limit: String(limit) };
    const { traces } = await fetchJson<{ traces: { startNs: string }[] }>('traces', parameters);
    return traces.map(({ startNs }) => Number((BigInt(startNs) - middleNs) / minuteNs));
  };
  // Six traces start in each of 50 minutes.
  expect(await listOldest('root', 3)).toEqual([-25, -25, -25]);
  expect(await listOldest('root', 20)).toEqual(
    [-25, -24, -23].flatMap((minute) => Array<number>(6).fill(minute)).concat(-22, -22),
  );
  expect(await listOldest('root', 1, middleNs)).toEqual([0]);
  expect(await listOldest('root >1s', 5)).toEqual([60]);
  expect(await listOldest('', 1_000)).toHaveLength(301);
  expect(await listOldest('service:nobody', 5)).toEqual([]);
});

interface Page {
  readonly traces: readonly { readonly traceId: string }[];
  readonly next: string | null;
}

// Many `POST` spans have the same duration, and six traces start at each instant.
test.each(
  ['longest', 'oldest'].flatMap((order) =>
    ['', 'operation:POST', 'server.address=bank1', '{operation:POST} {root >100ms}'].map((q) => [order, q]),
  ),
)('the pages of order=%s for "%s" add up to the whole ranking', async (order, q) => {
  const getIds = ({ traces }: Page): string[] => traces.map(({ traceId }) => traceId);
  const whole = await fetchJson<Page>('traces', { q, order, limit: '1000' });
  expect(whole.next).toBeNull();
  expect(getIds(whole).toSorted()).toEqual(getIds(await fetchJson('traces', { q, limit: '1000' })).toSorted());
  const pages = [await fetchJson<Page>('traces', { q, order, limit: '25' })];
  for (let after = pages[0]?.next; after != null && pages.length < 20; after = pages.at(-1)?.next)
    pages.push(await fetchJson('traces', { q, order, limit: '25', after }));
  expect(pages.flatMap(getIds)).toEqual(getIds(whole));
  expect(pages).toHaveLength(Math.ceil(whole.traces.length / 25));
});

test.each([{ order: 'oldest' }, { order: 'newest' }, { q: 'error' }])(
  'rejects the cursor of order=longest with %j',
  async (changes) => {
    const parameters = { q: 'root', order: 'longest', limit: '1' };
    const { next } = await fetchJson<Page>('traces', parameters);
    expect(await fetchJson('traces', { ...parameters, ...changes, after: next ?? '' })).toMatchObject({
      error: { code: 'bad-request', message: expect.stringContaining('cursor') },
    });
  },
);

test('order=oldest finds a trace whose two matching spans start far apart', async () => {
  const otherNode = await TestNode.start();
  onTestFinished(() => otherNode.stop());
  const createSpan = (trace: number, name: 'Order' | 'Ship', minute: number): object => ({
    traceId: `${trace}`.padStart(32, '0'),
    spanId: (name === 'Order' ? '1' : '2').repeat(16),
    name,
    startTimeUnixNano: String(middleNs + BigInt(minute) * minuteNs),
    endTimeUnixNano: String(middleNs + BigInt(minute) * minuteNs + 1n),
  });
  // Order 1 is never shipped, and order 2 is shipped last.
  const spans = [createSpan(1, 'Order', 1), createSpan(2, 'Order', 2), createSpan(2, 'Ship', 100)];
  for (let trace = 3; trace < 40; trace += 1)
    spans.push(createSpan(trace, 'Order', trace), createSpan(trace, 'Ship', trace));
  await fetch(`${otherNode.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] }),
  });
  const parameters = new URLSearchParams({ q: '{operation:Order} {operation:Ship}', order: 'oldest', limit: '2' });
  const response = await fetch(`${otherNode.url}/api/v1/traces?${parameters.toString()}`);
  const { traces } = (await response.json()) as TraceList;
  expect(traces.map(({ traceId }) => Number(traceId))).toEqual([2, 3]);
});

test.each(['newest', 'longest', 'oldest'])('returns the requested columns with order=%s', async (order) => {
  const columns = 'server.address,service,absent';
  const { traces } = await fetchJson<{ traces: { columns: object; traceId: string }[] }>('traces', {
    ...{ q: 'kind:client', order, columns, limit: '3' },
  });
  expect(traces).toHaveLength(3);
  for (const { traceId, columns: values } of traces)
    expect(values).toEqual({ service: ['shop'], 'server.address': [`bank${(Number(traceId) - 1) % 2}`] });
});

interface TraceList {
  readonly traces: readonly {
    readonly traceId: string;
    /** The number of matching spans, some of which `matching` lists. */
    readonly matches: number;
    readonly matching: readonly object[];
  }[];
}

test('lists the matching spans of each trace, with their own columns', async () => {
  const parameters = { columns: 'server.address,absent', matching: '5', limit: '3' };
  const { traces } = await fetchJson<TraceList>('traces', { q: 'operation:POST <=1ms', ...parameters });
  expect(traces).toHaveLength(3);
  for (const { traceId, matching, matches } of traces) {
    expect(matches).toBe(1);
    const spanId = String(Number(traceId)).padStart(16, '2');
    const columns = { 'server.address': ['bank0'] };
    expect(matching).toMatchObject([{ spanId, service: 'shop', name: 'POST', durationNs: '1000000', columns }]);
  }
});

test('lists only the first matching spans in the sort order, but counts all of them', async () => {
  const parameters = { order: 'longest', matching: '1', limit: '2', to: String(middleNs) };
  const { traces } = await fetchJson<TraceList>('traces', parameters);
  expect(traces).toMatchObject([
    { matches: 2, matching: [{ name: 'Order' }] },
    { matches: 2, matching: [{ name: 'Order' }] },
  ]);
});

test.each(['newest', 'oldest', 'longest'])('spans outside the time range do not match with order=%s', async (order) => {
  const parameters = { order, matching: '9', from: String(middleNs + 60n * minuteNs + 1n) };
  expect(await fetchJson('traces', parameters)).toMatchObject({
    traces: [{ spans: 2, matches: 1, matching: [{ name: 'Pack' }] }],
  });
});

test.each([
  ['usual', { at: 'noon' }, 'at must be a time'],
  ['usual', { query: 'Order' }, 'unknown parameter "query"'],
  ['traces', { order: 'shortest' }, 'order must be newest, oldest or longest'],
  ['traces', { order: 'longest', after: 'x' }, 'invalid `after` cursor'],
  ['traces', { order: 'oldest', after: 'x' }, 'invalid `after` cursor'],
  ['traces', { columns: 'a,b,c,d,e,f,g,h,i' }, 'columns must list at most 8 attributes'],
  ['traces', { matching: '0' }, 'matching must be a number of spans from 1 to 1000'],
])('rejects %s with %j', async (path, parameters, message) => {
  expect(await fetchJson(path, parameters)).toMatchObject({
    error: { code: 'bad-request', message: expect.stringContaining(message) },
  });
});
