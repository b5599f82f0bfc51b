/** How long acknowledgements took, of one node and of several together. */
import { beforeEach, expect, test } from 'vitest';
import { AckTimes, summarizeAcks } from '../../../src/replication/membership/ack-times.ts';

let nowMs = 0;
const clock = { nowMs: () => 0, monotonicMs: () => nowMs, after: () => () => undefined };
beforeEach(() => (nowMs = 0));

function timesOf(count: number, tookMs: number): AckTimes {
  const times = new AckTimes(clock);
  for (let one = 0; one < count; one += 1) times.add(tookMs);
  return times;
}

test('without any there is no summary', () => {
  expect(summarizeAcks([])).toBeNull();
  expect(summarizeAcks([timesOf(0, 0).recent])).toBeNull();
});

test('a fast node with many and a slow node with few have percentiles of all', () => {
  const [fast, slow] = [timesOf(970, 2), timesOf(30, 100)];
  nowMs = 2_000;
  const { perSecond, p50Ms, p99Ms } = summarizeAcks([fast.recent, slow.recent]) ?? { perSecond: 0, p50Ms: 0, p99Ms: 0 };
  expect(perSecond).toBe(500);
  expect(p50Ms).toBeGreaterThan(1.7);
  expect(p50Ms).toBeLessThan(2.4);
  expect(p99Ms).toBeGreaterThan(80);
  expect(p99Ms).toBeLessThan(120);
});

test('an acknowledgement counts for at least five and at most ten seconds', () => {
  const times = timesOf(10, 1);
  const sumAt = (ms: number): number => {
    nowMs = ms;
    return times.recent.counts.reduce((sum, count) => sum + count, 0);
  };
  expect([sumAt(4_900), sumAt(5_100), sumAt(9_900), sumAt(10_200)]).toEqual([10, 10, 10, 0]);
});

test('times beyond both ends are counted, too', () => {
  const times = new AckTimes(clock);
  for (const tookMs of [0, 1e-9, 1e9]) times.add(tookMs);
  expect(times.recent.counts.reduce((sum, count) => sum + count, 0)).toBe(3);
});
