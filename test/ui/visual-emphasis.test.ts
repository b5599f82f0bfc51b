/**
 * Tests emphasis in lists and charts: one outlier must not flatten the other bars, and rare failures must not be red.
 */
import { expect, test } from 'vitest';
import { isHighErrorRate } from '../../ui/shared/error-rate.ts';
import { createBarScale } from '../../ui/views/traces/bar-scale.ts';

test('keeps 20 ms and 300 ms bars visible and distinct next to a 30-minute outlier', () => {
  const getWidth = createBarScale([...Array.from({ length: 48 }, () => 20e6), 300e6, 1_800e9]);
  expect(getWidth(1_800e9)).toBe(1);
  expect(getWidth(20e6)).toBeGreaterThan(0.05);
  expect(getWidth(300e6)).toBeGreaterThan(3 * getWidth(20e6));
  expect(createBarScale([])(0)).toBe(0);
  expect(createBarScale([0])(0)).toBe(0);
});

test('scales short durations almost linearly', () => {
  const getWidth = createBarScale([10, 1_000, 1_000]);
  expect(getWidth(200) / getWidth(100)).toBeCloseTo(1.9, 1);
});

test('treats an error rate of 1% as high, but not 0.1%', () => {
  expect([isHighErrorRate(0, 0), isHighErrorRate(1, 1_000), isHighErrorRate(1, 100), isHighErrorRate(11, 100)]).toEqual(
    [false, false, true, true],
  );
});
