/**
 * Throttles the parts of queries that run on the main thread, such as evaluating whole traces, so that they do not delay
 * exports and lookups (rule F4 in docs/protocol.md). An export needs many event loop iterations, so short time slices
 * alone are not enough. Time on workers is not charged.
 *
 * Under light load, queries are not throttled. Above it, they share a token bucket whose refill rate falls linearly as
 * the measured load rises, to about a twelfth of real time. While the bucket has credit, as it does for an occasional
 * query, queries get about half of the time even on a saturated node.
 *
 * One tenant's scans must not starve the others. While the shared bucket is empty, a tenant whose own queries have
 * used less than the minimum share draws on a reserve bucket. There is only one reserve, so the CPU share of queries at
 * most doubles, however many tenants there are. Alert rules count as one more tenant.
 */
import { limits } from '../../common/limits.ts';
import { formatTenantHeader, maxTenants } from '../../common/tenants.ts';
import { type Executor, runQuantum } from '../../platform/executor.ts';
import type { Platform } from '../../platform/platform.ts';
import { sleep } from '../../platform/timers.ts';
import type { Visibility } from '../visibility.ts';
import { LoadEstimator, maxLightLoad } from './load-estimator.ts';

export type QueryThrottleOptions = Pick<Platform, 'clock' | 'executor' | 'eventLoopMeter'>;

/** How long a query runs between checks of the load. */
const quantumMs = 1;
/** The fraction of time that queries get under heavy load. */
const minQueryShare = 0.08;
/** The lowest load that counts as heavy. Even saturating ingest leaves the event loop waiting for disks and peers. */
const minHeavyLoad = 0.5;
/** The fraction of time that queries get under heavy load while they have credit. */
const burstQueryShare = 0.5;
/**
 * Maximum delay after a quantum. Quanta are measured in elapsed time, and on an overloaded machine a 1 ms quantum can
 * take 50 ms. Without this cap, queries would be charged for other processes and never finish.
 */
const maxDelayMs = 100;

/** A token bucket of CPU time. It refills at `share` times real time. */
class TimeBucket {
  /** The balance at the last charge. Queries must wait while it is negative. */
  #creditMs: number = limits.searchBurstMs;
  #lastRefillMs = 0;

  getCreditMs(nowMs: number, share: number): number {
    return Math.min(limits.searchBurstMs, this.#creditMs + (nowMs - this.#lastRefillMs) * share);
  }

  /** Returns the time until the bucket is out of debt. */
  charge(runTimeMs: number, nowMs: number, share: number): number {
    this.#creditMs = Math.max(this.getCreditMs(nowMs, share) - runTimeMs, -maxDelayMs * share);
    this.#lastRefillMs = nowMs;
    return Math.max(0, -this.#creditMs / share);
  }
}

/** The state of one query. A quantum extends across jobs, so a query that consists of short jobs is throttled too. */
interface QueryAccount {
  readonly tenantBucket: TimeBucket | null;
  unchargedMs: number;
  resumeAtMs: number;
}

const createAccount = (tenantBucket: TimeBucket | null): QueryAccount => ({
  tenantBucket,
  unchargedMs: 0,
  resumeAtMs: -Infinity,
});

export class QueryThrottle {
  /** Runs jobs without delays, but does not count them as load. For queries that are always cheap. */
  readonly exempt: Pick<Executor, 'run'> = { run: (job) => this.#runExempt(job) };
  /** May use the reserve, so that searches and change detection cannot starve alert rules. */
  readonly alertRules: Pick<Executor, 'run'> = { run: (job) => this.#run(job, this.#alertAccount) };
  readonly #options: QueryThrottleOptions;
  readonly #estimator: LoadEstimator | null;
  readonly #sharedBucket = new TimeBucket();
  readonly #reserveBucket = new TimeBucket();
  /** Keyed by the set of tenants that a request selected. */
  readonly #tenantBuckets = new Map<string, TimeBucket>();
  readonly #nodeAccount = createAccount(null);
  readonly #alertAccount = createAccount(new TimeBucket());

  constructor(options: QueryThrottleOptions) {
    const { clock, eventLoopMeter } = options;
    this.#options = options;
    this.#estimator = eventLoopMeter === undefined ? null : new LoadEstimator(clock, eventLoopMeter);
  }

  /** Runs a query job to completion, with delays according to the load. */
  run<Result>(job: Iterator<void, Result, void>): Promise<Result> {
    return this.#run(job, this.#nodeAccount);
  }

  /** Returns an executor for one query. It also charges the client's tenants, and may use the reserve. */
  forClient(visibility: Visibility): Pick<Executor, 'run'> {
    const account = createAccount(this.#getTenantBucket(visibility));
    return { run: (job) => this.#run(job, account) };
  }

  #getTenantBucket({ hasSelectedTenants, tenants }: Visibility): TimeBucket | null {
    if (!hasSelectedTenants || tenants === null) return null;
    const key = formatTenantHeader(tenants);
    const bucket = this.#tenantBuckets.get(key) ?? new TimeBucket();
    // Clients choose their selections, so the map must be bounded. Losing a bucket affects only who gets the reserve.
    if (this.#tenantBuckets.size > maxTenants) this.#tenantBuckets.clear();
    this.#tenantBuckets.set(key, bucket);
    return bucket;
  }

  async #run<Result>(job: Iterator<void, Result, void>, account: QueryAccount): Promise<Result> {
    const { clock, executor, eventLoopMeter } = this.#options;
    for (;;) {
      // The delay precedes the next quantum, so that a query that has finished does not wait.
      const delayMs = account.resumeAtMs - clock.monotonicMs();
      if (delayMs > 0) await sleep(clock, delayMs);
      if (this.#estimator?.probe) await this.#estimator.probe;
      const { step, runTimeMs } = await executor.run(runQuantum(job, clock, quantumMs), { sliceMs: quantumMs });
      eventLoopMeter?.exclude(runTimeMs);
      account.unchargedMs += runTimeMs;
      if (account.unchargedMs >= quantumMs) this.#settle(account);
      if (step.done === true) return step.value;
    }
  }

  async #runExempt<Result>(job: Iterator<void, Result, void>): Promise<Result> {
    const { clock, executor, eventLoopMeter } = this.#options;
    for (;;) {
      const { step, runTimeMs } = await executor.run(runQuantum(job, clock, quantumMs));
      eventLoopMeter?.exclude(runTimeMs);
      if (step.done === true) return step.value;
    }
  }

  /** Charges a query for its last quantum, and sets the time of its next one. */
  #settle(account: QueryAccount): void {
    const { unchargedMs, tenantBucket } = account;
    account.unchargedMs = 0;
    const nowMs = this.#options.clock.monotonicMs();
    const load = this.#estimator?.estimate(nowMs) ?? 0;
    if (load <= maxLightLoad) return;
    const contention = Math.min(1, (load - maxLightLoad) / (minHeavyLoad - maxLightLoad));
    const share = 1 - contention * (1 - minQueryShare);
    const delayMs = this.#charge(unchargedMs, tenantBucket, nowMs, share);
    account.resumeAtMs = nowMs + Math.max(delayMs, share < burstQueryShare ? quantumMs : 0);
  }

  /** Returns the time until the query is out of debt. */
  #charge(runTimeMs: number, tenantBucket: TimeBucket | null, nowMs: number, share: number): number {
    const isSharedEmpty = this.#sharedBucket.getCreditMs(nowMs, share) < runTimeMs;
    const sharedDelayMs = this.#sharedBucket.charge(runTimeMs, nowMs, share);
    if (tenantBucket === null) return sharedDelayMs;
    const isTenantInDebt = tenantBucket.charge(runTimeMs, nowMs, minQueryShare) > 0;
    if (!isSharedEmpty || isTenantInDebt) return sharedDelayMs;
    return Math.min(sharedDelayMs, this.#reserveBucket.charge(runTimeMs, nowMs, minQueryShare));
  }
}
