/**
 * Adaptive batching. Senders that were acknowledged together usually send again right away, so this class estimates how
 * long to wait for them in order to share one block or one log write. Each block and write has a fixed CPU cost on all
 * nodes. A lone sender never waits, and no batch waits for senders that have recently been too slow.
 */
import { limits } from '../common/limits.ts';
import type { Clock } from './clock.ts';

/**
 * The number of recent rounds to consider. A round lasts from an acknowledgement until all its senders have sent again.
 * Unrelated senders can complete one round quickly by chance, but rarely this many in a row.
 */
const historyLength = 4;

export class BatchDelayEstimator {
  readonly #clock: Clock;
  /** The number of acknowledged senders that have not sent again yet. */
  #outstandingCount = 0;
  #acknowledgedAtMs = 0;
  /** For each recent round, the time until all senders had sent again. */
  readonly #roundTripsMs: number[] = Array.from({ length: historyLength }, () => 0);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records that `count` senders have just been acknowledged. */
  recordAcknowledged(count: number): void {
    if (this.#outstandingCount > 0) this.#recordRoundTrip();
    this.#outstandingCount = count;
    this.#acknowledgedAtMs = this.#clock.monotonicMs();
  }

  /** Records that one sender has sent again. */
  recordArrival(): void {
    this.#outstandingCount -= 1;
    if (this.#outstandingCount === 0) this.#recordRoundTrip();
  }

  #recordRoundTrip(): void {
    this.#roundTripsMs.shift();
    this.#roundTripsMs.push(this.#elapsedMs);
  }

  get #elapsedMs(): number {
    return this.#clock.monotonicMs() - this.#acknowledgedAtMs;
  }

  /**
   * How long a batch waits for the senders to send again: twice their longest recent round trip, or 0 if they have been
   * too slow.
   */
  get timeoutMs(): number {
    const longestMs = Math.max(...this.#roundTripsMs);
    if (longestMs > limits.batchWaitMsMax) return 0;
    return Math.min(Math.max(2 * longestMs, limits.batchWaitMsMin), limits.batchWaitMsMax);
  }

  /** The remaining time to wait for the outstanding senders, or 0 to proceed immediately. */
  get remainingWaitMs(): number {
    return this.#outstandingCount > 0 ? Math.max(0, this.timeoutMs - this.#elapsedMs) : 0;
  }
}
