/**
 * Chooses the packs of new runs. A run is built only once it is full, or fills the space between two others, so a pack
 * is normally indexed once. Fewer packs than a run holds remain at each end of the log, and scans read those directly.
 */
import type { Tuning } from '../../common/limits.ts';
import { MiB } from '../../common/units.ts';
import type { PackCatalog, PackInfo } from './pack-catalog.ts';
import type { EntryRange } from './pack-format.ts';
import { maxLogIndex } from './pack-store.ts';
import type { RunStore } from './run-store.ts';

/** A worker holds all packs of a run in memory. */
const maxRunBytes = 16 * MiB;
/** The index stores the entry of a span in 16 bits. */
const maxRunEntries = 2 ** 16;
/** After a purge, the same entries can take a few more packs. They must not be left over as a tiny run. */
const enclosedRunFactor = 1.5;

/** Returns the packs of each run that can be built now, in log order within a run, and the newest run first. */
export function planRuns(
  catalog: PackCatalog,
  runs: Pick<RunStore, 'listGaps'>,
  { runPacks }: Pick<Tuning, 'runPacks'>,
): PackInfo[][] {
  return runs
    .listGaps()
    .toReversed()
    .flatMap((gap) =>
      listStretches(catalog.list(gap.first, gap.last))
        .toReversed()
        .flatMap((ranges) => {
          const isEnclosed =
            gap.last < maxLogIndex && ranges[0]?.first === gap.first && ranges.at(-1)?.last === gap.last;
          const packs = ranges.filter(({ state }) => state === 'packed');
          return splitStretch(packs, runPacks, isEnclosed);
        }),
    );
}

/** Splits ranges at the entries that are waiting to be packed. */
function listStretches(ranges: readonly PackInfo[]): PackInfo[][] {
  const stretches: PackInfo[][] = [];
  for (const [position, range] of ranges.entries()) {
    if (range.first - 1 !== ranges[position - 1]?.last) stretches.push([]);
    stretches.at(-1)?.push(range);
  }
  return stretches;
}

function splitStretch(packs: readonly PackInfo[], runPacks: number, isEnclosed: boolean): PackInfo[][] {
  const runs: PackInfo[][] = [];
  for (let end = packs.length; end > 0;) {
    const maxCount = isEnclosed && end <= enclosedRunFactor * runPacks ? end : runPacks;
    const { last } = packs[end - 1] as EntryRange;
    let [start, bytes] = [end, 0];
    while (start > 0 && end - start < maxCount && bytes < maxRunBytes) {
      const pack = packs[start - 1] as PackInfo;
      if (start < end && last - pack.first >= maxRunEntries) break;
      start -= 1;
      bytes += pack.bytes;
    }
    if (start > 0 || end - start === maxCount || bytes >= maxRunBytes) runs.push(packs.slice(start, end));
    end = start;
  }
  return runs;
}
