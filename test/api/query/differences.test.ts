/** Why some traces are slow: what a real node finds that they have in common. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import {
  type Call,
  encodeSampleExport,
  type SampleSpans,
  createSampleShop,
} from '../../../cluster/sample/sample-traces.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { OneNode } from '../one-node.ts';

let node: OneNode;

/** An order whose query ran in this pool. */
const order = (selfMs: number, pool: string, user: number): Call => ({
  service: 'shop',
  name: 'Order',
  kind: 2,
  selfMs,
  attributes: { 'user.id': user, region: user % 2 === 0 ? 'eu' : 'us' },
  calls: [{ service: 'postgres', name: 'SELECT', kind: 3, selfMs: 1, attributes: { 'db.pool': pool, 'db.nodes': 3 } }],
});

/** A call that waits for a bank, which fails at times. */
const payment = (bank: string, bankMs: number, failure?: string): Call => ({
  service: 'till',
  name: 'Pay',
  kind: 2,
  selfMs: 5,
  attributes: { bank },
  calls: [{ service: 'bank', name: 'Debit', kind: 2, selfMs: bankMs }],
  ...(failure === undefined ? {} : { failure }),
});

const get = (from: string, seat: number): Call => ({
  ...{ service: 'trips', name: 'GET', kind: 3, selfMs: 10 },
  attributes: { 'seat.no': seat, 'server.address': from },
});

/** A trip that looks at each seat by a call of its own, and always at five maps. */
const trip = (seats: number): Call => ({
  service: 'trips',
  name: 'Book',
  kind: 2,
  selfMs: 5,
  calls: [
    ...Array.from({ length: seats }, (_, seat) => get('seats.example', seat)),
    ...Array.from({ length: 5 }, (_, map) => get('maps.example', map)),
  ],
});

beforeAll(async () => {
  node = await OneNode.start();
  const shop = createSampleShop(new SeededRandom(3));
  const spansOf: SampleSpans = new Map();
  const orders = [
    ...Array.from({ length: 10 }, (_, user) => order(900, user === 4 ? 'main' : 'orders', user)),
    ...Array.from({ length: 40 }, (_, user) => order(20, user === 7 ? 'orders' : 'main', 100 + user)),
  ];
  const payments = [
    ...Array.from({ length: 20 }, (_, at) => payment(at % 2 === 0 ? 'north' : 'south', 30)),
    ...Array.from({ length: 12 }, () => payment('east', 700, 'no money')),
  ];
  const offers = [
    ...Array.from({ length: 190 }, (_, at) =>
      offer('/offers', 300 + (at % 9), at % 20 === 0 ? 'kestrel' : `t${at % 7}`),
    ),
    ...Array.from({ length: 10 }, () => offer('/offers', 600, 'kestrel')),
    ...Array.from({ length: 200 }, (_, at) => offer('/home', 10, `t${at % 7}`)),
    ...Array.from({ length: 12 }, () => ({ ...offer('/broken', 10, 't1'), failure: 'no such table' })),
  ];
  const trips = [...Array.from({ length: 8 }, () => trip(60)), ...Array.from({ length: 10 }, () => trip(2))];
  for (const [at, one] of [...orders, ...payments, ...trips].entries())
    shop.encode(one, Date.now() - at * 100, spansOf);
  for (const [at, one] of offers.entries()) shop.encode(one, Date.now() - 3 * hourMs - at * 100, spansOf);
  const headers = { 'content-type': 'application/x-protobuf' };
  const sent = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: encodeSampleExport(spansOf) });
  expect(sent.status).toBe(200);
});
afterAll(() => node.stop());

const ask = async (path: string, parameters: Record<string, string>): Promise<{ status: number; body: unknown }> => {
  const answer = await fetch(`${node.url}/api/v1/${path}?${new URLSearchParams(parameters).toString()}`);
  return { status: answer.status, body: await answer.json() };
};

interface Found {
  readonly query: string;
  readonly sampled: boolean;
  readonly differences: readonly {
    readonly condition: string | null;
    readonly also: readonly string[];
    readonly only: string;
    readonly without: string;
  }[];
}

/** The differences between all traces. On a busy machine, the time of a sample can be up before. */
async function differences(parameters: Record<string, string>): Promise<Found> {
  let found: Found | null = null;
  await eventually('a sample with every trace', async () => {
    found = (await ask('traces/differences', parameters)).body as Found;
    return !found.sampled;
  });
  return found as unknown as Found;
}

test('the slow ones differ by the pool of their queries, and by nothing that is chance', async () => {
  expect(await differences({ q: 'root service:shop last:1h', over: '500000000' })).toEqual({
    query: '(root service:shop) >500ms last:1h',
    inside: 10,
    outside: 40,
    differences: [
      {
        condition: 'db.pool=orders',
        inside: 9,
        outside: 1,
        also: [],
        only: '{root service:shop} {db.pool=orders} last:1h',
        without: '{root service:shop} !{db.pool=orders} last:1h',
      },
    ],
    sampled: false,
  });
});

test('each difference comes with queries for the traces that have it, and for the others', async () => {
  const [orders] = (await differences({ q: 'root service:shop', over: '500000000' })).differences;
  const found = async (q = ''): Promise<number> =>
    ((await ask('traces', { q, limit: '100' })).body as { traces: unknown[] }).traces.length;
  expect([await found(orders?.only), await found(orders?.without)]).toEqual([10, 40]);
});

test('a chart of such a query counts only traces that meet all of it', async () => {
  const { body } = await ask('traces/histogram', { q: '{root} {db.pool=orders}' });
  const { counts, durations } = body as { counts: number[]; durations: number[][] };
  expect(counts.reduce((sum, count) => sum + count, 0)).toBe(10);
  // 900 ms and 20 ms.
  expect(durations.reduce((sum, step) => sum + (step[30] ?? 0), 0)).toBe(9);
  expect(durations.reduce((sum, step) => sum + (step[25] ?? 0), 0)).toBe(1);
  expect(body).not.toHaveProperty('sample');
});

const hourMs = 3_600_000;
const earlier = { from: 'now-4h', to: 'now-2h' };
/** Offers always take long, and those of one tenant take longer. */
const offer = (name: string, selfMs: number, tenant: string): Call => ({
  ...{ service: 'loans', name, kind: 2, selfMs },
  attributes: { tenant, path: name },
});

test('calls that took longer are found, and what failed traces have in common', async () => {
  const slow = await differences({ q: 'root service:till', over: '500000000' });
  expect(slow).toMatchObject({ differences: [{ condition: 'bank=east', inside: 12, outside: 0 }] });
  expect(slow.differences[0]?.also).toContain('service:bank operation:Debit >500ms');
  // That something failed explains nothing.
  const failed = await differences({ q: 'root service:till', failed: 'true' });
  expect(failed).toMatchObject({ inside: 12, outside: 20 });
  expect(failed.differences).toMatchObject([
    { condition: 'bank=east', inside: 12, outside: 0, also: ['service:bank operation:Debit >500ms'] },
  ]);
});

test('failed calls are compared with the same calls that did not fail, and not with all others', async () => {
  const found = await differences({ q: 'root service:till error', alike: 'true' });
  expect(found).toMatchObject({ inside: 12, outside: 20, differences: [{ condition: 'bank=east', outside: 0 }] });
  // The same for slow ones.
  expect(await differences({ q: 'root service:till >500ms', alike: 'true' })).toMatchObject({
    inside: 12,
    outside: 20,
  });
});

test('an operation that always takes long is no reason, and what slows it down is', async () => {
  const { differences: found, ...rest } = await differences({ ...earlier, q: 'root service:loans', slow: 'true' });
  expect(rest).toMatchObject({ inside: 10, outside: 60 });
  expect(found).toMatchObject([{ condition: 'tenant=kestrel', inside: 10 }]);
  // Among all operations, it would be the offers.
  const { body } = await ask('traces/differences', { ...earlier, q: 'root service:loans', over: '250ms' });
  expect(body).toMatchObject({ differences: [{ condition: 'path="/offers"' }] });
});

test('the answer has a query for the slow traces', async () => {
  const { query } = (await ask('traces/differences', { ...earlier, q: 'root service:loans', slow: 'true' }))
    .body as Found;
  const { traces } = (await ask('traces', { q: query, limit: '100' })).body as { traces: object[] };
  expect(traces).toHaveLength(10);
});

test('an operation that always fails is the reason', async () => {
  const { differences: found } = await differences({ ...earlier, q: 'root service:loans', failed: 'true' });
  expect(found[0]).toMatchObject({ condition: 'path="/broken"', inside: 12, outside: 0 });
});

test('more calls to one server are found, and a number that only counts them is not', async () => {
  expect((await differences({ q: 'root service:trips', over: '300000000' })).differences).toEqual([
    {
      condition: null,
      inside: 8,
      outside: 0,
      also: [],
      only: null,
      without: null,
      calls: { service: 'trips', operation: 'GET', to: 'seats.example', inside: 60, outside: 2 },
    },
  ]);
});

test('any two queries can be compared', async () => {
  expect(await differences({ q: 'region=eu', against: 'region=us' })).toMatchObject({
    inside: 25,
    outside: 25,
    differences: [{ inside: 25, outside: 0 }],
  });
});

test('without anything else, the traces of a query are compared with those that it does not find', async () => {
  const { differences: found, ...counts } = await differences({ q: 'service:shop' });
  expect(counts).toEqual({ query: 'service:shop', inside: 50, outside: 50, sampled: false });
  expect(found[0]).toMatchObject({ inside: 50, outside: 0 });
  // That the traces have what was asked for explains nothing.
  const { body } = await ask('traces/differences', { q: 'bank=east' });
  const ofEast = (body as Found).differences.map(({ condition, also }) => [condition, ...also]);
  expect(ofEast.flat()).toContain('exception.type=UpstreamError');
  expect(ofEast.flat()).not.toContain('bank=east');
});

test.each([
  [{ q: 'root' }, 'give a query, over, upTo, slow, failed or against'],
  [{ over: 'long' }, 'over must be a duration, for example 200ms'],
  [{ over: '1', against: '(' }, 'not closed'],
  [{ failed: 'no' }, 'failed must be true'],
])('%j is refused', async (parameters, message) => {
  expect(await ask('traces/differences', parameters)).toMatchObject({
    status: 400,
    body: { error: { code: 'bad-request', message: expect.stringContaining(message) } },
  });
});
