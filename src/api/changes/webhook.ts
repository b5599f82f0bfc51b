/**
 * Delivers change alerts to a webhook, in the background. Its URL and headers may be secrets, so they come from a
 * watched file and are never logged.
 */
import type { Logger } from '../../common/logger.ts';
import type { Warn } from '../../config/settings.ts';
import type { Clock } from '../../platform/clock.ts';
import { Sleeper } from '../../platform/timers.ts';
import { WatchedFile, type WatchedFileOptions } from '../watched-file.ts';
import { parseWebhookTarget, splitLines, WebhookClient, type WebhookTarget } from '../webhook-client.ts';

interface WebhookOptions {
  /** Returns the current target from the file. */
  readonly getTarget: () => WebhookTarget;
  readonly clock: Clock;
  readonly logger: Logger;
}

const retryDelaysMs = [1_000, 5_000, 30_000, 120_000];
const maxQueueLength = 100;

export class Webhook {
  readonly #options: WebhookOptions;
  readonly #client = new WebhookClient();
  readonly #sleeper: Sleeper;
  readonly #queue: string[] = [];
  #deliveryTask: Promise<void> | null = null;

  constructor(options: WebhookOptions) {
    this.#options = options;
    this.#sleeper = new Sleeper(options.clock);
  }

  /** Queues a JSON body. Bodies are delivered one at a time, in order. */
  send(body: string): void {
    if (this.#client.isClosed) return;
    if (this.#queue.length >= maxQueueLength) {
      this.#logDropped(`the queue is full (${maxQueueLength} events)`);
      return;
    }
    this.#queue.push(body);
    this.#deliveryTask ??= this.#deliverQueue().finally(() => (this.#deliveryTask = null));
  }

  async close(): Promise<void> {
    this.#client.close();
    this.#sleeper.wake();
    await this.#deliveryTask;
  }

  async #deliverQueue(): Promise<void> {
    for (let body = this.#queue.shift(); body !== undefined; body = this.#queue.shift()) {
      let failure = await this.#client.post(this.#options.getTarget(), body);
      for (const delayMs of retryDelaysMs) {
        if (failure === null || this.#client.isClosed) break;
        await this.#sleeper.sleep(delayMs);
        failure = await this.#client.post(this.#options.getTarget(), body);
      }
      if (this.#client.isClosed) return;
      if (failure !== null) this.#logDropped(failure);
    }
  }

  #logDropped(failure: string): void {
    this.#options.logger.warn({}, `failed to deliver change event to --change-webhook: ${failure}`);
  }
}

/** Rejects with a one-line error if the file is invalid. */
export async function openWebhook(
  path: string,
  options: Pick<WatchedFileOptions, 'clock' | 'logger' | 'metrics'>,
): Promise<{ readonly webhook: Webhook; readonly file: WatchedFile }> {
  let target: WebhookTarget = { url: '', headers: {} };
  const load = (content: string, warn: Warn): void => void (target = parseWebhookTarget(splitLines(content), warn));
  const file = await WatchedFile.open(path, { ...options, flag: 'change-webhook', load });
  return { webhook: new Webhook({ ...options, getTarget: () => target }), file };
}
