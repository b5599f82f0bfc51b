/** The status codes and retry hints that exporters receive when an export is rejected. */
import { expect, test } from 'vitest';
import { toExportRejection } from '../../../src/api/http/error-responses.ts';
import { type ErrorCode, errorCodes, QuorateError } from '../../../src/common/errors.ts';

const createRejection = (code: ErrorCode, details: ConstructorParameters<typeof QuorateError>[2] = {}) =>
  toExportRejection(new QuorateError(code, 'a message', details));

test('maps exactly the retryable errors to 503 and UNAVAILABLE, which every exporter with retries honors', () => {
  for (const [code, { retryable }] of Object.entries(errorCodes)) {
    const { httpStatus, status } = createRejection(code as ErrorCode);
    expect([code, httpStatus === 503, status.code === 14]).toEqual([code, retryable, retryable]);
    // Without a retry delay, exporters use their own backoff and keep retrying for longer.
    expect(status.retryAfterSeconds).toBeNull();
  }
});

test.each([
  // With a delay of 1 s, exporters would exhaust their attempts within 5 s.
  [1, '3'],
  [5, '5'],
  [8, '8'],
  // The JavaScript exporter gives up immediately if the delay exceeds the remainder of its 10 s timeout.
  [9, undefined],
  [600, undefined],
])('a quota that refills after %i s results in Retry-After %s', (retryAfterSeconds, retryAfterHeader) => {
  const { headers, status } = createRejection('overloaded', { client: 'shop', retryAfterSeconds });
  expect(headers).toEqual({ 'quorate-busy': 'client', ...(retryAfterHeader && { 'retry-after': retryAfterHeader }) });
  expect(status.retryAfterSeconds).toBe(retryAfterHeader === undefined ? null : Number(retryAfterHeader));
});
