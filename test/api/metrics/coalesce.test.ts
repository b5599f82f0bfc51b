import { expect, test } from 'vitest';
import { coalescePerTurn } from '../../../src/api/metrics/coalesce.ts';

test('concurrent callers share one computation, and a later caller gets a fresh result', async () => {
  let computations = 0;
  const get = coalescePerTurn(async () => (computations += 1));
  expect(new Set(await Promise.all(Array.from({ length: 1_000 }, get)))).toEqual(new Set([1]));
  expect(await get()).toBe(2);
});
