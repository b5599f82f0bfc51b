/** Counts what each client asks for in a minute, and refuses it above a limit. */
import type { FastifyRequest } from 'fastify';
import { QuorateError } from '../../../common/errors.ts';
import { minuteMs } from '../../../common/units.ts';
import type { Clock } from '../../../platform/clock.ts';

/** Clients that are counted by themselves. All others share one count. */
const clientsMax = 10_000;
/** Clients that one address may use up together. Behind a proxy, they all have its address. */
const clientsPerAddress = 20;

export class RateLimiter {
  readonly #clock: Clock;
  /** By client and minute. */
  readonly #max: number;
  readonly #counts = new Map<string, number>();
  #sinceMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, max: number) {
    this.#clock = clock;
    this.#max = max;
  }

  /** Throws `overloaded` if there were too many. */
  count({ headers, socket }: Pick<FastifyRequest, 'headers' | 'socket'>): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#sinceMs >= minuteMs) {
      this.#counts.clear();
      this.#sinceMs = nowMs;
    }
    const address = this.#nameFor(String(socket.remoteAddress));
    const all = this.#counts.get(address) ?? 0;
    // A proxy adds the address of its client at the end. Others can write anything there, and only use up their own address.
    const forwarded = String(headers['x-forwarded-for'] ?? '').replace(/^.*,/s, '');
    const client = this.#nameFor(`${address} for ${forwarded.trim()}`);
    const own = this.#counts.get(client) ?? 0;
    if (own < this.#max && all < this.#max * clientsPerAddress) {
      this.#counts.set(client, own + 1).set(address, all + 1);
      return;
    }
    throw new QuorateError('overloaded', 'too many people sign in from this address: try again in a minute', {
      limit: 'signInsPerMinuteMax',
      retryAfterSeconds: Math.ceil((this.#sinceMs + minuteMs - nowMs) / 1_000),
    });
  }

  #nameFor(client: string): string {
    return this.#counts.has(client) || this.#counts.size < clientsMax ? client : 'others';
  }
}
