/** Aggregations on both sides of each memory threshold, on a node and through a gateway, with a tiny budget. */
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest';
import { decodeCellTabulation } from '../../../src/api/query/cell-tabulation.ts';
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import { limits } from '../../../src/common/limits.ts';
import { KiB, minuteMs } from '../../../src/common/units.ts';
import { MemoryBudget } from '../../../src/query/budget/memory-budget.ts';
import { StatisticsService } from '../../../src/service/statistics.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import { type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';
import { type AggregateParameters, fetchAggregate, overrideLimit, requestAggregate } from './aggregate-client.ts';

const from = (Math.floor(Date.now() / minuteMs) - 10) * minuteMs;
const range = { from, to: from + 2 * minuteMs };
const long = { ...range, timeout: '1m' };
const [customerCount, shopCount] = [901, 31];

const rows = Array.from({ length: 1_500 }, (_, n) => ({
  n,
  customer: `customer-${n % customerCount}`,
  shop: `s${n % shopCount}`,
  // One group has most of the values, so only partitions of the values can divide it.
  plan: n < 1_400 ? 'free' : `p${n % 4}`,
  cents: (n * 7_919) % 10_007,
  price: ((n * 31) % 2_003) / 4 - 100,
  minute: n % 3 === 0 ? 0 : 1,
  trace: `t${n % 1_201}`,
}));
type Row = (typeof rows)[number];

function toSpan({ trace, minute, ...values }: Row): JsonSpan {
  const startNs = toNs(from + minute * minuteMs + 1);
  const tags = values.n === 0 && { tags: Array.from({ length: 11 }, (_, tag) => tag) };
  const fields = { attributes: toKeyValues({ ...values, ...tags }) };
  return { trace, id: `s${values.n}`, name: 'pay', service: 'shop', startNs, endNs: startNs + 1n, fields };
}

const oracles = {
  count: (spans) => spans.length,
  traces: (spans) => new Set(spans.map(({ trace }) => trace)).size,
  'distinct(customer)': (spans) => new Set(spans.map(({ customer }) => customer)).size,
  'sum(cents)': (spans) => spans.reduce((sum, { cents }) => sum + cents, 0),
  'sum(price)': (spans) => spans.reduce((sum, { price }) => sum + price, 0),
  'min(price)': (spans) => Math.min(...spans.map(({ price }) => price)),
} satisfies Record<string, (spans: readonly Row[]) => number>;

const originalLimits = { ...limits };
const budgets = new Set<MemoryBudget>();
let node: TestNode;
let cells: FederatedCells;
beforeAll(async () => {
  Object.assign(limits, { queryMemoryBytes: 64 * KiB, exactDistinctValuesMax: 100 });
  [node, cells] = await Promise.all([TestNode.start(), FederatedCells.start(2)]);
  await sendSpans(node.url, rows.map(toSpan));
  for (const [cell, { url }] of cells.nodes.entries())
    await sendSpans(url, rows.filter(({ n }) => n % 2 === cell).map(toSpan));
  const open = vi.spyOn(MemoryBudget.prototype, 'open');
  for (const { url } of [node, cells]) await fetchAggregate(url, range);
  for (const budget of open.mock.contexts) budgets.add(budget as MemoryBudget);
  open.mockRestore();
});
afterEach(() => {
  vi.restoreAllMocks();
  expect(Array.from(budgets, ({ usedBytes }) => usedBytes)).toEqual([0, 0, 0, 0]);
});
afterAll(async () => {
  Object.assign(limits, originalLimits);
  await Promise.all([node.stop(), cells.stop()]);
});

const watchPasses = () => vi.spyOn(StatisticsService.prototype, 'tabulateSpans').mock.calls;

function expectEstimate({ total, measures, isComplete }: AggregateResponse): void {
  expect([measures[0]?.isApproximate, isComplete]).toEqual([true, true]);
  // Three standard errors of a sketch of 100 values.
  expect(Math.abs(Number(total.values[0]) / customerCount - 1)).toBeLessThan(0.3);
}

describe.each(['node', 'gateway'])('on a %s', (target) => {
  const getUrl = (): string => (target === 'node' ? node : cells).url;
  const fetchError = async (parameters: AggregateParameters): Promise<unknown> =>
    ((await (await requestAggregate(getUrl(), parameters)).json()) as { error: unknown }).error;

  test.each<[keyof Row | null, (keyof typeof oracles)[], ('groupPartition' | 'valuePartition')[]]>([
    [null, ['traces', 'distinct(customer)', 'count'], ['valuePartition']],
    ['plan', ['distinct(customer)', 'traces'], ['valuePartition']],
    ['customer', ['sum(cents)', 'traces'], ['groupPartition', 'valuePartition']],
    ['customer', ['sum(price)'], ['groupPartition']],
    ['customer', ['min(price)'], ['groupPartition']],
    ['customer', ['traces'], ['groupPartition', 'valuePartition']],
  ])('grouping by %s gives exact %j with %j', async (by, measure, dimensions) => {
    const passes = watchPasses();
    const result = await fetchAggregate(getUrl(), { ...long, by: by ?? [], measure, limit: 2, step: '1m' });
    const summarize = (spans: readonly Row[]) => ({
      spans: spans.length,
      values: measure.map((name) => oracles[name](spans)),
      series: measure.map((name) =>
        [0, 1].map((step) => {
          const matches = spans.filter(({ minute }) => minute === step);
          return matches.length === 0 && /^(sum|min)/.test(name) ? null : oracles[name](matches);
        }),
      ),
    });
    const groups = Array.from(by === null ? [] : Map.groupBy(rows, (row) => row[by]), ([key, spans]) => ({
      key: [key] as const,
      ...summarize(spans),
    }));
    const top = groups
      .toSorted((a, b) => Number(b.values[0]) - Number(a.values[0]) || (a.key[0] < b.key[0] ? -1 : 1))
      .slice(0, 2);
    expect(result).toMatchObject({
      groups: top,
      others: by && summarize(rows.filter((row) => top.every(({ key }) => key[0] !== row[by]))),
      total: summarize(rows),
      groupCount: groups.length,
      measures: measure.map(() => ({ isApproximate: false, missing: 0 })),
      isComplete: true,
    });
    for (const dimension of dimensions) expect(passes.some(([, query]) => query[dimension]?.index === 1)).toBe(true);
  });

  test.each([
    [100, 'true', false],
    [101, 'true', true],
    [101, 'false', false],
  ])('%i values with estimate=%s take one pass, and are approximate: %s', async (count, estimate, isApproximate) => {
    const passes = watchPasses();
    const result = await fetchAggregate(getUrl(), {
      ...range,
      q: `n<${count}`,
      measure: 'distinct(customer)',
      estimate,
    });
    expect(result).toMatchObject({
      measures: [{ isApproximate }],
      ...(!isApproximate && { total: { values: [count] } }),
    });
    expect(passes).toHaveLength(target === 'node' ? 1 : 2);
  });

  test.each([shopCount, shopCount - 1])(
    'only a gateway ranks in a pass of its own, beyond the limit of %i rows',
    async (maxRows) => {
      const parameters = {
        ...range,
        q: 'n<200',
        by: 'shop',
        measure: ['count', 'p50(cents)'],
        sort: 'p50(cents)',
        order: 'asc',
      };
      const expected = await fetchAggregate(getUrl(), parameters);
      overrideLimit('aggregateRowsMax', maxRows);
      const passes = watchPasses();
      expect(await fetchAggregate(getUrl(), parameters)).toEqual(expected);
      expect(passes.some(([, query]) => query.groupPartition)).toBe(target === 'gateway' && maxRows < shopCount);
    },
  );

  test('without a timeout, too many values give a marked estimate, and too many groups an error', async () => {
    for (const by of [[], 'plan'])
      expectEstimate(await fetchAggregate(getUrl(), { ...range, by, measure: 'distinct(customer)' }));
    expect(await fetchError({ ...range, by: 'customer' })).toEqual({
      code: 'bad-request',
      message: expect.stringMatching(/customer.*too many groups.*timeout/),
    });
  });

  test('beyond the last partition, the second pass refuses, and offers an estimate that works', async () => {
    const parameters = { ...long, measure: ['distinct(customer)', 'traces', 'distinct(n)'] };
    overrideLimit('queryPartitionsMax', 2);
    const passes = watchPasses();
    expect(await fetchError(parameters)).toEqual({
      code: 'bad-request',
      message: expect.stringMatching(/distinct\(customer\).*estimate=true/),
      canEstimate: true,
    });
    expect(passes).toHaveLength(target === 'node' ? 2 : 4);
    expectEstimate(await fetchAggregate(getUrl(), { ...parameters, estimate: 'true' }));
    expect((await fetchAggregate(getUrl(), { ...long, measure: 'distinct(customer)' })).total.values).toEqual([
      customerCount,
    ]);
    expect(await fetchError({ ...long, by: 'n', measure: 'sum(price)' })).toEqual({
      code: 'bad-request',
      message: expect.stringContaining('too many groups'),
    });
  });

  test('one span in too many groups is reported, and counts toward the total', async () => {
    expect(await fetchAggregate(getUrl(), { ...long, by: ['tags', 'tags', 'tags'] })).toMatchObject({
      others: { spans: 1 },
      total: { spans: rows.length },
      warnings: [expect.stringContaining('tags')],
    });
  });

  test('an error that partitions cannot avoid suggests a lower limit', async () => {
    expect(await fetchError({ ...long, by: 'customer', limit: 500 })).toEqual({
      code: 'bad-request',
      message: expect.stringContaining('lower limit'),
    });
  });

  test('while other queries hold the budget, a small query succeeds and a large one can be retried', async () => {
    const holders = Array.from(budgets, (budget) => budget.open());
    for (const memory of [...holders, ...holders]) memory.reserve().tryResize(memory.tableBytesMax);
    expect((await fetchAggregate(getUrl(), range)).total.spans).toBe(rows.length);
    expect(await fetchError({ ...range, by: 'shop' })).toMatchObject({ code: 'overloaded' });
    for (const memory of holders) memory.release();
    expect((await fetchAggregate(getUrl(), { ...range, by: 'shop' })).groupCount).toBe(shopCount);
  });
});

test('a mergeable request without distinctState receives only sketches', async () => {
  const response = await requestAggregate(node.url, { ...range, measure: 'traces', mergeable: 'true' });
  const { table } = decodeCellTabulation(Buffer.from(await response.arrayBuffer()));
  expect(table).toMatchObject({ hasOverflowed: false, valueChunks: null });
});

test.each<AggregateParameters>([
  { groupPartition: '2/2' },
  { valuePartition: '0/0' },
  { valuePartition: 'half' },
  { groupPartition: '0/2', step: '1m' },
  { distinctState: 'exact' },
])('rejects %j', async (parameters) => {
  expect((await requestAggregate(node.url, { ...parameters, mergeable: 'true' })).status).toBe(400);
});
