/** Compares the bucketed duration histogram with the exact durations. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  getBucketUpperBoundNs,
  toFineBucket,
  toFineBuckets,
  fineBucketCount,
} from '../../src/common/duration-buckets.ts';
import { type DurationHistogram, mergeDurations, computeQuantileNs } from '../../src/common/duration-histogram.ts';

const createHistogram = (ns: readonly number[]): DurationHistogram =>
  mergeDurations(ns.map((durationNs) => ({ longestNs: durationNs, buckets: [toFineBucket(durationNs)], counts: [1] })));

test('a column of durations gets the same buckets as single durations, on both sides of every bound', () => {
  const boundsNs = Array.from({ length: fineBucketCount + 16 }, (_, bucket) => getBucketUpperBoundNs(bucket));
  const durationsNs = boundsNs.flatMap((ns) => [ns - 1, ns, ns + 1]);
  expect([...toFineBuckets(Float64Array.from(durationsNs))]).toEqual(durationsNs.map(toFineBucket));
});

test('the median of a single duration is exact, and an empty histogram has none', () => {
  for (const ms of [300, 120, 0.004]) expect(computeQuantileNs(createHistogram([ms * 1e6]), 0.5)).toBe(ms * 1e6);
  expect(computeQuantileNs(createHistogram([]), 0.5)).toBeNull();
});

test('a quantile is never too low, and at most 6.25% too high', async () => {
  const duration = fc.oneof(fc.nat(100), fc.nat(), fc.integer({ min: 1, max: 2 ** 52 }));
  await fc.assert(
    fc.property(
      fc.array(duration, { minLength: 1, maxLength: 40 }),
      fc.integer({ min: 1, max: 100 }),
      (durationsNs, percent) => {
        const sorted = durationsNs.toSorted((a, b) => a - b);
        const exact = sorted[Math.ceil((percent * durationsNs.length) / 100) - 1] as number;
        const estimate = computeQuantileNs(createHistogram(durationsNs), percent / 100) as number;
        expect(estimate).toBeGreaterThanOrEqual(exact);
        expect(estimate).toBeLessThanOrEqual(Math.max(1, 1.0625 * exact));
        expect(estimate).toBeLessThanOrEqual(Math.max(...durationsNs));
      },
    ),
  );
});

test('a duration falls in the first bucket whose upper bound is not below it', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 2, max: 2 ** 52 }), (ns) => {
      const bucket = toFineBucket(ns);
      expect(getBucketUpperBoundNs(bucket)).toBeGreaterThanOrEqual(ns);
      expect(getBucketUpperBoundNs(bucket - 1)).toBeLessThan(ns);
    }),
  );
});

test('merging histograms equals counting all their durations', async () => {
  await fc.assert(
    fc.property(fc.array(fc.array(fc.nat(5_000), { maxLength: 30 }), { maxLength: 5 }), (lists) => {
      const durationsByBucket = [...Map.groupBy(lists.flat(), toFineBucket)].toSorted(([a], [b]) => a - b);
      expect(mergeDurations(lists.map(createHistogram))).toMatchObject({
        buckets: durationsByBucket.map(([bucket]) => bucket),
        counts: durationsByBucket.map(([, { length }]) => length),
      });
    }),
  );
});
