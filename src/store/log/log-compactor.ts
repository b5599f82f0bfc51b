/**
 * Physically removes data that the log no longer contains: trimmed entries (rule E2 in docs/protocol.md), and the old
 * bytes of truncated or rewritten entries. No reader can reach those bytes, but LevelDB keeps them until a compaction
 * (see replaced-entries.ts).
 *
 *   deletedTo <= durable base,  deletedTo <= every pin
 */
import { asIndex, emptyLog, type LogIndex } from '../../raft/types.ts';
import { type PurgeRecord, decodePurgeRecord, encodePurgeRecord } from './purge-record.ts';
import { purgeKey } from './log-keys.ts';
import { deleteAndCompact, findNextKeysToDelete, verifyRangeReadable } from './delete-steps.ts';
import type { LogStorage } from './log-storage.ts';
import { listReplacedMarkers } from './replaced-entries.ts';

export interface LogCompactorDeps {
  readonly storage: LogStorage;
  readonly durableBase: () => LogIndex;
  /** The pins of active readers. */
  readonly pins: ReadonlySet<{ readonly base: LogIndex }>;
}

export class LogCompactor {
  readonly #storage: LogStorage;
  readonly #durableBase: () => LogIndex;
  readonly #pins: LogCompactorDeps['pins'];
  /** All entries up to this index are deleted from disk. */
  #deletedTo: LogIndex = emptyLog.index;
  #hasReplaced = true;

  constructor({ storage, durableBase, pins }: LogCompactorDeps) {
    this.#storage = storage;
    this.#durableBase = durableBase;
    this.#pins = pins;
  }

  /** Whether trimmed entries may still be on disk, possibly because a reader has pinned them. */
  get hasTrimmed(): boolean {
    return this.#deletedTo < this.#durableBase();
  }

  /** Whether all entries up to `index` are deleted from disk. */
  hasDeletedTo(index: LogIndex): boolean {
    return this.#deletedTo >= index;
  }

  /** The highest index that can be deleted: the minimum of the durable base and all pins. */
  get #deletableTo(): LogIndex {
    return asIndex(Math.min(this.#durableBase(), ...[...this.#pins].map((pin) => pin.base)));
  }

  /**
   * Deletes about `limits.trimStepBytes` of trimmed entries and reclaims their space (rule E2). Resolves with the
   * number of deleted entries, which is 0 when none are left. Rejects with `DiskError` if the entries are unreadable,
   * but the log remains usable. Safe during `flush`, which writes other keys. The deletion is not synced, because any
   * entries that a crash resurrects are below the base.
   */
  async deleteTrimmed(): Promise<number> {
    this.#storage.assertUsable();
    const end = this.#deletableTo;
    const keys = await findNextKeysToDelete(this.#storage.keyValue, end);
    if (keys.length === 0) this.#deletedTo = end;
    this.#storage.assertUsable();
    try {
      await deleteAndCompact(this.#storage.keyValue, keys);
    } catch (error) {
      throw this.#storage.failWrite(error);
    }
    return keys.length;
  }

  /** Whether the old bytes of replaced entries may still be on disk; see `compactReplaced`. */
  get hasReplaced(): boolean {
    return this.#hasReplaced;
  }

  /** Called after a batch that replaces entries has been written. */
  markReplaced(): void {
    this.#hasReplaced = true;
  }

  /** Compacts every range that is marked as replaced. Rejects like `compactRange`. Safe during `flush`. */
  async compactReplaced(): Promise<void> {
    this.#storage.assertUsable();
    if (!this.#hasReplaced) return;
    this.#hasReplaced = false;
    try {
      for (const { key, first, last } of await listReplacedMarkers(this.#storage.keyValue)) {
        await this.compactRange(first, last);
        await this.#storage.write([{ type: 'del', key }]);
      }
    } catch (error) {
      this.#hasReplaced = true;
      throw error;
    }
  }

  /**
   * Compacts the entries [first, last], which removes the old bytes of any that were rewritten. Rejects with
   * `DiskError` if those entries or their neighbors are unreadable, but the log remains usable. Safe during `flush`.
   */
  async compactRange(first: LogIndex, last: LogIndex): Promise<void> {
    this.#storage.assertUsable();
    const keyRange = await verifyRangeReadable(this.#storage.keyValue, first, last);
    this.#storage.assertUsable();
    try {
      await this.#storage.keyValue.compact(keyRange);
    } catch (error) {
      throw this.#storage.failWrite(error);
    }
  }

  /** Returns this node's purge progress, or null if the record is missing or corrupt. */
  readPurgeRecord(): Promise<PurgeRecord | null> {
    return this.#storage.readIntact(purgeKey, decodePurgeRecord);
  }

  async writePurgeRecord(record: PurgeRecord): Promise<void> {
    this.#storage.assertUsable();
    await this.#storage.write([{ type: 'put', key: purgeKey, value: encodePurgeRecord(record) }]);
  }
}
