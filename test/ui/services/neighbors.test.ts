/** Tests the service page's message when the map shows no callers. */
import { expect, test } from 'vitest';
import { describeMissingNeighbors } from '../../../ui/views/services/neighbors.tsx';

test('does not claim that a service has no neighbors while the map is incomplete', () => {
  expect(describeMissingNeighbors(true, false)).toBe('Not known yet');
  expect(describeMissingNeighbors(true, true)).toBe('None identified');
  expect(describeMissingNeighbors(false, true)).toBe('None');
});
