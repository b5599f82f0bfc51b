/** Tests how often a page polls for a new response. */
import { expect, test } from 'vitest';
import { applyBackoff, getPollIntervalMs } from '../../ui/shared/use-request.ts';

const isEmpty = (value: readonly unknown[]): boolean => value.length === 0;

test('polls an empty result soon, but less often if the node is slow', () => {
  expect(getPollIntervalMs([], 10, { isIncomplete: isEmpty })).toBe(2_000);
  expect(getPollIntervalMs([], 1_000, { isIncomplete: isEmpty })).toBe(20_000);
  expect(getPollIntervalMs([], 10, { isIncomplete: isEmpty, pollIntervalMs: 30_000 })).toBe(2_000);
  expect(getPollIntervalMs([], 9_000, { isIncomplete: isEmpty, pollIntervalMs: 30_000 })).toBe(30_000);
});

test('backs off exponentially after errors, up to 30 seconds', () => {
  expect([0, 1, 2, 3, 4, 90].map((errors) => applyBackoff(3_000, errors))).toEqual([
    3_000, 6_000, 12_000, 24_000, 30_000, 30_000,
  ]);
  expect(applyBackoff(60_000, 9)).toBe(60_000);
});

test('polls a non-empty result only at the configured interval, if any', () => {
  expect(getPollIntervalMs([1], 10, { isIncomplete: isEmpty })).toBeNull();
  expect(getPollIntervalMs(null, 10, { isIncomplete: isEmpty })).toBeNull();
  expect(getPollIntervalMs([1], 10, { isIncomplete: isEmpty, pollIntervalMs: 30_000 })).toBe(30_000);
});
