/**
 * The durable state of one simulated disk: what would survive a power loss now. It is read directly from the disk,
 * without relying on the node under test.
 *
 * An entry is stored either in the log store or in a *pack*, a run of entries stored as columns, which the *catalog* in
 * the log store lists. Packed entries appear here like all others. The *base* is the last entry that was trimmed.
 */
import { localStoreNames } from '../../src/replication/ap/local-log.ts';
import { asIndex, type LogIndex } from '../../src/raft/types.ts';
import { type BaseRecord, decodeBaseRecord } from '../../src/store/log/base-record.ts';
import { type HardState, hardStateSlots, readHardState } from '../../src/store/log/hard-state.ts';
import { baseKey, entriesEndKey, entryKey, parseEntryKey } from '../../src/store/log/log-keys.ts';
import type { PackInfo } from '../../src/store/packs/pack-catalog.ts';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { type EntryOnDisk, tryDecodeEntry } from './entry-on-disk.ts';
import {
  listIndexes,
  listIndexedPacks,
  listPackVersions,
  recordIndexPart,
  type PackOnDisk,
  PackView,
  parseRange,
  tryDecodeInfo,
} from './pack-view.ts';
import type { SimDiskState } from './platform/disk-state.ts';
import type { Batch, KeyValueState } from './platform/key-value-state.ts';
import { fromByteKey, toByteKey, type ByteKey } from './platform/sorted-byte-map.ts';

/** A durable batch that changes the pack catalog or the pack store. */
export interface PackChange {
  /** The catalog records that the batch writes. */
  readonly records: readonly PackInfo[];
  /** The intact entries in the affected ranges before the batch. */
  readonly previousEntries: ReadonlyMap<LogIndex, EntryOnDisk>;
  /** The entries that the batch puts into the log store, and those that it deletes from there. */
  readonly writtenIndexes: ReadonlySet<LogIndex>;
  readonly deletedIndexes: ReadonlySet<LogIndex>;
}

export interface DiskObserver {
  /** Called for each entry as it becomes durable, but not when it moves into a pack or out of one. */
  onWritten(entry: EntryOnDisk): void;
  /** Called after the batch has taken effect. */
  onPacksChanged(change: PackChange): void;
}

type CountedHardState = { readonly state: HardState; readonly counter: number };

const baseByteKey = toByteKey(baseKey);
const emptySlots: readonly Uint8Array[] = Array.from({ length: hardStateSlots.slotCount }, () => new Uint8Array(0));

export class DiskView {
  readonly #disk: SimDiskState;
  readonly #observer: DiskObserver;
  /** The latest durable hard state, cached for one version of its file. */
  #hardState: { readonly file: object; readonly version: number; readonly newest: CountedHardState | null } | null =
    null;
  /** The record last decoded from each half of the hard-state file. */
  readonly #slotRecords: { readonly record: string; readonly newest: CountedHardState | null }[] = [];
  /** Decoded entries by stored value. Cleared when a fault has modified a value in place. */
  readonly #decoded = new Map<Uint8Array, EntryOnDisk>();
  #inPlaceChanges = 0;
  #version = 0;
  /** The durable entries of the log store, or null if they must be reloaded. */
  #entries: Map<LogIndex, EntryOnDisk> | null = null;
  #base: BaseRecord | null = null;
  /** The index of every base that has been durable in the current log store. */
  readonly #baseIndexes = new Set<number>();
  #indexWrittenBelowBase: LogIndex | null = null;
  #log: KeyValueState | null = null;
  #packStore: KeyValueState | undefined;
  /** Null if the packs must be reloaded. */
  #packs: PackView | null = null;
  /** The change that the current batch is making. */
  #packChange: PackChange | null = null;

  constructor(disk: SimDiskState, observer: DiskObserver) {
    this.#disk = disk;
    this.#observer = observer;
  }

  /** Returns the latest durable hard state, or null if there is none. */
  hardState(): HardState | null {
    return this.#readLatestHardState()?.state ?? null;
  }

  /** The write counter of the latest durable hard state. */
  get hardStateCounter(): number {
    return this.#readLatestHardState()?.counter ?? 0;
  }

  #readLatestHardState(): CountedHardState | null {
    const file = this.#disk.slotFiles.get('hard-state');
    if (file === undefined) return null;
    const cached = this.#hardState;
    if (cached?.file === file && cached.version === file.version) return cached.newest;
    const { slotBytes, slotCount } = hardStateSlots;
    const bytes = Buffer.from(file.bytes.buffer, file.bytes.byteOffset, file.bytes.length);
    let newest: CountedHardState | null = null;
    for (let slot = 0; slot < slotCount; slot += 1) {
      const candidate = this.#readSlot(slot, bytes.subarray(slot * slotBytes, (slot + 1) * slotBytes));
      if (candidate !== null && candidate.counter > (newest?.counter ?? 0)) newest = candidate;
    }
    this.#hardState = { file, version: file.version, newest };
    return newest;
  }

  /** Decodes each record once: a write leaves half of the slots unchanged, and puts equal copies into the others. */
  #readSlot(position: number, slot: Buffer): CountedHardState | null {
    const record = slot.toString('latin1', 0, 4 + slot.readUint32BE(0));
    const half = position < hardStateSlots.slotCount / 2 ? 0 : 1;
    const cached = this.#slotRecords[half];
    if (cached?.record === record) return cached.newest;
    const { newest } = readHardState(emptySlots.with(position, slot), Infinity);
    this.#slotRecords[half] = { record, newest };
    return newest;
  }

  /** Returns a durable entry above the base, or null if it is missing or corrupt. */
  entry(index: LogIndex): EntryOnDisk | null {
    const entry = this.#findEntry(index);
    return index > (this.#base?.position.index ?? 0) ? entry : null;
  }

  #findEntry(index: LogIndex): EntryOnDisk | null {
    const pack = this.packs.find(index);
    return (pack === null ? this.#loadEntries().get(index) : pack.entries?.[index - pack.first]) ?? null;
  }

  get packs(): PackView {
    const entries = this.#loadEntries();
    if (this.#packs !== null) return this.#packs;
    const log = this.#disk.keyValue('log');
    // An entry counts as unpacked even if its record is corrupt, because packing would have deleted the record.
    const hasCorruptRecord = (key: ByteKey): boolean =>
      log.contents.get(key) !== undefined && !log.listUnsyncedKeys().has(key);
    const isUnpacked = (index: LogIndex): boolean => entries.has(index) || hasCorruptRecord(toByteKey(entryKey(index)));
    return (this.#packs = new PackView(log, this.#packStore, isUnpacked));
  }

  /** Every version of every pack whose bytes are still on the disk. */
  get packVersions(): readonly PackOnDisk[] {
    return listPackVersions(this.#disk.keyValues.get(packStoreName));
  }

  get indexedPacks(): readonly PackOnDisk[] {
    return listIndexedPacks(this.#disk.keyValues.get(packStoreName));
  }

  /** Increases whenever the log on this disk changes. */
  get logVersion(): number {
    this.#loadEntries();
    return this.#version;
  }

  /** The durable base record, or null if it is missing or corrupt. */
  get baseRecord(): BaseRecord | null {
    this.#loadEntries();
    return this.#base;
  }

  /**
   * The log starts after this index. Entries up to it have expired, and count as present (rule E1 in docs/protocol.md).
   */
  get base(): LogIndex {
    return this.baseRecord?.position.index ?? asIndex(0);
  }

  /** The index of an entry that was written at or below the base, which violates rule E1. Null if there is none. */
  get indexWrittenBelowBase(): LogIndex | null {
    return this.#indexWrittenBelowBase;
  }

  /** Number of entries at or below the base that still take up space. */
  get trimmedEntryCount(): number {
    const { base } = this;
    const indexes = [...this.#loadEntries().keys(), ...this.packs.packs.flatMap(listIndexes)];
    return indexes.filter((index) => index <= base).length;
  }

  /**
   * Returns the highest index that is followed by at least `tailBytes` of entries, but never less than the base of a
   * non-empty log. The result is never inside a pack, because damage to a pack affects all of its entries.
   */
  findIndexBeforeTail(tailBytes: number): number {
    const { packs } = this;
    let index = Math.max(0, ...this.#loadEntries().keys(), ...packs.packs.map(({ last }) => last));
    for (let bytes = 0; index > this.base && bytes < tailBytes; index -= 1)
      bytes += this.#findEntry(asIndex(index))?.bytes ?? 0;
    const pack = packs.find(asIndex(index));
    return pack === null || pack.last === index ? index : Math.max(this.base, pack.first - 1);
  }

  /** Returns whether a synced record of the local log contains these bytes (rule H1). */
  localLogContains(bytes: Buffer): boolean {
    const localLog = this.#disk.keyValues.get(localStoreNames.log);
    if (localLog === undefined) return false;
    const pending = localLog.listUnsyncedKeys();
    return localLog.contents.all().some((key) => {
      const { buffer, byteOffset, length } = localLog.contents.get(key) ?? new Uint8Array(0);
      return !pending.has(key) && Buffer.from(buffer, byteOffset, length).includes(bytes);
    });
  }

  #loadEntries(): Map<LogIndex, EntryOnDisk> {
    const log = this.#disk.keyValue('log');
    if (this.#log !== log) {
      this.#log = log;
      this.#version += 1;
      this.#entries = null;
      this.#packs = null;
      this.#baseIndexes.clear();
      log.onBeforeBatch = (batch) => this.#onBeforeBatch(batch, true);
      log.onChange = (batch) => this.#onLogChanged(batch);
    }
    const packStore = this.#disk.keyValues.get(packStoreName);
    if (this.#packStore !== packStore) this.#observePackStore(packStore);
    return (this.#entries ??= this.#readAll(log));
  }

  #observePackStore(packStore: KeyValueState | undefined): void {
    this.#packStore = packStore;
    this.#onPacksChanged();
    if (packStore === undefined) return;
    packStore.obsoleteValues ??= [];
    packStore.onBeforeBatch = (batch) => {
      for (const { key, value } of batch.writes) recordIndexPart(packStore, key, value);
      this.#onBeforeBatch(batch, false);
    };
    packStore.onChange = () => this.#onPacksChanged();
  }

  #onBeforeBatch({ writes, durable }: Readonly<Batch>, isLogStore: boolean): void {
    // Load the existing entries first, because `#onLogChanged` reports new entries only if they are loaded.
    if (durable && isLogStore) this.#loadEntries();
    const ranges = durable ? writes.flatMap(({ key }) => parseRange(key) ?? []) : [];
    if (ranges.length === 0) return;
    const previousEntries = ranges.flatMap(listIndexes).flatMap((index) => this.#findEntry(index) ?? []);
    const logWrites = isLogStore ? writes : [];
    const listEntryWrites = (isDeletion: boolean): Set<LogIndex> =>
      new Set(
        logWrites.flatMap(({ key, value }) => ((value === undefined) === isDeletion ? (parseIndex(key) ?? []) : [])),
      );
    this.#packChange = {
      records: logWrites.flatMap(({ key, value }) => (value && parseRange(key) && tryDecodeInfo(value, 0)) ?? []),
      previousEntries: new Map(previousEntries.map((entry) => [entry.index, entry])),
      writtenIndexes: listEntryWrites(false),
      deletedIndexes: listEntryWrites(true),
    };
  }

  #onPacksChanged(): void {
    const change = this.#packChange;
    this.#version += 1;
    this.#packs = null;
    this.#packChange = null;
    if (change !== null) this.#observer.onPacksChanged(change);
  }

  #onLogChanged(batch: Readonly<Batch> | null): void {
    this.#version += 1;
    if (batch?.durable !== true || this.#entries === null) {
      this.#entries = null;
      this.#onPacksChanged();
      return;
    }
    const base = this.#base?.position.index ?? 0;
    for (const { key, value } of batch.writes) {
      if (key === baseByteKey) this.#loadBase(value);
      const index = parseIndex(key);
      if (index === null) continue;
      const previous = this.#packChange?.previousEntries.get(index);
      const isUnpacked = previous !== undefined && value !== undefined && Buffer.compare(previous.record, value) === 0;
      if (index <= base && value !== undefined && !isUnpacked && !this.#isUnpackedFromCache(index))
        this.#indexWrittenBelowBase = index;
      this.#entries.delete(index);
      const entry = value === undefined ? null : this.#decode(index, value);
      if (entry === null) continue;
      this.#entries.set(index, entry);
      if (!isUnpacked) this.#observer.onWritten(entry);
    }
    if (this.#packChange !== null) this.#onPacksChanged();
  }

  #loadBase(record: Uint8Array | undefined): void {
    this.#base = tryDecodeBase(record);
    if (this.#base !== null) this.#baseIndexes.add(this.#base.position.index);
  }

  /**
   * Returns whether the current batch writes entry `index` by unpacking a pack that is corrupt on disk. A node can do
   * so if it cached the pack before the damage. Such a batch writes every entry from `index` to the end of the pack. A
   * batch that writes only the last entry of a longer pack looks like a repair, so it counts only if the log was once
   * trimmed up to the previous entry: that trim unpacks just this entry, and a later trim can overtake it.
   *
   * The disk alone cannot settle every case. A repair of that same entry goes unnoticed, and the unpacking is wrongly
   * reported if the earlier base was pinned by a reader but never became durable.
   */
  #isUnpackedFromCache(index: LogIndex): boolean {
    const change = this.#packChange;
    if (change === null || change.previousEntries.has(index)) return false;
    const range = change.records.find(
      ({ state, first, last }) => state === 'dropped' && first <= index && index <= last,
    );
    if (range === undefined) return false;
    if (index === range.last && this.#baseIndexes.has(index - 1)) return true;
    const first = asIndex(Math.max(range.first, Math.min(index, range.last - 1)));
    return listIndexes({ ...range, first }).every((packed) => change.writtenIndexes.has(packed));
  }

  #decode(index: LogIndex, record: Uint8Array): EntryOnDisk | null {
    const cached = this.#decoded.get(record);
    if (cached?.index === index) return cached;
    const entry = tryDecodeEntry(index, record);
    if (entry !== null) this.#decoded.set(record, entry);
    return entry;
  }

  #readAll(log: KeyValueState): Map<LogIndex, EntryOnDisk> {
    const pending = log.listUnsyncedKeys();
    if (this.#inPlaceChanges !== log.inPlaceChanges) this.#decoded.clear();
    this.#inPlaceChanges = log.inPlaceChanges;
    const entries = new Map<LogIndex, EntryOnDisk>();
    this.#loadBase(log.contents.get(baseByteKey));
    for (const key of log.contents.keys(toByteKey(entryKey(0)), toByteKey(entriesEndKey))) {
      const index = parseIndex(key);
      const value = log.contents.get(key);
      if (index === null || value === undefined || pending.has(key)) continue;
      const entry = this.#decode(index, value);
      if (entry !== null) entries.set(index, entry);
    }
    return entries;
  }
}

function tryDecodeBase(record: Uint8Array | undefined): BaseRecord | null {
  try {
    return record === undefined ? null : decodeBaseRecord(record, Infinity);
  } catch {
    return null;
  }
}

function parseIndex(key: ByteKey): LogIndex | null {
  const index = parseEntryKey(fromByteKey(key));
  return index === null ? null : asIndex(index);
}
