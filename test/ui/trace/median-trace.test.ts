/** Tests the choice of the median trace that the `b` key compares the current trace with. */
import { expect, test } from 'vitest';
import { findMedianTrace } from '../../../ui/trace/median-trace.ts';

const root = { service: 'shop', name: 'Order', startNs: 1_800_000_000_000_000_000n };

/** Creates a fake node with one trace for each duration, which also serves as the trace ID. */
function createFakeNode(durations: readonly number[], pageSize = 100): Parameters<typeof findMedianTrace>[2] {
  const counts = Array<number>(40).fill(0);
  for (const ns of durations) counts[Math.ceil(Math.log2(ns))] = (counts[Math.ceil(Math.log2(ns))] ?? 0) + 1;
  // Spread the counts over two histogram steps.
  const half = counts.map((count) => Math.floor(count / 2));
  return {
    count: async () => ({ durations: [half, counts.map((count, bucket) => count - (half[bucket] ?? 0))] }),
    search: async (over, upTo) => ({
      traces: durations
        .filter((ns) => ns > over && ns <= upTo)
        .slice(0, pageSize)
        .map((ns) => ({ traceId: String(ns), durationNs: String(ns) })),
    }),
  };
}

test.each([
  ['three other traces', [100, 900, 300, 5_000], 5_000, '300'],
  ['other traces in the same bucket', [600, 700, 800, 900, 1_000], 600, '800'],
  ['one other trace', [100, 5_000], 100, '5000'],
])('picks the median of %s', async (_name, durations, currentNs, median) => {
  const current = { traceId: String(currentNs), durationNs: currentNs };
  expect(await findMedianTrace(root, current, createFakeNode(durations))).toEqual({
    traceId: median,
    count: durations.length - 1,
  });
});

test('does not subtract a failed trace from the count of successful ones', async () => {
  const node = createFakeNode([100, 300, 900]);
  expect(await findMedianTrace(root, { traceId: 'failed', durationNs: null }, node)).toEqual({
    traceId: '300',
    count: 3,
  });
});

test('approximates the median from one page when there are many traces', async () => {
  const durations = Array.from({ length: 5_000 }, (_, index) => 1_000 + ((index * 7_919) % 5_000));
  const typical = await findMedianTrace(root, { traceId: '', durationNs: null }, createFakeNode(durations));
  expect(Math.abs(Number(typical?.traceId) - 3_500)).toBeLessThan(250);
});

test('returns null when there is no other trace', async () => {
  expect(await findMedianTrace(root, { traceId: '100', durationNs: 100 }, createFakeNode([100]))).toBeNull();
});
