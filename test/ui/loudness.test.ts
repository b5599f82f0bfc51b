/** What stands out in lists and charts: one long trace does not hide the others, and a few failures are not red. */
import { expect, test } from 'vitest';
import { isHighErrorRate } from '../../ui/shared/error-rate.ts';
import { barWidths } from '../../ui/views/traces/bar-widths.ts';

test('a job of half an hour leaves bars for requests of 20 ms, and slow ones stand out', () => {
  const widthOf = barWidths([...Array.from({ length: 48 }, () => 20e6), 300e6, 1_800e9]);
  expect(widthOf(1_800e9)).toBe(1);
  expect(widthOf(20e6)).toBeGreaterThan(0.05);
  expect(widthOf(300e6)).toBeGreaterThan(3 * widthOf(20e6));
  expect(barWidths([])(0)).toBe(0);
  expect(barWidths([0])(0)).toBe(0);
});

test('among short traces, twice as long is about twice as wide', () => {
  const widthOf = barWidths([10, 1_000, 1_000]);
  expect(widthOf(200) / widthOf(100)).toBeCloseTo(1.9, 1);
});

test('one of a thousand is not red, and one of ten is', () => {
  expect([isHighErrorRate(0, 0), isHighErrorRate(1, 1_000), isHighErrorRate(1, 100), isHighErrorRate(11, 100)]).toEqual(
    [false, false, true, true],
  );
});
