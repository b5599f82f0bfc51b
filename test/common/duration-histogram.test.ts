/** Durations in buckets, against the durations themselves. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { getBucketUpperBoundNs, toFineBucket } from '../../src/common/duration-buckets.ts';
import {
  type DurationHistogram,
  fromPowerOfTwoBuckets,
  mergeDurations,
  computeQuantileNs,
} from '../../src/common/duration-histogram.ts';

const counted = (ns: readonly number[]): DurationHistogram =>
  mergeDurations(ns.map((one) => ({ longestNs: one, buckets: [toFineBucket(one)], counts: [1] })));

test('a single call is what all of them stayed within', () => {
  for (const ms of [300, 120, 0.004]) expect(computeQuantileNs(counted([ms * 1e6]), 0.5)).toBe(ms * 1e6);
  expect(computeQuantileNs(counted([]), 0.5)).toBeNull();
});

test('what a share of the calls stayed within is true, and at most 6.25 % too long', () => {
  const duration = fc.oneof(fc.nat(100), fc.nat(), fc.integer({ min: 1, max: 2 ** 52 }));
  fc.assert(
    fc.property(
      fc.array(duration, { minLength: 1, maxLength: 40 }),
      fc.integer({ min: 1, max: 100 }),
      (all, percent) => {
        const ordered = all.toSorted((one, other) => one - other);
        const exact = ordered[Math.ceil((percent * all.length) / 100) - 1] as number;
        const within = computeQuantileNs(counted(all), percent / 100) as number;
        expect(within).toBeGreaterThanOrEqual(exact);
        expect(within).toBeLessThanOrEqual(Math.max(1, 1.0625 * exact));
        expect(within).toBeLessThanOrEqual(Math.max(...all));
      },
    ),
  );
});

test('a duration is in the bucket that ends with it or later, and not in the one before', () => {
  fc.assert(
    fc.property(fc.integer({ min: 2, max: 2 ** 52 }), (ns) => {
      const bucket = toFineBucket(ns);
      expect(getBucketUpperBoundNs(bucket)).toBeGreaterThanOrEqual(ns);
      expect(getBucketUpperBoundNs(bucket - 1)).toBeLessThan(ns);
    }),
  );
});

test('buckets that double still give limits that hold', () => {
  const durations = fromPowerOfTwoBuckets([0, 0, 3, 1]);
  expect([0.5, 0.75, 0.95].map((share) => computeQuantileNs(durations as DurationHistogram, share))).toEqual([4, 4, 8]);
  expect(fromPowerOfTwoBuckets([0, 0])).toBeNull();
});
