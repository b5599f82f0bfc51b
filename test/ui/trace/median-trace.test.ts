/** The trace that `b` compares with. */
import { expect, test } from 'vitest';
import { findMedianTrace } from '../../../ui/trace/median-trace.ts';

const root = { service: 'shop', name: 'Order', startNs: 1_800_000_000_000_000_000n };

/** A node with a trace for each of these durations. Its id is the duration. */
function nodeWith(durations: readonly number[], pageSize = 100): Parameters<typeof findMedianTrace>[2] {
  const counts = Array<number>(40).fill(0);
  for (const ns of durations) counts[Math.ceil(Math.log2(ns))] = (counts[Math.ceil(Math.log2(ns))] ?? 0) + 1;
  // As if they had come in two minutes.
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
  ['three others', [100, 900, 300, 5_000], 5_000, '300'],
  ['others in the same bucket', [600, 700, 800, 900, 1_000], 600, '800'],
  ['one other', [100, 5_000], 100, '5000'],
])('the median of %s', async (_name, durations, its, median) => {
  const known = { traceId: String(its), durationNs: its };
  expect(await findMedianTrace(root, known, nodeWith(durations))).toEqual({
    traceId: median,
    count: durations.length - 1,
  });
});

test('a trace that failed is not among those that are counted', async () => {
  const node = nodeWith([100, 300, 900]);
  expect(await findMedianTrace(root, { traceId: 'failed', durationNs: null }, node)).toEqual({
    traceId: '300',
    count: 3,
  });
});

test('of very many, some are enough to come close', async () => {
  const durations = Array.from({ length: 5_000 }, (_, at) => 1_000 + ((at * 7_919) % 5_000));
  const found = await findMedianTrace(root, { traceId: '', durationNs: null }, nodeWith(durations));
  expect(Math.abs(Number(found?.traceId) - 3_500)).toBeLessThan(250);
});

test('a trace without others is compared with none', async () => {
  expect(await findMedianTrace(root, { traceId: '100', durationNs: 100 }, nodeWith([100]))).toBeNull();
});
