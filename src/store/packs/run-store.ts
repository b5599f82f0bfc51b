/**
 * The run indexes in the pack store (rule P16 in docs/protocol.md). Every stored index is either *listed*, in which case
 * all of its packs are in the catalog, or *garbage*, which is erased before any dropped pack. Listed runs never overlap.
 *
 * The catalog record of a run's first pack describes the index. `PackedLogStore` writes those records, and serializes
 * the writes of this class.
 */
import { DiskError } from '../../platform/disk-error.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { type Limiter, unlimited } from '../../platform/semaphore.ts';
import { asIndex } from '../../raft/types.ts';
import type { PackCatalog, PackInfo, RunIndexInfo } from './pack-catalog.ts';
import { type EntryRange, findFirstEndingAtOrAfter, listOverlappingRanges } from './pack-format.ts';
import { confirmCompaction, deferrableWrite, maxLogIndex } from './pack-store.ts';
import { ignoreCorruption, isCorruption } from '../storage-errors.ts';
import { type BuiltRunIndex, chunkKey, computePacksChecksum, decodeChunkRecord, toRunKeyRange } from './run-records.ts';

/** Caches are keyed by its identity. */
export type IndexedRun = EntryRange & RunIndexInfo;

interface Garbage {
  readonly keys: readonly Uint8Array[];
  /** The first entries of the runs to which the keys belong. */
  readonly range: EntryRange;
}

const toGarbage = (run: IndexedRun): Garbage => ({
  keys: Array.from({ length: run.chunkCount }, (_, chunk) => chunkKey(run, chunk)),
  range: { first: run.first, last: run.first },
});

export class RunStore {
  /** The total size of the listed indexes. */
  bytes = 0;
  /** Increases whenever the list changes. */
  version = 0;
  /** The packs whose catalog record on disk may still describe an index that is no longer listed. */
  readonly packsWithStaleRecord = new Set<PackInfo>();
  readonly #kvStore: KeyValueStore;
  readonly #catalog: PackCatalog;
  /** In log order. */
  readonly #runs: IndexedRun[] = [];
  readonly #garbage = new Set<Garbage>();
  readonly #corruptRuns = new WeakSet<EntryRange>();
  #hasCompactedGaps = false;

  private constructor(kvStore: KeyValueStore, catalog: PackCatalog) {
    this.#kvStore = kvStore;
    this.#catalog = catalog;
  }

  /** Only the gaps between listed runs are searched for garbage, because listing all keys would read every index. */
  static async open(kvStore: KeyValueStore, catalog: PackCatalog): Promise<RunStore> {
    const store = new RunStore(kvStore, catalog);
    for (const info of catalog.list(0, maxLogIndex)) {
      if (info.runIndex === undefined) continue;
      const run = { first: info.first, ...info.runIndex };
      const isValid = run.packsChecksum === computePacksChecksum(store.listPacks(run));
      if (isValid && run.first > (store.#runs.at(-1)?.last ?? -1)) store.#add(run);
      else store.#clearDescription(info);
    }
    for (const range of store.listGaps()) {
      const keys = await kvStore.keys(toRunKeyRange(range)).catch(ignoreCorruption([]));
      if (keys.length > 0) store.#garbage.add({ keys, range });
    }
    return store;
  }

  /** Returns the listed runs that overlap [first, last], in log order. */
  list(first: number, last: number): IndexedRun[] {
    return listOverlappingRanges(this.#runs, first, last);
  }

  has(run: EntryRange): run is IndexedRun {
    return this.#runs[findFirstEndingAtOrAfter(this.#runs, run.first)] === run;
  }

  listPacks({ first, last }: EntryRange): PackInfo[] {
    return this.#catalog.list(first, last).filter(({ state }) => state === 'packed');
  }

  /** Returns the ranges that no listed run covers, in log order. The last one ends at `maxLogIndex`. */
  listGaps(): EntryRange[] {
    const gaps: EntryRange[] = [];
    let first = asIndex(0);
    for (const run of this.#runs) {
      if (run.first > first) gaps.push({ first, last: asIndex(run.first - 1) });
      first = asIndex(run.last + 1);
    }
    return [...gaps, { first, last: maxLogIndex }];
  }

  /** Resolves with null if the run is no longer listed. If a chunk is unreadable, it also discards the index. */
  async read(run: EntryRange, chunks: readonly number[], limiter: Limiter = unlimited): Promise<Uint8Array[] | null> {
    if (!this.has(run)) return null;
    const records = await limiter(() =>
      this.#kvStore.getMany(chunks.map((chunk) => chunkKey(run, chunk))).catch((error: unknown) => {
        if (error instanceof DiskError || isCorruption(error)) return [];
        throw error;
      }),
    );
    const results = chunks.map((chunk, position) => decodeChunkRecord(records[position], run, chunk));
    if (results.every((bytes) => bytes !== null)) return this.has(run) ? results : null;
    if (!this.has(run)) return null;
    this.#corruptRuns.add(run);
    this.discard(run);
    return null;
  }

  /** Whether `read` has discarded the run's index. */
  isCorrupt(run: EntryRange): boolean {
    return this.#corruptRuns.has(run);
  }

  /** Turns the indexes that overlap a range into garbage. */
  discard({ first, last }: EntryRange): void {
    const runs = this.list(first, last);
    this.#runs.splice(findFirstEndingAtOrAfter(this.#runs, first), runs.length);
    for (const run of runs) {
      const info = this.#catalog.find(run.first);
      if (info !== null) this.#clearDescription(info);
      this.bytes -= run.bytes;
      this.version += 1;
      this.#garbage.add(toGarbage(run));
    }
  }

  #clearDescription(info: PackInfo): void {
    info.runIndex = undefined;
    this.packsWithStaleRecord.add(info);
  }

  /**
   * Writes and syncs an index, which counts as garbage until the returned function lists it. There must be no other
   * garbage, because that could have the same keys, and no listed run that overlaps it.
   */
  async write({ packs, run, writes }: BuiltRunIndex): Promise<() => void> {
    const [garbage, { gte, lt }] = [toGarbage(run), toRunKeyRange(run)];
    const [previous, next] = [run.first - 1, run.last + 1].map((index) => this.list(index, index)[0]);
    // Reaching into the neighbors merges the index with their tables. Otherwise each run would end in a small one.
    const keyRange = {
      gte: previous ? chunkKey(previous, previous.chunkCount - 1) : gte,
      lt: next ? chunkKey(next, 1) : lt,
    };
    this.#garbage.add(garbage);
    // Each compaction flushes the memtable. A table with both chunks and newer records would overlap every pack.
    await this.#kvStore.compact({ gte, lt });
    await this.#kvStore.batch(writes, deferrableWrite);
    await this.#kvStore.compact(keyRange);
    return () => {
      const { first: _, ...runIndex } = run;
      (packs[0] as PackInfo).runIndex = runIndex;
      this.#garbage.delete(garbage);
      this.#add({ ...run });
    };
  }

  #add(run: IndexedRun): void {
    this.#runs.splice(findFirstEndingAtOrAfter(this.#runs, run.first), 0, run);
    this.bytes += run.bytes;
    this.version += 1;
  }

  get hasGarbage(): boolean {
    return this.#garbage.size > 0;
  }

  /** Deletes the garbage, and removes its bytes from all files. */
  async eraseGarbage(): Promise<void> {
    for (const garbage of this.#garbage) {
      const operations = garbage.keys.map((key) => ({ type: 'del', key }) as const);
      await this.#kvStore.batch(operations, deferrableWrite);
      await this.#kvStore.compact(toRunKeyRange(garbage.range));
      await confirmCompaction(this.#kvStore);
      this.#garbage.delete(garbage);
    }
  }

  /** Completes any erasure that a crash interrupted after its keys were deleted. Only the first call has an effect. */
  async compactGaps(): Promise<void> {
    if (this.#hasCompactedGaps) return;
    for (const range of this.listGaps()) await this.#kvStore.compact(toRunKeyRange(range));
    await confirmCompaction(this.#kvStore);
    this.#hasCompactedGaps = true;
  }
}
