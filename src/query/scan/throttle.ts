/**
 * Throttles queries so that they do not delay exports and lookups (rule F4 in docs/protocol.md). An export needs many
 * event loop iterations, so short time slices alone are not enough.
 *
 * Under heavy load, all queries share a token bucket that refills at about a twelfth of real time. While the bucket has
 * credit, as it does for an occasional query, queries get half of the CPU time. Under light load (a few exports per
 * second), queries get a third regardless of the bucket. On an idle node, they are not throttled.
 *
 * One tenant's scans must not starve the others. While the shared bucket is empty, a tenant whose own queries have
 * used less than the bucket's refill rate draws on a reserve bucket. There is only one reserve, so the CPU share of
 * queries at most doubles, however many tenants there are.
 */
import { limits } from '../../common/limits.ts';
import { formatTenantHeader, maxTenants } from '../../common/tenants.ts';
import type { Clock } from '../../platform/clock.ts';
import { type Executor, runQuantum } from '../../platform/executor.ts';
import type { Visibility } from '../visibility.ts';

export interface QueryThrottleOptions {
  readonly clock: Clock;
  readonly executor: Executor;
  /** Returns a counter of the node's work other than queries. */
  readonly countOtherWork: () => number;
}

/** How long a query runs between checks of the load. */
const quantumMs = 1;
/** The fraction of time that queries get on a busy node. */
const heavyLoadQueryShare = 0.08;
/**
 * Maximum delay after a quantum. Quanta are measured in elapsed time, and on an overloaded machine a 1 ms quantum can
 * take 50 ms. Without this cap, queries would be charged for other processes and never finish.
 */
const maxDelayMs = 100;
/** The delay after each quantum under light load. */
const lightLoadDelayMs = 2;
/** The node is considered idle after this long without other work. */
const idleAfterMs = 250;
/** The interval over which other work is counted. */
const loadIntervalMs = 500;
/**
 * The highest load that counts as light, in units of other work per interval. It is equivalent to 20 exports or lookups
 * per second.
 */
const maxLightLoad = 10;

/** A token bucket of CPU time. */
class TimeBucket {
  /** The balance at the last charge. Queries must wait while it is negative. */
  creditMs: number = limits.searchBurstMs;
  #lastRefillMs = 0;

  getCreditMs(nowMs: number): number {
    return Math.min(limits.searchBurstMs, this.creditMs + (nowMs - this.#lastRefillMs) * heavyLoadQueryShare);
  }

  charge(runTimeMs: number, nowMs: number): void {
    this.creditMs = Math.max(this.getCreditMs(nowMs) - runTimeMs, -maxDelayMs * heavyLoadQueryShare);
    this.#lastRefillMs = nowMs;
  }

  cancelDebt(): void {
    this.creditMs = Math.max(0, this.creditMs);
  }
}

export class QueryThrottle {
  readonly #options: QueryThrottleOptions;
  readonly #sharedBucket = new TimeBucket();
  readonly #reserveBucket = new TimeBucket();
  /** Keyed by the set of tenants that a request selected. */
  readonly #tenantBuckets = new Map<string, TimeBucket>();
  #lastActivity = { workCount: 0, atMs: -Infinity };
  /** The work counter and time at the start of the current interval, and the amount of work in the previous one. */
  #interval = { workCount: 0, atMs: -Infinity, previousWorkCount: 0 };

  constructor(options: QueryThrottleOptions) {
    this.#options = options;
  }

  /** Runs a query job to completion, with delays according to the load. */
  run<Result>(job: Iterator<void, Result, void>): Promise<Result> {
    return this.#run(job, null);
  }

  /** Returns an executor that also charges the client's tenants, and may use the reserve. */
  forClient({ hasSelectedTenants, tenants }: Visibility): Pick<Executor, 'run'> {
    if (!hasSelectedTenants || tenants === null) return this;
    const key = formatTenantHeader(tenants);
    const bucket = this.#tenantBuckets.get(key) ?? new TimeBucket();
    // Clients choose their selections, so the map must be bounded. Losing a bucket affects only who gets the reserve.
    if (this.#tenantBuckets.size > maxTenants) this.#tenantBuckets.clear();
    this.#tenantBuckets.set(key, bucket);
    return { run: (job) => this.#run(job, bucket) };
  }

  async #run<Result>(job: Iterator<void, Result, void>, tenantBucket: TimeBucket | null): Promise<Result> {
    const { clock, executor } = this.#options;
    for (;;) {
      const { step, runTimeMs } = await executor.run(runQuantum(job, clock, quantumMs), { sliceMs: quantumMs });
      const creditMs = this.#chargeTime(runTimeMs, tenantBucket);
      if (step.done === true) return step.value;
      const load = this.#load;
      // Leave half of the time to other work even while there is credit.
      if (load === 'heavy') await this.#sleep(Math.max(quantumMs, -creditMs / heavyLoadQueryShare));
      else {
        // The time was not needed for other work, so cancel any debt.
        for (const bucket of [this.#sharedBucket, this.#reserveBucket, tenantBucket]) bucket?.cancelDebt();
        if (load === 'light') await this.#sleep(lightLoadDelayMs);
      }
    }
  }

  /** Returns the credit that the query has left. */
  #chargeTime(runTimeMs: number, tenantBucket: TimeBucket | null): number {
    const nowMs = this.#options.clock.monotonicMs();
    const isSharedEmpty = this.#sharedBucket.getCreditMs(nowMs) < runTimeMs;
    this.#sharedBucket.charge(runTimeMs, nowMs);
    if (tenantBucket === null) return this.#sharedBucket.creditMs;
    tenantBucket.charge(runTimeMs, nowMs);
    if (!isSharedEmpty || tenantBucket.creditMs < 0) return this.#sharedBucket.creditMs;
    this.#reserveBucket.charge(runTimeMs, nowMs);
    return Math.max(this.#sharedBucket.creditMs, this.#reserveBucket.creditMs);
  }

  get #load(): 'none' | 'light' | 'heavy' {
    const nowMs = this.#options.clock.monotonicMs();
    const workCount = this.#options.countOtherWork();
    if (workCount !== this.#lastActivity.workCount) this.#lastActivity = { workCount, atMs: nowMs };
    const elapsedMs = nowMs - this.#interval.atMs;
    if (elapsedMs >= loadIntervalMs)
      this.#interval = {
        workCount,
        atMs: nowMs,
        previousWorkCount: ((workCount - this.#interval.workCount) * loadIntervalMs) / elapsedMs,
      };
    if (nowMs - this.#lastActivity.atMs >= idleAfterMs) return 'none';
    return Math.max(workCount - this.#interval.workCount, this.#interval.previousWorkCount) > maxLightLoad
      ? 'heavy'
      : 'light';
  }

  #sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => this.#options.clock.after(delayMs, resolve));
  }
}
