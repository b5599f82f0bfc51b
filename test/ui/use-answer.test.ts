/** How long a page keeps an answer. */
import { expect, test } from 'vitest';
import { applyBackoff, getPollIntervalMs } from '../../ui/shared/use-request.ts';

const isLacking = (value: readonly unknown[]): boolean => value.length === 0;

test('a page that is empty looks again soon, and takes little of the time of a slow node', () => {
  expect(getPollIntervalMs([], 10, { isIncomplete: isLacking })).toBe(2_000);
  expect(getPollIntervalMs([], 1_000, { isIncomplete: isLacking })).toBe(20_000);
  expect(getPollIntervalMs([], 10, { isIncomplete: isLacking, pollIntervalMs: 30_000 })).toBe(2_000);
  expect(getPollIntervalMs([], 9_000, { isIncomplete: isLacking, pollIntervalMs: 30_000 })).toBe(30_000);
});

test('a node that answers with errors is asked less often each time, and at least every half minute', () => {
  expect([0, 1, 2, 3, 4, 90].map((errors) => applyBackoff(3_000, errors))).toEqual([
    3_000, 6_000, 12_000, 24_000, 30_000, 30_000,
  ]);
  expect(applyBackoff(60_000, 9)).toBe(60_000);
});

test('another one stays, or is asked for as often as the page says', () => {
  expect(getPollIntervalMs([1], 10, { isIncomplete: isLacking })).toBeNull();
  expect(getPollIntervalMs(null, 10, { isIncomplete: isLacking })).toBeNull();
  expect(getPollIntervalMs([1], 10, { isIncomplete: isLacking, pollIntervalMs: 30_000 })).toBe(30_000);
});
