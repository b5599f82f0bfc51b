/** Decides which failures of a bucket request are retried, and for how long. */
import { Backoff } from '../platform/backoff.ts';
import type { Clock } from '../platform/clock.ts';
import { realClock } from '../platform/real/clock.ts';
import type { ObjectStoreError } from './object-store.ts';

/** Every transient failure gets this many attempts, which take about four seconds. */
const quickAttempts = 4;
const initialBackoffMs = 200;
const maxBackoffMs = 10_000;
/** Amazon S3 sends `RequestTimeout` with status 400, and the other two with 409. */
const transientCodes = new Set(['RequestTimeout', 'ConditionalRequestConflict', 'OperationAborted']);

export interface RetryOptions {
  /**
   * Keeps retrying a request for this long after its first failure. A failure that a wrong endpoint or wrong
   * credentials could cause qualifies only after the store has served a request.
   */
  readonly retryForMs?: number;
  /** Called once for each request whose failure outlasts the first few seconds, before it is retried further. */
  readonly onRetry?: (error: ObjectStoreError) => void;
  readonly clock?: Clock;
}

export const isTransientResponse = (method: string, status: number, code: string): boolean =>
  (status >= 500 && status !== 501) ||
  status === 408 ||
  status === 429 ||
  (status === 409 && method === 'PUT') ||
  transientCodes.has(code);

/** The retries of one request. */
export class RetrySchedule {
  readonly #options: RetryOptions;
  readonly #clock: Clock;
  readonly #signal: AbortSignal | undefined;
  readonly #backoff = new Backoff(initialBackoffMs, maxBackoffMs, 4);
  #failures = 0;
  #deadlineMs: number | undefined;

  constructor(options: RetryOptions, signal: AbortSignal | undefined) {
    this.#options = options;
    this.#clock = options.clock ?? realClock;
    this.#signal = signal;
  }

  /**
   * Waits until the next attempt is due. Returns false if there is none. `isOutage` is false if the failure may be a
   * mistake in the configuration, which gets only the quick attempts.
   */
  async waitForRetry(error: ObjectStoreError, isOutage: boolean): Promise<boolean> {
    const { retryForMs = 0, onRetry } = this.#options;
    const nowMs = this.#clock.monotonicMs();
    this.#deadlineMs ??= nowMs + retryForMs;
    this.#failures += 1;
    if (this.#isAborted()) return false;
    if (this.#failures >= quickAttempts && (!isOutage || nowMs >= this.#deadlineMs)) return false;
    if (this.#failures === quickAttempts) onRetry?.(error);
    await this.#sleep(this.#backoff.nextDelayMs());
    return !this.#isAborted();
  }

  #isAborted(): boolean {
    return this.#signal?.aborted === true;
  }

  async #sleep(delayMs: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const wake = (): void => resolve();
    const cancelTimer = this.#clock.after(delayMs, wake);
    this.#signal?.addEventListener('abort', wake);
    await promise;
    cancelTimer();
    this.#signal?.removeEventListener('abort', wake);
  }
}
