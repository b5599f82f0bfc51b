/** The values of amounts and keys must be exact, and the same in open blocks, in packs and in the run index. */
import { expect, test } from 'vitest';
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import { parseMeasure } from '../../../src/common/measures.ts';
import { nsPerMinute } from '../../../src/common/units.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { getPrimarySpanCondition } from '../../../src/query/language/query-rewrites.ts';
import { everySpan, type SpanCondition } from '../../../src/query/language/query.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { type PlainAttributes, type PlainValue, toAnyValue, toKeyValues } from '../../support/json-logs.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { encodeJsonExport, EngineCluster, openNode, packingNode } from './engine-cluster.ts';
import { NaiveStore } from './naive-store.ts';
import { catchParallelLists, sumHundredths, toSumsByKey } from './naive-values.ts';
import { createResource, createSpan, lastHour, listNumbers, toSpanId } from './plain-spans.ts';

type Measure = (query: string, measures: readonly string[], ...by: string[]) => Promise<AggregateResponse>;
/** A list has attributes that are repeated. */
type Attributes = PlainAttributes | readonly PlainAttributes[];

const encode = (attributes: Attributes): object[] => [attributes].flat().flatMap(toKeyValues);

let spanCount = 0;
const createPayment = (service: string, attributes: Attributes, ...events: Attributes[]): NaiveSpan => ({
  ...createSpan((spanCount += 1)),
  resource: createResource(service),
  attributes: encode(attributes),
  events: events.map((event) => ({ name: 'paid', attributes: encode(event) })),
});

const createRecord = (
  { traceId, spanId, startTimeUnixNano }: NaiveSpan,
  values: PlainAttributes,
  body?: PlainValue,
) => ({
  ...{ traceId, spanId, timeUnixNano: startTimeUnixNano, eventName: 'sold', attributes: toKeyValues(values) },
  ...(body !== undefined && { body: toAnyValue(body) }),
});

/** Returns a function that aggregates on two nodes, of which one has a run index, and requires equal results. */
async function store(exports: readonly (readonly NaiveSpan[])[], ...logExports: readonly object[][]): Promise<Measure> {
  const cluster = await EngineCluster.launch([openNode, packingNode]);
  const [open, packed] = cluster.nodes;
  for (const spans of exports) await cluster.send(open, spans);
  for (const logRecords of logExports) {
    const request = encodeJsonExport({ resourceLogs: [{ scopeLogs: [{ logRecords }] }] }, 'logs');
    await cluster.scheduler.complete(open.runningStore.writeLogs?.(request, {}) as Promise<unknown>);
  }
  // These push the spans out of the newest packs, which belong to no run.
  for (const n of listNumbers(20, 1e6)) await cluster.send(open, [createSpan(n, {}, -100)]);
  await cluster.settle();
  await cluster.runUntilDone(() => packed.runningStore.cluster.runIndexTotals.pendingPackCount === 0);
  expect(packed.runningStore.cluster.runIndexTotals.bytes).toBeGreaterThan(0);
  return async (query, measures, ...by) => {
    const request = {
      traces: parseQuery(query).traces,
      time: lastHour,
      measures: measures.map(parseMeasure),
      by,
      limit: 99,
    };
    const results: unknown[] = [];
    for (const { runningStore } of [open, packed]) {
      const response = cluster.scheduler.complete(measureSpans(runningStore, 'stale', request));
      results.push(await response.then(({ result }) => result).catch((error: unknown) => error));
    }
    expect(results[1], `${query}: ${measures.join()} by ${by.join()}`).toEqual(results[0]);
    if (results[0] instanceof Error) throw results[0];
    return results[0] as AggregateResponse;
  };
}

const toTable = ({ groups }: AggregateResponse): object =>
  Object.fromEntries(groups.map(({ key, values }) => [key.map(String).join(), values.length > 1 ? values : values[0]]));

test('decimals are summed exactly, and a result that lost digits is marked', async () => {
  const cases: Readonly<
    Record<string, readonly [amounts: PlainValue[], sum: number | string, isApproximate: boolean]>
  > = {
    strings: [['19.99', '5.01', '0.10', '-25.10'], 0, false],
    doubles: [[19.99, 5.01, 0.1, -25.1], 0, false],
    scales: [['1.1', 2.2, 7, '1e-8', '0.12345678'], 10.42345679, false],
    large: [
      Array.from({ length: 20 }, (_, n) => (n < 11 ? '9999999999999.99' : '-9999999999999.99')),
      19999999999999.98,
      false,
    ],
    cancelling: [['1234567.000000000000000001', '-1234567'], 1e-18, false],
    integers: [['9007199254740993', 2], '9007199254740995', false],
    long: [['1234567.000000000000000001', '1'], 1234568, true],
    rounded: [[0.1 + 0.2], 0.1 + 0.2, true],
    odd: [['1e999', '1e-999', 'NaN', true, '2.5'], 2.5, true],
  };
  const measure = await store(
    Object.entries(cases).map(([service, [amounts]]) => amounts.map((amount) => createPayment(service, { amount }))),
  );
  for (const [service, [, sum, isApproximate]] of Object.entries(cases)) {
    const { total, measures } = await measure(`service:${service}`, ['sum(amount)']);
    expect([service, total.values[0], measures[0]?.isApproximate]).toEqual([service, sum, isApproximate]);
  }
  expect(await measure('service:long', ['max(amount)'])).toMatchObject({ measures: [{ isApproximate: true }] });
  expect(toTable(await measure('service:scales or service:strings', ['sum(amount)'], 'trace'))).toSatisfy(
    (table: object) => Object.values(table).join() === '19.99,7,5.01,2.2,1.1,0.12345678,0.1,1e-8,-25.1',
  );
});

test('a repeated attribute has its last value, but a condition sees every value', async () => {
  const overriding = createPayment('', { zone: 'us', cents: 5 });
  const measure = await store([
    [
      createPayment('span', [
        { cents: 1_000, zone: 'eu' },
        { cents: 900, zone: 'us' },
      ]),
    ],
    [
      createPayment(
        'event',
        {},
        [
          { cents: 1_000, zone: 'eu' },
          { cents: 900, zone: 'us' },
        ],
        { cents: 1, zone: 'ap' },
      ),
    ],
    [{ ...overriding, resource: { attributes: encode({ 'service.name': 'resource', zone: 'eu', cents: 7 }) } }],
  ]);
  expect(toTable(await measure('', ['sum(cents)'], 'service'))).toEqual({ span: 900, event: 901, resource: 5 });
  expect(toTable(await measure('', ['count'], 'zone'))).toEqual({ us: 3, ap: 1 });
  expect((await measure('zone=eu', ['count', 'distinct(zone)'])).total.values).toEqual([3, 2]);
});

test('an amount has the keys and conditions of its own event or log record', async () => {
  const [logged, tickets] = [createPayment('records', { currency: 'USD' }), createPayment('tickets', {})];
  const sales = listNumbers(5).map((seat) => createRecord(tickets, { seat, cents: 2_500 }));
  const measure = await store(
    [
      [createPayment('events', {}, { currency: 'EUR', cents: 100 }, { currency: 'JPY', cents: 90_000 }, { cents: 3 })],
      [createPayment('own', { currency: 'USD', cents: 7 }, { currency: 'EUR' }), logged, tickets],
    ],
    [createRecord(logged, { currency: 'EUR', cents: 20 }), createRecord(logged, {}, { cents: 40 }), ...sales],
    // A retry.
    sales,
  );
  const sum = async (query: string) => (await measure(query, ['sum(cents)', 'count'])).total.values;
  expect(toTable(await measure('-service:tickets', ['sum(cents)'], 'currency'))).toEqual({
    EUR: 120,
    JPY: 90_000,
    USD: 47,
    null: 3,
  });
  expect(await sum('currency=EUR')).toEqual([120, 3]);
  expect(await sum('{currency=EUR} {root}')).toEqual([120, 3]);
  expect(await sum('currency!=JPY')).toEqual([167, 2]);
  expect(await sum('service:events cents<1000')).toEqual([103, 1]);
  expect(await sum('service:tickets')).toEqual([12_500, 1]);
  expect(await sum('seat>2')).toEqual([5_000, 1]);
});

test('an amount does not meet a condition through a value that its span or scope overrides', async () => {
  const inEuroResource = (service: string, attributes: Attributes, ...events: Attributes[]): NaiveSpan => ({
    ...createPayment('', attributes, ...events),
    resource: { attributes: encode({ 'service.name': service, currency: 'EUR', shop: { zone: 'eu' } }) },
  });
  const logged = inEuroResource('record', { currency: 'USD' });
  const measure = await store(
    [
      [inEuroResource('inherits', { cents: 1 }), inEuroResource('repeats', { cents: 2, currency: 'EUR' })],
      [inEuroResource('span', { cents: 10, currency: 'USD', shop: { zone: 'us' } })],
      [{ ...inEuroResource('scope', { cents: 20 }), scope: { attributes: encode({ currency: 'USD' }) } }],
      [inEuroResource('event', { currency: 'USD' }, { cents: 40 }, { cents: 4, currency: 'EUR' }), logged],
    ],
    [createRecord(logged, { cents: 80 })],
  );
  const sum = async (query: string) => (await measure(query, ['sum(cents)', 'count'])).total.values;
  expect(toTable(await measure('', ['sum(cents)'], 'currency'))).toEqual({ EUR: 7, USD: 150 });
  // The count still sees every value, as a search does.
  expect(await sum('currency=EUR')).toEqual([7, 6]);
  expect(await sum('{currency=EUR} {root}')).toEqual([7, 6]);
  expect(await sum('currency=USD')).toEqual([150, 4]);
  expect(await sum('currency!=EUR')).toEqual([150, 0]);
  expect(await sum('shop.zone=eu')).toEqual([147, 6]);
});

test('the names of conditions work as keys, and each group has a query for its spans', async () => {
  const call = { 'http.route': '/pay', 'gen_ai.request.model': 'opal-4', 'tool.name': 'refund', cents: 3 };
  const span = createPayment('agent', call);
  const measure = await store([[span, createPayment('cars', { model: 'coupe', error: 'maybe' })]]);
  const values = {
    ...{ model: 'opal-4', tool: 'refund', 'quorate.tenant': 'default', 'quorate.writer': '' },
    ...{ 'span.http.route': '/pay', '.http.route': '/pay', 'resource.service.name': 'agent', serviceName: 'agent' },
    ...{ spanName: 'pay', error: 'false', root: 'true', traceId: span.traceId, 'event.name': null, '"model"': null },
  };
  for (const [name, value] of Object.entries(values)) {
    const [group] = (await measure('service:agent', ['sum(span.cents)'], name)).groups;
    expect([name, group?.key, group?.values]).toEqual([name, [value], [3]]);
    expect((await measure(group?.query ?? '', ['count'])).total.spans, name).toBe(1);
  }
  expect(toTable(await measure('service:cars', ['count'], 'model', 'error'))).toEqual({ 'coupe,maybe': 1 });
});

test('a dotted name reaches into a map, unless an attribute has that name', async () => {
  const inResource = { attributes: encode({ 'service.name': 'resource', payment: { account: 'r', cents: 16 } }) };
  const logged = createPayment('record', {});
  const measure = await store(
    [
      [createPayment('map', { payment: { account: 'acct-4711', cents: 1, card: { brand: 'visa' } } })],
      [createPayment('exact', { 'payment.account': 'x', payment: { account: 'acct-4711', cents: 2 } })],
      [createPayment('event', {}, { payment: { account: 'e', cents: 4 } }, { payment: { account: 'f', cents: 8 } })],
      [{ ...createPayment('', {}), resource: inResource }, logged],
    ],
    [createRecord(logged, { payment: { account: 'l', cents: 32 } })],
  );
  expect(toTable(await measure('', ['sum(payment.cents)'], 'payment.account'))).toEqual({
    'acct-4711': 1,
    x: 2,
    e: 4,
    f: 8,
    r: 16,
    l: 32,
  });
  const findServices = async (query: string) => Object.keys(toTable(await measure(query, ['count'], 'service')));
  expect(await findServices('payment.account=acct-4711')).toEqual(['map']);
  expect(await findServices('payment.card.brand=/^vis/')).toEqual(['map']);
  expect(await findServices('payment.cents>7')).toEqual(['event', 'record', 'resource']);
  expect((await measure('', ['sum(payment)'])).total.values).toEqual([null]);
});

test('an amount in an array of maps has the keys and conditions of its own element', async () => {
  const pay = [
    { cents: 1_000, cur: 'EUR' },
    { cents: 20_000, cur: 'JPY' },
  ];
  const [logged, inBody] = [createPayment('record', {}), createPayment('body', {})];
  const measure = await store(
    [
      [createPayment('span', { pay, fee: 1 }), createPayment('event', {}, { fee: 1 }, { pay }), logged, inBody],
      [createPayment('sparse', { pay: [...pay, { cur: 'USD' }, { cents: 'free', cur: 'EUR' }] })],
      [createPayment('events', {}, { pay: [...pay.slice(0, 1), { cur: 'JPY' }] }, { pay: pay[1] ?? {} })],
      [createPayment('nested', { orders: pay.map(({ cents, cur }) => ({ cur, items: [{ cents: 1 }, { cents }] })) })],
      [createPayment('unset', { pay: [...pay, { cents: 5 }] })],
      [{ ...createPayment('', {}), resource: { attributes: encode({ 'service.name': 'resource', pay }) } }],
    ],
    [createRecord(logged, { pay }), createRecord(logged, {}, { fee: 2 }), createRecord(inBody, {}, { pay })],
  );
  const sum = async (query: string) => (await measure(query, ['sum(pay.cents)'])).total.values[0];
  for (const service of ['span', 'event', 'record', 'sparse', 'events']) {
    const result = await measure(`service:${service}`, ['sum(pay.cents)'], 'pay.cur');
    expect(toTable(result), service).toMatchObject({ EUR: 1_000, JPY: 20_000 });
    expect(result, service).toMatchObject({ total: { values: [21_000] }, measures: [{ isApproximate: false }] });
    for (const condition of ['pay.cur=EUR', 'pay.cur!=JPY', 'pay.cents<5000'])
      expect(await sum(`service:${service} ${condition}`), `${service} ${condition}`).toBe(1_000);
  }
  expect(toTable(await measure('service:unset', ['sum(pay.cents)'], 'pay.cur'))).toMatchObject({ null: 5 });
  expect(toTable(await measure('service:nested', ['sum(orders.items.cents)'], 'orders.cur'))).toEqual({
    EUR: 1_001,
    JPY: 20_001,
  });
  for (const query of ['service:body', 'service:resource']) {
    expect(await sum(query)).toBe(21_000);
    await expect(measure(query, ['sum(pay.cents)'], 'pay.cur')).rejects.toMatchObject({ code: 'bad-request' });
    await expect(sum(`${query} pay.cur=EUR`)).rejects.toMatchObject({ code: 'bad-request' });
  }
});

test('a numeric measure is rejected if several amounts of a span share several values of a key', async () => {
  const cents = [100, 900];
  const cur = ['EUR', 'JPY'];
  const amounts = cents.map((value) => ({ cents: value }));
  const tagged = cents.map((value) => ({ cents: value, cur }));
  const logged = createPayment('record', {});
  const rejected = {
    span: createPayment('span', { cents, cur }),
    event: createPayment('event', {}, { cents, cur }),
    record: logged,
    keysInEvents: createPayment('keysInEvents', { cents }, { cur: 'EUR' }, { cur: 'JPY' }),
    amountsInEvents: createPayment('amountsInEvents', { cur }, ...amounts),
  };
  const accepted = [
    createPayment('scalar', { cents: 1_000, cur }),
    createPayment('oneKey', { cents, cur: ['EUR', 'EUR'] }),
    createPayment('taggedEvents', {}, ...tagged),
    createPayment('elements', { pay: tagged, cur }),
  ];
  const measure = await store([Object.values(rejected), accepted], [createRecord(logged, { cents, cur })]);
  const refusal = { code: 'bad-request', message: expect.stringContaining('several values') };
  for (const service of Object.keys(rejected)) {
    for (const name of ['sum(cents)', 'avg(cents)', 'min(cents)', 'max(cents)', 'p50(cents)'])
      await expect(measure(`service:${service}`, [name], 'cur'), service).rejects.toMatchObject(refusal);
    expect(toTable(await measure(`service:${service}`, ['sum(cents)'], 'service'))).toEqual({ [service]: 1_000 });
    expect(toTable(await measure(`service:${service}`, ['count'], 'cur'))).toEqual({ EUR: 1, JPY: 1 });
  }
  for (const by of [['cur'], ['cur', 'pay.cur']])
    await expect(measure('service:elements', ['sum(pay.cents)'], ...by)).rejects.toMatchObject(refusal);
  const inBoth = { EUR: 1_000, JPY: 1_000 };
  expect(toTable(await measure('service:scalar', ['sum(cents)'], 'cur'))).toEqual(inBoth);
  expect(toTable(await measure('service:oneKey', ['sum(cents)'], 'cur'))).toEqual({ EUR: 1_000 });
  expect(toTable(await measure('service:taggedEvents', ['sum(cents)'], 'cur'))).toEqual(inBoth);
  expect(toTable(await measure('service:elements', ['sum(pay.cents)'], 'pay.cur'))).toEqual(inBoth);
});

test('a measure of root.KEY that has no value is marked, and its warning gives a query that works', async () => {
  const root = createPayment('web', { fee: 5 });
  const child = { ...createPayment('pay', {}), traceId: root.traceId, parentSpanId: root.spanId ?? '' };
  const measure = await store([[root, child, createPayment('literal', { 'root.fee': 3 })]]);
  expect(await measure('service:pay', ['sum(root.fee)', 'distinct(root.fee)'])).toMatchObject({
    total: { values: [null, 1] },
    measures: [{ isApproximate: true }, { isApproximate: false }],
    warnings: [expect.stringMatching(/root\.fee.*sum\(fee\).*\{root\}/)],
  });
  expect((await measure('{root} {service:pay}', ['sum(fee)'])).total.values).toEqual([5]);
  expect(await measure('', ['sum(root.fee)'])).toMatchObject({ total: { values: [3] }, warnings: [] });
  expect(await measure('service:pay', ['sum("root.fee")'])).toMatchObject({ warnings: [] });
});

test.each([20, 300])('%i payments are grouped by an attribute of their root span', async (traceCount) => {
  const traces = listNumbers(traceCount).map((n): NaiveSpan[] => {
    const payment = { ...createPayment('pay', { cents: n, 'user.id': 'own' }), parentSpanId: toSpanId(1e7) };
    // One root starts long before the time range, and one trace has none.
    const startNs = BigInt(payment.startTimeUnixNano ?? 0) - (n === 1 ? 600n * nsPerMinute : 5n);
    const root = {
      ...createPayment('web', { 'user.id': `u${n % 2}` }),
      traceId: payment.traceId,
      startTimeUnixNano: String(startNs),
    };
    return n === 2 ? [payment] : [payment, root];
  });
  const measure = await store([traces.flat()]);
  const half = traceCount / 2;
  const result = await measure('service:pay', ['sum(cents)', 'count'], 'root.user.id');
  expect(toTable(result)).toEqual({ u0: [half * (half - 1) - 2, half - 1], u1: [half * half, half], null: [2, 1] });
  for (const { query, values } of result.groups)
    expect((await measure(query ?? '', ['sum(cents)', 'count'])).total.values).toEqual(values);
  expect(toTable(await measure('{service:pay} {user.id=u1}', ['distinct(root.user.id)'], 'root.service'))).toEqual({
    web: 1,
  });
});

test(`adding a measure or a key changes no other total (seed ${testSeed})`, async () => {
  const [random, oracle] = [new SeededRandom(testSeed), new NaiveStore()];
  const choices: Readonly<Record<string, readonly PlainValue[]>> = {
    amount: [1, -7, 2_500, 2_500, '19.99', '-0.10', 0.3, 'free', [1.1, '2.2']],
    currency: ['EUR', 'USD', 'JPY', ['EUR', 'USD']],
    seat: ['a', 'b', 7],
  };
  const pickValues = (oneIn: number): PlainAttributes =>
    Object.fromEntries(
      Object.entries(choices).flatMap(([key, values]) =>
        random.below(oneIn) === 0 ? [[key, random.pick(values)]] : [],
      ),
    );
  const pickAttributes = (oneIn: number): Attributes => [pickValues(oneIn), pickValues(6)];
  const sumByCurrency = (source: NaiveStore, condition: SpanCondition = everySpan) =>
    sumHundredths(source.listVisible({ services: null }), { amount: 'amount', key: 'currency', condition });
  const records: object[] = [];
  const exports = listNumbers(12).map((n) => {
    const resource = { attributes: encode({ 'service.name': random.pick(['shop', 'till']), ...pickValues(5) }) };
    return listNumbers(8).flatMap(() => {
      // Half of the exports have only plain spans, which stay in columns.
      const [eventCount, recordCount] = n < 6 ? [0, 0] : [random.below(3), random.pick([0, 0, 3])];
      const span = {
        ...createPayment('', pickAttributes(3), ...listNumbers(eventCount).map(() => pickAttributes(2))),
        resource,
      };
      const ownRecords = listNumbers(recordCount).map(() => createRecord(span, pickValues(2)));
      const addTo = (target: NaiveStore): NaiveStore => {
        target.addSpan(span, 'default', '');
        for (const [id, { attributes }] of ownRecords.entries())
          target.addRecord(
            { span, tenant: 'default', writers: new Set() },
            { event: { attributes }, writer: '', id: String(id) },
          );
        return target;
      };
      // One span with parallel lists would have nearly every sum rejected.
      if (sumByCurrency(addTo(new NaiveStore())) === null) return [];
      addTo(oracle);
      records.push(...ownRecords);
      return [span];
    });
  });
  const measure = await store(exports, records);
  const queries = [
    '',
    'service:shop',
    'currency=EUR',
    'currency!=JPY',
    '-seat=a',
    'amount>1 or seat=7',
    '{seat=*} {root}',
  ];
  const measures = [
    'count',
    'traces',
    'sum(amount)',
    'avg(amount)',
    'max(amount)',
    'p50(amount)',
    'sum(seat)',
    'distinct(seat)',
    'cost',
  ];
  const keys = ['service', 'currency', 'seat', 'amount', 'event.name', 'root.currency', 'trace'];
  for (const query of queries) {
    const expected = sumByCurrency(oracle, getPrimarySpanCondition(parseQuery(query).traces));
    expect(toSumsByKey(await measure(query, ['sum(amount)'], 'currency')), query).toEqual(expected);
    for (let round = 0; round < 3; round += 1) {
      const [first, second, by] = [
        random.pick(measures),
        random.pick(measures),
        [random.pick(keys), random.pick(keys)],
      ];
      const label = `${query}: ${first} beside ${second} by ${by.join()}`;
      const { spans, values } = (await measure(query, [first])).total;
      const grouped = await measure(query, [first, second], ...by.slice(0, round)).catch(catchParallelLists);
      if (grouped === null) continue;
      const { total } = grouped;
      expect([total.spans, total.values[0]], label).toEqual([spans, values[0]]);
    }
  }
});
