/** Tests the service page's message when the map shows no callers. */
import { expect, test } from 'vitest';
import { absentText } from '../../../ui/views/services/neighbours.tsx';

test('does not claim that callers send no spans while the map is incomplete', () => {
  expect(absentText('Its callers', true)).toBe('Its callers are not known yet. ');
  expect(absentText('Its callers', false)).toBe('Its callers send no spans. ');
});
