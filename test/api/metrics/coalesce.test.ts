import { expect, test } from 'vitest';
import { coalescePerTick } from '../../../src/api/metrics/coalesce.ts';

test('a thousand who ask at once cost one, and who asks later gets what is new', async () => {
  let made = 0;
  const ask = coalescePerTick(async () => (made += 1));
  expect(new Set(await Promise.all(Array.from({ length: 1_000 }, ask)))).toEqual(new Set([1]));
  expect(await ask()).toBe(2);
});
