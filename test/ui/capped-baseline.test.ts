import { expect, test } from 'vitest';
import { isSampleTooSmall } from '../../ui/views/traces/differences.ts';

test('does not retry a small group if only the size limit of the baseline made the result a sample', () => {
  const response = { query: '', inside: 5, outside: 60, differences: [], sampled: true };
  expect(isSampleTooSmall(response)).toBe(true);
  expect(isSampleTooSmall({ ...response, baselineCapped: true })).toBe(false);
});
