/** Selects the runs of the archive trace index (archive-trace-index.ts) to rewrite next. Performs no I/O. */

export interface RunSize {
  /** The entries that a rewrite would keep, and those that it would drop. */
  readonly keptCount: number;
  readonly obsoleteCount: number;
}

/** 1 GiB. This bounds the time and the extra space of a merge, and keeps a run's 32-bit counts from overflowing. */
export const maxRunEntries = 2 ** 27;
/** The header and the checksums of a run take as much space as this many entries. */
const overheadEntries = 65_536;

const getWeight = ({ keptCount }: RunSize): number => keptCount + overheadEntries;

/** Returns no runs if the index is compact. */
export function planMerge<Run extends RunSize>(runs: readonly Run[]): Run[] {
  const obsolete = runs.find(({ keptCount, obsoleteCount }) => obsoleteCount > 0 && 2 * obsoleteCount >= keptCount);
  if (obsolete !== undefined) return [obsolete];
  // Only runs of similar size are merged, so an entry is rewritten a logarithmic number of times.
  let [group, weight]: [Run[], number] = [[], 0];
  for (const run of runs.toSorted((a, b) => a.keptCount - b.keptCount)) {
    const isMergeable = getWeight(run) < 2 * weight && weight + getWeight(run) <= maxRunEntries;
    if (!isMergeable && group.length > 1) break;
    [group, weight] = isMergeable ? [[...group, run], weight + getWeight(run)] : [[run], getWeight(run)];
  }
  return group.length > 1 ? group : [];
}
