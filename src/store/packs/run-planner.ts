/**
 * Chooses the packs of new runs (rule P17 in docs/protocol.md).
 *
 * - A *gap* is a range that no listed run covers. The *tail* is the gap after the newest run.
 * - A *stretch* is a sequence of packs with no entries between them that are waiting to be packed.
 * - A run is *full* if it has reached the limit on its packs or on their decoded size, and *short* otherwise. Both are
 *   stored in the same way.
 * - Once the log has been trimmed, its oldest `runPacks` packs are *expiring*.
 *
 * A busy node builds only full runs, and those that fill a gap between two others. An idle node also builds short runs
 * for the remaining packs at both ends of the log. A planned run contains every listed run that it overlaps,
 * except that it can replace a larger one whose index has an earlier format. Those come last, because they are usable.
 *
 * Two rules limit how often a pack is indexed to about log2(`runPacks`) times at each end of the log:
 *
 * - A short run is replaced only by a full run, or by one with at least twice as many packs.
 * - A run of expiring packs has no more packs than precede it. Retention discards an index with its first pack, so
 *   a single run would be rebuilt after every trim.
 */
import type { Tuning } from '../../common/limits.ts';
import { MiB } from '../../common/units.ts';
import { spanIdBytes } from '../../otlp/constants.ts';
import type { Codec } from '../../platform/codec.ts';
import { allocateUnpooled } from './arena.ts';
import type { PackCatalog, PackInfo } from './pack-catalog.ts';
import { spanIdsStream } from './pack-constants.ts';
import { type EntryRange, PackStreams, scopesStream } from './pack-format.ts';
import { maxLogIndex } from './pack-store.ts';
import { isCurrentFormat } from './run-records.ts';
import type { RunStore } from './run-store.ts';

/** A worker decodes all packs of a run at once, and takes about this many times their size to build the index. */
const runMemoryFactor = 3;
const runBytesRange = { min: 8 * MiB, max: 64 * MiB };
/** The size of a span's elements in `PackRows`. */
const decodedRowBytes = 40;
/** The index stores the entry of a span in 16 bits. */
const maxRunEntries = 2 ** 16;
/** After a purge, the same entries can take a few more packs. They must not be left over as a tiny run. */
const enclosedRunFactor = 1.5;

/** Returns the size of a pack's uncompressed streams and decoded rows. Throws `CorruptionError`. */
export function measureDecodedBytes(record: Uint8Array, codec: Codec): number {
  const streams = new PackStreams(record, codec, allocateUnpooled);
  let bytes = (decodedRowBytes * streams.getLength(spanIdsStream)) / spanIdBytes;
  for (let stream = 0; stream <= scopesStream; stream += 1) bytes += streams.getLength(stream);
  return bytes;
}

/**
 * Returns the decoded size of the packs of a full run, such that indexing it takes no more memory than the column cache.
 * That also bounds each section that a scan decompresses.
 */
export const computeMaxRunBytes = (columnCacheBytes: number): number =>
  Math.min(runBytesRange.max, Math.max(runBytesRange.min, columnCacheBytes / runMemoryFactor));

export interface RunPlanOptions extends Pick<Tuning, 'runPacks'> {
  readonly maxRunBytes: number;
  /** Returns the result of `measureDecodedBytes`, or a lower bound if the pack has not been measured. */
  readonly getDecodedBytes: (pack: PackInfo) => number;
  /** Whether to plan short runs at the ends of the log. */
  readonly isIdle: boolean;
  /** Whether any entry has expired. */
  readonly isTrimmed: boolean;
}

type ListedRuns = Pick<RunStore, 'list' | 'listGaps' | 'listPacks'>;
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
    const missing = this.#runs
      .listGaps()
      .toReversed()
      .flatMap((gap) => [
        ...(gap.last === maxLogIndex ? this.#planTail(gap) : this.#planGap(gap)),
        ...(this.#options.isIdle ? this.#planExpiring(gap) : []),
      ]);
    return [...missing, ...this.#planOutdated(new Set(missing.flat()))];
  }

  #planOutdated(plannedPacks: ReadonlySet<PackInfo>): Packs[] {
    return this.#runs
      .list(0, maxLogIndex)
      .filter((run) => !isCurrentFormat(run))
      .map((run) => this.#runs.listPacks(run))
      .filter((packs) => !packs.some((pack) => plannedPacks.has(pack)))
      .toReversed()
      .flatMap((packs) => splitFromNewest(packs, this.#options, (count) => count));
  }

  /** Splits a gap from its newest pack, so that any short run is at the end that expires first. */
  #planGap(gap: EntryRange): Packs[] {
    const { runPacks, isIdle } = this.#options;
    const first = Math.max(gap.first, this.#firstLastingIndex);
    if (first > gap.last) return [];
    const isEnclosed = first === gap.first && this.#catalog.listGaps(first, gap.last).length === 0;
    const allowsShortRun = isEnclosed || (isIdle && first === this.#firstLastingIndex);
    const getMaxCount = (count: number): number =>
      isEnclosed && count <= enclosedRunFactor * runPacks ? count : runPacks;
    return this.#listStretches(first, gap.last).flatMap((packs) => {
      const runs = splitFromNewest(packs, this.#options, getMaxCount);
      return allowsShortRun || this.#isFull(runs.at(-1) ?? []) ? runs : runs.slice(0, -1);
    });
  }

  #planExpiring(gap: EntryRange): Packs[] {
    const last = Math.min(gap.last, this.#firstLastingIndex - 1);
    if (gap.first > last) return [];
    return this.#listStretches(gap.first, last).flatMap((packs) => {
      const olderCount = this.#expiringPacks.indexOf(packs[0] as PackInfo);
      return splitFromNewest(packs, this.#options, (count) => Math.floor((olderCount + count) / 2));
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
    const { runPacks, maxRunBytes, getDecodedBytes } = this.#options;
    return packs.length >= runPacks || packs.reduce((sum, pack) => sum + getDecodedBytes(pack), 0) >= maxRunBytes;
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
function splitFromOldest(packs: Packs, options: RunPlanOptions): Packs[] {
  const runs: Packs[] = [];
  for (let start = 0; start < packs.length;) {
    const count = countFitting(packs.slice(start, start + options.runPacks), options);
    runs.push(packs.slice(start, start + count));
    start += count;
  }
  return runs;
}

/** Returns the newest run first. `getMaxCount` receives the number of packs that remain, and 0 omits them. */
function splitFromNewest(
  packs: Packs,
  options: RunPlanOptions,
  getMaxCount: (remainingCount: number) => number,
): Packs[] {
  const runs: Packs[] = [];
  for (let end = packs.length; end > 0 && getMaxCount(end) > 0;) {
    const count = countFitting(packs.slice(Math.max(0, end - getMaxCount(end)), end).toReversed(), options);
    runs.push(packs.slice(end - count, end));
    end -= count;
  }
  return runs;
}

/** Returns how many leading packs fit into one run, and at least 1. They can be in log order or its reverse. */
function countFitting(packs: readonly PackInfo[], { maxRunBytes, getDecodedBytes }: RunPlanOptions): number {
  const origin = packs[0] as PackInfo;
  let bytes = getDecodedBytes(origin);
  let count = 1;
  for (const pack of packs.slice(1)) {
    const entryCount = Math.max(origin.last, pack.last) - Math.min(origin.first, pack.first) + 1;
    if (bytes >= maxRunBytes || entryCount > maxRunEntries) break;
    bytes += getDecodedBytes(pack);
    count += 1;
  }
  return count;
}
