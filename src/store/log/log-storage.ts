/**
 * The key-value store under the log, shared by `BlockLog`, `JournalStore` and `LogCompactor`. It is fail-stop: after
 * the first failed write, `assertUsable` throws that error and nothing is retried (rule A5 in docs/protocol.md).
 */
import { DiskError } from '../../platform/disk-error.ts';
import type { KeyValueStore, KeyValueOperation } from '../../platform/key-value.ts';
import { asIndex, type Entry, type EntryHash, type LogIndex } from '../../raft/types.ts';
import { CorruptEntryError, CorruptionError, ignoreCorruption } from '../storage-errors.ts';
import { decodeEntry } from './entry.ts';
import { entryKey } from './log-keys.ts';
import { createWriteError } from './write-failure.ts';

export class LogStorage {
  readonly kvStore: KeyValueStore;
  #failure: Error | null = null;
  /**
   * Called for the first failed write. Background jobs write too, and they retry on errors, so without a listener the
   * node would keep running with an unusable log.
   */
  onWriteFailure: (error: Error) => void = () => undefined;

  constructor(kvStore: KeyValueStore) {
    this.kvStore = kvStore;
  }

  assertUsable(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  /** Writes one synced batch. */
  async write(operations: readonly KeyValueOperation[]): Promise<void> {
    try {
      await this.kvStore.batch(operations, { sync: true });
    } catch (error) {
      throw this.recordWriteFailure(error);
    }
  }

  /** Makes the log unusable, and returns the error that every later call rejects with. */
  recordWriteFailure(cause: unknown): Error {
    if (this.#failure === null) {
      this.#failure = createWriteError('the log', cause);
      this.onWriteFailure(this.#failure);
    }
    return this.#failure;
  }

  /** Makes the log unusable without notifying the listener, for errors that the caller reports itself. */
  markUnusable(error: Error): void {
    this.#failure ??= error;
  }

  /** Returns the encoded entry, or undefined if it is missing. Rejects with `CorruptEntryError` if it is unreadable. */
  async readEntryRecord(index: LogIndex): Promise<Uint8Array | undefined> {
    try {
      return await this.kvStore.get(entryKey(index));
    } catch (error) {
      if (!(error instanceof DiskError) || error.code !== 'damaged') throw error;
      throw new CorruptEntryError(index, error.message, { cause: error });
    }
  }

  /**
   * Returns the hash of the entry at `index`, falling back to the hash stored in its successor. Returns null if both
   * entries are corrupt.
   */
  async readEntryHash(index: LogIndex): Promise<EntryHash | null> {
    try {
      return (await this.#readEntry(index)).hash;
    } catch (error) {
      if (!(error instanceof CorruptEntryError)) throw error;
    }
    try {
      return (await this.#readEntry(asIndex(index + 1))).previousHash;
    } catch (error) {
      if (!(error instanceof CorruptEntryError)) throw error;
      return null;
    }
  }

  async #readEntry(index: LogIndex): Promise<Entry> {
    return decodeStoredEntry(index, await this.readEntryRecord(index));
  }

  /** Returns the decoded record, or null if it is missing or corrupt. */
  async readIntactRecord<Value>(key: Uint8Array, decode: (record: Uint8Array) => Value): Promise<Value | null> {
    this.assertUsable();
    try {
      const record = await this.kvStore.get(key);
      return record === undefined ? null : decode(record);
    } catch (error) {
      return ignoreCorruption(null)(error);
    }
  }
}

/** Decodes the record that was read for `index`. Throws `CorruptEntryError`. */
export function decodeStoredEntry(index: LogIndex, record: Uint8Array | undefined): Entry {
  if (record === undefined) throw new CorruptEntryError(index, 'record is missing');
  try {
    return decodeEntry(record, index);
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    throw new CorruptEntryError(index, error.reason, { cause: error });
  }
}
