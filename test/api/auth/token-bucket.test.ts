/** The per-client ingest quota: a token bucket with a rate in bytes per second and a burst size. */
import { expect, test } from 'vitest';
import { TokenBucket } from '../../../src/api/auth/token-bucket.ts';
import { realClock } from '../../../src/platform/real/clock.ts';

const MB = 1e6;

function createBucket(): {
  quota: TokenBucket;
  send: (bytes: number) => number | 'accepted';
  advanceClock: (ms: number) => void;
} {
  let nowMs = 0;
  const quota = new TokenBucket('shop', { ...realClock, monotonicMs: () => nowMs });
  quota.limit = { bytesPerSecond: MB, burstBytes: 2 * MB };
  /** Returns the retry delay in seconds if the request is rejected. */
  const send = (bytes: number): number | 'accepted' => {
    try {
      quota.consume(bytes);
    } catch (error) {
      expect(error).toMatchObject({ code: 'overloaded' });
      return (error as { retryAfterSeconds: number }).retryAfterSeconds;
    }
    quota.reconcile({ declaredBytes: bytes, inflatedBytes: bytes });
    return 'accepted';
  };
  return { quota, send, advanceClock: (ms) => (nowMs += ms) };
}

test('allows a burst and then limits to the rate, however often the client retries', () => {
  const { quota, send, advanceClock } = createBucket();
  expect([send(MB), send(MB), send(MB), send(MB / 2)]).toEqual(['accepted', 'accepted', 1, 1]);
  let acceptedBytes = 0;
  for (let ms = 0; ms < 60_000; ms += 10) {
    advanceClock(10);
    if (send(MB / 10) === 'accepted') acceptedBytes += MB / 10;
  }
  expect(acceptedBytes).toBe(60 * MB);
  expect(quota.receivedBytes).toBe(62 * MB);
  advanceClock(3_600_000);
  expect([send(2 * MB), send(1)]).toEqual(['accepted', 1]);
});

test('accepts a request that is retried after the reported delay', () => {
  const { send, advanceClock } = createBucket();
  send(2 * MB);
  const seconds = send(1.5 * MB);
  expect(seconds).toBe(2);
  advanceClock(Number(seconds) * 1_000);
  expect(send(1.5 * MB)).toBe('accepted');
});

test('charges the decompressed size of a request once it is known', () => {
  const { quota, send, advanceClock } = createBucket();
  quota.consume(1_000);
  quota.reconcile({ declaredBytes: 1_000, inflatedBytes: 10 * MB });
  expect(send(1)).toBe(9);
  advanceClock(8_000);
  expect([send(1), send(MB)]).toEqual([1, 1]);
  advanceClock(1_000);
  expect(send(MB)).toBe('accepted');
});

test('accepts a request larger than the burst if the bucket is full, and charges it in full', () => {
  const { send, advanceClock } = createBucket();
  expect([send(5 * MB), send(1)]).toEqual(['accepted', 4]);
  advanceClock(3_000);
  expect(send(1)).toBe(1);
});

test('does not refill when the limit changes, and accepts everything without a limit', () => {
  const { quota, send } = createBucket();
  send(2 * MB);
  quota.limit = { bytesPerSecond: 2 * MB, burstBytes: 20 * MB };
  expect(send(MB)).toBe(1);
  quota.limit = null;
  expect(send(100 * MB)).toBe('accepted');
});
