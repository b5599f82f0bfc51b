/** Which packs form runs. */
import { expect, test } from 'vitest';
import { MiB } from '../../../src/common/units.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { createDroppedInfo, PackCatalog } from '../../../src/store/packs/pack-catalog.ts';
import { maxLogIndex } from '../../../src/store/packs/pack-store.ts';
import { planRuns } from '../../../src/store/packs/run-planner.ts';

/** One character per range: a pack (`p`), a large one (`P`), skipped (`s`), unpacked (`-`) or already in a run (`#`). */
function plan(log: string, entriesPerRange = 1): string {
  const catalog = new PackCatalog();
  const toRange = (start: number, length = 1) => ({
    first: asIndex(1 + start * entriesPerRange),
    last: asIndex((start + length) * entriesPerRange),
  });
  for (const [position, kind] of [...log].entries()) {
    const info = { ...createDroppedInfo(toRange(position)), bytes: kind === 'P' ? 8 * MiB : 1 };
    if (kind !== '-') catalog.add({ ...info, state: kind === 's' ? 'skipped' : 'packed' });
  }
  const gaps = Array.from(log.matchAll(/[^#]+/g), ({ index, 0: { length } }) => ({
    first: index === 0 ? asIndex(0) : toRange(index).first,
    last: index + length === log.length ? maxLogIndex : toRange(index, length).last,
  }));
  const result = [...log];
  for (const [number, run] of planRuns(catalog, { listGaps: () => gaps }, { runPacks: 4 }).entries())
    for (const { first } of run) result[(first - 1) / entriesPerRange] = String(number);
  return result.join('');
}

test.each([
  ['ppp', 'ppp'],
  ['pppp', '0000'],
  ['pppppppppp', 'pp11110000'],
  ['##ppp', '##ppp'],
  ['ppp##', 'ppp##'],
  ['#p#', '#0#'],
  ['#pppppp#', '#000000#'],
  ['#ppppppp#', '#1110000#'],
  ['#pp-pp#', '#pp-pp#'],
  ['pppp-pppp', '1111-0000'],
  ['ppspp', '00s00'],
  ['#s#', '#s#'],
  ['PPPPP', 'P1100'],
])('%s becomes %s', (log, expected) => {
  expect(plan(log)).toBe(expected);
});

test('a run never has more entries than its index can number', () => {
  expect([plan('pppp', 2 ** 14), plan('pppp', 2 ** 14 + 1)]).toEqual(['0000', 'p000']);
});
