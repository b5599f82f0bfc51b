/** Repeats a delivery attempt while this node is the leader, with exponential backoff after failures. */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { TraceStore } from '../../service/trace-store.ts';
import { WebhookClient } from '../webhook-client.ts';

export interface DeliveryDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: Pick<TraceStore, 'alerts' | 'cluster' | 'events'>;
}

/** Sends whatever is pending. Resolves with the reason for a failure, or with null. */
type Attempt = (client: WebhookClient) => Promise<string | null>;

const pollIntervalMs = 250;
const maxBackoffMs = 30_000;

export class DeliveryLoop {
  readonly #client = new WebhookClient();
  readonly #sleeper: Sleeper;
  #failure: string | null = null;

  /** `target` names the destination in the log. */
  constructor(target: string, deps: DeliveryDeps, attempt: Attempt) {
    this.#sleeper = new Sleeper(deps.clock);
    void this.#run(target, deps, attempt);
  }

  get isFailing(): boolean {
    return this.#failure !== null;
  }

  close(): void {
    this.#client.close();
    this.#sleeper.wake();
  }

  async #run(target: string, { logger, store }: DeliveryDeps, attempt: Attempt): Promise<void> {
    for (let delayMs = pollIntervalMs; !this.#client.isClosed; await this.#sleeper.sleep(delayMs)) {
      const isLeader = store.cluster.replicaStatus?.role === 'leader';
      const failure = isLeader ? await attempt(this.#client).catch((error: unknown) => toError(error).message) : null;
      if (this.#client.isClosed) return;
      if (failure !== null && failure !== this.#failure)
        logger.warn({ target, error: failure }, 'alert delivery failed and will be retried');
      this.#failure = failure;
      delayMs = failure === null ? pollIntervalMs : Math.min(maxBackoffMs, 2 * delayMs);
    }
  }
}
