/** Sums model usage per group and per time step. `read` and `written` count input and output tokens. */
import { expect, test } from 'vitest';
import type { ModelUsage } from '../../../src/common/api-types.ts';
import { replaceLongValue, UsageAccumulator } from '../../../src/query/agents/usage-accumulator.ts';

const tokenCounts = { calls: 1, read: 10, cached: 4, written: 5 };
const usage = (value: string): ModelUsage => ({
  ...{ value, model: 'opal-4', ...tokenCounts, errors: 1, tookNs: 7, cost: 0.5, overTime: null },
  unpriced: { calls: 0, read: 0, cached: 0, written: 0 },
});

test('keeps the time series consistent with the totals, including across merged clusters', () => {
  const [first, second, merged] = [new UsageAccumulator(3), new UsageAccumulator(3), new UsageAccumulator(3)];
  first.addCall(usage('a'), 0);
  second.addCall(usage('a'), 2);
  second.addCall(usage('b'), 2);
  for (const accumulator of [first, second]) merged.merge(accumulator.result());
  const overTime = { calls: [1, 0, 1], errors: [1, 0, 1], tokens: [15, 0, 15], cost: [0.5, 0, 0.5] };
  const result = merged.result();
  expect(result.usage[0]).toMatchObject({ value: 'a', calls: 2, read: 20, errors: 2, tookNs: 14, cost: 1, overTime });
  expect(result.overTime).toEqual({ calls: [1, 0, 2], errors: [1, 0, 2], tokens: [15, 0, 30], cost: [0.5, 0, 1] });
});

test('keeps totals but drops the time series when there are too many values', () => {
  // With 30,000 steps, an accumulator has room for the time series of only two values.
  const [highCardinality, merged] = [new UsageAccumulator(30_000), new UsageAccumulator(30_000)];
  for (const value of ['a', 'b', 'c']) highCardinality.addCall(usage(value), 1);
  const { usage: entries, overTime } = highCardinality.result();
  expect(entries.map((entry) => entry.overTime === null)).toEqual([false, false, true]);
  expect(overTime.calls[1]).toBe(3);
  // An incomplete time series would be mistaken for a complete one.
  merged.addCall(usage('c'), 0);
  merged.merge(highCardinality.result());
  expect(merged.result().usage.find(({ value }) => value === 'c')).toMatchObject({ calls: 2, overTime: null });
});

test('omits values that are too long to query, but counts them in the total', () => {
  const accumulator = new UsageAccumulator(1);
  for (const value of ['a'.repeat(1_024), 'b'.repeat(1_025), 'c'.repeat(100_000)])
    accumulator.addCall(usage(replaceLongValue(value)), 0);
  const { usage: entries, overTime, hasMore } = accumulator.result();
  expect([entries.map(({ value }) => value), overTime.calls, hasMore]).toEqual([['a'.repeat(1_024)], [3], true]);
});
