import { expect, test } from 'vitest';
import { Backoff } from '../../src/platform/backoff.ts';

const takeDelays = (backoff: Backoff, count: number): number[] =>
  Array.from({ length: count }, () => backoff.nextDelayMs());

test('doubles the delay up to the maximum', () => {
  expect(takeDelays(new Backoff(100, 500), 5)).toEqual([100, 200, 400, 500, 500]);
});

test('grows by a custom factor', () => {
  expect(takeDelays(new Backoff(200, Infinity, 4), 3)).toEqual([200, 800, 3_200]);
});

test('`saturate` skips to the maximum delay, and `reset` returns to the minimum', () => {
  const backoff = new Backoff(100, 500);
  backoff.saturate();
  expect(backoff.delayMs).toBe(500);
  backoff.reset();
  expect(takeDelays(backoff, 2)).toEqual([100, 200]);
});
