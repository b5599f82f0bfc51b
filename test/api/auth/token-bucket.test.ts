/** How much a client may send: bytes a second, and a burst after a pause. */
import { expect, test } from 'vitest';
import { TokenBucket } from '../../../src/api/auth/token-bucket.ts';
import { realClock } from '../../../src/platform/real/clock.ts';

const MB = 1e6;

function limited(): { quota: TokenBucket; send: (bytes: number) => number | 'taken'; pass: (ms: number) => void } {
  let nowMs = 0;
  const quota = new TokenBucket('shop', { ...realClock, monotonicMs: () => nowMs });
  quota.limit = { bytesPerSecond: MB, burstBytes: 2 * MB };
  /** Says when the client is told to come back. */
  const send = (bytes: number): number | 'taken' => {
    try {
      quota.consume(bytes);
    } catch (error) {
      expect(error).toMatchObject({ code: 'overloaded' });
      return (error as { retryAfterSeconds: number }).retryAfterSeconds;
    }
    quota.reconcile({ declaredBytes: bytes, inflatedBytes: bytes });
    return 'taken';
  };
  return { quota, send, pass: (ms) => (nowMs += ms) };
}

test('a burst, and then no more than the rate, however often the client tries', () => {
  const { quota, send, pass } = limited();
  expect([send(MB), send(MB), send(MB), send(MB / 2)]).toEqual(['taken', 'taken', 1, 1]);
  let taken = 0;
  for (let ms = 0; ms < 60_000; ms += 10) {
    pass(10);
    if (send(MB / 10) === 'taken') taken += MB / 10;
  }
  expect(taken).toBe(60 * MB);
  expect(quota.sentBytes).toBe(62 * MB);
  pass(3_600_000);
  expect([send(2 * MB), send(1)]).toEqual(['taken', 1]);
});

test('the time after which the client is told to come back is enough', () => {
  const { send, pass } = limited();
  send(2 * MB);
  const seconds = send(1.5 * MB);
  expect(seconds).toBe(2);
  pass(Number(seconds) * 1_000);
  expect(send(1.5 * MB)).toBe('taken');
});

test('what a compressed request grows to is paid for afterwards', () => {
  const { quota, send, pass } = limited();
  quota.consume(1_000);
  quota.reconcile({ declaredBytes: 1_000, inflatedBytes: 10 * MB });
  expect(send(1)).toBe(9);
  pass(8_000);
  expect([send(1), send(MB)]).toEqual([1, 1]);
  pass(1_000);
  expect(send(MB)).toBe('taken');
});

test('a request that is larger than the burst passes after a pause, and is paid for', () => {
  const { send, pass } = limited();
  expect([send(5 * MB), send(1)]).toEqual(['taken', 4]);
  pass(3_000);
  expect(send(1)).toBe(1);
});

test('a new limit does not give back what was used up; without one, all is taken', () => {
  const { quota, send } = limited();
  send(2 * MB);
  quota.limit = { bytesPerSecond: 2 * MB, burstBytes: 20 * MB };
  expect(send(MB)).toBe(1);
  quota.limit = null;
  expect(send(100 * MB)).toBe('taken');
});
