/**
 * Deletes dropped windows from the index store and reclaims their space (rules E2 and F2 in docs/protocol.md). The
 * collector works in small unsynced steps and does not block flushes. After a crash, the remaining keys are garbage
 * that no lookup reads, and are deleted after the next trim or restart. A window's keys are deleted only when:
 *
 * - a synced flush record shows that the index starts at a later window, and
 * - every lookup that started while the window existed has finished its reads.
 */
import { limits } from '../../common/limits.ts';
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
interface GcJob extends GcRequest {
  isStopped: boolean;
}

export class IndexGarbageCollector {
  readonly #executor: Executor;
  /** Called when a collection fails. No further collection starts until `stop` has been called. */
  readonly #onFailure: (error: unknown) => void;
  /** All windows below this one are deleted. */
  #firstUncollectedWindow = 0;
  #job: GcJob | null = null;
  /** The request to run after the current one. */
  #queuedRequest: GcRequest | null = null;
  #activeRun: Promise<void> = Promise.resolve();

  constructor(executor: Executor, onFailure: (error: unknown) => void) {
    this.#executor = executor;
    this.#onFailure = onFailure;
  }

  /** Whether all windows below `firstWindow` are deleted from the store. */
  hasCollected(firstWindow: number): boolean {
    return firstWindow <= this.#firstUncollectedWindow;
  }

  /** Starts a collection, or queues it behind the one in progress. */
  start(request: GcRequest): void {
    if (request.firstWindow <= this.#firstUncollectedWindow) return;
    if (this.#job !== null) {
      this.#queuedRequest = request;
      return;
    }
    const job = { ...request, isStopped: false };
    this.#job = job;
    void request.readsDrained.then(() => {
      if (!job.isStopped) this.#activeRun = this.#run(job);
    });
  }

  async #run(job: GcJob): Promise<void> {
    try {
      await this.#collect(job);
    } catch (error) {
      this.#onFailure(error);
      return;
    }
    if (job.isStopped) return;
    this.#firstUncollectedWindow = job.firstWindow;
    this.#job = null;
    const nextRequest = this.#queuedRequest;
    this.#queuedRequest = null;
    if (nextRequest !== null) this.start(nextRequest);
  }

  /** Resolves when the collector no longer uses the store. The next request may be for a different store. */
  async stop(): Promise<void> {
    if (this.#job !== null) this.#job.isStopped = true;
    this.#job = null;
    this.#queuedRequest = null;
    this.#firstUncollectedWindow = 0;
    await this.#activeRun;
  }

  async #collect(job: GcJob): Promise<void> {
    const { store, firstWindow } = job;
    for (let startKey = firstKey; !job.isStopped;) {
      const [key] = await store.keys({ gte: startKey, lt: windowKey(firstWindow), limit: 1 });
      if (key === undefined) return;
      const endKey = windowKey(Math.min(firstWindow, parseWindowNumber(key) + limits.indexGcWindowsMax));
      await this.#deleteRange(job, key, endKey);
      if (!job.isStopped) await store.compact({ gte: key, lt: endKey });
      startKey = endKey;
    }
  }

  async #deleteRange(job: GcJob, rangeStart: Uint8Array, endKey: Uint8Array): Promise<void> {
    for (let startKey = rangeStart; !job.isStopped;) {
      const keys = await job.store.keys({ gte: startKey, lt: endKey, limit: limits.indexGcKeysMax });
      const lastKey = keys.at(-1);
      if (lastKey === undefined) return;
      await job.store.batch(
        keys.map((key) => ({ type: 'del', key })),
        { sync: false },
      );
      startKey = successorKey(lastKey);
      await this.#executor.nextTurn();
    }
  }
}
