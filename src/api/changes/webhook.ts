/**
 * Delivers change alerts to a webhook, in the background. Its URL and headers may be secrets, so they come from a
 * watched file and are never logged.
 */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { diagnoseHeaderLines } from '../../config/header-lines.ts';
import type { Warn } from '../../config/settings.ts';
import type { Clock } from '../../platform/clock.ts';
import { Sleeper } from '../../platform/timers.ts';
import { WatchedFile, type WatchedFileOptions } from '../watched-file.ts';
import { createOutboundFetch } from '../../platform/real/outbound-fetch.ts';

interface WebhookTarget {
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
}

interface WebhookOptions {
  /** Returns the current target from the file. */
  readonly getTarget: () => WebhookTarget;
  readonly clock: Clock;
  readonly logger: Logger;
}

const timeoutMs = 10_000;
const retryDelaysMs = [1_000, 5_000, 30_000, 120_000];
const maxQueueLength = 100;

export class Webhook {
  readonly #options: WebhookOptions;
  readonly #fetch = createOutboundFetch();
  readonly #shutdownController = new AbortController();
  readonly #sleeper: Sleeper;
  readonly #queue: string[] = [];
  #deliveryTask: Promise<void> | null = null;

  constructor(options: WebhookOptions) {
    this.#options = options;
    this.#sleeper = new Sleeper(options.clock);
  }

  /** Queues a JSON body. Bodies are delivered one at a time, in order. */
  send(body: string): void {
    if (this.#shutdownController.signal.aborted) return;
    if (this.#queue.length >= maxQueueLength) {
      this.#logDropped(`the queue is full (${maxQueueLength} events)`);
      return;
    }
    this.#queue.push(body);
    this.#deliveryTask ??= this.#deliverQueue().finally(() => (this.#deliveryTask = null));
  }

  async close(): Promise<void> {
    this.#shutdownController.abort();
    this.#sleeper.wake();
    await this.#deliveryTask;
  }

  async #deliverQueue(): Promise<void> {
    for (let body = this.#queue.shift(); body !== undefined; body = this.#queue.shift()) {
      let failure = await this.#deliver(body);
      for (const delayMs of retryDelaysMs) {
        if (failure === null || this.#shutdownController.signal.aborted) break;
        await this.#sleeper.sleep(delayMs);
        failure = await this.#deliver(body);
      }
      if (this.#shutdownController.signal.aborted) return;
      if (failure !== null) this.#logDropped(failure);
    }
  }

  #logDropped(failure: string): void {
    this.#options.logger.warn({}, `failed to deliver change event to --change-webhook: ${failure}`);
  }

  /** Makes one attempt. Returns null on success, and otherwise the reason for the failure. */
  async #deliver(body: string): Promise<string | null> {
    try {
      const { url, headers } = this.#options.getTarget();
      const response = await this.#fetch(url, {
        method: 'POST',
        headers: { 'content-type': 'application/json', ...headers },
        body,
        // Following a redirect could leak the secrets to another host.
        redirect: 'manual',
        signal: AbortSignal.any([this.#shutdownController.signal, AbortSignal.timeout(timeoutMs)]),
      });
      await response.body?.cancel();
      if (response.ok) return null;
      const { status } = response;
      const isRedirect = status >= 300 && status < 400;
      return `the server returned ${status}${isRedirect ? ' (redirects are not followed: put the final URL in the file)' : ''}`;
    } catch (thrown) {
      const { cause, name } = toError(thrown);
      if (name === 'TimeoutError') return `the server did not respond within ${timeoutMs / 1_000}s`;
      // Report only the code, because the error message may contain the URL.
      const { code = name } = (cause ?? thrown) as { readonly code?: string };
      return `the server is unreachable (${code})`;
    }
  }
}

/** Rejects with a one-line error if the file is invalid. */
export async function openWebhook(
  path: string,
  options: Pick<WatchedFileOptions, 'clock' | 'logger' | 'metrics'>,
): Promise<{ readonly webhook: Webhook; readonly file: WatchedFile }> {
  let target: WebhookTarget = { url: '', headers: {} };
  const load = (content: string, warn: Warn): void => void (target = parseTarget(content, warn));
  const file = await WatchedFile.open(path, { ...options, flag: 'change-webhook', load });
  return { webhook: new Webhook({ ...options, getTarget: () => target }), file };
}

/** The first line is the URL, and each further line is a header. Error messages never quote the content. */
function parseTarget(content: string, warn: Warn): WebhookTarget {
  const allLines = content.split(/\r\n|\r|\n/).map((line) => line.trim());
  const [url = '', ...lines] = allLines.filter((line) => line !== '');
  const parsedUrl = /^https?:\/\//i.test(url) ? URL.parse(url) : null;
  if (parsedUrl === null) throw new Error('the first line must be a URL, such as https://chat.example/hooks/T0K3N');
  if (parsedUrl.username !== '' || parsedUrl.password !== '')
    throw new Error('the URL must not contain credentials: use an `Authorization: Basic ...` header instead');
  const headers = new Headers();
  for (const [index, line] of lines.entries()) {
    const [, name = '', value = ''] = /^([^\s:]+):\s*(\S.*)$/.exec(line) ?? [];
    try {
      headers.set(name, value);
    } catch {
      throw new Error(`header ${index + 1} is malformed: use the form \`Authorization: Bearer ...\``);
    }
  }
  const urlIndex = allLines.indexOf(url);
  if (/\s|[,;]https?:|\$\{/i.test(url)) warn(`line ${urlIndex + 1} is used literally as one URL`);
  for (const warning of diagnoseHeaderLines(allLines.with(urlIndex, ''))) warn(warning);
  return { url, headers: Object.fromEntries(headers) };
}
