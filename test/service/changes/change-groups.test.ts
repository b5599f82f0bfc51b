/** Independent incidents are reported separately, each with its attribute value, and the symptoms of one only once. */
import { describe, expect, test } from 'vitest';
import { minuteMs } from '../../../src/common/units.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { CallCounter } from '../../../src/service/changes/call-counter.ts';
import { detectChanges } from '../../../src/service/changes/change-detection.ts';
import { groupChangesByCause } from '../../../src/service/changes/change-groups.ts';
import { testSeed } from '../../support/seeded-random.ts';
import { generateShopTraffic, type ShopFault, shopMinutes, type ShopOptions } from './shop-traffic.ts';

const start = 29_000_000;

/** Returns the kind, the service and the attribute value of each incident, sorted. */
function listIncidents(options: ShopOptions): string[] {
  const counter = new CallCounter();
  for (const trace of generateShopTraffic(start * minuteMs, testSeed, options))
    counter.add(trace, trace[0]?.startMs ?? 0);
  const request = { table: counter.table, visibility: Visibility.all, start, end: start + shopMinutes };
  return groupChangesByCause(runSync(detectChanges(request)), counter.callees, Visibility.all)
    .map(({ primary: { kind, operation, attribute } }) => `${kind} ${operation.service} ${attribute?.value ?? 'all'}`)
    .toSorted();
}

const fails = (where: ShopFault['where'], rate = 1): ShopFault => ({ effect: 'fails', where, rate });
const slow = (where: ShopFault['where']): ShopFault => ({ effect: 'slow', where });
const customer = { service: 'orders', customer: 1 };
const ordersPod = { service: 'orders', pod: 3 };
const pricingPod = { service: 'pricing', pod: 3 };
const checkout = { name: 'POST /orders' };
const history = { name: 'GET /history' };
const query = { name: 'SELECT' };

type Scenario = [title: string, faults: ShopFault[], incidents: string[]];

describe.each(['complete', 'without status', 'none'] as const)('client spans: %s', (clientSpans) => {
  test.each<Scenario>([
    [
      'a customer, and a pod of a dependency',
      [fails(customer), fails(pricingPod)],
      ['failed orders c1', 'failed pricing pricing-3'],
    ],
    [
      'a caller, and a pod of its dependency',
      [fails(checkout, 0.2), fails(pricingPod)],
      ['failed orders all', 'failed pricing pricing-3'],
    ],
    [
      'a slow caller, and a failing dependency',
      [slow(checkout), fails(pricingPod)],
      ['failed pricing pricing-3', 'slow orders all'],
    ],
    [
      'a failing caller, and a slow dependency',
      [fails(checkout, 0.3), slow(pricingPod)],
      ['failed orders all', 'slow pricing pricing-3'],
    ],
    [
      'latency in a caller and in its dependency',
      [slow(history), slow(pricingPod)],
      ['slow orders all', 'slow pricing pricing-3'],
    ],
    [
      "a caller's database, and its dependency",
      [fails(query, 0.3), fails(pricingPod)],
      ['failed orders all', 'failed pricing pricing-3'],
    ],
  ])('reports two incidents: %s', (_, faults, incidents) => {
    expect(listIncidents({ faults, clientSpans, callers: 1 })).toEqual(incidents);
  });

  test.each<Scenario>([
    ['an outage', [fails({ service: 'pricing' })], ['failed pricing all']],
    ['a failing pod', [fails(pricingPod)], ['failed pricing pricing-3']],
    ['a failing customer', [fails(customer)], ['failed orders c1']],
    ['a slow service', [slow({ service: 'pricing' })], ['slow pricing all']],
    ['a slow query for one customer', [slow({ ...query, customer: 1 })], ['slow orders c1']],
  ])('reports once what propagates through five callers: %s', (_, faults, incidents) => {
    expect(listIncidents({ faults, clientSpans, callers: 5, requestsPerMinute: 60 })).toEqual(incidents);
  });
});

test.each<Scenario>([
  [
    'unrelated services',
    [fails({ service: 'search' }), fails(pricingPod)],
    ['failed pricing pricing-3', 'failed search all'],
  ],
  [
    'a customer and a pod of one service',
    [fails(customer), fails(ordersPod)],
    ['failed orders c1', 'failed orders orders-3'],
  ],
  [
    'a slow customer and a slow pod',
    [slow({ ...history, customer: 1 }), slow({ ...history, pod: 3 })],
    ['slow orders c1', 'slow orders orders-3'],
  ],
  [
    'a failing customer and a slow pod',
    [fails(customer), slow(ordersPod)],
    ['failed orders c1', 'slow orders orders-3'],
  ],
  ['a failing customer in a slow endpoint', [fails(customer), slow(history)], ['failed orders c1', 'slow orders all']],
  ['two customers', [fails(customer), fails({ ...customer, customer: 4 })], ['failed orders c1', 'failed orders c4']],
  [
    'an endpoint, and a customer of another',
    [fails(history), fails({ ...checkout, customer: 1 })],
    ['failed orders all', 'failed orders c1'],
  ],
  ['a failing endpoint and a slow one', [fails(history), slow(checkout)], ['failed orders all', 'slow orders all']],
  ['an endpoint and a database', [fails(history), fails(query, 0.5)], ['failed orders all', 'failed orders all']],
  [
    'endpoints that slow down at different times',
    [
      { ...slow(history), sinceMinute: 16 },
      { ...slow(checkout), sinceMinute: 25 },
    ],
    ['slow orders all', 'slow orders all'],
  ],
])('reports two incidents: %s', (_, faults, incidents) => {
  expect(listIncidents({ faults })).toEqual(incidents);
});

test.each<Scenario>([
  ['all endpoints fail', [fails(history, 0.3), fails(checkout, 0.3)], ['failed orders all']],
  ['all endpoints and queries are slow', [slow({ service: 'orders' })], ['slow orders all']],
  ['a pod fails', [fails(ordersPod)], ['failed orders orders-3']],
  ['a version fails', [fails(({ service, pod }) => service === 'orders' && pod >= 2)], ['failed orders 1.1']],
  ['most customers fail', [fails((call) => call.service === 'orders' && call.customer < 5)], ['failed orders all']],
  ['endpoints slow down within minutes', [slow(history), { ...slow(checkout), sinceMinute: 25 }], ['slow orders all']],
  ['a query times out', [{ effect: 'times out', where: query, rate: 0.5 }], ['failed orders all']],
  ['a pod times out', [{ effect: 'times out', where: ordersPod }], ['failed orders orders-3']],
])('reports one incident if %s', (_, faults, incidents) => {
  expect(listIncidents({ faults })).toEqual(incidents);
});

describe.each([
  [2, 60],
  [7, 120],
  [500, 1_500],
])('among %i customers', (customers, requestsPerMinute) => {
  test.each<Scenario>([
    ['names the one that fails', [fails(customer)], ['failed orders c1']],
    ['names the one whose query is slow', [slow({ ...query, customer: 1 })], ['slow orders c1']],
    ['names none in an outage', [fails(history, 0.5), fails(checkout, 0.5)], ['failed orders all']],
  ])('%s, if only one service records the customer', (_, faults, incidents) => {
    expect(listIncidents({ faults, customers, requestsPerMinute, customerService: 'orders' })).toEqual(incidents);
  });
});

test.each([2, 7])('names one of %i customers if a third of its requests fail', (customers) => {
  const options = { faults: [fails(customer, 1 / 3)], customers, customerService: 'orders' };
  expect(listIncidents(options)).toEqual(['failed orders c1']);
});

test('does not name a value that all requests have', () => {
  const options = { faults: [fails(checkout)], getExtraAttributes: () => ({ 'app.name': 'shop' }) };
  expect(listIncidents(options)).toEqual(['failed orders all']);
});
