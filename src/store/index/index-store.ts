/**
 * The key-value store under the trace index, and the readers that cache its records.
 *
 * - A failed read is treated as corruption, because the index can be rebuilt from the log.
 * - After a failed write, the store accepts no more writes until it is reopened (rule A5 in docs/protocol.md).
 * - The keys of a dropped window are deleted only after all earlier reads under `protect` have finished (rule D3).
 */
import { QuorateError } from '../../common/errors.ts';
import type { Codec } from '../../platform/codec.ts';
import { DiskError } from '../../platform/disk-error.ts';
import type { KeyValueStore, KeyValueOperation } from '../../platform/key-value.ts';
import type { Disk } from '../../platform/platform.ts';
import { successorKey } from '../record.ts';
import { CorruptionError } from '../storage-errors.ts';
import { IndexGarbageCollector, type IndexGcOptions } from './index-gc.ts';
import { SummaryReader } from './summary-reader.ts';
import { SignatureReader } from './trace-signatures.ts';

export interface IndexStoreOptions extends IndexGcOptions {
  /** Opens the index's store. Called again after a failed write. */
  readonly openStore: () => Promise<KeyValueStore>;
  /** Deletes the closed store and all its data. */
  readonly destroyStore: () => Promise<void>;
  readonly codec: Codec;
}

const toCorruptionError = (cause: DiskError): CorruptionError =>
  new CorruptionError('index', `failed to read the store: ${cause.message}`, { cause });

export const createRebuildingError = (): QuorateError =>
  new QuorateError('not-ready', 'this node is rebuilding its index: retry later or try another node');

/**
 * Opens the index's store. If its files are corrupt, it is recreated empty: the index is a cache, so it must not keep
 * the node from starting.
 */
export async function openIndexStore(
  disk: Disk,
  name: string,
  warn?: (message: string) => void,
): Promise<KeyValueStore> {
  try {
    return await disk.openKeyValue(name);
  } catch (error) {
    if (!(error instanceof DiskError) || (error.code !== 'damaged' && error.code !== 'io')) throw error;
    warn?.(`rebuilding the index from the log because its files cannot be opened: ${error.message}`);
    await disk.destroyKeyValue(name);
    return disk.openKeyValue(name);
  }
}

export class IndexStore {
  readonly gc: IndexGarbageCollector;
  readonly signatureReader = new SignatureReader((keys) => this.getMany(keys));
  /** The reason why the index must be rebuilt from the log, or null. */
  corruption: string | null = null;
  hasWriteFailed = false;
  /**
   * Corruption that was found outside a guarded read: in dropped windows, by a background job, or in a part of a record
   * that is decoded on first use. Other reads still work until the next flush attempt, which starts a rebuild.
   */
  pendingCorruption: CorruptionError | null = null;
  readonly #options: IndexStoreOptions;
  #kvStore: Promise<KeyValueStore>;
  #summaryReader: SummaryReader;
  /** The protected operations in progress. */
  readonly #protectedReads = new Set<Promise<unknown>>();

  constructor(options: IndexStoreOptions, kvStore: KeyValueStore) {
    this.#options = options;
    this.#kvStore = Promise.resolve(kvStore);
    this.#summaryReader = this.#createSummaryReader();
    this.gc = new IndexGarbageCollector(options, (error) => {
      this.hasWriteFailed = true;
      if (error instanceof DiskError && error.code === 'damaged') this.pendingCorruption = toCorruptionError(error);
    });
  }

  /** The underlying store. The promise is pending while the store is being reopened or reset. */
  get kvStore(): Promise<KeyValueStore> {
    return this.#kvStore;
  }
  get summaryReader(): SummaryReader {
    return this.#summaryReader;
  }

  #createSummaryReader(): SummaryReader {
    const reader = new SummaryReader({
      codec: this.#options.codec,
      readRecords: (keys) => this.getMany(keys),
      onCorruption: (error) => {
        // A query can still hold a record of an index that has since been reset.
        if (reader === this.#summaryReader) this.pendingCorruption = error;
        throw createRebuildingError();
      },
    });
    return reader;
  }

  /** Rejects with `CorruptionError` if the disk fails. */
  async read<Result>(operation: (store: KeyValueStore) => Promise<Result>): Promise<Result> {
    try {
      return await operation(await this.#kvStore);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      throw toCorruptionError(error);
    }
  }

  getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    return this.read((store) => store.getMany(keys));
  }

  async has(key: Uint8Array): Promise<boolean> {
    const keys = await this.read((store) => store.keys({ gte: key, lt: successorKey(key), limit: 1 }));
    return keys.length > 0;
  }

  /** Runs `operation`, and prevents garbage collection of all current windows until it has finished. */
  async protect<Result>(operation: () => Promise<Result>): Promise<Result> {
    this.assertIntact();
    const pendingOperation = operation();
    this.#protectedReads.add(pendingOperation);
    try {
      return await pendingOperation;
    } finally {
      this.#protectedReads.delete(pendingOperation);
    }
  }

  /** Writes without syncing, so it must be used only for records that can be recomputed. */
  async writeUnsynced(store: KeyValueStore, operations: readonly KeyValueOperation[]): Promise<void> {
    try {
      await store.batch(operations, { sync: false });
    } catch (error) {
      this.hasWriteFailed = true;
      throw error;
    }
  }

  /** Starts deleting the windows below `firstWindow` in the background. */
  async startGc(firstWindow: number): Promise<void> {
    if (firstWindow === 0 || this.corruption !== null) return;
    const readsDrained = Promise.allSettled(this.#protectedReads);
    this.gc.start({ store: await this.#kvStore, firstWindow, readsDrained });
  }

  /** Replaces the store with an empty one. The index is treated as corrupt until this succeeds. */
  async reset(): Promise<void> {
    this.corruption = 'reset in progress';
    // Window numbers restart at zero, and a read in progress could still cache a summary under an old number.
    this.#summaryReader = this.#createSummaryReader();
    const { openStore, destroyStore } = this.#options;
    this.#kvStore = this.close().then(destroyStore).then(openStore);
    await this.#kvStore;
    this.hasWriteFailed = false;
    this.pendingCorruption = null;
    this.corruption = null;
  }

  /**
   * Reopens the store, which is necessary because it rejects all writes after a failed one. Lookups wait until it is
   * open again.
   */
  async reopen(): Promise<void> {
    this.#kvStore = this.close().then(() => this.#options.openStore());
    await this.#kvStore;
    this.hasWriteFailed = false;
  }

  /** Safe to call even if the store failed to open. */
  async close(): Promise<void> {
    const store = this.#kvStore;
    await this.gc.cancel();
    await store.then((openedStore) => openedStore.close()).catch(() => undefined);
  }

  assertIntact(): void {
    if (this.corruption !== null) throw new CorruptionError('index', this.corruption);
  }
}
