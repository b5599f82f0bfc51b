/** The per-minute limit on sign-in attempts, for each client and for each source address. */
import { expect, test } from 'vitest';
import { RateLimiter } from '../../../../src/api/auth/sign-in/rate-limiter.ts';

const proxy = '10.0.0.1';

test('limits each client behind a proxy separately, and a forged X-Forwarded-For header cannot evade the limit', () => {
  let nowMs = 0;
  const limiter = new RateLimiter({ monotonicMs: () => nowMs } as never, 3);
  /** Makes one attempt for each X-Forwarded-For value, and returns how many were allowed. */
  const countAllowed = (remoteAddress: string, forwarded: readonly string[]): number =>
    forwarded.filter((address) => {
      try {
        limiter.check({ headers: { 'x-forwarded-for': address }, socket: { remoteAddress } } as never);
        return true;
      } catch {
        return false;
      }
    }).length;
  const addresses = Array.from({ length: 100 }, (_, n) => `192.0.2.${n}`);
  // The proxy appends the real address to the one that the client forged.
  expect(
    countAllowed(
      proxy,
      addresses.map((address) => `${address}, 198.51.100.7`),
    ),
  ).toBe(3);
  expect(countAllowed(proxy, ['198.51.100.8'])).toBe(1);
  // A direct client that forges the header is still bound by the limit for its address: 20 times the client limit.
  expect(countAllowed('198.51.100.9', addresses)).toBe(60);
  expect(countAllowed(proxy, ['198.51.100.8', '198.51.100.10'])).toBe(2);
  nowMs = 60_000;
  expect(countAllowed(proxy, ['198.51.100.7'])).toBe(1);
});
