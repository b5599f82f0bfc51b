/** Tests finding the previous and next trace of an operation, using only searches that return the newest first. */
import { expect, test } from 'vitest';
import {
  type SearchFunction,
  findNextTrace,
  findPreviousTrace,
  getRootOperation,
  getSurroundingHourParameters,
} from '../../../ui/trace/same-operation.ts';
import { createTrace } from './fixtures.ts';

const root = { service: 'shop', name: 'Order', startNs: 1_800_000_000_000_000_000n };

/** Creates a fake node with one trace for each start time, which also serves as the trace ID. */
function createFakeNode(starts: readonly bigint[]): {
  readonly search: SearchFunction;
  readonly getSearchCount: () => number;
} {
  let searchCount = 0;
  const search: SearchFunction = async ({ from, to, limit }) => {
    searchCount += 1;
    const matches = starts.filter((start) => start >= from && start <= to).toSorted((a, b) => (a > b ? -1 : 1));
    return {
      traces: matches.slice(0, limit).map((start) => ({ traceId: String(start) })),
      next: matches.length > limit ? 'more' : null,
    };
  };
  return { search, getSearchCount: () => searchCount };
}

const hourNs = 3_600_000_000_000n;
test.each([
  ['thousands arrive per second', Array.from({ length: 5_000 }, (_, index) => BigInt(index - 2_000) * 200_000n)],
  ['they are hours apart', [-3n * hourNs, 0n, 5n * hourNs, 6n * hourNs]],
  ['there is no later one', [-1n, 0n]],
])('finds the adjacent traces with few searches when %s', async (_name, offsets) => {
  const starts = offsets.map((offset) => root.startNs + offset);
  const { search, getSearchCount } = createFakeNode(starts);
  const after = starts.filter((start) => start > root.startNs).toSorted((a, b) => (a < b ? -1 : 1))[0];
  expect(await findNextTrace(root, root.startNs + 10n * hourNs, search)).toBe(
    after === undefined ? null : String(after),
  );
  expect(getSearchCount()).toBeLessThan(10);
  const before = starts.filter((start) => start < root.startNs).toSorted((a, b) => (a > b ? -1 : 1))[0];
  expect(await findPreviousTrace(root, search)).toBe(String(before));
});

test('terminates when many traces share a start time', async () => {
  const { search } = createFakeNode(Array<bigint>(200).fill(root.startNs + 5n));
  expect(await findNextTrace(root, root.startNs + hourNs, search)).toBe(String(root.startNs + 5n));
});

test('does not report that there is no earlier trace if the search timed out', async () => {
  await expect(findPreviousTrace(root, async () => ({ traces: [], next: 'more' }))).rejects.toThrow('timed out');
});

test('searches for the stored names of an unnamed span, not for their labels', () => {
  const trace = createTrace({ id: 1, from: 0, to: 1, service: '', name: '' });
  expect(getSurroundingHourParameters(getRootOperation(trace, 0)).q).toBe('root service:"" operation:""');
});
