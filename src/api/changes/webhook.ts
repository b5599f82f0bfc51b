/**
 * `--change-webhook`: delivers the change events that this node has published, in order. The queue is in memory, so
 * the node keeps delivering after it has lost its leadership, and loses the queue when it stops.
 */
import type { Warn } from '../../config/settings.ts';
import type { PublishedChange } from '../../service/changes/change-publisher.ts';
import {
  DeliveryLoop,
  type DeliveryLoopOptions,
  permanentRejectionCount,
  type Post,
} from '../outbound/delivery-loop.ts';
import { WatchedFile, type WatchedFileOptions } from '../watched-file.ts';
import { parseSignedTarget, type SignedTarget, signEvent } from '../outbound/webhook-target.ts';

type WebhookDeps = Pick<DeliveryLoopOptions, 'clock' | 'logger' | 'client'>;

const maxQueueLength = 100;

export class Webhook {
  readonly #deps: WebhookDeps;
  readonly #queue: { readonly event: PublishedChange; rejectionCount: number }[] = [];
  #target: SignedTarget | null = null;
  /** Null until the first event. */
  #loop: DeliveryLoop | null = null;
  #isClosed = false;

  constructor(deps: WebhookDeps) {
    this.#deps = deps;
  }

  /** A corrected URL takes effect without waiting for the backoff. */
  setTarget(target: SignedTarget): void {
    this.#target = target;
    if (this.#loop !== null) this.#restartLoop();
  }

  send(event: PublishedChange): void {
    if (this.#queue.length >= maxQueueLength) this.#dropOldest(`the queue is full (${maxQueueLength} events)`);
    this.#queue.push({ event, rejectionCount: 0 });
    if (this.#loop === null) this.#restartLoop();
  }

  close(): void {
    this.#isClosed = true;
    this.#loop?.close();
  }

  #restartLoop(): void {
    const target = this.#target;
    this.#loop?.close();
    if (target === null || this.#isClosed) return;
    const failureMessage = 'change delivery failed and will be retried';
    this.#loop = new DeliveryLoop(
      { ...this.#deps, target: '--change-webhook', failureMessage, isActive: () => true },
      (post) => this.#drain(target, post),
    );
  }

  async #drain(target: SignedTarget, post: Post): Promise<null> {
    for (let head = this.#queue[0]; head !== undefined; head = this.#queue[0]) {
      const { event } = head;
      const rejection = event.isDiscarded()
        ? null
        : await post(signEvent(target, event, this.#deps.clock.nowMs()), event.json);
      // A full queue has dropped the event in the meantime.
      if (head !== this.#queue[0]) continue;
      if (rejection === null) this.#queue.shift();
      else if ((head.rejectionCount += 1) < permanentRejectionCount) throw rejection;
      else this.#dropOldest(rejection.message);
    }
    return null;
  }

  #dropOldest(reason: string): void {
    const id = this.#queue.shift()?.event.id;
    this.#deps.logger.warn({ id }, `failed to deliver change event to --change-webhook: ${reason}`);
  }
}

/** Rejects with a one-line error if the file is invalid. */
export async function openWebhook(
  path: string,
  deps: WebhookDeps & Pick<WatchedFileOptions, 'metrics'>,
): Promise<{ readonly webhook: Webhook; readonly file: WatchedFile }> {
  const webhook = new Webhook(deps);
  const load = (content: string, warn: Warn): void =>
    webhook.setTarget(parseSignedTarget(content, warn, { allowsSecretsInHeaders: true }));
  return { webhook, file: await WatchedFile.open(path, { ...deps, flag: 'change-webhook', load }) };
}
