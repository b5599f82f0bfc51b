/** A node names the attribute value that the failures share, but only to clients that can read it in the spans. */
import { expect, test } from 'vitest';
import type { ChangesResponse } from '../../../src/common/api-types.ts';
import { formatChange } from '../../../src/common/format-change.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { Redactor } from '../../../src/otlp/redaction/redactor.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import { noParent, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import { epochMs } from '../../sim/platform/clock.ts';
import { startNode } from './change-node.ts';
import { generateShopTraffic, shopFaultMinute, shopMinutes, type ShopOptions } from './shop-traffic.ts';

const startMs = epochMs - shopMinutes * minuteMs;
const orders = { service: 'orders', attributes: new Map<string, string>() };

/** Traces of one span. The requests of `globex` fail from `shopFaultMinute` on. */
const createRequests = (customers: number, requestsPerMinute: number): WatchedSpan[][] =>
  Array.from({ length: shopMinutes * requestsPerMinute }, (_, index) => {
    const minute = index / requestsPerMinute;
    const customer = index % customers === 1 ? 'globex' : `customer-${index % customers}`;
    return [
      {
        resource: orders,
        name: 'GET /orders',
        kind: 2,
        peer: null,
        parent: noParent,
        startMs: startMs + minute * minuteMs,
        durationMs: 10,
        hasFailed: customer === 'globex' && minute >= shopFaultMinute,
        attributes: new Map([['customer.id', customer]]),
      },
    ];
  });

const createShopTraffic = (options: ShopOptions): WatchedSpan[][] =>
  generateShopTraffic(startMs, 1, { requestsPerMinute: 50, ...options });

const listSubjects = ({ changes }: ChangesResponse): string[] =>
  changes.map(({ service, attribute }) => `${service} ${attribute?.value ?? 'all'}`).toSorted();

test.each([
  { customers: 2, requestsPerMinute: 20, batchSize: 48, failures: 80 },
  // A single export, whose traces are not stored in order of time.
  { customers: 7, requestsPerMinute: 120, batchSize: 3_600, failures: 138 },
  { customers: 500, requestsPerMinute: 750, batchSize: 750, failures: 12 },
])('names the failing customer among $customers', async ({ customers, requestsPerMinute, batchSize, failures }) => {
  const { write, read } = await startNode();
  await write(createRequests(customers, requestsPerMinute), {}, batchSize);
  expect((await read()).changes.map(formatChange)).toEqual([
    `orders: error rate for customer.id=globex rose from 0% to 100% (${failures} of ${failures} calls)`,
  ]);
});

test("reports a caller's failing customer and a failing pod of its dependency, each to the clients of its service", async () => {
  const { write, read } = await startNode();
  const faults = [
    { effect: 'fails', where: { service: 'orders', customer: 1 } },
    { effect: 'fails', where: { service: 'pricing', pod: 3 } },
  ] as const;
  await write(createShopTraffic({ faults, callers: 1, customerService: 'orders' }));
  expect(listSubjects(await read())).toEqual(['orders c1', 'pricing pricing-3']);
  for (const [service, subjects, hiddenText] of [
    ['caller-0', ['caller-0 all'], /customer\.id|pricing/],
    ['pricing', ['pricing pricing-3'], /customer\.id|orders/],
    ['orders', ['orders all', 'orders c1'], /pricing-3|caller-0/],
  ] as const) {
    const response = await read(new Set([service]));
    expect(listSubjects(response)).toEqual(subjects);
    expect(JSON.stringify(response)).not.toMatch(hiddenText);
  }
});

test('does not name an attribute that records the failure itself', async () => {
  const { write, read } = await startNode();
  await write(
    createShopTraffic({
      faults: [{ effect: 'fails', where: { name: 'GET /history' }, rate: 0.5 }],
      customerService: 'orders',
      getExtraAttributes: (hasFailed) => ({ 'order.state': hasFailed ? 'rejected' : 'accepted' }),
    }),
  );
  const response = await read();
  expect(listSubjects(response)).toEqual(['orders all']);
  expect(JSON.stringify(response)).not.toContain('order.state');
});

test.each([
  ['remove', null],
  ['hash', { key: 'customer.id', value: expect.stringMatching(/^[0-9a-f]{16}$/) as string }],
] as const)('names only the stored value under a %s rule', async (rule, attribute) => {
  const rules = { remove: [], hash: [], hashKey: Buffer.alloc(32, 1), cards: false, prompts: false };
  const { write, read } = await startNode({ redactor: new Redactor({ ...rules, [rule]: ['customer.id'] }) });
  await write(createRequests(7, 35));
  const response = await read();
  expect(response.changes).toMatchObject([{ attribute, spans: 40 }]);
  expect(JSON.stringify(response)).not.toContain('globex');
});

test('names a customer only in the tenant in which it fails', async () => {
  const { write, read } = await startNode();
  const traces = createRequests(7, 35);
  await write(traces, { tenant: 'prod' });
  await write(
    traces.map((trace) => trace.map((span) => ({ ...span, hasFailed: false }))),
    { tenant: 'staging' },
  );
  expect((await read(null, new Set(['prod']))).changes).toMatchObject([{ attribute: { value: 'globex' }, of: 40 }]);
  expect((await read(null, new Set(['staging']))).changes).toEqual([]);
});

test("no longer names a customer once that customer's traces are deleted", async () => {
  const { cluster, node, write, read } = await startNode();
  await write(createRequests(7, 35));
  expect(listSubjects(await read())).toEqual(['orders globex']);
  const { searches, deletions, changes } = node.runningStore;
  const request = {
    query: parseQuery('customer.id=globex'),
    time: allTime,
    limit: 200,
    after: null,
    timeBudgetMs: 4_000,
  };
  const { traces } = await cluster.scheduler.complete(searches.readPage(request, null));
  const traceIds = Buffer.from(traces.map(({ traceId }) => traceId).join(''), 'hex');
  await cluster.scheduler.complete(deletions.deleteTraces({ traceIds, spans: traces.length, ticket: null, by: null }));
  expect((await cluster.scheduler.complete(changes.read({ services: null }))).changes).toEqual([]);
  expect(await read()).toMatchObject({ changes: [], unconfirmed: 0 });
});
