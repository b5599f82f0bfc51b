/** Reading scan indexes ahead saves reads, and never changes which entries a scan skips. */
import { expect, test, vi } from 'vitest';
import type { Codec } from '../../../src/platform/codec.ts';
import type { PackPruner } from '../../../src/query/filter/pack-pruning.ts';
import type { PackSource } from '../../../src/query/read-view.ts';
import { WindowPruner } from '../../../src/query/scan/window-pruner.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { EntryRange } from '../../../src/store/packs/pack-format.ts';
import { encodeIndexPart, filterSections } from '../../../src/store/segments/scan-index-format.ts';

/** The sections are too small to be compressed. */
const codec = {} as Codec;
const sections = filterSections.slice(0, 2);
const packPruner: PackPruner = {
  sections,
  mayMatch: (getSection) => sections.some((id) => getSection(id)?.[0] !== 0),
};
const packStates = ['ruled out', 'match 0', 'ruled out', 'unpacked', 'match 1', 'ruled out', 'unindexed'];

const createRanges = (count: number, size: number): EntryRange[] =>
  Array.from({ length: count }, (_, n) => ({ first: asIndex(n * size), last: asIndex((n + 1) * size - 1) }));
const listEntries = ({ first, last }: EntryRange): number[] =>
  Array.from({ length: last - first + 1 }, (_, offset) => first + offset);

/** Packs have 3 entries and windows have 10, so some packs span two windows. */
function createLog(stateOffset: number) {
  const ranges = createRanges(200, 3);
  const getState = (index: number) => packStates[(Math.floor(index / 3) + stateOffset) % packStates.length];
  const readIndexParts = vi.fn<NonNullable<PackSource['readIndexParts']>>(async (requested) =>
    requested.flatMap(({ first }) =>
      sections.map((id) => {
        const contents = Uint8Array.of(Number(getState(first) === `match ${id.part}`));
        return getState(first) === 'unindexed' ? null : encodeIndexPart(id, contents, codec);
      }),
    ),
  );
  const packs: PackSource = {
    find: (index) => (getState(index) === 'unpacked' ? null : (ranges[Math.floor(index / 3)] ?? null)),
    open: async () => null,
    readWithDeleted: async () => null,
    readIndexParts,
  };
  const windows = createRanges(60, 10).map(({ first, last }) => {
    const remaining = listEntries({ first, last }).filter((index) => getState(index) !== 'ruled out');
    return { first, last, packs, boundNs: BigInt(last), remaining };
  });
  return { windows, readIndexParts };
}

test.each([1, 7, 119])(
  'windows of two logs keep exactly their possible matches when visited with stride %i',
  async (stride) => {
    const windows = [...createLog(0).windows, ...createLog(1).windows];
    const pruner = new WindowPruner(packPruner, codec, windows);
    const requested = [...windows, ...windows].flatMap((_, n) => windows[(n * stride) % windows.length] ?? []);
    const results = await Promise.all(requested.map((window) => pruner.prune(window)));
    expect(results.map((ranges) => ranges.flatMap(listEntries))).toEqual(requested.map(({ remaining }) => remaining));
  },
);

test('the first read covers one window, and later windows share reads', async () => {
  const { windows, readIndexParts } = createLog(0);
  const pruner = new WindowPruner(packPruner, codec, windows);
  for (const window of windows.toReversed()) await pruner.prune(window);
  expect(readIndexParts.mock.calls[0]?.[0].length).toBeLessThanOrEqual(4);
  expect(readIndexParts).toHaveBeenCalledTimes(7);
});

test('a failed read rejects for every window that it covers', async () => {
  const { windows, readIndexParts } = createLog(0);
  readIndexParts.mockRejectedValue(new Error('timed out'));
  const pruner = new WindowPruner(packPruner, codec, windows);
  for (const window of windows.toReversed()) await expect(pruner.prune(window)).rejects.toThrow('timed out');
});
