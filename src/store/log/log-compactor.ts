/**
 * Physically removes data that the log no longer contains: trimmed entries (rule E2 in docs/protocol.md), and the old
 * bytes of truncated or rewritten entries. No reader can reach those bytes, but LevelDB keeps them until a compaction
 * (see replaced-entries.ts). Invariant:
 *
 *   lastDeletedIndex <= durable base,  lastDeletedIndex <= the base of every pin
 */
import { DeferredWriteError } from '../../platform/disk-error.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { asIndex, emptyLog, type LogIndex } from '../../raft/types.ts';
import { type PurgeRecord, decodePurgeRecord, encodePurgeRecord } from './purge-record.ts';
import { purgeKey } from './log-keys.ts';
import { deleteAndCompact, findNextKeysToDelete, verifyRangeReadable } from './delete-steps.ts';
import type { LogStorage } from './log-storage.ts';
import type { PackedEntries } from './packed-entries.ts';
import { listReplacedMarkers } from './replaced-entries.ts';

export interface LogCompactorDeps {
  readonly storage: LogStorage;
  readonly durableBase: () => LogIndex;
  /** The pins of active readers. */
  readonly pins: ReadonlySet<{ readonly base: LogIndex }>;
  readonly packs: PackedEntries | null;
}

export class LogCompactor {
  readonly #storage: LogStorage;
  readonly #getDurableBase: () => LogIndex;
  readonly #pins: LogCompactorDeps['pins'];
  readonly #packs: PackedEntries | null;
  /** The store without its packs. */
  readonly #kvStore: KeyValueStore;
  /** All entries up to this index are deleted from disk. */
  #lastDeletedIndex: LogIndex = emptyLog.index;
  /** Initially true, because markers from before the restart may be on disk. */
  #hasReplacedEntries = true;

  constructor({ storage, durableBase, pins, packs }: LogCompactorDeps) {
    this.#packs = packs;
    this.#kvStore = packs?.unpackedStore ?? storage.kvStore;
    this.#storage = storage;
    this.#getDurableBase = durableBase;
    this.#pins = pins;
  }

  /** Whether trimmed entries may still be on disk, possibly because a reader has pinned them. */
  get hasTrimmedEntries(): boolean {
    return this.#lastDeletedIndex < this.#getDurableBase();
  }

  /** Whether all entries up to `index` are deleted from disk. */
  hasDeletedThrough(index: LogIndex): boolean {
    return this.#lastDeletedIndex >= index;
  }

  /** The highest index that can be deleted: the minimum of the durable base and all pins. */
  get #lastDeletableIndex(): LogIndex {
    return asIndex(Math.min(this.#getDurableBase(), ...[...this.#pins].map((pin) => pin.base)));
  }

  /**
   * Deletes about `limits.trimStepBytes` of trimmed entries and reclaims their space (rule E2). Resolves with the
   * number of deleted entries, which is 0 when none are left. Rejects with `DiskError` if the entries are unreadable,
   * but the log remains usable. Safe during `flush`, which writes other keys. The deletion is not synced, because any
   * entries that a crash resurrects are below the base.
   */
  async deleteTrimmedEntries(): Promise<number> {
    this.#storage.assertUsable();
    const lastIndex = this.#lastDeletableIndex;
    const droppedCount = (await this.#packs?.dropThrough(lastIndex)) ?? 0;
    const keys = await findNextKeysToDelete(this.#kvStore, lastIndex);
    if (keys.length + droppedCount === 0) this.#lastDeletedIndex = lastIndex;
    this.#storage.assertUsable();
    try {
      await deleteAndCompact(this.#kvStore, keys);
    } catch (error) {
      throw this.#storage.recordWriteFailure(error);
    }
    // The packer reports a corrupt pack store, which must not stop the deletion of other entries.
    if (droppedCount > 0) await this.#packs?.collectGarbage().catch(() => undefined);
    return keys.length + droppedCount;
  }

  /** Whether the old bytes of replaced entries may still be on disk; see `compactReplacedEntries`. */
  get hasReplacedEntries(): boolean {
    return this.#hasReplacedEntries;
  }

  /** Called after a batch that replaces entries has been written. */
  markEntriesReplaced(): void {
    this.#hasReplacedEntries = true;
  }

  /**
   * Compacts every range that is marked as replaced. Rejects with `DiskError` if a range is unreadable. Safe to call
   * during `BlockLog.flush`.
   */
  async compactReplacedEntries(): Promise<void> {
    this.#storage.assertUsable();
    if (!this.#hasReplacedEntries) return;
    this.#hasReplacedEntries = false;
    try {
      for (const { key, first, last } of await listReplacedMarkers(this.#kvStore)) {
        await this.compactRange(first, last);
        await this.#storage.write([{ type: 'del', key }]);
      }
    } catch (error) {
      this.#hasReplacedEntries = true;
      throw error;
    }
  }

  /**
   * Compacts the entries [first, last], which removes the old bytes of any that were rewritten, packed or unpacked.
   * Rejects with `DiskError` if those entries or their neighbors are unreadable, or if the disk is full, but the log
   * remains usable. Safe during `flush`.
   */
  async compactRange(first: LogIndex, last: LogIndex): Promise<void> {
    this.#storage.assertUsable();
    const keyRange = await verifyRangeReadable(this.#kvStore, first, last);
    this.#storage.assertUsable();
    try {
      await this.#kvStore.compact(keyRange);
    } catch (error) {
      throw error instanceof DeferredWriteError ? error : this.#storage.recordWriteFailure(error);
    }
    await this.#packs?.collectGarbage();
  }

  /** Returns this node's purge progress, or null if the record is missing or corrupt. */
  readPurgeRecord(): Promise<PurgeRecord | null> {
    return this.#storage.readIntactRecord(purgeKey, decodePurgeRecord);
  }

  async writePurgeRecord(record: PurgeRecord): Promise<void> {
    this.#storage.assertUsable();
    await this.#storage.write([{ type: 'put', key: purgeKey, value: encodePurgeRecord(record) }]);
  }
}
