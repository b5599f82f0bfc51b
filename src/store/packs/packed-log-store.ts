/**
 * The log's key-value store with its packs (rules P1 to P4 in docs/protocol.md). Packed entries appear as ordinary
 * records, so recovery, repair, truncation and the offline tools work on them unchanged:
 *
 * - Reading a packed entry rebuilds it.
 * - Writing or deleting a packed entry first moves all entries of its pack back to the log store. Packs are immutable.
 * - A corrupt pack reads as unreadable entries. The first repair of one of them drops the pack, and the others are then
 *   missing until they are repaired too.
 *
 * Every move between the two stores is one synced batch in the log store, which also updates the catalog. A new pack is
 * written before that batch, and a dropped pack is erased after it.
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { DeferredWriteError, DiskError } from '../../platform/disk-error.ts';
import type { KeyValueOperation, KeyValueRange, KeyValueStore } from '../../platform/key-value.ts';
import type { Platform } from '../../platform/platform.ts';
import { createMutex } from '../../platform/semaphore.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { encodeEntry } from '../log/entry.ts';
import { entriesEndKey, entryKey, parseEntryKey } from '../log/log-keys.ts';
import type { PackedEnd, PackedEntries, PackOutline } from '../log/packed-entries.ts';
import { successorKey } from '../record.ts';
import type { BuiltRunIndex } from './run-records.ts';
import { type IndexedRun, RunStore } from './run-store.ts';
import { ignoreCorruption, isCorruption } from '../storage-errors.ts';
import { loadCatalog, type LoadedCatalog } from './catalog-loader.ts';
import { createCatalogPut, isSameRange, overlaps, type PackCatalog, type PackInfo, packKey } from './pack-catalog.ts';
import { describePack, type EntryRange } from './pack-format.ts';
import { deferrableWrite, mergeAdjacent, type OpenPackOptions, PackStore, packStoreName } from './pack-store.ts';
import type { Pack } from './pack.ts';

/** A pack that has been built, but has not replaced its entries yet. */
export interface PackCandidate {
  readonly info: PackInfo;
  /** Null if the entries are to be recorded as skipped. */
  readonly record: Uint8Array | null;
  /** Rejects unless the bytes that were read back reproduce the entries. */
  readonly verify: (storedRecord: Uint8Array) => Promise<void>;
}

type PackPlatform = Pick<Platform, 'disk' | 'codec' | 'executor'>;

export class PackedLogStore implements KeyValueStore, PackedEntries {
  readonly unpackedStore: KeyValueStore;
  readonly packStore: PackStore;
  readonly catalog: PackCatalog;
  readonly runs: RunStore;
  onWriteFailure = toError;
  /** The dropped packs whose bytes may still be on disk. */
  #garbage: PackInfo[];
  /** The ranges that no pack covered at startup, until `eraseDroppedPacks` has compacted them. */
  #uncompactedGaps: readonly EntryRange[];
  /** Serializes the changes of the catalog, and the writes that touch packs. */
  readonly #withCatalogLock = createMutex();
  /** Serializes the writes to the pack store. It is acquired before the catalog lock. */
  readonly #withPackStoreLock = createMutex();
  #garbageWaiterCount = 0;
  /** Lets a read detect that its entry was packed and unpacked again while the read was in progress. */
  #dropCount = 0;
  /** The ranges of the writes in progress. */
  readonly #activeWrites = new Set<EntryRange>();
  /** Between `beginPacking` and the end of `install`: the watched range, and its parts that were written meanwhile. */
  #packingInProgress: { readonly range: EntryRange; readonly written: EntryRange[] } | null = null;

  private constructor(
    unpackedStore: KeyValueStore,
    packStore: PackStore,
    runs: RunStore,
    { catalog, garbage, gaps }: LoadedCatalog,
  ) {
    this.runs = runs;
    this.unpackedStore = unpackedStore;
    this.packStore = packStore;
    this.catalog = catalog;
    this.#garbage = [...garbage];
    this.#uncompactedGaps = gaps;
  }

  /** Opens the log store first, because its lock keeps out a second process. Rejects with `DiskError`. */
  static async open(platform: PackPlatform): Promise<PackedLogStore> {
    const logStore = await platform.disk.openKeyValue('log');
    let packStore: PackStore | null = null;
    try {
      const kvStore = await platform.disk.openKeyValue(packStoreName);
      packStore = new PackStore(kvStore, platform);
      const loaded = await loadCatalog(logStore, packStore);
      if (loaded.changedRecords.length > 0)
        await logStore.batch(loaded.changedRecords.map(createCatalogPut), { sync: true });
      return new PackedLogStore(logStore, packStore, await RunStore.open(kvStore, loaded.catalog), loaded);
    } catch (error) {
      await Promise.allSettled([packStore?.close(), logStore.close()]);
      throw error;
    }
  }

  get end(): PackedEnd | null {
    return this.catalog.end;
  }

  findOutline(index: LogIndex): PackOutline | null {
    return this.catalog.find(index);
  }

  findLastUncatalogedIndex(first: number, last: number): LogIndex | null {
    return this.catalog.listGaps(first, last).at(-1)?.last ?? null;
  }

  evictPackStartingAt(index: LogIndex): void {
    const info = this.catalog.find(index);
    if (info?.first === index) this.packStore.evict(info);
  }

  /**
   * Opens the pack that holds an entry. Resolves with null if there is none, or if it cannot be read. The caller then
   * reads the entry instead, which reports the problem and starts a repair.
   */
  async openPack(index: LogIndex, options?: OpenPackOptions): Promise<Pack | null> {
    const info = this.catalog.find(index);
    if (info === null) return null;
    return this.packStore.open(info, options).catch(ignoreUnreadable);
  }

  /** Returns the unverified bytes of a pack, or null if they cannot be read. */
  async readPackRecord(range: EntryRange): Promise<Uint8Array | null> {
    return this.packStore.readRecord(range).catch(ignoreUnreadable);
  }

  /** Returns the bytes of a pack after verifying their checksum, or null if they cannot be read. */
  async readIntactPack(info: PackInfo): Promise<Uint8Array | null> {
    return this.packStore.readVerifiedRecord(info).catch(ignoreUnreadable);
  }

  /**
   * Stores a run index in place of those that it overlaps, unless one of its packs has been dropped since it was read
   * (rule P16). Rejects with `DeferredWriteError` if the disk is full.
   */
  installRunIndex(built: BuiltRunIndex): Promise<void> {
    const isCurrent = (): boolean => built.packs.every((info) => this.catalog.has(info));
    return this.#withPackStoreLock(async () => {
      await this.#withCatalogLock(async () => {
        if (!isCurrent()) return;
        this.runs.discard(built.run);
        await this.#rewriteStaleRecords();
      });
      await this.#eraseGarbage();
      if (!isCurrent()) return;
      const listRun = await this.runs.write(built).catch(this.#rejectPackWrite);
      await this.#withCatalogLock(async () => {
        if (!isCurrent()) return;
        listRun();
        await this.#writeLogOrDefer(built.packs.slice(0, 1).map(createCatalogPut));
      });
    });
  }

  /**
   * Must succeed before a run index is written. Startup searches for garbage only between the runs that the catalog
   * describes, so after a crash, a stale description would hide the new chunks from purges. Requires the catalog lock.
   */
  async #rewriteStaleRecords(): Promise<void> {
    const { packsWithStaleRecord } = this.runs;
    const stalePacks = [...packsWithStaleRecord];
    const operations = stalePacks.filter((info) => this.catalog.has(info)).map(createCatalogPut);
    if (operations.length > 0)
      await this.unpackedStore.batch(operations, deferrableWrite).catch((error: unknown) => {
        throw error instanceof DeferredWriteError ? error : this.onWriteFailure(error);
      });
    for (const info of stalePacks) packsWithStaleRecord.delete(info);
  }

  /** Stops using a run index, even after a restart. */
  discardRunIndex(run: IndexedRun): Promise<void> {
    return this.#withCatalogLock(async () => {
      if (!this.runs.has(run)) return;
      this.runs.discard(run);
      await this.#writeLogOrDefer(this.runs.listPacks(run).slice(0, 1).map(createCatalogPut));
    });
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    const index = parseEntryKey(key);
    if (index === null) return this.unpackedStore.get(key);
    // The entry can move between the stores during the read.
    for (;;) {
      const [info, dropCount] = [this.catalog.find(index), this.#dropCount];
      const hasMoved = (): boolean => info !== this.catalog.find(index) || dropCount !== this.#dropCount;
      try {
        const record = await (info === null ? this.unpackedStore.get(key) : this.#rebuildRecord(info, index));
        if (record !== undefined || !hasMoved()) return record;
      } catch (error) {
        if (info === null || !isCorruption(error)) throw error;
        if (!hasMoved())
          throw new DiskError('damaged', `its ${describePack(info)} is unreadable: ${error.message}`, error);
      }
    }
  }

  async #rebuildRecord(info: PackInfo, index: LogIndex): Promise<Uint8Array | undefined> {
    const [entry] = await this.packStore.rebuild(await this.packStore.open(info), index, index);
    if (entry === undefined) return undefined;
    // Return a plain Uint8Array, as the other stores do: a Buffer compares differently, and its `slice` does not copy.
    const { buffer, byteOffset, length } = encodeEntry(entry);
    return new Uint8Array(buffer, byteOffset, length);
  }

  async getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    const records = [];
    for (const key of keys) records.push(await this.get(key));
    return records;
  }

  /** Omits the entries of a corrupt pack. Must not run while entries are being packed. */
  async range(options: KeyValueRange): Promise<[key: Uint8Array, value: Uint8Array][]> {
    if (this.#listPackedKeys({ ...options, limit: 1 }).length === 0) return this.unpackedStore.range(options);
    const { reverse = false, limit = Infinity } = options;
    const pairs: [key: Uint8Array, value: Uint8Array][] = [];
    for (let remaining = options; pairs.length < limit;) {
      const keys = await this.keys({ ...remaining, limit: limit - pairs.length });
      for (const key of keys) {
        const value = await this.get(key).catch(ignoreCorruption(undefined));
        if (value !== undefined) pairs.push([key, value]);
      }
      const lastKey = keys.at(-1);
      if (lastKey === undefined) break;
      remaining = reverse ? { ...remaining, lt: lastKey } : { ...remaining, gte: successorKey(lastKey) };
    }
    return pairs;
  }

  /** Must not run on entry keys while entries are being packed. */
  async keys({ limit = Infinity, ...range }: KeyValueRange): Promise<Uint8Array[]> {
    const options = limit === Infinity ? range : { ...range, limit };
    const unpackedKeys = await this.unpackedStore.keys(options);
    const packedKeys = this.#listPackedKeys(options);
    if (packedKeys.length === 0) return unpackedKeys;
    const sign = range.reverse === true ? -1 : 1;
    return [...unpackedKeys.filter((key) => this.catalog.find(parseEntryKey(key) ?? 0) === null), ...packedKeys]
      .toSorted((a, b) => sign * Buffer.compare(a, b))
      .slice(0, limit);
  }

  #listPackedKeys({ gte, lt, reverse = false, limit = Infinity }: KeyValueRange): Uint8Array[] {
    const keys: Uint8Array[] = [];
    if (Buffer.compare(gte, entriesEndKey) >= 0 || Buffer.compare(lt, entryKey(0)) <= 0) return keys;
    const toBound = (key: Uint8Array, fallback: number): number => parseEntryKey(key.subarray(0, 9)) ?? fallback;
    const [lowest, highest] = [toBound(gte, 0), toBound(lt, Infinity)];
    const packs = this.catalog.list(lowest, highest).filter(({ state }) => state === 'packed');
    for (const info of reverse ? packs.toReversed() : packs) {
      const [first, last] = [Math.max(info.first, lowest), Math.min(info.last, highest)];
      for (let offset = 0; offset <= last - first; offset += 1) {
        const key = entryKey(reverse ? last - offset : first + offset);
        if (Buffer.compare(key, gte) >= 0 && Buffer.compare(key, lt) < 0) keys.push(key);
        if (keys.length >= limit) return keys;
      }
    }
    return keys;
  }

  async batch(operations: readonly KeyValueOperation[], options: { readonly sync: boolean }): Promise<void> {
    const written = findEntryRange(operations);
    if (written === null) return this.unpackedStore.batch(operations, options);
    this.#activeWrites.add(written);
    this.#recordWrite(written);
    try {
      // `#commit` adds a pack to the catalog before its batch is durable, so an overlapping write waits for that batch.
      if (written.first > this.catalog.last) await this.unpackedStore.batch(operations, options);
      else await this.#withCatalogLock(() => this.#writeOverPacks(operations, written));
    } finally {
      this.#activeWrites.delete(written);
    }
  }

  async #writeOverPacks(operations: readonly KeyValueOperation[], written: EntryRange): Promise<void> {
    const indexes = new Set(operations.map(({ key }) => parseEntryKey(key) ?? 0));
    const packs = new Set([...indexes].flatMap((index) => this.catalog.find(index) ?? []));
    const unpackWrites: KeyValueOperation[][] = [];
    for (const info of packs) {
      const remainingIndexes = listIndexes(info).filter((index) => !indexes.has(index));
      unpackWrites.push(await this.#prepareSalvage(info, remainingIndexes));
    }
    // A truncation also drops the skipped ranges that it overlaps.
    const isTruncation = operations.some(({ type, key }) => type === 'del' && parseEntryKey(key) === written.last);
    const skipped = this.catalog.list(written.first, written.last).filter(({ state }) => state === 'skipped');
    await this.#drop([...packs, ...(isTruncation ? skipped : [])], [...unpackWrites.flat(), ...operations]);
  }

  /** Returns the writes that put entries of a pack into the log store. `indexes` must be in ascending order. */
  async #prepareUnpacking(info: PackInfo, indexes: readonly LogIndex[]): Promise<KeyValueOperation[]> {
    const [first, last] = [indexes[0], indexes.at(-1)];
    if (first === undefined || last === undefined) return [];
    const entries = await this.packStore.rebuild(await this.packStore.open(info), first, last);
    const wantedIndexes = new Set(indexes);
    return entries
      .filter(({ index }) => wantedIndexes.has(index))
      .map((entry) => ({ type: 'put', key: entryKey(entry.index), value: encodeEntry(entry) }));
  }

  /** Like `#prepareUnpacking`, but omits the entries that are corrupt. */
  async #prepareSalvage(info: PackInfo, indexes: readonly LogIndex[]): Promise<KeyValueOperation[]> {
    const all = await this.#prepareUnpacking(info, indexes).catch(ignoreCorruption(null));
    if (all !== null) return all;
    const operations: KeyValueOperation[] = [];
    if ((await this.packStore.open(info).catch(ignoreCorruption(null))) !== null)
      for (const index of indexes)
        operations.push(...(await this.#prepareUnpacking(info, [index]).catch(ignoreCorruption([]))));
    return operations;
  }

  /** Removes ranges from the catalog, in one batch with `operations`. Requires the catalog lock. */
  async #drop(ranges: readonly PackInfo[], operations: readonly KeyValueOperation[]): Promise<void> {
    const dropped = ranges.map((info): PackInfo => ({ ...info, state: 'dropped' }));
    await this.#writeLog([...dropped.map(createCatalogPut), ...operations]);
    this.catalog.remove(ranges);
    for (const info of ranges) this.packStore.evict(info);
    for (const info of ranges) this.runs.discard(info);
    this.#dropCount += ranges.length;
    this.#garbage.push(...dropped);
  }

  async #writeLog(operations: readonly KeyValueOperation[]): Promise<void> {
    try {
      await this.unpackedStore.batch(operations, { sync: true });
    } catch (error) {
      throw this.onWriteFailure(error);
    }
  }

  /** Writes a batch that only packing needs. If a full disk defers it, a crash merely undoes that step of the packing. */
  async #writeLogOrDefer(operations: readonly KeyValueOperation[]): Promise<void> {
    try {
      await this.unpackedStore.batch(operations, deferrableWrite);
    } catch (error) {
      if (!(error instanceof DeferredWriteError)) throw this.onWriteFailure(error);
    }
  }

  /**
   * After a failed write, the pack store cannot free space or erase deleted traces until it is reopened, so the node
   * stops (rule A5). Corruption is only reported, because it would stop the node again after every restart.
   */
  readonly #rejectPackWrite = (error: unknown): never => {
    throw isCorruption(error) || error instanceof DeferredWriteError ? error : this.onWriteFailure(error);
  };

  /** Moves the entries of the pack that holds `index`, if any, to the log store. Rejects if the pack is unreadable. */
  unpack(index: LogIndex): Promise<void> {
    return this.#withCatalogLock(async () => {
      const info = this.catalog.find(index);
      if (info !== null) await this.#drop([info], await this.#prepareUnpacking(info, listIndexes(info)));
    });
  }

  dropThrough(index: LogIndex): Promise<number> {
    this.#recordWrite({ first: asIndex(0), last: index });
    return this.#withCatalogLock(async () => {
      const ranges = this.catalog.list(0, index).filter(({ state, last }) => state === 'packed' || last <= index);
      // Take fully expired ranges until their total size reaches `trimStepBytes`.
      let bytes = 0;
      const expired = ranges.filter(
        (info) => info.last <= index && (bytes += info.bytes) - info.bytes < limits.trimStepBytes,
      );
      const [straddling] = ranges;
      if (expired.length > 0) await this.#drop(expired, []);
      else if (straddling === undefined) return 0;
      else {
        const remainingIndexes = listIndexes(straddling).filter((entryIndex) => entryIndex > index);
        await this.#drop([straddling], await this.#prepareSalvage(straddling, remainingIndexes));
        return index - straddling.first + 1;
      }
      return expired.reduce((sum, { first, last }) => sum + last - first + 1, 0);
    });
  }

  get hasGarbage(): boolean {
    return this.#garbage.length > 0 || this.runs.hasGarbage;
  }

  /** Whether a `collectGarbage` call may be blocked behind `install`. If so, the packer runs at high priority. */
  get hasGarbageWaiters(): boolean {
    return this.#garbageWaiterCount > 0;
  }

  async collectGarbage(): Promise<void> {
    this.#garbageWaiterCount += 1;
    try {
      await this.#withPackStoreLock(() => this.#eraseGarbage());
    } finally {
      this.#garbageWaiterCount -= 1;
    }
  }

  /**
   * Like `collectGarbage`, but also covers packs that the catalog has lost track of. If a crash interrupts the
   * compaction after a pack was deleted, and corruption then destroys its catalog record, the pack's bytes remain in
   * the files although neither store lists it.
   */
  async eraseDroppedPacks(): Promise<void> {
    await this.collectGarbage();
    await this.runs.compactGaps().catch(this.#rejectPackWrite);
    if (this.#uncompactedGaps.length === 0) return;
    await this.packStore.compactGaps(this.#uncompactedGaps).catch(this.#rejectPackWrite);
    this.#uncompactedGaps = [];
  }

  async #eraseGarbage(): Promise<void> {
    const garbage = this.#garbage.toSorted((a, b) => a.first - b.first);
    await this.runs.eraseGarbage().catch(this.#rejectPackWrite);
    if (garbage.length === 0) return;
    // Also erase unlisted packs in these ranges: a catalog record that corruption has resurrected can hide them from
    // `loadCatalog`.
    const stored: EntryRange[] = [];
    for (const { first, last } of mergeAdjacent(garbage))
      stored.push(...(await this.packStore.list(first, last).catch(ignoreCorruption([]))));
    const unlisted = stored.filter((range) => !isSameRange(range, this.catalog.find(range.first)));
    await this.packStore
      .erase([...garbage, ...unlisted].toSorted((a, b) => a.first - b.first))
      .catch(this.#rejectPackWrite);
    await this.#writeLogOrDefer(garbage.map((info) => ({ type: 'del', key: packKey(info) })));
    const erased = new Set(garbage);
    this.#garbage = this.#garbage.filter((info) => !erased.has(info));
  }

  /** Call this before reading the entries to pack. `install` rejects candidates whose entries change afterward. */
  beginPacking(range: EntryRange): void {
    this.#packingInProgress = { range, written: [...this.#activeWrites] };
  }

  #recordWrite(range: EntryRange): void {
    if (this.#packingInProgress !== null && overlaps(this.#packingInProgress.range, range))
      this.#packingInProgress.written.push(range);
  }

  #isStale({ info }: PackCandidate): boolean {
    return this.#packingInProgress === null || this.#packingInProgress.written.some((range) => overlaps(range, info));
  }

  /**
   * Writes the candidates, which must be in log order. Each then replaces its entries once it has been read back and
   * verified (rule P2). Resolves with the installed ranges. Rejects with the first error, without losing any entry.
   */
  install(candidates: readonly PackCandidate[]): Promise<PackInfo[]> {
    return this.#withPackStoreLock(async () => {
      // Erase garbage first, because a new pack can have the same key as a dropped one.
      await this.#eraseGarbage();
      const current = candidates.filter((candidate) => !this.#isStale(candidate));
      const installed: PackInfo[] = [];
      try {
        const packs = current.flatMap(({ info, record }) => (record === null ? [] : [{ range: info, record }]));
        if (packs.length > 0) await this.packStore.write(packs).catch(this.#rejectPackWrite);
        for (const candidate of current) {
          if (candidate.record !== null) await candidate.verify(await this.packStore.readRecord(candidate.info));
          if (await this.#withCatalogLock(() => this.#commit(candidate))) installed.push(candidate.info);
        }
        return installed;
      } finally {
        this.#packingInProgress = null;
        const abandoned = current.filter(({ info, record }) => record !== null && !installed.includes(info));
        const dropped = abandoned.map(({ info }): PackInfo => ({ ...info, state: 'dropped' }));
        // A failed commit may still have reached the disk, and its pack is then the only copy. The log store rejects
        // all writes after a failure (rule A5), so in that case this write throws before the pack becomes garbage.
        if (dropped.length > 0) await this.#writeLogOrDefer(dropped.map(createCatalogPut));
        this.#garbage.push(...dropped);
      }
    });
  }

  async #commit(candidate: PackCandidate): Promise<boolean> {
    if (this.#isStale(candidate)) return false;
    const { info } = candidate;
    const deletions = info.state === 'packed' ? listIndexes(info) : [];
    // The pack is durable, so readers can use it before the batch deletes the entries.
    this.catalog.add(info);
    await this.#writeLogOrDefer([
      createCatalogPut(info),
      ...deletions.map((index) => ({ type: 'del', key: entryKey(index) }) as const),
    ]);
    return true;
  }

  compact(range: { readonly gte: Uint8Array; readonly lt: Uint8Array }): Promise<void> {
    return this.unpackedStore.compact(range);
  }

  async close(): Promise<void> {
    try {
      await this.packStore.close();
    } finally {
      await this.unpackedStore.close();
    }
  }
}

const ignoreUnreadable = (error: unknown): null => (error instanceof DiskError ? null : ignoreCorruption(null)(error));

const listIndexes = ({ first, last }: EntryRange): LogIndex[] =>
  Array.from({ length: last - first + 1 }, (_, offset) => asIndex(first + offset));

/** Returns the smallest range that covers the written or deleted entries, or null if there are none. */
function findEntryRange(operations: readonly KeyValueOperation[]): EntryRange | null {
  let [first, last] = [Infinity, -1];
  for (const { key } of operations) {
    const index = parseEntryKey(key);
    if (index === null) continue;
    first = Math.min(first, index);
    last = Math.max(last, index);
  }
  return last < 0 ? null : { first: asIndex(first), last: asIndex(last) };
}
