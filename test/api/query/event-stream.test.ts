import { expect, test } from 'vitest';
import { truncateCloseReason } from '../../../src/api/query/event-stream.ts';

test.each([
  ['short', 'short'],
  ['é'.repeat(100), 'é'.repeat(61)],
  [`a${'😀'.repeat(40)}`, `a${'😀'.repeat(30)}`],
  ['x'.repeat(130), 'x'.repeat(123)],
])('truncates a close reason to 123 bytes at a character boundary: %s', (text, expected) => {
  expect(truncateCloseReason(text)).toBe(expected);
});
