/**
 * Removes from the disk what the log no longer contains: trimmed entries (rule E2), and the old bytes of truncated or rewritten ones.
 * No reader can reach those bytes, but LevelDB keeps them until a compaction (see replaced-entries.ts).
 *
 *   deletedTo <= durable base,  deletedTo <= every pin
 */
import { asIndex, emptyLog, type LogIndex } from '../../raft/types.ts';
import { type PurgeRecord, decodePurgeRecord, encodePurgeRecord } from './purge-record.ts';
import { purgeKey } from './log-keys.ts';
import { deleteStep, findNextStep, verifyRangeReadable } from './delete-steps.ts';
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
  /** All entries up to here are deleted from the disk. */
  #deletedTo: LogIndex = emptyLog.index;
  /** The disk may have bytes of entries that were truncated. */
  #hasReplaced = true;

  constructor({ storage, durableBase, pins }: LogCompactorDeps) {
    this.#storage = storage;
    this.#durableBase = durableBase;
    this.#pins = pins;
  }

  /** Whether entries below the base may still be on disk. Some reader may still need them. */
  get hasTrimmed(): boolean {
    return this.#deletedTo < this.#durableBase();
  }

  /** Whether the disk has nothing of the entries up to `index` any more. */
  hasDeletedTo(index: LogIndex): boolean {
    return this.#deletedTo >= index;
  }

  /** Entries up to here can be deleted: the base on disk is at or above them, and no pin is below. */
  get #garbageEnd(): LogIndex {
    return asIndex(Math.min(this.#durableBase(), ...[...this.#pins].map((pin) => pin.base)));
  }

  /**
   * Deletes some of the trimmed entries, about `limits.trimStepBytes`, and gives their space back (rule E2). Resolves
   * with the number of entries deleted; 0: there are none to delete. Rejects with a `DiskError` when the entries cannot
   * be read; the log stays usable then. May run during `flush`, which touches other keys. Not synced: entries that a
   * crash brings back are below the base anyway.
   */
  async deleteTrimmed(): Promise<number> {
    this.#storage.assertUsable();
    const end = this.#garbageEnd;
    const step = await findNextStep(this.#storage.keyValue, end);
    if (step.length === 0) this.#deletedTo = end;
    this.#storage.assertUsable();
    try {
      await deleteStep(this.#storage.keyValue, step);
    } catch (error) {
      throw this.#storage.failWrite(error);
    }
    return step.length;
  }

  /** Whether the disk may have bytes of entries that were truncated; see `forgetReplaced`. */
  get hasReplaced(): boolean {
    return this.#hasReplaced;
  }

  /** Called after a batch that replaces entries has been written. */
  noteReplaced(): void {
    this.#hasReplaced = true;
  }

  /** Has the disk forget entries that were truncated. Rejects as `forgetBefore` does. May run during `flush`. */
  async forgetReplaced(): Promise<void> {
    this.#storage.assertUsable();
    if (!this.#hasReplaced) return;
    this.#hasReplaced = false;
    try {
      for (const { key, first, last } of await listReplacedMarkers(this.#storage.keyValue)) {
        await this.forgetBefore(first, last);
        await this.#storage.write([{ type: 'del', key }]);
      }
    } catch (error) {
      this.#hasReplaced = true;
      throw error;
    }
  }

  /**
   * Has the disk forget what stood in place of these entries before some of them were rewritten. Rejects with a `DiskError` when they, or
   * the entries next to them, cannot be read; the log stays usable then. May run during `flush`.
   */
  async forgetBefore(first: LogIndex, last: LogIndex): Promise<void> {
    this.#storage.assertUsable();
    const keys = await verifyRangeReadable(this.#storage.keyValue, first, last);
    this.#storage.assertUsable();
    try {
      await this.#storage.keyValue.compact(keys);
    } catch (error) {
      throw this.#storage.failWrite(error);
    }
  }

  /** How far deleted traces were taken out of the files of this node; null: never, or the record is damaged. */
  readCleaning(): Promise<PurgeRecord | null> {
    return this.#storage.readIntact(purgeKey, decodePurgeRecord);
  }

  async noteCleaning(record: PurgeRecord): Promise<void> {
    this.#storage.assertUsable();
    await this.#storage.write([{ type: 'put', key: purgeKey, value: encodePurgeRecord(record) }]);
  }
}
