/** Tests which failing edge the map's headline reports. */
import { expect, test } from 'vitest';
import { worstOf } from '../../../ui/views/map/alarm.ts';

test('ranks many failures above a single failed call, despite its higher rate', () => {
  const [single, many, healthy] = [
    { errors: 1, calls: 1 },
    { errors: 450, calls: 5_000 },
    { errors: 0, calls: 90_000 },
  ];
  expect(worstOf([single, many, healthy])).toBe(many);
  expect(worstOf([single, healthy])).toBe(single);
  expect(worstOf([healthy])).toBeNull();
});
