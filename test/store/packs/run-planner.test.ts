/** Which packs form runs, and how often a pack is indexed (rule P17). */
import { describe, expect, test } from 'vitest';
import { MiB } from '../../../src/common/units.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { createDroppedInfo, overlaps, PackCatalog, type PackInfo } from '../../../src/store/packs/pack-catalog.ts';
import { type EntryRange, listOverlappingRanges } from '../../../src/store/packs/pack-format.ts';
import { maxLogIndex } from '../../../src/store/packs/pack-store.ts';
import { computeMaxRunBytes, planRuns, type RunPlanOptions } from '../../../src/store/packs/run-planner.ts';
import { runIndexFormat } from '../../../src/store/packs/run-records.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

const toRange = (first: number, last: number): EntryRange => ({ first: asIndex(first), last: asIndex(last) });
const createPack = (range: EntryRange, bytes = 1): PackInfo => ({
  ...createDroppedInfo(range),
  state: 'packed',
  bytes,
});

const getDecodedBytes = ({ bytes }: PackInfo): number => bytes;

/** `runs` must be in log order. */
const toListedRuns = (catalog: PackCatalog, runs: readonly (EntryRange & { readonly format?: number })[]) => ({
  list: (first: number, last: number) =>
    listOverlappingRanges(runs, first, last).map((run) => ({
      format: runIndexFormat,
      ...run,
      packsChecksum: 0,
      checksum: 0,
      chunkCount: 0,
      bytes: 0,
    })),
  listPacks: ({ first, last }: EntryRange) => catalog.list(first, last),
  listGaps: () =>
    [...runs, null]
      .map((run, position) => toRange((runs[position - 1]?.last ?? -1) + 1, run === null ? maxLogIndex : run.first - 1))
      .filter(({ first, last }) => first <= last),
});

/**
 * One character per range: a pack (`p`), a large one (`P`), skipped (`s`) or unpacked (`-`). A repeated `#`, `a`, `b`
 * or `c` is a listed run, and a repeated `o` one in an earlier format, with large packs if it is `O`.
 * The result numbers the planned runs in the order in which they are built.
 */
function plan(log: string, options: Partial<RunPlanOptions> = {}, entriesPerRange = 1): string {
  const catalog = new PackCatalog();
  const getRange = (start: number, length = 1) =>
    toRange(1 + start * entriesPerRange, (start + length) * entriesPerRange);
  for (const [position, kind] of [...log].entries()) {
    const pack = createPack(getRange(position), 'PO'.includes(kind) ? 8 * MiB : 1);
    if (kind !== '-') catalog.add(kind === 's' ? { ...pack, state: 'skipped' } : pack);
  }
  const listed = Array.from(log.matchAll(/([#abcoO])\1*/g), ({ index, 0: { length }, 1: kind = '' }) => ({
    ...getRange(index, length),
    format: 'oO'.includes(kind) ? 1 : runIndexFormat,
  }));
  const runs = planRuns(catalog, toListedRuns(catalog, listed), {
    runPacks: 4,
    maxRunBytes: 16 * MiB,
    getDecodedBytes,
    isIdle: false,
    isTrimmed: false,
    ...options,
  });
  const result = [...log];
  for (const [number, run] of runs.entries())
    for (const { first } of run) result[(first - 1) / entriesPerRange] = String(number);
  return result.join('');
}

test.each([
  ['ppp', 'ppp', '000'],
  ['pppp', '0000', '0000'],
  ['pppppppppp', '00001111pp', '0000222211'],
  ['####ppp', '####ppp', '####000'],
  ['ppp####', 'ppp####', '000####'],
  ['ppppp####', 'p0000####', '10000####'],
  ['#p#', '#0#', '#0#'],
  ['#pppppp#', '#000000#', '#000000#'],
  ['#ppppppp#', '#1110000#', '#1110000#'],
  ['#pp-pp#', '#pp-pp#', '#pp-pp#'],
  ['pppp-pppp', '1111-0000', '1111-0000'],
  ['ppspp', '00s00', '00s00'],
  ['#s#', '#s#', '#s#'],
  ['PPPPP', '0011P', '00221'],
  // Short runs are replaced once they can be filled,
  ['####aa', '####aa', '####aa'],
  ['####aap', '####aap', '####aa0'],
  ['####aabp', '####0000', '####0000'],
  ['####aasbp', '####00s00', '####00s00'],
  ['####aaappppppp', '####00001111pp', '####0000222211'],
  ['aPP', '000', '000'],
  // or doubled,
  ['####ap', '####ap', '####00'],
  // but never across entries that are not packed or indexed yet.
  ['####aa-pp', '####aa-pp', '####aa-00'],
  ['####apbp', '####a0bp', '####a100'],
])('%s becomes %s on a busy node, and %s on an idle one', (log, busy, idle) => {
  expect([plan(log), plan(log, { isIdle: true })]).toEqual([busy, idle]);
});

test.each([
  ['aaaappp', 'aaaa000'],
  ['aaaapppp', '00000000'],
  ['aaaaaaaabbbbccp', 'aaaaaaaabbbbcc0'],
  ['aaaaaaaabbbbccpp', '0000000000000000'],
])('a short run is merged only with at least as many packs: %s becomes %s', (log, expected) => {
  expect(plan(log, { runPacks: 32, isIdle: true })).toBe(expected);
});

test.each([
  ['p', 'p', 'p'],
  ['ppppppp########', 'ppppppp########', 'p211000########'],
  ['pppppppp########', 'pppppppp########', 'p2110000########'],
  ['pppppppppp########', 'pppppppppp########', 'p322111100########'],
  ['pppppppppppppppp', 'pppppppp00000000', 'p322111100000000'],
  ['paabbbbp', 'paabbbbp', 'paabbbb0'],
])('after a trim, %s becomes %s on a busy node, and %s on an idle one', (log, busy, idle) => {
  const options = { runPacks: 8, isTrimmed: true };
  expect([plan(log, options), plan(log, { ...options, isIdle: true })]).toEqual([busy, idle]);
});

test.each([
  ['oooo####oooo', '1111####0000'],
  ['oooopppp', '11110000'],
  ['####ooop', '####0000'],
  ['OOOO####', '1100####'],
])('the indexes in an earlier format of %s are rebuilt after the missing ones, as %s', (log, expected) => {
  expect(plan(log)).toBe(expected);
});

test('a run never has more entries than its index can number', () => {
  expect([plan('pppp', {}, 2 ** 14), plan('pppp', {}, 2 ** 14 + 1)]).toEqual(['0000', '000p']);
  expect([plan('pppp#', {}, 2 ** 14), plan('pppp#', {}, 2 ** 14 + 1)]).toEqual(['0000#', 'p000#']);
  expect([plan('aaap', {}, 2 ** 14), plan('aaap', {}, 2 ** 14 + 1)]).toEqual(['0000', 'aaap']);
});

/** A log with the default run size, whose indexer finishes its work after every change. */
class IndexedLog {
  readonly catalog = new PackCatalog();
  runs: EntryRange[] = [];
  addedCount = 0;
  indexedCount = 0;
  #isTrimmed = false;

  get packs(): PackInfo[] {
    return this.catalog.list(0, maxLogIndex);
  }

  get unindexedCount(): number {
    return this.packs.filter((pack) => !this.runs.some((run) => overlaps(run, pack))).length;
  }

  append(): void {
    this.catalog.add(createPack(toRange(4 * this.addedCount + 1, 4 * this.addedCount + 4)));
    this.addedCount += 1;
  }

  /** Expires one entry, and packs the rest of its pack again. */
  trim(): void {
    const oldest = this.packs[0] as PackInfo;
    this.#isTrimmed = true;
    this.catalog.remove([oldest]);
    this.runs = this.runs.filter((run) => !overlaps(run, oldest));
    if (oldest.first < oldest.last) this.catalog.add(createPack(toRange(oldest.first + 1, oldest.last)));
  }

  index(isIdle: boolean): void {
    for (let buildCount = 0; buildCount < 100; buildCount += 1) {
      const options = { runPacks: 32, maxRunBytes: 16 * MiB, getDecodedBytes, isIdle, isTrimmed: this.#isTrimmed };
      const [packs] = planRuns(this.catalog, toListedRuns(this.catalog, this.runs), options);
      if (packs === undefined) return;
      const built = toRange((packs[0] as PackInfo).first, (packs.at(-1) as PackInfo).last);
      const replaced = this.runs.filter((run) => overlaps(run, built));
      expect(replaced.filter(({ first, last }) => first < built.first || last > built.last)).toEqual([]);
      this.runs = [...this.runs.filter((run) => !replaced.includes(run)), built].toSorted((a, b) => a.first - b.first);
      this.indexedCount += packs.length;
    }
    throw new Error('the planner never runs out of work');
  }
}

describe('write amplification', () => {
  test('a trickle indexes each pack 3.5 times on average, and leaves only full runs behind', () => {
    const log = new IndexedLog();
    while (log.addedCount < 320) {
      log.append();
      log.index(true);
      expect(log.unindexedCount).toBe(0);
    }
    expect([log.indexedCount / log.addedCount, log.runs.length]).toEqual([3.5, 10]);
  });

  test('a busy node indexes each pack once', () => {
    const log = new IndexedLog();
    const random = new SeededRandom(1);
    while (log.addedCount < 320) {
      log.append();
      if (random.below(3) === 0) log.index(false);
    }
    log.index(false);
    expect([log.indexedCount, log.runs.length]).toEqual([320, 10]);
  });

  test.each([2, 10, 31, 32, 33, 40, 63, 64, 65, 100])('stays bounded while retention keeps %i packs', (keptCount) => {
    for (const idlePercent of [0, 30, 100]) {
      const log = new IndexedLog();
      const random = new SeededRandom(keptCount);
      while (log.addedCount < 400) {
        log.append();
        do {
          if (log.catalog.totals.packCount > keptCount) log.trim();
          const isIdle = random.below(100) < idlePercent;
          log.index(isIdle);
          if (isIdle) expect(log.unindexedCount).toBeLessThanOrEqual(1);
        } while (log.catalog.totals.packCount > keptCount);
      }
      expect(log.indexedCount / log.addedCount).toBeLessThanOrEqual(idlePercent === 0 ? 1 : 6);
    }
  });
});

test.each([
  [0, '0321'],
  [24, '0321'],
  [25, '0011'],
  [2_048, '0000'],
])('with a column cache of %i MiB, four packs that decode to 8 MiB form the runs %s', (cacheMiB, expected) => {
  expect(plan('PPPP', { maxRunBytes: computeMaxRunBytes(cacheMiB * MiB) })).toBe(expected);
});
