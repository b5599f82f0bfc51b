/** The catalog of packs, compared with a plain list of ranges. A `skipped` range was not worth packing. */
import { expect, test } from 'vitest';
import { asIndex } from '../../../src/raft/types.ts';
import {
  createCatalogPut,
  createPackInfo,
  decodePackInfo,
  PackCatalog,
  type PackInfo,
  packKey,
  parsePackKey,
} from '../../../src/store/packs/pack-catalog.ts';
import { encodeJsonRecord } from '../../../src/store/record.ts';
import { CorruptionError } from '../../../src/store/storage-errors.ts';
import { isDeep } from '../../support/depth.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { makeChain } from '../entry-fixtures.ts';

const entries = makeChain(40).map((entry) => (entry.index % 7 === 0 ? { ...entry, kind: 'trim' as const } : entry));
const listIndexes = (first: number, last: number): number[] =>
  Array.from({ length: last - first + 1 }, (_, offset) => first + offset);

/** Each entry of the range takes 100 bytes in the log, and 30 in the pack. */
function createInfo(first: number, last: number): PackInfo {
  const count = last - first + 1;
  return createPackInfo(entries.slice(first - 1, last), { bytes: 30 * count, entryBytes: 100 * count });
}

test('lookups, gaps and totals match a plain list after random additions and removals', () => {
  const random = new SeededRandom(testSeed);
  const catalog = new PackCatalog();
  let ranges: PackInfo[] = [];
  const findOverlapping = (first: number, last: number): PackInfo[] =>
    ranges.filter((range) => range.first <= last && range.last >= first);
  for (let step = 0; step < (isDeep ? 5_000 : 200); step += 1) {
    const start = random.between(1, 35);
    const info = createInfo(start, start + random.below(5));
    const overlapping = findOverlapping(info.first, info.last);
    if (overlapping.length === 0) {
      const added: PackInfo = random.below(4) === 0 ? { ...info, state: 'skipped' } : info;
      catalog.add(added);
      ranges = [...ranges, added].toSorted((a, b) => a.first - b.first);
    } else {
      // Also remove `info`, which is not in the catalog, and sometimes a range that is not adjacent to the others.
      const removed = [info, ...overlapping.filter(() => random.below(4) > 0), ...ranges.slice(-1, random.below(9))];
      catalog.remove(removed);
      ranges = ranges.filter((range) => !removed.includes(range));
    }
    const packs = ranges.filter(({ state }) => state === 'packed');
    const packed = packs.flatMap((range) => listIndexes(range.first, range.last));
    const first = random.below(42);
    const last = first + random.below(20);
    const newest = packs.at(-1);
    expect(catalog.find(first)).toBe(packs.find((range) => range.first <= first && range.last >= first) ?? null);
    expect(catalog.list(first, last)).toEqual(findOverlapping(first, last));
    expect(catalog.listGaps(first, last).flatMap((gap) => listIndexes(gap.first, gap.last))).toEqual(
      listIndexes(first, last).filter((index) => findOverlapping(index, index).length === 0),
    );
    const savedBytes = 70 * packed.filter((index) => index >= first && index <= last).length;
    expect(savedBytes - catalog.estimateSavedBytes({ first: asIndex(first), last: asIndex(last) })).toBeOneOf([0, 1]);
    expect(catalog.totals).toEqual({
      packCount: packs.length,
      bytes: 30 * packed.length,
      entryBytes: 100 * packed.length,
    });
    expect(catalog.last).toBe(ranges.at(-1)?.last ?? 0);
    // Startup reads nothing up to the newest pack, so `trimIndex` must also cover the trim entries in skipped ranges.
    const trimIndex = findOverlapping(0, newest?.last ?? 0)
      .flatMap((range) => listIndexes(range.first, range.last))
      .findLast((index) => index % 7 === 0);
    expect(catalog.end).toEqual(
      newest === undefined ? null : { position: newest.end, timeMs: newest.timeMs, trimIndex: trimIndex ?? 0 },
    );
  }
});

test('listing the gaps again visits no pack until the catalog changes', () => {
  const catalog = new PackCatalog();
  let visitCount = 0;
  const countVisits: ProxyHandler<PackInfo> = {
    get(info, field: keyof PackInfo) {
      visitCount += 1;
      return info[field];
    },
  };
  for (const index of listIndexes(3, 30)) catalog.add(new Proxy(createInfo(index, index), countVisits));
  catalog.listGaps(1, 35);
  visitCount = 0;
  expect(catalog.listGaps(5, 40)).toEqual([{ first: 31, last: 40 }]);
  expect(visitCount).toBe(0);
});

test('keys round-trip and sort in log order, even beyond 32 bits', () => {
  const ranges = [1, 255, 256, 2 ** 32 - 1, 2 ** 32, 2 ** 52].map((first) => ({ first, last: first + 300 }));
  const keys = ranges.map(packKey).toSorted((a, b) => Buffer.compare(a, b));
  expect(keys.map(parsePackKey)).toEqual(ranges);
  expect([packKey({ first: 2, last: 1 }), Uint8Array.of(0x61)].map(parsePackKey)).toEqual([null, null]);
});

test('a record round-trips, and an incomplete one is reported as corrupt', () => {
  const info = createInfo(5, 9);
  const put = createCatalogPut(info);
  expect(put.type === 'put' && decodePackInfo(put.value)).toEqual(info);
  expect(() => decodePackInfo(encodeJsonRecord({ ...info, last: undefined }))).toThrow(CorruptionError);
});
