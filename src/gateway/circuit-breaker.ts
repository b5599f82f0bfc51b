/**
 * Detects a member that keeps failing requests although its probes succeed. After several consecutive failures the
 * breaker opens, and allows only single trial requests, with exponential backoff. Any success closes it.
 */
import { limits } from '../common/limits.ts';
import { Backoff } from '../platform/backoff.ts';
import type { Clock } from '../platform/clock.ts';

export class CircuitBreaker {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #onOpen: () => void;
  readonly #backoff = new Backoff(limits.memberProbeMs, limits.memberBackoffMsMax);
  #failureCount = 0;
  #nextTrialAtMs = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>, onOpen: () => void) {
    this.#clock = clock;
    this.#onOpen = onOpen;
  }

  get isOpen(): boolean {
    return this.#failureCount >= limits.memberFailuresMax;
  }

  get allowsRequest(): boolean {
    return !this.isOpen || this.#clock.monotonicMs() >= this.#nextTrialAtMs;
  }

  /** Call it when a request starts, so that a trial that hangs is not followed by others. */
  recordRequest(): void {
    if (this.isOpen && this.allowsRequest) this.#scheduleTrial();
  }

  recordFailure(): void {
    this.#failureCount += 1;
    if (this.#failureCount !== limits.memberFailuresMax) return;
    this.#scheduleTrial();
    this.#onOpen();
  }

  close(): void {
    this.#failureCount = 0;
    this.#backoff.reset();
  }

  #scheduleTrial(): void {
    this.#nextTrialAtMs = this.#clock.monotonicMs() + this.#backoff.nextDelayMs();
  }
}
