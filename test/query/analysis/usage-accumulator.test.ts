import { expect, test } from 'vitest';
import type { ModelUsage } from '../../../src/common/api-types.ts';
import { replaceLongValue, UsageAccumulator } from '../../../src/query/analysis/usage-accumulator.ts';

const used = { calls: 1, read: 10, cached: 4, written: 5 };
const usage = (value: string): ModelUsage => ({
  ...{ value, model: 'opal-4', ...used, errors: 1, tookNs: 7, cost: 0.5, overTime: null },
  unpriced: { calls: 0, read: 0, cached: 0, written: 0 },
});

test('steps add up to the sums, also those of several clusters', () => {
  const [one, other, all] = [new UsageAccumulator(3), new UsageAccumulator(3), new UsageAccumulator(3)];
  one.addCall(usage('a'), 0);
  other.addCall(usage('a'), 2);
  other.addCall(usage('b'), 2);
  for (const sums of [one, other]) all.merge(sums.result());
  const overTime = { calls: [1, 0, 1], errors: [1, 0, 1], tokens: [15, 0, 15], cost: [0.5, 0, 0.5] };
  const answer = all.result();
  expect(answer.usage[0]).toMatchObject({ value: 'a', calls: 2, read: 20, errors: 2, tookNs: 14, cost: 1, overTime });
  expect(answer.overTime).toEqual({ calls: [1, 0, 2], errors: [1, 0, 2], tokens: [15, 0, 30], cost: [0.5, 0, 1] });
});

test('too many values have sums, but no steps', () => {
  const [many, all] = [new UsageAccumulator(30_000), new UsageAccumulator(30_000)];
  for (const value of ['a', 'b', 'c']) many.addCall(usage(value), 1);
  const { usage: found, overTime } = many.result();
  expect(found.map((one) => one.overTime === null)).toEqual([false, false, true]);
  expect(overTime.calls[1]).toBe(3);
  // A part of the steps would look like all of them.
  all.addCall(usage('c'), 0);
  all.merge(many.result());
  expect(all.result().usage.find(({ value }) => value === 'c')).toMatchObject({ calls: 2, overTime: null });
});

test('values that no query could name are left out, and not kept', () => {
  const sums = new UsageAccumulator(1);
  for (const value of ['a'.repeat(1_024), 'b'.repeat(1_025), 'c'.repeat(100_000)])
    sums.addCall(usage(replaceLongValue(value)), 0);
  const { usage: found, overTime, hasMore } = sums.result();
  expect([found.map(({ value }) => value), overTime.calls, hasMore]).toEqual([['a'.repeat(1_024)], [3], true]);
});
