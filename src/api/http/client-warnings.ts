/**
 * Logs the mistakes of clients. A client repeats its mistake with every export, so each mistake is logged once a
 * minute. The number of lines in a minute is limited, for each client and for all together.
 */
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';

export class ClientWarnings {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #logged = new Set<string>();
  readonly #countByClient = new Map<string, number>();
  #sinceMs = -Infinity;

  constructor({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Logs `sentence`, unless it was logged for the same client in this minute, or a limit is reached. */
  warn(client: string, message: string, fields: object = {}): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#sinceMs >= limits.clientWarningsMs) {
      this.#logged.clear();
      this.#countByClient.clear();
      this.#sinceMs = nowMs;
    }
    const line = `${client} ${message}`;
    const count = this.#countByClient.get(client) ?? 0;
    const isFull = count >= limits.clientWarningsPerSourceMax || this.#logged.size >= limits.clientWarningsMax;
    if (isFull || this.#logged.has(line)) return;
    this.#logged.add(line);
    this.#countByClient.set(client, count + 1);
    this.#logger.warn({ client, ...fields }, message);
    if (this.#logged.size === limits.clientWarningsMax)
      this.#logger.warn({}, 'many clients make mistakes: until a minute has passed, the log leaves out the others');
  }
}
