/** The trace before and after, found by searches that give the newest first. */
import { expect, test } from 'vitest';
import { type SearchFunction, findNextTrace, findPreviousTrace } from '../../../ui/trace/same-operation.ts';

const root = { service: 'shop', name: 'Order', startNs: 1_800_000_000_000_000_000n };

/** A node with traces that began at these times, and were named so. */
function nodeWith(starts: readonly bigint[]): { readonly search: SearchFunction; readonly asked: () => number } {
  let asked = 0;
  const search: SearchFunction = async ({ from, to, limit }) => {
    asked += 1;
    const found = starts.filter((start) => start >= from && start <= to).toSorted((a, b) => (a > b ? -1 : 1));
    return {
      traces: found.slice(0, limit).map((start) => ({ traceId: String(start) })),
      next: found.length > limit ? 'more' : null,
    };
  };
  return { search, asked: () => asked };
}

const hour = 3_600_000_000_000n;
test.each([
  ['the next one of thousands a second', Array.from({ length: 5_000 }, (_, at) => BigInt(at - 2_000) * 200_000n)],
  ['one that came hours later', [-3n * hour, 0n, 5n * hour, 6n * hour]],
  ['none', [-1n, 0n]],
])('%s', async (_name, offsets) => {
  const starts = offsets.map((offset) => root.startNs + offset);
  const { search, asked } = nodeWith(starts);
  const after = starts.filter((start) => start > root.startNs).toSorted((a, b) => (a < b ? -1 : 1))[0];
  expect(await findNextTrace(root, root.startNs + 10n * hour, search)).toBe(after === undefined ? null : String(after));
  expect(asked()).toBeLessThan(10);
  const before = starts.filter((start) => start < root.startNs).toSorted((a, b) => (a > b ? -1 : 1))[0];
  expect(await findPreviousTrace(root, search)).toBe(String(before));
});

test('many that began at the same moment end the search, too', async () => {
  const { search } = nodeWith(Array<bigint>(200).fill(root.startNs + 5n));
  expect(await findNextTrace(root, root.startNs + hour, search)).toBe(String(root.startNs + 5n));
});
