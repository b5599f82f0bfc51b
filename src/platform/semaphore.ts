/**
 * A counting semaphore with a FIFO queue. A released permit passes directly to the first waiter, so a new caller cannot
 * overtake the queue. Deadlines are in monotonic time.
 */
import { QuorateError } from '../common/errors.ts';
import type { Clock } from './clock.ts';

export interface SemaphoreOptions {
  readonly clock: Clock;
  readonly permits: number;
  /** The message of the `unavailable` error that a caller gets when its deadline expires. */
  readonly timeoutMessage?: string;
}

/** Runs `task` under a concurrency limit, and settles as `task` does. */
export type Limiter = <Result>(task: () => Promise<Result>) => Promise<Result>;

export const unlimited: Limiter = (task) => task();

/** Returns a limiter that runs one task at a time, in the order of the calls. */
export function createMutex(): Limiter {
  let lastTask: Promise<unknown> = Promise.resolve();
  return (task) => {
    const result = lastTask.then(task);
    lastTask = result.catch(() => undefined);
    return result;
  };
}

export class Semaphore {
  readonly #clock: Clock;
  readonly #timeoutMessage: string;
  readonly #waiters = new Set<() => void>();
  #availablePermits: number;

  constructor({ clock, permits, timeoutMessage = 'timed out waiting in a queue' }: SemaphoreOptions) {
    this.#clock = clock;
    this.#timeoutMessage = timeoutMessage;
    this.#availablePermits = permits;
  }

  /** Resolves with an idempotent function that releases the permit. Rejects if it is still queued at `deadlineMs`. */
  async acquire(deadlineMs: number): Promise<() => void> {
    if (this.#availablePermits > 0) this.#availablePermits -= 1;
    else await this.#waitUntil(deadlineMs);
    let isReleased = false;
    return () => {
      if (isReleased) return;
      isReleased = true;
      this.#release();
    };
  }

  /**
   * Returns a limiter that holds a permit while each task runs. A task that gets its permit at or after `deadlineMs` is
   * rejected without being started, so that live work does not queue behind abandoned work after a stall. Unlike
   * `acquire`, it sets no timer, which makes it cheap enough for individual disk reads.
   */
  createLimiter(deadlineMs = Infinity): Limiter {
    return async (task) => {
      if (this.#availablePermits > 0) this.#availablePermits -= 1;
      else await new Promise<void>((resolve) => this.#waiters.add(resolve));
      try {
        if (this.#clock.monotonicMs() >= deadlineMs) throw new QuorateError('unavailable', this.#timeoutMessage);
        return await task();
      } finally {
        this.#release();
      }
    };
  }

  #waitUntil(deadlineMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const grant = (): void => {
        cancelTimer();
        resolve();
      };
      const cancelTimer = this.#clock.after(Math.max(0, deadlineMs - this.#clock.monotonicMs()), () => {
        this.#waiters.delete(grant);
        reject(new QuorateError('unavailable', this.#timeoutMessage));
      });
      this.#waiters.add(grant);
    });
  }

  #release(): void {
    const [grant] = this.#waiters;
    if (grant === undefined) {
      this.#availablePermits += 1;
      return;
    }
    this.#waiters.delete(grant);
    grant();
  }
}
