/** What exporters are told when an export is refused. */
import { expect, test } from 'vitest';
import { toExportRejection } from '../../../src/api/http/error-responses.ts';
import { type ErrorCode, errorCodes, QuorateError } from '../../../src/common/errors.ts';

const refusalOf = (code: ErrorCode, facts: ConstructorParameters<typeof QuorateError>[2] = {}) =>
  toExportRejection(new QuorateError(code, 'a sentence', facts));

test('what can be sent again has a status after which every exporter that retries at all does so', () => {
  for (const [code, { retryable }] of Object.entries(errorCodes)) {
    const { http, status } = refusalOf(code as ErrorCode);
    expect([code, http === 503, status.code === 14]).toEqual([code, retryable, retryable]);
    // Without a time, exporters back off by themselves, and try for longer.
    expect(status.retryAfterSeconds).toBeNull();
  }
});

test.each([
  // Told to come back after 1 s, exporters use up their tries in 5 s.
  [1, '3'],
  [5, '5'],
  [8, '8'],
  // JavaScript gives up at once if the time is longer than what is left of its 10 s.
  [9, undefined],
  [600, undefined],
])('a limit that allows more after %i s: Retry-After %s', (retryAfterSeconds, told) => {
  const { headers, status } = refusalOf('overloaded', { client: 'shop', retryAfterSeconds });
  expect(headers).toEqual({ 'quorate-busy': 'client', ...(told && { 'retry-after': told }) });
  expect(status.retryAfterSeconds).toBe(told === undefined ? null : Number(told));
});
