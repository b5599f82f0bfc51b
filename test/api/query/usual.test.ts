/** What is usual for an operation, and the longest traces of a time: what a real node answers. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { OneNode } from '../one-node.ts';

const minuteNs = 60_000_000_000n;
/** The middle of a minute, long ago. */
const middleNs = ((BigInt(Date.now()) * 1_000_000n) / minuteNs - 300n) * minuteNs + minuteNs / 2n;
/** ms of the calls of an order: from 10 to 309. */
const durations = Array.from({ length: 300 }, (_, at) => 10 + ((at * 7) % 300));

let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start();
  const spanOf = (at: number, name: string, startNs: bigint, ms: number, parentSpanId?: string): object => ({
    traceId: `${at + 1}`.padStart(32, '0'),
    spanId: `${at + 1}`.padStart(16, parentSpanId === undefined ? '1' : '2'),
    ...(parentSpanId === undefined ? {} : { parentSpanId }),
    ...{ name, kind: parentSpanId === undefined ? 2 : 3 },
    ...{ startTimeUnixNano: String(startNs), endTimeUnixNano: String(startNs + BigInt(ms) * 1_000_000n) },
    attributes: parentSpanId === undefined ? [] : [{ key: 'server.address', value: { stringValue: `bank${at % 2}` } }],
  });
  const spans = durations.flatMap((ms, at) => {
    const startNs = middleNs + BigInt((at % 50) - 25) * minuteNs;
    const root = spanOf(at, 'Order', startNs, ms);
    return [root, spanOf(at, 'POST', startNs, at % 2 === 0 ? 1 : 5, `${at + 1}`.padStart(16, '1'))];
  });
  // An hour later, everything takes longer.
  spans.push(
    spanOf(900, 'Order', middleNs + 60n * minuteNs, 5_000),
    spanOf(900, 'Pack', middleNs + 61n * minuteNs, 1, '901'.padStart(16, '1')),
  );
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'shop' } }] };
  const sent = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans }] }] }),
  });
  expect(sent.status).toBe(200);
});
afterAll(() => node.stop());

async function ask<Body>(path: string, parameters: Record<string, string>): Promise<Body> {
  const answer = await fetch(`${node.url}/api/v1/${path}?${new URLSearchParams(parameters).toString()}`);
  return (await answer.json()) as Body;
}

test('the calls of an operation in the hour around a time, and how long they took', async () => {
  const calls = { service: 'shop', name: 'Order', kind: 'server', to: '' };
  const answer = await ask<{ fromMs: number; toMs: number; operations: { p50Ns: number; p95Ns: number }[] }>('usual', {
    ...{ q: 'service:shop operation:Order', at: String(middleNs) },
  });
  expect(answer).toMatchObject({ summarisedFrom: null, operations: [{ ...calls, calls: 300, longestNs: 309e6 }] });
  expect(answer.toMs - answer.fromMs).toBe(3_600_000);
  expect(answer.operations).toHaveLength(1);
  expect((answer.operations[0]?.p50Ns ?? 0) / 159e6).toBeCloseTo(1.03, 1);
  expect((answer.operations[0]?.p95Ns ?? 0) / 294e6).toBeCloseTo(1.03, 1);
  // The list and the details of a trace may ask for another time.
  const later = await ask('usual', { q: 'root', from: String(middleNs + 59n * minuteNs), to: 'now' });
  expect(later).toMatchObject({ operations: [{ ...calls, calls: 1, longestNs: 5e9, p50Ns: 5e9 }] });
});

test('calls of one name that go to two servers are two kinds', async () => {
  const { operations } = await ask<{ operations: object[] }>('usual', { q: 'kind:client', at: String(middleNs) });
  expect(operations).toHaveLength(2);
  expect(operations).toEqual(
    expect.arrayContaining([
      expect.objectContaining({ name: 'POST', to: 'bank0', calls: 150, longestNs: 1e6 }),
      expect.objectContaining({ name: 'POST', to: 'bank1', calls: 150, longestNs: 5e6 }),
    ]),
  );
});

test('the longest traces come first, whenever they began', async () => {
  const time = { from: String(middleNs - 30n * minuteNs), to: String(middleNs + 30n * minuteNs) };
  const longest = async (q: string, limit: number): Promise<number[]> => {
    const parameters = { q, ...time, order: 'longest', limit: String(limit) };
    const { traces } = await ask<{ traces: { root: { durationNs: string } }[] }>('traces', parameters);
    return traces.map(({ root }) => Number(root.durationNs) / 1e6);
  };
  const ordered = durations.toSorted((one, other) => other - one);
  expect(await longest('root', 20)).toEqual(ordered.slice(0, 20));
  expect(await longest('root', 1_000)).toEqual(ordered);
  // The index cannot tell which of the long ones match.
  const short = durations.filter((ms) => ms <= 50).toSorted((one, other) => other - one);
  expect(await longest('root <=50ms', 10)).toEqual(short.slice(0, 10));
});

test('the oldest traces come first, however many there are in a minute', async () => {
  const oldest = async (q: string, limit: number, from = 0n): Promise<number[]> => {
    const parameters = { q, from: String(from), order: 'oldest', limit: String(limit) };
    const { traces } = await ask<{ traces: { startNs: string }[] }>('traces', parameters);
    return traces.map(({ startNs }) => Number((BigInt(startNs) - middleNs) / minuteNs));
  };
  // Six traces begin in each of 50 minutes.
  expect(await oldest('root', 3)).toEqual([-25, -25, -25]);
  expect(await oldest('root', 20)).toEqual([-25, -24, -23].flatMap((at) => Array<number>(6).fill(at)).concat(-22, -22));
  expect(await oldest('root', 1, middleNs)).toEqual([0]);
  expect(await oldest('root >1s', 5)).toEqual([60]);
  expect(await oldest('', 1_000)).toHaveLength(301);
  expect(await oldest('service:nobody', 5)).toEqual([]);
});

test.each(['newest', 'longest', 'oldest'])('the %s traces can have columns', async (order) => {
  const columns = 'server.address,service,absent';
  const { traces } = await ask<{ traces: { columns: object; traceId: string }[] }>('traces', {
    ...{ q: 'kind:client', order, columns, limit: '3' },
  });
  expect(traces).toHaveLength(3);
  for (const { traceId, columns: values } of traces)
    expect(values).toEqual({ service: ['shop'], 'server.address': [`bank${(Number(traceId) - 1) % 2}`] });
});

interface Listed {
  readonly traces: readonly {
    readonly traceId: string;
    readonly matches: number;
    readonly matching: readonly object[];
  }[];
}

test('a list can name the spans that match, with their own columns', async () => {
  const asked = { columns: 'server.address,absent', matching: '5', limit: '3' };
  const { traces } = await ask<Listed>('traces', { q: 'operation:POST <=1ms', ...asked });
  expect(traces).toHaveLength(3);
  for (const { traceId, matching, matches } of traces) {
    expect(matches).toBe(1);
    const number = String(Number(traceId)).padStart(16, '2');
    const columns = { 'server.address': ['bank0'] };
    expect(matching).toMatchObject([{ spanId: number, service: 'shop', name: 'POST', durationNs: '1000000', columns }]);
  }
});

test('of the spans that match, the first in the order are listed, and all are counted', async () => {
  const asked = { order: 'longest', matching: '1', limit: '2', to: String(middleNs) };
  const { traces } = await ask<Listed>('traces', asked);
  expect(traces).toMatchObject([
    { matches: 2, matching: [{ name: 'Order' }] },
    { matches: 2, matching: [{ name: 'Order' }] },
  ]);
});

test.each(['newest', 'oldest', 'longest'])('spans outside of the time are not among the %s', async (order) => {
  const asked = { order, matching: '9', from: String(middleNs + 60n * minuteNs + 1n) };
  expect(await ask('traces', asked)).toMatchObject({
    traces: [{ spans: 2, matches: 1, matching: [{ name: 'Pack' }] }],
  });
});

test.each([
  ['usual', { at: 'noon' }, 'at "noon" is not a time'],
  ['usual', { query: 'Order' }, 'has no parameter "query"'],
  ['traces', { order: 'shortest' }, 'order must be newest, oldest or longest'],
  ['traces', { order: 'longest', after: 'x' }, 'the longest traces are one page'],
  ['traces', { order: 'oldest', after: 'x' }, 'the oldest traces are one page'],
  ['traces', { columns: 'a,b,c,d,e,f,g,h,i' }, 'columns must be up to 8 attributes'],
  ['traces', { matching: '0' }, 'matching must be a number of spans from 1 to 1000'],
])('%s with %j is refused', async (path, parameters, message) => {
  expect(await ask(path, parameters)).toMatchObject({
    error: { code: 'bad-request', message: expect.stringContaining(message) },
  });
});
