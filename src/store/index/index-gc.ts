/**
 * Deletes dropped windows from the index store and reclaims their space (rules E2 and F2 in docs/protocol.md). The
 * collector works in small unsynced steps and does not block flushes. After a crash, the remaining keys are garbage
 * that no lookup reads, and are deleted after the next trim or restart. A window's keys are deleted only when:
 *
 * - a synced flush record shows that the index starts at a later window, and
 * - every lookup that started while the window existed has finished its reads.
 */
import { limits } from '../../common/limits.ts';
import { type Logger, silentLogger } from '../../common/logger.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Executor } from '../../platform/executor.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { successorKey } from '../record.ts';
import { firstKey, windowKey, parseWindowNumber } from './index-records.ts';

export interface GcRequest {
  readonly store: KeyValueStore;
  /** The first window to keep. */
  readonly firstWindow: number;
  /** Resolves when no lookup is reading an earlier window. */
  readonly readsDrained: Promise<unknown>;
}

/** The collection in progress. */
interface Collection extends GcRequest {
  isCanceled: boolean;
}

export interface IndexGcOptions {
  readonly clock: Clock;
  readonly executor: Executor;
  readonly logger?: Logger;
}

export class IndexGarbageCollector {
  readonly job: BackgroundJob;
  readonly #executor: Executor;
  /** All windows below this one are deleted. */
  #firstUncollectedWindow = 0;
  #collection: Collection | null = null;
  /** The request to run after the current one. */
  #queuedRequest: GcRequest | null = null;

  /** After `onError`, no further collection starts until `cancel` has been called. */
  constructor({ clock, executor, logger = silentLogger }: IndexGcOptions, onError: (error: Error) => void) {
    this.#executor = executor;
    this.job = new BackgroundJob({
      name: 'index-gc',
      clock,
      logger,
      failureMessage: 'failed to delete expired index windows; will retry',
      onError,
    });
  }

  /** Whether all windows below `firstWindow` are deleted from the store. */
  hasCollected(firstWindow: number): boolean {
    return firstWindow <= this.#firstUncollectedWindow;
  }

  /** Starts a collection, or queues it behind the one in progress. */
  start(request: GcRequest): void {
    if (request.firstWindow <= this.#firstUncollectedWindow) return;
    if (this.#collection !== null) {
      this.#queuedRequest = request;
      return;
    }
    const collection = { ...request, isCanceled: false };
    this.#collection = collection;
    void request.readsDrained.then(async () => {
      // The previous run may still be ending.
      if (this.job.isRunning) await this.job.idle();
      if (!collection.isCanceled) await this.job.run(() => this.#run(collection));
    });
  }

  async #run(collection: Collection): Promise<void> {
    await this.#collect(collection);
    if (collection.isCanceled) return;
    this.#firstUncollectedWindow = collection.firstWindow;
    this.#collection = null;
    const nextRequest = this.#queuedRequest;
    this.#queuedRequest = null;
    if (nextRequest !== null) this.start(nextRequest);
  }

  /** Resolves when the collector no longer uses the store. The next request may be for a different store. */
  async cancel(): Promise<void> {
    if (this.#collection !== null) this.#collection.isCanceled = true;
    this.#collection = null;
    this.#queuedRequest = null;
    this.#firstUncollectedWindow = 0;
    await this.job.idle();
  }

  async #collect(collection: Collection): Promise<void> {
    const { store, firstWindow } = collection;
    for (let startKey = firstKey; !collection.isCanceled;) {
      const [key] = await store.keys({ gte: startKey, lt: windowKey(firstWindow), limit: 1 });
      if (key === undefined) return;
      const endKey = windowKey(Math.min(firstWindow, parseWindowNumber(key) + limits.indexGcWindowsMax));
      await this.#deleteRange(collection, key, endKey);
      if (!collection.isCanceled) await store.compact({ gte: key, lt: endKey });
      startKey = endKey;
    }
  }

  async #deleteRange(collection: Collection, rangeStart: Uint8Array, endKey: Uint8Array): Promise<void> {
    for (let startKey = rangeStart; !collection.isCanceled;) {
      const keys = await collection.store.keys({ gte: startKey, lt: endKey, limit: limits.indexGcKeysMax });
      const lastKey = keys.at(-1);
      if (lastKey === undefined) return;
      await collection.store.batch(
        keys.map((key) => ({ type: 'del', key })),
        { sync: false },
      );
      startKey = successorKey(lastKey);
      await this.#executor.nextTurn();
    }
  }
}
