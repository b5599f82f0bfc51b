import { expect, test } from 'vitest';
import { truncateCloseReason } from '../../../src/api/query/event-stream.ts';

test.each([
  ['short', 'short'],
  ['é'.repeat(100), 'é'.repeat(61)],
  [`a${'😀'.repeat(40)}`, `a${'😀'.repeat(30)}`],
  ['x'.repeat(130), 'x'.repeat(123)],
])('the reason of a close has at most 123 bytes, and no half characters: %s', (text, expected) => {
  expect(truncateCloseReason(text)).toBe(expected);
});
