/**
 * The lifecycle of a node's recurring background work. The owner decides whether there is work, and the job ensures:
 *
 * - At most one run is in progress, and none starts after `stop`.
 * - Every failure is counted, and a job that keeps failing keeps logging warnings.
 * - A run that ends after `stop` is neither a success nor a failure, because stopping interrupts it.
 *
 * A job sets no timers, so a retry happens at the owner's first poll after the delay.
 */
import { toError } from '../common/errors.ts';
import type { Logger } from '../common/logger.ts';
import type { Backoff } from './backoff.ts';
import type { Clock } from './clock.ts';

export interface BackgroundJobOptions {
  /** A label value of the job metrics, and therefore a compatibility contract. */
  readonly name: string;
  readonly clock: Pick<Clock, 'monotonicMs' | 'nowMs'>;
  readonly logger: Logger;
  readonly failureMessage: string;
  /** The minimum time between two turns. It grows with each failure, and a success resets it. */
  readonly backoff?: Backoff;
  /** The minimum time between a failure and the next turn. */
  readonly cooldownMs?: number;
  /** Whether a retry cannot fix the error. `onError` must then report it, because the job logs no warning. */
  readonly isPermanent?: (error: Error) => boolean;
  readonly onError?: (error: Error) => void;
  /** Called after each run. It may start the next one. */
  readonly onIdle?: () => void;
  /** Interrupts the run in progress. */
  readonly onStop?: () => void;
}

export interface JobStatus {
  readonly name: string;
  readonly failureCount: number;
  /** The wall-clock time at which a run, or a round of a long run, last succeeded. Null if none has. */
  readonly lastSuccessMs: number | null;
}

const warningIntervalMs = 60_000;

export class BackgroundJob {
  readonly #options: BackgroundJobOptions;
  #activeRun: Promise<void> | null = null;
  #lastTurnMs = -Infinity;
  #cooldownEndMs = -Infinity;
  #lastWarningMs = -Infinity;
  #lastSuccessMs: number | null = null;
  #failureCount = 0;
  #isStopped = false;

  constructor(options: BackgroundJobOptions) {
    this.#options = options;
  }

  get status(): JobStatus {
    return { name: this.#options.name, failureCount: this.#failureCount, lastSuccessMs: this.#lastSuccessMs };
  }

  get isRunning(): boolean {
    return this.#activeRun !== null;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  get isCoolingDown(): boolean {
    return this.#options.clock.monotonicMs() < this.#cooldownEndMs;
  }

  /** Starts `work` if no run is in progress and a turn is due. */
  poll(work: () => Promise<void>): void {
    if (!this.isRunning && this.takeTurn()) void this.run(work);
  }

  /** Returns true, and restarts the backoff delay, if that delay and the cooldown have elapsed. */
  takeTurn(): boolean {
    const { clock, backoff } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#isStopped || this.isCoolingDown || nowMs - this.#lastTurnMs < (backoff?.delayMs ?? 0)) return false;
    this.#lastTurnMs = nowMs;
    return true;
  }

  /** Starts `work` regardless of any delay, or joins the run in progress. Resolves even if the run fails. */
  run(work: () => Promise<void>): Promise<void> {
    if (this.#isStopped) return this.idle();
    this.#activeRun ??= work()
      .then(
        () => this.recordSuccess(),
        (error: unknown) => this.#handleFailure(toError(error)),
      )
      .finally(() => {
        this.#activeRun = null;
        this.#options.onIdle?.();
      });
    return this.#activeRun;
  }

  /** A run that can take hours calls this after each round. */
  recordSuccess(): void {
    if (this.#isStopped) return;
    this.#lastSuccessMs = this.#options.clock.nowMs();
    this.#options.backoff?.reset();
  }

  /** Counts and logs the failure of one item, for a run that continues with the others. */
  reportFailure(error: Error, fields: object = {}): void {
    const { name, clock, logger, failureMessage, isPermanent } = this.#options;
    this.#failureCount += 1;
    const nowMs = clock.monotonicMs();
    if (isPermanent?.(error) === true || nowMs - this.#lastWarningMs < warningIntervalMs) return;
    this.#lastWarningMs = nowMs;
    logger.warn({ job: name, ...fields, error: error.message, failures: this.#failureCount }, failureMessage);
  }

  #handleFailure(error: Error): void {
    if (this.#isStopped) return;
    const { clock, backoff, cooldownMs = 0, onError } = this.#options;
    backoff?.nextDelayMs();
    this.#cooldownEndMs = clock.monotonicMs() + cooldownMs;
    this.reportFailure(error);
    onError?.(error);
  }

  stop(): void {
    this.#isStopped = true;
    this.#options.onStop?.();
  }

  /** Resolves once the run in progress, if any, has ended. */
  async idle(): Promise<void> {
    await this.#activeRun;
  }
}
