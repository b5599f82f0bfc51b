/**
 * The key-value store under the trace index, and the readers that cache its records.
 *
 * - A failed read counts as damage, because the log can rebuild the index.
 * - After a failed write, the store accepts no more writes until it is reopened (rule A5).
 * - The keys of a dropped window are deleted only after all earlier reads under `protect` have finished (rule D3).
 */
import type { Codec } from '../../platform/codec.ts';
import { DiskError } from '../../platform/disk-error.ts';
import type { Executor } from '../../platform/executor.ts';
import type { KeyValueStore, KeyValueOperation } from '../../platform/key-value.ts';
import { CorruptionError } from '../storage-errors.ts';
import { IndexCleaner } from './index-cleaner.ts';
import { SummaryReader } from './summary-reader.ts';
import { TraceMarks } from './trace-marks.ts';

export interface IndexStoreOptions {
  /** Opens the store `index`; called again after a failed write. */
  readonly openStore: () => Promise<KeyValueStore>;
  /** Removes the closed store with all it holds. */
  readonly destroyStore: () => Promise<void>;
  readonly executor: Executor;
  readonly codec: Codec;
}

export class IndexStore {
  readonly cleaner: IndexCleaner;
  readonly marks = new TraceMarks((keys) => this.read((store) => store.getMany(keys)));
  /** Why the index must be reset and rebuilt from the log, or null. */
  damaged: string | null = null;
  writeFailed = false;
  readonly #options: IndexStoreOptions;
  #keyValue: Promise<KeyValueStore>;
  #summaries: SummaryReader;
  /** The reads from windows on disk that are under way. */
  readonly #reads = new Set<Promise<unknown>>();

  constructor(options: IndexStoreOptions, keyValue: KeyValueStore) {
    this.#options = options;
    this.#keyValue = Promise.resolve(keyValue);
    this.#summaries = this.#createSummaryReader();
    this.cleaner = new IndexCleaner(options.executor, () => {
      this.writeFailed = true;
    });
  }

  /** Pending while the store is being reopened or reset. */
  get keyValue(): Promise<KeyValueStore> {
    return this.#keyValue;
  }
  get summaries(): SummaryReader {
    return this.#summaries;
  }

  #createSummaryReader(): SummaryReader {
    return new SummaryReader({ codec: this.#options.codec, get: (keys) => this.read((from) => from.getMany(keys)) });
  }

  /** Rejects with `DamagedError` if the disk fails. */
  async read<Result>(operation: (store: KeyValueStore) => Promise<Result>): Promise<Result> {
    try {
      return await operation(await this.#keyValue);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      throw new CorruptionError('the index', `its store cannot be read: ${error.message}`, { cause: error });
    }
  }

  async has(key: Uint8Array): Promise<boolean> {
    const found = await this.read((store) => store.keys({ gte: key, lt: Uint8Array.of(...key, 0), limit: 1 }));
    return found.length > 0;
  }

  /** Runs `operation`, and keeps the keys of all current windows until it has finished. */
  async protect<Result>(operation: () => Promise<Result>): Promise<Result> {
    this.assertSound();
    const reads = operation();
    this.#reads.add(reads);
    try {
      return await reads;
    } finally {
      this.#reads.delete(reads);
    }
  }

  /** For what can be made again. */
  async writeUnsynced(store: KeyValueStore, operations: readonly KeyValueOperation[]): Promise<void> {
    try {
      await store.batch(operations, { sync: false });
    } catch (error) {
      this.writeFailed = true;
      throw error;
    }
  }

  /** Starts deleting the windows below `firstWindow` in the background. */
  async startCleaning(firstWindow: number): Promise<void> {
    if (firstWindow === 0 || this.damaged !== null) return;
    const unread = Promise.allSettled(this.#reads);
    this.cleaner.start({ store: await this.#keyValue, firstWindow, unread });
  }

  /** Replaces the store with an empty one. The index counts as damaged until that has succeeded. */
  async reset(): Promise<void> {
    this.damaged = 'it is being reset';
    // Windows are numbered from zero again. A read under way may still keep a summary, under the number of an old window.
    this.#summaries = this.#createSummaryReader();
    const { openStore, destroyStore } = this.#options;
    this.#keyValue = this.close().then(destroyStore).then(openStore);
    await this.#keyValue;
    this.writeFailed = false;
    this.damaged = null;
  }

  /** A store takes no more writes after one failed, so it is opened again. Lookups wait for that. */
  async reopen(): Promise<void> {
    this.#keyValue = this.close().then(() => this.#options.openStore());
    await this.#keyValue;
    this.writeFailed = false;
  }

  /** Closes the store, even when it did not open. */
  async close(): Promise<void> {
    const store = this.#keyValue;
    await this.cleaner.stop();
    await store.then((opened) => opened.close()).catch(() => undefined);
  }

  assertSound(): void {
    if (this.damaged !== null) throw new CorruptionError('the index', this.damaged);
  }
}
