/**
 * A token bucket that limits retries to a fraction of all requests. Without it, a gateway would double the load on a
 * cluster exactly when that cluster is overloaded.
 */
import { limits } from '../common/limits.ts';

export class RetryBudget {
  #tokens: number = limits.retryBurstMax;

  /** Total number of retries granted. */
  retryCount = 0;

  /** Each request earns a fraction of a token. */
  recordRequest(): void {
    this.#tokens = Math.min(limits.retryBurstMax, this.#tokens + limits.retryBudgetPercent / 100);
  }

  /** Consumes a token for one retry. Returns false if none is available. */
  tryAcquire(): boolean {
    if (this.#tokens < 1) return false;
    this.#tokens -= 1;
    this.retryCount += 1;
    return true;
  }
}
