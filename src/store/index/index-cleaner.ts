/**
 * Deletes the windows from the index store that its flush record no longer names, and gives their space back (rules E2,
 * F2). It works in small unsynced steps and does not hold up flushes. After a crash, the rest is garbage that no lookup
 * reads; it is deleted after the next trim or opening. Must always hold when the keys of a window are deleted:
 *
 * - a synced flush record names a later first window;
 * - every lookup that began while the window was there has finished its reads.
 */
import { limits } from '../../common/limits.ts';
import type { Executor } from '../../platform/executor.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { firstKey, windowKey, windowOfKey } from './index-records.ts';

export interface IndexCleaning {
  readonly store: KeyValueStore;
  /** The first window that stays. */
  readonly firstWindow: number;
  /** Resolves when no lookup reads the windows before it any more. */
  readonly unread: Promise<unknown>;
}

/** The cleaning that is under way. */
interface Job extends IndexCleaning {
  stopped: boolean;
}

export class IndexCleaner {
  readonly #executor: Executor;
  /** Called after a failed write: the store takes no more writes. */
  readonly #failed: () => void;
  /** All windows below this one are deleted. */
  #cleanBelow = 0;
  #job: Job | null = null;
  /** The cleaning that comes next. */
  #next: IndexCleaning | null = null;
  #working: Promise<void> = Promise.resolve();

  constructor(executor: Executor, failed: () => void) {
    this.#executor = executor;
    this.#failed = failed;
  }

  /** Whether the store has nothing of the windows below this one any more. */
  hasCleaned(firstWindow: number): boolean {
    return firstWindow <= this.#cleanBelow;
  }

  /** Begins this cleaning, or keeps it until the one under way has finished. */
  start(cleaning: IndexCleaning): void {
    if (cleaning.firstWindow <= this.#cleanBelow) return;
    if (this.#job !== null) {
      this.#next = cleaning;
      return;
    }
    const job = { ...cleaning, stopped: false };
    this.#job = job;
    void cleaning.unread.then(() => {
      if (!job.stopped) this.#working = this.#work(job);
    });
  }

  async #work(job: Job): Promise<void> {
    try {
      await this.#clean(job);
    } catch {
      this.#failed();
      return;
    }
    if (job.stopped) return;
    this.#cleanBelow = job.firstWindow;
    this.#job = null;
    const next = this.#next;
    this.#next = null;
    if (next !== null) this.start(next);
  }

  /** Resolves when no cleaning uses the store any more. The next cleaning may be of another store. */
  async stop(): Promise<void> {
    if (this.#job !== null) this.#job.stopped = true;
    this.#job = null;
    this.#next = null;
    this.#cleanBelow = 0;
    await this.#working;
  }

  async #clean(job: Job): Promise<void> {
    const { store, firstWindow } = job;
    for (let from = firstKey; !job.stopped;) {
      const [key] = await store.keys({ gte: from, lt: windowKey(firstWindow), limit: 1 });
      if (key === undefined) return;
      const end = windowKey(Math.min(firstWindow, windowOfKey(key) + limits.indexCleanWindows));
      await this.#delete(job, key, end);
      if (!job.stopped) await store.compact({ gte: key, lt: end });
      from = end;
    }
  }

  async #delete(job: Job, first: Uint8Array, end: Uint8Array): Promise<void> {
    for (let from = first; !job.stopped;) {
      const keys = await job.store.keys({ gte: from, lt: end, limit: limits.indexCleanKeys });
      const last = keys.at(-1);
      if (last === undefined) return;
      await job.store.batch(
        keys.map((key) => ({ type: 'del', key })),
        { sync: false },
      );
      // The smallest key after `last`.
      from = Uint8Array.of(...last, 0);
      await this.#executor.nextTurn();
    }
  }
}
