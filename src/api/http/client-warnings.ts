/**
 * Rate-limited logging of client errors. A misconfigured client repeats its error with every export, so each error is
 * logged once a minute. The number of lines per minute is also limited, both per client and in total.
 */
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';

export class ClientWarnings {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #loggedLines = new Set<string>();
  readonly #countByClient = new Map<string, number>();
  #windowStartMs = -Infinity;

  constructor({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Logs `message`, unless it was already logged for this client in the current minute, or a limit is reached. */
  warn(client: string, message: string, fields: object = {}): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#windowStartMs >= limits.clientWarningsMs) {
      this.#loggedLines.clear();
      this.#countByClient.clear();
      this.#windowStartMs = nowMs;
    }
    const line = `${client} ${message}`;
    const count = this.#countByClient.get(client) ?? 0;
    const isAtLimit = count >= limits.clientWarningsPerSourceMax || this.#loggedLines.size >= limits.clientWarningsMax;
    if (isAtLimit || this.#loggedLines.has(line)) return;
    this.#loggedLines.add(line);
    this.#countByClient.set(client, count + 1);
    this.#logger.warn({ client, ...fields }, message);
    if (this.#loggedLines.size === limits.clientWarningsMax)
      this.#logger.warn({}, 'too many client warnings: suppressing further warnings for up to a minute');
  }
}
