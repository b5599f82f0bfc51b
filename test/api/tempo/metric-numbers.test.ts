/** Every TraceQL metric function and aggregate, on every kind of number, on one node and through a gateway. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { decodeCellCounts } from '../../../src/api/tempo/cell-counts.ts';
import { limits } from '../../../src/common/limits.ts';
import { getJson } from '../../support/json-spans.ts';
import { type AnyValue, createSpan, MetricClient, targets, timeRange, toAttributes } from './metric-client.ts';

interface NumberCase {
  readonly values: readonly (number | bigint)[];
  readonly expected: Readonly<Record<'min' | 'max' | 'sum' | 'avg', number>>;
  readonly median: number;
  /** The upper bound and count of each bucket. */
  readonly buckets: readonly (readonly [number, number])[];
}

const maxInt = 2n ** 63n - 1n;
const { MAX_VALUE: maxDouble, MIN_VALUE: minDouble } = Number;
const defineCase = (
  values: NumberCase['values'],
  [min, max, sum, avg, median]: readonly [number, number, number, number, number],
  ...buckets: NumberCase['buckets']
): NumberCase => ({ values, expected: { min, max, sum, avg }, median, buckets });

const cases: Readonly<Record<string, NumberCase>> = {
  scores: defineCase(
    [0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9],
    [0.1, 0.9, 4.5, 0.5, 0.5],
    [0.125, 1],
    [0.25, 1],
    [0.5, 3],
    [1, 4],
  ),
  costs: defineCase(
    [0.2, 0.2, 0.3, 0.3, 0.3, 0.3, 0.4, 0.5, 30],
    [0.2, 30, 32.5, 32.5 / 9, 0.3],
    [0.25, 2],
    [0.5, 6],
    [32, 1],
  ),
  zeros: defineCase([0n, 0, 0, 8n], [0, 8, 8, 2, 0], [0, 3], [8, 1]),
  negative: defineCase([-100n, -4, -3, -0.5], [-100, -0.5, -107.5, -26.875, -4], [-64, 1], [-4, 1], [-2, 1], [-0.5, 1]),
  gap: defineCase(
    [2, 2 ** 40, 2 ** 40, 2 ** 40],
    [2, 2 ** 40, 3 * 2 ** 40 + 2, 0.75 * 2 ** 40 + 0.5, 2 ** 40],
    [2, 1],
    [2 ** 40, 3],
  ),
  tiny: defineCase([minDouble, minDouble], [minDouble, minDouble, 2 * minDouble, minDouble, minDouble], [minDouble, 2]),
  someNaN: defineCase([NaN, 3, NaN, 5, NaN, 3], [3, 5, NaN, NaN, 3], [4, 2], [8, 1]),
  onlyNaN: defineCase([NaN, NaN], [NaN, NaN, NaN, NaN, NaN]),
  infinite: defineCase([Infinity, 1, Infinity], [1, Infinity, Infinity, Infinity, Infinity], [1, 1], [Infinity, 2]),
  bothInfinities: defineCase(
    [-Infinity, Infinity, -Infinity],
    [-Infinity, Infinity, NaN, NaN, -Infinity],
    [-Infinity, 2],
    [Infinity, 1],
  ),
  overflowing: defineCase([1e308, 1e308, 1e308, 1e308], [1e308, 1e308, Infinity, 1e308, 1e308], [maxDouble, 4]),
  cancelingOverflow: defineCase(
    [1e308, -1e308, 1e308, -1e308, 5],
    [-1e308, 1e308, 5, 1, 5],
    [-(2 ** 1023), 2],
    [8, 1],
    [maxDouble, 2],
  ),
  canceling: defineCase(
    [2 ** 100, -(2 ** 100), 3],
    [-(2 ** 100), 2 ** 100, 3, 1, 3],
    [-(2 ** 100), 1],
    [4, 1],
    [2 ** 100, 1],
  ),
  largeIntegers: defineCase([maxInt, maxInt], [2 ** 63, 2 ** 63, 2 ** 64, 2 ** 63, 2 ** 63], [2 ** 63, 2]),
};

const toAnyValue = (value: number | bigint): AnyValue =>
  typeof value === 'bigint'
    ? { intValue: String(value) }
    : { doubleValue: Number.isFinite(value) ? value : String(value) };

let client: MetricClient;
beforeAll(async () => {
  client = await MetricClient.start();
  const spans = Object.entries(cases).flatMap(([name, { values }]) =>
    values.map((value) =>
      createSpan({ trace: name, fields: { attributes: toAttributes({ [name]: toAnyValue(value) }) } }),
    ),
  );
  const ledger = [19.99, 5.01, 0.1, 0.1, -25.1, 7, -7.1].map((entry) => createSpan({ values: { entry } }));
  const tips = [0.1, 0.2].map((tip) => createSpan({ values: { tip } }));
  await client.send([
    ...spans,
    ...ledger,
    ...tips,
    ...[0n, 0n, 1n, 1_024n].map((ns) => createSpan({ name: 'brief' }, ns)),
  ]);
});
afterAll(() => client.stop());

describe.for(targets)('on a %s', (target) => {
  const queryValue = async (q: string): Promise<number | undefined> =>
    Object.values((await client.query(target, q)).values)[0];

  describe.for(Object.entries(cases))('%s', ([name, { expected, median, buckets }]) => {
    test.for(Object.entries(expected))('%s_over_time is exact', async ([fn, value]) => {
      expect(await queryValue(`{} | ${fn}_over_time(span.${name})`)).toBe(value);
    });

    test.for(Object.entries(expected))('%s() in a search is exact', async ([fn, value]) => {
      const { traces } = await getJson<{ traces: { spanSets: { attributes: { value: AnyValue }[] }[] }[] }>(
        `${client.getUrl(target)}/search`,
        { q: `{ span.${name} != nil } | ${fn}(span.${name}) != 12345`, ...timeRange },
      );
      expect(Object.values(traces[0]?.spanSets[0]?.attributes[0]?.value ?? {}).map(Number)).toEqual([value]);
    });

    test('the median is within a factor of two', async () => {
      const estimate = await queryValue(`{} | quantile_over_time(span.${name}, 0.5)`);
      if (median === 0 || !Number.isFinite(median)) expect(estimate).toBe(median);
      else expect(Math.abs(Math.log2(Number(estimate) / median))).toBeLessThanOrEqual(1);
    });

    test('the histogram counts every value except NaN', async () => {
      const { values } = await client.query(target, `{} | histogram_over_time(span.${name})`);
      expect(values).toEqual(Object.fromEntries(buckets));
    });
  });

  test('doubles with up to 15 digits are summed as decimals', async () => {
    expect(await queryValue('{} | sum_over_time(span.entry)')).toBe(0);
    expect(await queryValue('{} | avg_over_time(span.entry)')).toBe(0);
    expect(await queryValue('{} | sum_over_time(span.tip)')).toBe(0.3);
  });

  test('arithmetic keeps infinite values', async () => {
    expect(await queryValue('({} | max_over_time(span.infinite)) * 2')).toBe(Infinity);
  });

  test.for([limits.countedBytesMax, 0])('counts durations of zero with a scan budget of %i bytes', async (budget) => {
    const { countedBytesMax } = limits;
    onTestFinished(() => void Object.assign(limits, { countedBytesMax }));
    Object.assign(limits, { countedBytesMax: budget });
    const { values } = await client.query(target, '{ name = "brief" } | histogram_over_time(duration)');
    expect(values).toEqual({ 0: 3, [1_024 / 1e9]: 1 });
    expect(await queryValue('{ name = "brief" } | quantile_over_time(duration, 0.5)')).toBe(0);
  });
});

describe('in a mixed-version deployment', () => {
  test.for([
    ['histogram_over_time(span.costs)', [0, 9, 0, 0, 0, 5, 1]],
    ['avg_over_time(span.costs)', [0, 9, 32.5, 0, 0]],
    ['min_over_time(span.costs)', [0, 9, 0, 0.2, 30]],
  ] as const)('a node encodes %s in the form that a gateway of 1.2.0 reads', async ([metric, step]) => {
    const search = new URLSearchParams({ q: `{} | ${metric}`, counts: '0', ...timeRange });
    const response = await fetch(`${client.getUrl('node')}/metrics/query?${search.toString()}`);
    const { counts } = decodeCellCounts(Buffer.from(await response.arrayBuffer()));
    expect(counts).toMatchObject({ series: [{ labels: [], cells: [step] }], hasMore: false });
  });
});
