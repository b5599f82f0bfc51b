/**
 * `GET /api/v1/traces/differences` on a real node: what distinguishes slow or failed traces from the others. In a
 * response, `inside` counts the selected traces, and `outside` counts those that they are compared with. The `over`
 * parameter selects the traces that exceed a duration, in nanoseconds unless it has a unit.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import {
  type SampleCall,
  encodeSampleExport,
  type SampleSpans,
  createSampleShop,
} from '../../../src/cli/dev/sample/sample-traces.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

let node: TestNode;

/** An order whose database query ran in `pool`. */
const order = (selfMs: number, pool: string, user: number): SampleCall => ({
  service: 'shop',
  name: 'Order',
  kind: 2,
  selfMs,
  attributes: { 'user.id': user, region: user % 2 === 0 ? 'eu' : 'us' },
  calls: [{ service: 'postgres', name: 'SELECT', kind: 3, selfMs: 1, attributes: { 'db.pool': pool, 'db.nodes': 3 } }],
});

/** A payment that waits `bankMs` for a bank, and optionally fails. */
const payment = (bank: string, bankMs: number, failure?: string): SampleCall => ({
  service: 'till',
  name: 'Pay',
  kind: 2,
  selfMs: 5,
  attributes: { bank },
  calls: [{ service: 'bank', name: 'Debit', kind: 2, selfMs: bankMs }],
  ...(failure === undefined ? {} : { failure }),
});

const createGetCall = (address: string, seat: number): SampleCall => ({
  ...{ service: 'trips', name: 'GET', kind: 3, selfMs: 10 },
  attributes: { 'seat.no': seat, 'server.address': address },
});

/** A booking that makes one call per seat, and always five calls for maps. */
const trip = (seats: number): SampleCall => ({
  service: 'trips',
  name: 'Book',
  kind: 2,
  selfMs: 5,
  calls: [
    ...Array.from({ length: seats }, (_, seat) => createGetCall('seats.example', seat)),
    ...Array.from({ length: 5 }, (_, map) => createGetCall('maps.example', map)),
  ],
});

const loanRequest = (name: string, selfMs: number, tenant: string): SampleCall => ({
  ...{ service: 'loans', name, kind: 2, selfMs },
  attributes: { tenant, path: name },
});

const hourMs = 3_600_000;
/** The time range that contains the loan requests, and no other traces. */
const loanRange = { from: 'now-4h', to: 'now-2h' };

beforeAll(async () => {
  node = await TestNode.start();
  const shop = createSampleShop(new SeededRandom(3));
  const spansByService: SampleSpans = new Map();
  const orders = [
    ...Array.from({ length: 10 }, (_, user) => order(900, user === 4 ? 'main' : 'orders', user)),
    ...Array.from({ length: 40 }, (_, user) => order(20, user === 7 ? 'orders' : 'main', 100 + user)),
  ];
  const payments = [
    ...Array.from({ length: 20 }, (_, index) => payment(index % 2 === 0 ? 'north' : 'south', 30)),
    ...Array.from({ length: 12 }, () => payment('east', 700, 'no money')),
  ];
  // `/offers` is always slow, and some requests of the tenant `kestrel` are slower still.
  const loanRequests = [
    ...Array.from({ length: 190 }, (_, index) =>
      loanRequest('/offers', 300 + (index % 9), index % 20 === 0 ? 'kestrel' : `t${index % 7}`),
    ),
    ...Array.from({ length: 10 }, () => loanRequest('/offers', 600, 'kestrel')),
    ...Array.from({ length: 200 }, (_, index) => loanRequest('/home', 10, `t${index % 7}`)),
    ...Array.from({ length: 12 }, () => ({ ...loanRequest('/broken', 10, 't1'), failure: 'no such table' })),
  ];
  const trips = [...Array.from({ length: 8 }, () => trip(60)), ...Array.from({ length: 10 }, () => trip(2))];
  for (const [index, call] of [...orders, ...payments, ...trips].entries())
    shop.encodeTrace(call, Date.now() - index * 100, spansByService);
  for (const [index, call] of loanRequests.entries())
    shop.encodeTrace(call, Date.now() - 3 * hourMs - index * 100, spansByService);
  const headers = { 'content-type': 'application/x-protobuf' };
  const response = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers,
    body: encodeSampleExport(spansByService),
  });
  expect(response.status).toBe(200);
});
afterAll(() => node.stop());

const request = async (
  path: string,
  parameters: Record<string, string>,
): Promise<{ status: number; body: unknown }> => {
  const response = await fetch(`${node.url}/api/v1/${path}?${new URLSearchParams(parameters).toString()}`);
  return { status: response.status, body: await response.json() };
};

interface DifferencesResponse {
  readonly query: string;
  readonly sampled: boolean;
  readonly baselineCapped?: boolean;
  readonly differences: readonly {
    readonly condition: string | null;
    /** Other conditions that hold for exactly the same traces. */
    readonly also: readonly string[];
    /** `only` and `without` are queries for the traces that do and do not meet the condition. */
    readonly only: string;
    readonly without: string;
  }[];
}

/**
 * Retries until the samples have their full size. On a busy machine, the time budget can run out first.
 */
async function findDifferences(parameters: Record<string, string>): Promise<DifferencesResponse> {
  let differences: DifferencesResponse | null = null;
  await eventually('a sample of full size', async () => {
    differences = (await request('traces/differences', parameters)).body as DifferencesResponse;
    return !differences.sampled || differences.baselineCapped === true;
  });
  return differences as unknown as DifferencesResponse;
}

test('attributes slow traces to their database pool, and reports no chance correlations', async () => {
  expect(await findDifferences({ q: 'root service:shop last:1h', over: '500000000' })).toEqual({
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

test('each difference includes queries for the traces with and without it', async () => {
  const [orders] = (await findDifferences({ q: 'root service:shop', over: '500000000' })).differences;
  const countTraces = async (q = ''): Promise<number> =>
    ((await request('traces', { q, limit: '100' })).body as { traces: unknown[] }).traces.length;
  expect([await countTraces(orders?.only), await countTraces(orders?.without)]).toEqual([10, 40]);
});

test('a histogram of a query with two span sets counts only the traces that match both', async () => {
  const { body } = await request('traces/histogram', { q: '{root} {db.pool=orders}' });
  const { counts, durations } = body as { counts: number[]; durations: number[][] };
  expect(counts.reduce((sum, count) => sum + count, 0)).toBe(10);
  // These are the buckets for 900 ms and 20 ms.
  expect(durations.reduce((sum, step) => sum + (step[30] ?? 0), 0)).toBe(9);
  expect(durations.reduce((sum, step) => sum + (step[25] ?? 0), 0)).toBe(1);
  expect(body).not.toHaveProperty('sample');
});

test('reports slow child calls, and what failed traces have in common', async () => {
  const slow = await findDifferences({ q: 'root service:till', over: '500000000' });
  expect(slow).toMatchObject({ differences: [{ condition: 'bank=east', inside: 12, outside: 0 }] });
  expect(slow.differences[0]?.also).toContain('service:bank operation:Debit >500ms');
  // The error status itself is not reported as a difference.
  const failed = await findDifferences({ q: 'root service:till', failed: 'true' });
  expect(failed).toMatchObject({ inside: 12, outside: 20 });
  expect(failed.differences).toMatchObject([
    { condition: 'bank=east', inside: 12, outside: 0, also: ['service:bank operation:Debit >500ms'] },
  ]);
});

test('with alike=true, compares failed calls only with successful calls of the same operation', async () => {
  const result = await findDifferences({ q: 'root service:till error', alike: 'true' });
  expect(result).toMatchObject({ inside: 12, outside: 20, differences: [{ condition: 'bank=east', outside: 0 }] });
  // The same applies to slow calls.
  expect(await findDifferences({ q: 'root service:till >500ms', alike: 'true' })).toMatchObject({
    inside: 12,
    outside: 20,
  });
});

test('with slow=true, reports what slows an operation down rather than an operation that is always slow', async () => {
  const { differences, ...rest } = await findDifferences({ ...loanRange, q: 'root service:loans', slow: 'true' });
  expect(rest).toMatchObject({ inside: 10, outside: 60 });
  expect(differences).toMatchObject([{ condition: 'tenant=kestrel', inside: 10 }]);
  // With a fixed threshold across all operations, the result is the slow operation itself.
  const { body } = await request('traces/differences', { ...loanRange, q: 'root service:loans', over: '250ms' });
  expect(body).toMatchObject({ differences: [{ condition: 'path="/offers"' }] });
});

test('the response includes a query for the slow traces', async () => {
  const { query } = (await request('traces/differences', { ...loanRange, q: 'root service:loans', slow: 'true' }))
    .body as DifferencesResponse;
  const { traces } = (await request('traces', { q: query, limit: '100' })).body as { traces: object[] };
  expect(traces).toHaveLength(10);
});

test('reports an operation that always fails as the cause', async () => {
  const { differences } = await findDifferences({ ...loanRange, q: 'root service:loans', failed: 'true' });
  expect(differences[0]).toMatchObject({ condition: 'path="/broken"', inside: 12, outside: 0 });
});

test('reports a higher number of calls to one server, but not their sequence number attribute', async () => {
  expect((await findDifferences({ q: 'root service:trips', over: '300000000' })).differences).toEqual([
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

test('with against, compares the traces of two arbitrary queries', async () => {
  expect(await findDifferences({ q: 'region=eu', against: 'region=us' })).toMatchObject({
    inside: 25,
    outside: 25,
    differences: [{ inside: 25, outside: 0 }],
  });
});

test('by default, compares the traces that match a query with those that do not', async () => {
  const { differences, ...counts } = await findDifferences({ q: 'service:shop' });
  expect(counts).toEqual({ query: 'service:shop', inside: 50, outside: 50, sampled: false });
  expect(differences[0]).toMatchObject({ inside: 50, outside: 0 });
  // The query's own condition is not reported as a difference.
  const { body } = await request('traces/differences', { q: 'bank=east' });
  const conditions = (body as DifferencesResponse).differences.map(({ condition, also }) => [condition, ...also]);
  expect(conditions.flat()).toContain('exception.type=UpstreamError');
  expect(conditions.flat()).not.toContain('bank=east');
});

test.each([
  [{ q: 'root' }, 'q, over, upTo, slow, failed or against'],
  [{ over: 'long' }, 'over must be a duration such as 200ms'],
  [{ over: '1', against: '(' }, 'Unclosed bracket'],
  [{ failed: 'no' }, 'failed must be true'],
])('rejects %j', async (parameters, message) => {
  expect(await request('traces/differences', parameters)).toMatchObject({
    status: 400,
    body: { error: { code: 'bad-request', message: expect.stringContaining(message) } },
  });
});
