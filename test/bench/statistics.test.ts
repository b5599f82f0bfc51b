/** Tests percentiles and round statistics with examples and a property test. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { summarizeLatency, percentile, summarizeRatios, summarizeRounds } from '../../bench/harness/statistics.ts';

test('computes nearest-rank percentiles, which are always actual samples', () => {
  const hundred = Array.from({ length: 100 }, (_, n) => 100 - n);
  expect([0, 0.5, 0.99, 1].map((quantile) => percentile(hundred, quantile))).toEqual([1, 50, 99, 100]);
  expect(percentile([7], 0.01)).toBe(7);
  expect(percentile([10, 9], 0.5)).toBe(9);
});

test('sorts samples numerically', () => {
  expect(percentile([9, 10, 100], 1)).toBe(100);
  expect(summarizeLatency([9, 10, 100])).toEqual({ count: 3, p50: 10, p99: 100, max: 100 });
});

test('returns NaN, not 0, when there are no samples', () => {
  expect(summarizeLatency([])).toEqual({ count: 0, p50: Number.NaN, p99: Number.NaN, max: Number.NaN });
  expect(summarizeRounds([])).toEqual({ median: Number.NaN, min: Number.NaN, max: Number.NaN, rounds: 0 });
  expect(summarizeRounds([Number.NaN, 3]).rounds).toBe(1);
});

test('computes the median of an odd and an even number of rounds', () => {
  expect(summarizeRounds([5, 1, 9])).toEqual({ median: 5, min: 1, max: 9, rounds: 3 });
  expect(summarizeRounds([4, 1, 9, 6])).toEqual({ median: 5, min: 1, max: 9, rounds: 4 });
});

test('pairs ratios by round, and skips rounds that one side lacks', () => {
  expect(summarizeRatios([2, 8, 9], [1, 2, 3])).toEqual({ median: 3, min: 2, max: 4, rounds: 3 });
  expect(summarizeRatios([2, 8], [1]).rounds).toBe(1);
});

test('keeps percentiles and medians within their bounds for arbitrary samples', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.double({ noNaN: true, min: 0, max: 1e6 }), { minLength: 1 }),
      fc.double({ min: 0, max: 1, noNaN: true }),
      (samples, quantile) => {
        const value = percentile(samples, quantile);
        expect(samples).toContain(value);
        expect(samples.filter((sample) => sample <= value).length / samples.length).toBeGreaterThanOrEqual(quantile);
        const { median, min, max } = summarizeRounds(samples);
        expect(min <= median && median <= max).toBe(true);
      },
    ),
  );
});
