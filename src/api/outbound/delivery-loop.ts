/**
 * Repeats a delivery to one receiver, with exponential backoff after failures. Each receiver has its own loop, so one
 * that hangs does not delay the others.
 */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { minuteMs } from '../../common/units.ts';
import type { Clock } from '../../platform/clock.ts';
import { Sleeper } from '../../platform/timers.ts';
import { type OutboundClient, OutboundError } from './outbound-client.ts';
import type { WebhookTarget } from './webhook-target.ts';

export interface DeliveryLoopOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly client: Pick<OutboundClient, 'send'>;
  /** Names the receiver, such as `--alert-webhook`. Never the URL, which may hold a secret. */
  readonly target: string;
  /** The log message for a new failure. */
  readonly failureMessage: string;
  /** While this returns false, the loop sends nothing and reports no failure. */
  readonly isActive: () => boolean;
  /** Receives the current failure, or null, after each poll and when the loop closes. */
  readonly report?: (failure: string | null) => void;
}

/**
 * Posts JSON. Resolves with null if the receiver accepts it, and with the error if the receiver rejects this particular
 * body. Rejects after any other failure.
 */
export type Post = (target: WebhookTarget, body: string) => Promise<OutboundError | null>;

/** Sends whatever is pending, and rejects to back off. Resolves with a failure that needs no backoff, or with null. */
type Attempt = (post: Post) => Promise<string | null>;

const pollIntervalMs = 250;
const maxBackoffMs = 30_000;
/** Alertmanager must get each alert again within its lifetime of an hour. */
const maxRetryAfterMs = 30 * minuteMs;
/** The upper end of the range that Standard Webhooks recommends. */
const timeoutMs = 30_000;
const rejectionStatuses: ReadonlySet<number | null> = new Set([400, 413, 422]);

/** How often a webhook must reject an event before the rejection counts as permanent. */
export const permanentRejectionCount = 5;

export class DeliveryLoop {
  readonly #options: DeliveryLoopOptions;
  readonly #shutdownController = new AbortController();
  readonly #sleeper: Sleeper;
  #failure: string | null = null;
  /** Any accepted request resets it. */
  #backoffMs = pollIntervalMs;

  constructor(options: DeliveryLoopOptions, attempt: Attempt) {
    this.#options = options;
    this.#sleeper = new Sleeper(options.clock);
    void this.#run(attempt);
  }

  get isFailing(): boolean {
    return this.#failure !== null;
  }

  /** Aborts the request in flight. */
  close(): void {
    this.#shutdownController.abort();
    this.#sleeper.wake();
    this.#setFailure(null);
  }

  async #run(attempt: Attempt): Promise<void> {
    const { clock, isActive } = this.#options;
    const { signal } = this.#shutdownController;
    let retryAtMs = -Infinity;
    while (!signal.aborted) {
      let failure = this.#failure;
      if (isActive() && clock.monotonicMs() >= retryAtMs)
        try {
          failure = await attempt((target, body) => this.#post(target, body));
        } catch (error) {
          failure = toError(error).message;
          this.#backoffMs = Math.min(maxBackoffMs, 2 * this.#backoffMs);
          const retryAfterMs = error instanceof OutboundError ? Math.min(maxRetryAfterMs, error.retryAfterMs) : 0;
          retryAtMs = clock.monotonicMs() + Math.max(this.#backoffMs, retryAfterMs);
        }
      if (signal.aborted) return;
      this.#setFailure(isActive() ? failure : null);
      await this.#sleeper.sleep(pollIntervalMs);
    }
  }

  async #post({ url, headers }: WebhookTarget, body: string): Promise<OutboundError | null> {
    const { client, isActive } = this.#options;
    const { signal } = this.#shutdownController;
    if (signal.aborted || !isActive()) throw new Error('the delivery was interrupted');
    try {
      const jsonHeaders = { 'content-type': 'application/json', ...headers };
      const response = await client.send({ url, headers: jsonHeaders, body, timeoutMs, signal });
      // The status is the acknowledgment, even if the body is cut off.
      await response.body?.cancel().catch(() => undefined);
      this.#backoffMs = pollIntervalMs;
      return null;
    } catch (error) {
      // With `Retry-After`, the server declares the condition temporary.
      if (error instanceof OutboundError && rejectionStatuses.has(error.status) && error.retryAfterMs === 0)
        return error;
      throw error;
    }
  }

  #setFailure(failure: string | null): void {
    const { logger, target, failureMessage, report } = this.#options;
    if (failure !== null && failure !== this.#failure) logger.warn({ target, error: failure }, failureMessage);
    this.#failure = failure;
    report?.(failure);
  }
}
