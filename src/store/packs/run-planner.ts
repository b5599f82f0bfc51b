/**
 * Chooses the packs of new runs (rule P17 in docs/protocol.md).
 *
 * - A *gap* is a range that no listed run covers. The *tail* is the gap after the newest run.
 * - A *stretch* is a sequence of packs with no entries between them that are waiting to be packed.
 * - A run is *full* if it has reached a size limit, and *short* otherwise. Both are stored in the same way.
 * - Once the log has been trimmed, its oldest `runPacks` packs are *expiring*.
 *
 * A busy node builds only full runs, and those that fill a gap between two others. An idle node also builds short runs
 * for the remaining packs at both ends of the log. A planned run contains every listed run that it overlaps.
 *
 * Two rules limit how often a pack is indexed to about log2(`runPacks`) times at each end of the log:
 *
 * - A short run is replaced only by a full run, or by one with at least twice as many packs.
 * - A run of expiring packs has no more packs than precede it. Retention discards an index with its first pack, so
 *   a single run would be rebuilt after every trim.
 */
import type { Tuning } from '../../common/limits.ts';
import { MiB } from '../../common/units.ts';
import type { PackCatalog, PackInfo } from './pack-catalog.ts';
import type { EntryRange } from './pack-format.ts';
import { maxLogIndex } from './pack-store.ts';
import type { RunStore } from './run-store.ts';

/** A worker decodes all packs of a run at once, which takes up to about eight times their size. */
const runMemoryFactor = 8;
const runBytesRange = { min: 4 * MiB, max: 16 * MiB };
/** The index stores the entry of a span in 16 bits. */
const maxRunEntries = 2 ** 16;
/** After a purge, the same entries can take a few more packs. They must not be left over as a tiny run. */
const enclosedRunFactor = 1.5;

/** Returns the size of the packs of a full run, such that indexing it takes no more memory than the column cache. */
export const computeMaxRunBytes = (columnCacheBytes: number): number =>
  Math.min(runBytesRange.max, Math.max(runBytesRange.min, columnCacheBytes / runMemoryFactor));

export interface RunPlanOptions extends Pick<Tuning, 'runPacks'> {
  readonly maxRunBytes: number;
  /** Whether to plan short runs at the ends of the log. */
  readonly isIdle: boolean;
  /** Whether any entry has expired. */
  readonly isTrimmed: boolean;
}

type ListedRuns = Pick<RunStore, 'list' | 'listGaps'>;
/** In log order. */
type Packs = readonly PackInfo[];

/** Returns the packs of each run that can be built now, in the order in which to build them: mostly newest first. */
export const planRuns = (catalog: PackCatalog, runs: ListedRuns, options: RunPlanOptions): Packs[] =>
  new RunPlanner(catalog, runs, options).plan();

class RunPlanner {
  readonly #catalog: PackCatalog;
  readonly #runs: ListedRuns;
  readonly #options: RunPlanOptions;
  readonly #expiringPacks: Packs;
  /** The first entry after the expiring packs. */
  readonly #firstLastingIndex: number;

  constructor(catalog: PackCatalog, runs: ListedRuns, options: RunPlanOptions) {
    this.#catalog = catalog;
    this.#runs = runs;
    this.#options = options;
    const trimmedRanges = options.isTrimmed ? catalog.list(0, maxLogIndex) : [];
    this.#expiringPacks = trimmedRanges.values().filter(isPacked).take(options.runPacks).toArray();
    this.#firstLastingIndex = (this.#expiringPacks.at(-1)?.last ?? -1) + 1;
  }

  plan(): Packs[] {
    return this.#runs
      .listGaps()
      .toReversed()
      .flatMap((gap) => [
        ...(gap.last === maxLogIndex ? this.#planTail(gap) : this.#planGap(gap)),
        ...(this.#options.isIdle ? this.#planExpiring(gap) : []),
      ]);
  }

  /** Splits a gap from its newest pack, so that any short run is at the end that expires first. */
  #planGap(gap: EntryRange): Packs[] {
    const { runPacks, maxRunBytes, isIdle } = this.#options;
    const first = Math.max(gap.first, this.#firstLastingIndex);
    if (first > gap.last) return [];
    const isEnclosed = first === gap.first && this.#catalog.listGaps(first, gap.last).length === 0;
    const allowsShortRun = isEnclosed || (isIdle && first === this.#firstLastingIndex);
    const getMaxCount = (count: number): number =>
      isEnclosed && count <= enclosedRunFactor * runPacks ? count : runPacks;
    return this.#listStretches(first, gap.last).flatMap((packs) => {
      const runs = splitFromNewest(packs, maxRunBytes, getMaxCount);
      return allowsShortRun || this.#isFull(runs.at(-1) ?? []) ? runs : runs.slice(0, -1);
    });
  }

  #planExpiring(gap: EntryRange): Packs[] {
    const last = Math.min(gap.last, this.#firstLastingIndex - 1);
    if (gap.first > last) return [];
    return this.#listStretches(gap.first, last).flatMap((packs) => {
      const olderCount = this.#expiringPacks.indexOf(packs[0] as PackInfo);
      return splitFromNewest(packs, this.#options.maxRunBytes, (count) => Math.floor((olderCount + count) / 2));
    });
  }

  /** Splits the tail from its oldest pack, so that any short run is at the end that grows. */
  #planTail(tail: EntryRange): Packs[] {
    // Start early enough to include the short runs that a new run could replace.
    const first = Math.max(tail.first - maxRunEntries, this.#firstLastingIndex);
    return this.#listStretches(first, tail.last).flatMap((packs) => {
      const indexedCount = packs.findIndex((pack) => pack.first >= tail.first);
      if (indexedCount < 0) return [];
      const newPacks = packs.slice(indexedCount);
      const shortRuns = this.#listFinalShortRuns(packs.slice(0, indexedCount));
      const runs = splitFromOldest([...shortRuns.flat(), ...newPacks], this.#options);
      const remainder = this.#isFull(runs.at(-1) ?? []) ? undefined : runs.pop();
      const [oldestRun, ...newerRuns] = runs;
      const idleRuns = this.#options.isIdle && remainder !== undefined ? [remainder] : [];
      if (oldestRun === undefined) return idleRuns.map(() => mergeSmallerRuns(shortRuns, newPacks));
      // The short runs can be replaced only while they are the newest, so their replacement comes first.
      const isListed = oldestRun.length === shortRuns[0]?.length;
      return [...(isListed ? [] : [oldestRun]), ...idleRuns, ...newerRuns.toReversed()];
    });
  }

  /** Returns the listed runs at the end of a stretch that together are still short, in log order. */
  #listFinalShortRuns(packs: Packs): Packs[] {
    const shortRuns: Packs[] = [];
    for (let end = packs.length; end > 0;) {
      const { last } = packs[end - 1] as PackInfo;
      const [run] = this.#runs.list(last, last);
      const start = packs.findLastIndex(({ first }) => first === run?.first);
      if (start < 0 || this.#isFull(packs.slice(start))) break;
      shortRuns.unshift(packs.slice(start, end));
      end = start;
    }
    return shortRuns;
  }

  #isFull(packs: Packs): boolean {
    const { runPacks, maxRunBytes } = this.#options;
    return packs.length >= runPacks || packs.reduce((sum, { bytes }) => sum + bytes, 0) >= maxRunBytes;
  }

  /** Returns the stretches of the packs that start in [first, last], newest first. None is empty. */
  #listStretches(first: number, last: number): Packs[] {
    const ranges = this.#catalog.list(first, last).filter((range) => range.first >= first);
    const stretches: PackInfo[][] = [];
    for (const [position, range] of ranges.entries()) {
      if (range.first - 1 !== ranges[position - 1]?.last) stretches.push([]);
      if (isPacked(range)) stretches.at(-1)?.push(range);
    }
    return stretches.filter(({ length }) => length > 0).toReversed();
  }
}

const isPacked = ({ state }: PackInfo): boolean => state === 'packed';

/** Extends a new run by each preceding one that has no more packs than it, like a carry in a binary counter. */
function mergeSmallerRuns(shortRuns: readonly Packs[], newPacks: Packs): Packs {
  let merged = newPacks;
  for (const run of shortRuns.toReversed()) {
    if (run.length > merged.length) break;
    merged = [...run, ...merged];
  }
  return merged;
}

/** Returns runs in log order. Only the last one can be short. */
function splitFromOldest(packs: Packs, { runPacks, maxRunBytes }: RunPlanOptions): Packs[] {
  const runs: Packs[] = [];
  for (let start = 0; start < packs.length;) {
    const count = countFitting(packs.slice(start, start + runPacks), maxRunBytes);
    runs.push(packs.slice(start, start + count));
    start += count;
  }
  return runs;
}

/** Returns the newest run first. `getMaxCount` receives the number of packs that remain, and 0 omits them. */
function splitFromNewest(packs: Packs, maxRunBytes: number, getMaxCount: (remainingCount: number) => number): Packs[] {
  const runs: Packs[] = [];
  for (let end = packs.length; end > 0 && getMaxCount(end) > 0;) {
    const count = countFitting(packs.slice(Math.max(0, end - getMaxCount(end)), end).toReversed(), maxRunBytes);
    runs.push(packs.slice(end - count, end));
    end -= count;
  }
  return runs;
}

/** Returns how many leading packs fit into one run, and at least 1. They can be in log order or its reverse. */
function countFitting(packs: readonly PackInfo[], maxRunBytes: number): number {
  const origin = packs[0] as PackInfo;
  let bytes = origin.bytes;
  let count = 1;
  for (const pack of packs.slice(1)) {
    const entryCount = Math.max(origin.last, pack.last) - Math.min(origin.first, pack.first) + 1;
    if (bytes >= maxRunBytes || entryCount > maxRunEntries) break;
    bytes += pack.bytes;
    count += 1;
  }
  return count;
}
