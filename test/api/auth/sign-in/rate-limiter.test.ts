import { expect, test } from 'vitest';
import { RateLimiter } from '../../../../src/api/auth/sign-in/rate-limiter.ts';

const proxy = '10.0.0.1';

test('somebody behind a proxy uses up their own attempts, and nobody gets more by what they write', () => {
  let nowMs = 0;
  const attempts = new RateLimiter({ monotonicMs: () => nowMs } as never, 3);
  /** How many of these the node takes. */
  const taken = (remoteAddress: string, forwarded: readonly string[]): number =>
    forwarded.filter((one) => {
      try {
        attempts.check({ headers: { 'x-forwarded-for': one }, socket: { remoteAddress } } as never);
        return true;
      } catch {
        return false;
      }
    }).length;
  const many = Array.from({ length: 100 }, (_, n) => `192.0.2.${n}`);
  // The proxy adds the last address to what the stranger has sent.
  expect(
    taken(
      proxy,
      many.map((one) => `${one}, 198.51.100.7`),
    ),
  ).toBe(3);
  expect(taken(proxy, ['198.51.100.8'])).toBe(1);
  expect(taken('198.51.100.9', many)).toBe(60);
  expect(taken(proxy, ['198.51.100.8', '198.51.100.10'])).toBe(2);
  nowMs = 60_000;
  expect(taken(proxy, ['198.51.100.7'])).toBe(1);
});
