/** Acknowledgement latencies of one node, and merged across nodes. */
import { beforeEach, expect, test } from 'vitest';
import { AckLatencyTracker, summarizeAcks } from '../../../src/replication/membership/ack-times.ts';

let nowMs = 0;
const clock = { nowMs: () => 0, monotonicMs: () => nowMs, after: () => () => undefined };
beforeEach(() => (nowMs = 0));

function createAckTimes(count: number, latencyMs: number): AckLatencyTracker {
  const times = new AckLatencyTracker(clock);
  for (let i = 0; i < count; i += 1) times.add(latencyMs);
  return times;
}

test('returns no summary without acknowledgements', () => {
  expect(summarizeAcks([])).toBeNull();
  expect(summarizeAcks([createAckTimes(0, 0).recent])).toBeNull();
});

test('computes percentiles over the merged histograms of a fast and a slow node', () => {
  const [fast, slow] = [createAckTimes(970, 2), createAckTimes(30, 100)];
  nowMs = 2_000;
  const { perSecond, p50Ms, p99Ms } = summarizeAcks([fast.recent, slow.recent]) ?? { perSecond: 0, p50Ms: 0, p99Ms: 0 };
  expect(perSecond).toBe(500);
  expect(p50Ms).toBeGreaterThan(1.7);
  expect(p50Ms).toBeLessThan(2.4);
  expect(p99Ms).toBeGreaterThan(80);
  expect(p99Ms).toBeLessThan(120);
});

test('keeps an acknowledgement for at least five and at most ten seconds', () => {
  const times = createAckTimes(10, 1);
  const countAt = (ms: number): number => {
    nowMs = ms;
    return times.recent.counts.reduce((sum, count) => sum + count, 0);
  };
  expect([countAt(4_900), countAt(5_100), countAt(9_900), countAt(10_200)]).toEqual([10, 10, 10, 0]);
});

test("counts latencies outside the histogram's range", () => {
  const times = new AckLatencyTracker(clock);
  for (const latencyMs of [0, 1e-9, 1e9]) times.add(latencyMs);
  expect(times.recent.counts.reduce((sum, count) => sum + count, 0)).toBe(3);
});
