/** Tests which failing edge the map's headline reports. */
import { expect, test } from 'vitest';
import { findWorstEdge } from '../../../ui/views/map/edge-severity.ts';

test('ranks many failures above a single failed call, despite its higher rate', () => {
  const [single, many, healthy] = [
    { errors: 1, calls: 1 },
    { errors: 450, calls: 5_000 },
    { errors: 0, calls: 90_000 },
  ];
  expect(findWorstEdge([single, many, healthy])).toBe(many);
  expect(findWorstEdge([single, healthy])).toBe(single);
  expect(findWorstEdge([healthy])).toBeNull();
});
