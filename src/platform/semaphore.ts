/**
 * A counting semaphore that is fair between tenants. A released permit passes directly to a waiter, so a new caller
 * cannot overtake the queue. It goes to the tenant that holds the fewest permits, so a tenant that holds half of them
 * gets no more while another one is waiting. Permits are never revoked. Within a tenant, the queue is FIFO. Deadlines
 * are in monotonic time.
 */
import { createBugError, QuorateError } from '../common/errors.ts';
import { defaultTenant, formatTenantHeader } from '../common/tenants.ts';
import type { Clock } from './clock.ts';

export interface SemaphoreOptions {
  readonly clock: Pick<Clock, 'after' | 'monotonicMs'>;
  readonly permits: number;
  /** Additional permits for tenants that hold none, so that they need not wait for the long tasks of another tenant. */
  readonly reservedPermits?: number;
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

/** The tenants that a permit counts against. Null and undefined mean the default tenant. */
export type PermitOwner = ReadonlySet<string> | null | undefined;

const defaultOwner: ReadonlySet<string> = new Set([defaultTenant]);

interface WaiterQueue {
  readonly tenants: ReadonlySet<string>;
  readonly waiters: Set<(tenants: ReadonlySet<string>) => void>;
}

export class Semaphore {
  readonly #clock: SemaphoreOptions['clock'];
  readonly #timeoutMessage: string;
  readonly #permits: number;
  readonly #reservedPermits: number;
  /** The tenants of each permit that is in use. */
  readonly #holders: ReadonlySet<string>[] = [];
  /** One non-empty queue per set of tenants. The one that was served least recently comes first. */
  readonly #queues = new Map<string, WaiterQueue>();

  constructor({
    clock,
    permits,
    reservedPermits = 0,
    timeoutMessage = 'timed out waiting in a queue',
  }: SemaphoreOptions) {
    this.#clock = clock;
    this.#timeoutMessage = timeoutMessage;
    this.#permits = permits;
    this.#reservedPermits = reservedPermits;
  }

  /** Resolves with an idempotent function that releases the permit. Rejects if it is still queued at `deadlineMs`. */
  async acquire(deadlineMs: number, owner?: PermitOwner): Promise<() => void> {
    const tenants = owner ?? defaultOwner;
    const holder = this.#tryAcquire(tenants) ?? (await this.#waitUntil(deadlineMs, tenants));
    let isReleased = false;
    return () => {
      if (isReleased) return;
      isReleased = true;
      this.#release(holder);
    };
  }

  /**
   * Returns a limiter that holds a permit while each task runs. A task that gets its permit at or after `deadlineMs` is
   * rejected without being started, so that live work does not queue behind abandoned work after a stall. Unlike
   * `acquire`, it sets no timer, which makes it cheap enough for individual disk reads.
   */
  createLimiter(deadlineMs = Infinity, owner?: PermitOwner): Limiter {
    const tenants = owner ?? defaultOwner;
    return async (task) => {
      const holder =
        this.#tryAcquire(tenants) ??
        (await new Promise<ReadonlySet<string>>((resolve) => void this.#enqueue(tenants, resolve)));
      try {
        if (this.#clock.monotonicMs() >= deadlineMs) throw new QuorateError('unavailable', this.#timeoutMessage);
        return await task();
      } finally {
        this.#release(holder);
      }
    };
  }

  /** Returns the entry in `#holders`, or null if no permit is available. */
  #tryAcquire(tenants: ReadonlySet<string>): ReadonlySet<string> | null {
    if (!this.#canAcquire(tenants)) return null;
    this.#holders.push(tenants);
    return tenants;
  }

  #canAcquire(tenants: ReadonlySet<string>): boolean {
    const holders = this.#holders;
    if (holders.length < this.#permits) return true;
    return (
      holders.length < this.#permits + this.#reservedPermits &&
      holders.every((holder) => tenants.isDisjointFrom(holder))
    );
  }

  #waitUntil(deadlineMs: number, tenants: ReadonlySet<string>): Promise<ReadonlySet<string>> {
    return new Promise((resolve, reject) => {
      const cancelTimer = this.#clock.after(Math.max(0, deadlineMs - this.#clock.monotonicMs()), () => {
        leaveQueue();
        reject(new QuorateError('unavailable', this.#timeoutMessage));
      });
      const leaveQueue = this.#enqueue(tenants, (holder) => {
        cancelTimer();
        resolve(holder);
      });
    });
  }

  /** Returns a function that removes the waiter, which must still be queued. */
  #enqueue(tenants: ReadonlySet<string>, grant: (holder: ReadonlySet<string>) => void): () => void {
    const key = formatTenantHeader(tenants);
    const queue = this.#queues.getOrInsertComputed(key, () => ({ tenants, waiters: new Set() }));
    queue.waiters.add(grant);
    return () => {
      queue.waiters.delete(grant);
      if (queue.waiters.size === 0) this.#queues.delete(key);
    };
  }

  #release(holder: ReadonlySet<string>): void {
    this.#holders.splice(this.#holders.indexOf(holder), 1);
    // Several waiters may proceed: a permit shared by several tenants kept each of them from using a reserved permit.
    while (this.#holders.length < this.#permits + this.#reservedPermits) {
      const next = this.#selectQueue(holder);
      if (next === null || !this.#canAcquire(next[1].tenants)) return;
      this.#grantNext(...next);
    }
  }

  #grantNext(key: string, queue: WaiterQueue): void {
    const [grant] = queue.waiters;
    if (grant === undefined) throw createBugError('a semaphore has an empty queue');
    queue.waiters.delete(grant);
    this.#queues.delete(key);
    if (queue.waiters.size > 0) this.#queues.set(key, queue);
    this.#holders.push(queue.tenants);
    grant(queue.tenants);
  }

  /**
   * Returns the queue whose tenants hold the fewest permits. The permit that was just released still counts as half a
   * permit, so that tenants take turns even if the semaphore has a single permit.
   */
  #selectQueue(released: ReadonlySet<string>): [string, WaiterQueue] | null {
    let selected: [string, WaiterQueue] | null = null;
    let minLoad = Infinity;
    for (const entry of this.#queues) {
      if (this.#queues.size === 1) return entry;
      const [, { tenants }] = entry;
      let load = tenants.isDisjointFrom(released) ? 0 : 0.5;
      for (const holder of this.#holders) if (!tenants.isDisjointFrom(holder)) load += 1;
      if (load === 0) return entry;
      if (load < minLoad) [selected, minLoad] = [entry, load];
    }
    return selected;
  }
}
