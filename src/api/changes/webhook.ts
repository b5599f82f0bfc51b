/**
 * Calls a webhook for each change. Its URL and headers may be secrets, so they are in a file that the node follows, and never in the
 * log. Nothing waits for the receiver.
 */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { Sleeper } from '../../platform/timers.ts';
import { WatchedFile, type WatchedFileOptions } from '../watched-file.ts';
import { createOutboundFetch } from '../../platform/real/outbound-fetch.ts';

interface Target {
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
}

export interface WebhookOptions {
  /** What the file says now. */
  readonly target: () => Target;
  readonly clock: Clock;
  readonly logger: Logger;
}

const timeoutMs = 10_000;
/** Before each further attempt. */
const pausesMs = [1_000, 5_000, 30_000, 120_000];
const waitingMax = 100;

export class Webhook {
  readonly #options: WebhookOptions;
  readonly #fetch = createOutboundFetch();
  readonly #closing = new AbortController();
  readonly #pause: Sleeper;
  readonly #waiting: string[] = [];
  #work: Promise<void> | null = null;

  constructor(options: WebhookOptions) {
    this.#options = options;
    this.#pause = new Sleeper(options.clock);
  }

  /** `body`: JSON. Calls are made one after the other. */
  call(body: string): void {
    if (this.#closing.signal.aborted) return;
    if (this.#waiting.length >= waitingMax) {
      this.#gaveUp(`${waitingMax} others wait`);
      return;
    }
    this.#waiting.push(body);
    this.#work ??= this.#callAll().finally(() => (this.#work = null));
  }

  async close(): Promise<void> {
    this.#closing.abort();
    this.#pause.wake();
    await this.#work;
  }

  async #callAll(): Promise<void> {
    for (let body = this.#waiting.shift(); body !== undefined; body = this.#waiting.shift()) {
      let fault = await this.#try(body);
      for (const pauseMs of pausesMs) {
        if (fault === null || this.#closing.signal.aborted) break;
        await this.#pause.sleep(pauseMs);
        fault = await this.#try(body);
      }
      if (this.#closing.signal.aborted) return;
      if (fault !== null) this.#gaveUp(fault);
    }
  }

  #gaveUp(fault: string): void {
    this.#options.logger.warn(
      {},
      `a change was not told to the webhook of --change-webhook, because ${fault}. The web UI shows it`,
    );
  }

  /** null: the receiver took it. */
  async #try(body: string): Promise<string | null> {
    try {
      const { url, headers } = this.#options.target();
      const answer = await this.#fetch(url, {
        method: 'POST',
        headers: { 'content-type': 'application/json', ...headers },
        body,
        // Another address must not get the secrets.
        redirect: 'manual',
        signal: AbortSignal.any([this.#closing.signal, AbortSignal.timeout(timeoutMs)]),
      });
      await answer.body?.cancel();
      if (answer.ok) return null;
      const { status } = answer;
      const isElsewhere = status >= 300 && status < 400;
      return `it answered ${status}${isElsewhere ? ': write the address to which it redirects into the file' : ''}`;
    } catch (thrown) {
      // Messages of errors can quote the address.
      const { cause, name } = toError(thrown);
      const { code = name } = (cause ?? thrown) as { readonly code?: string };
      return `it cannot be reached (${code})`;
    }
  }
}

/** Rejects with one sentence if the file is wrong. */
export async function openWebhook(
  path: string,
  options: Pick<WatchedFileOptions, 'clock' | 'logger' | 'meters'>,
): Promise<{ readonly webhook: Webhook; readonly file: WatchedFile }> {
  let target: Target = { url: '', headers: {} };
  const load = (text: string): void => void (target = targetIn(text));
  const file = await WatchedFile.open(path, { ...options, flag: 'change-webhook', load });
  return { webhook: new Webhook({ ...options, target: () => target }), file };
}

/** The first line is the URL, and each further one a header. Throws an error with the end of a sentence, without the secrets. */
function targetIn(text: string): Target {
  const [url = '', ...lines] = text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '');
  const parsed = /^https?:\/\//i.test(url) ? URL.parse(url) : null;
  if (parsed === null) throw new Error('its first line must be a URL, such as https://chat.example/hooks/T0K3N');
  if (parsed.username !== '' || parsed.password !== '')
    throw new Error('its URL holds a password: write it as a header, `Authorization: Basic ...`');
  const headers = new Headers();
  for (const [at, line] of lines.entries()) {
    const [, name = '', value = ''] = /^([^\s:]+):\s*(\S.*)$/.exec(line) ?? [];
    try {
      headers.set(name, value);
    } catch {
      throw new Error(`header ${at + 1} after its URL is none: write it as \`Authorization: Bearer ...\``);
    }
  }
  return { url, headers: Object.fromEntries(headers) };
}
