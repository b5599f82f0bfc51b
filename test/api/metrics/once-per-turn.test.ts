import { expect, test } from 'vitest';
import { oncePerTurn } from '../../../src/api/metrics/once-per-turn.ts';

test('a thousand who ask at once cost one, and who asks later gets what is new', async () => {
  let made = 0;
  const ask = oncePerTurn(async () => (made += 1));
  expect(new Set(await Promise.all(Array.from({ length: 1_000 }, ask)))).toEqual(new Set([1]));
  expect(await ask()).toBe(2);
});
