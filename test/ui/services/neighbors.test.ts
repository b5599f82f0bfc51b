/** Tests the service page's message when the map shows no callers. */
import { expect, test } from 'vitest';
import { describeMissingNeighbors } from '../../../ui/views/services/neighbors.tsx';

test('does not claim that callers send no spans while the map is incomplete', () => {
  expect(describeMissingNeighbors('Its callers', true)).toBe('Its callers are not known yet. ');
  expect(describeMissingNeighbors('Its callers', false)).toBe('Its callers send no spans. ');
});
