/** Fixed-window rate limiter for sign-in requests, per client and minute. */
import type { FastifyRequest } from 'fastify';
import { QuorateError } from '../../../common/errors.ts';
import { minuteMs } from '../../../common/units.ts';
import type { Clock } from '../../../platform/clock.ts';

/** Maximum number of clients that are counted separately. All further clients share one counter. */
const maxClients = 10_000;
/** The limit for one address, as a multiple of the limit for one client, because a proxy serves many clients. */
const clientsPerAddress = 20;

export class RateLimiter {
  readonly #clock: Clock;
  /** Maximum number of requests from one client per minute. */
  readonly #maxPerMinute: number;
  readonly #counts = new Map<string, number>();
  #windowStartMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, maxPerMinute: number) {
    this.#clock = clock;
    this.#maxPerMinute = maxPerMinute;
  }

  /** Counts a request. Throws `overloaded` if it exceeds the limit. */
  check({ headers, socket }: Pick<FastifyRequest, 'headers' | 'socket'>): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#windowStartMs >= minuteMs) {
      this.#counts.clear();
      this.#windowStartMs = nowMs;
    }
    const addressKey = this.#getCounterKey(String(socket.remoteAddress));
    const addressCount = this.#counts.get(addressKey) ?? 0;
    // A proxy appends its client's address to this header. A client that forges the header is still bound by the limit
    // for its own address.
    const forwardedAddress = String(headers['x-forwarded-for'] ?? '').replace(/^.*,/s, '');
    const clientKey = this.#getCounterKey(`${addressKey} for ${forwardedAddress.trim()}`);
    const clientCount = this.#counts.get(clientKey) ?? 0;
    if (clientCount < this.#maxPerMinute && addressCount < this.#maxPerMinute * clientsPerAddress) {
      this.#counts.set(clientKey, clientCount + 1).set(addressKey, addressCount + 1);
      return;
    }
    throw new QuorateError('overloaded', 'too many sign-in attempts from this address: try again in a minute', {
      limit: 'signInsPerMinuteMax',
      retryAfterSeconds: Math.ceil((this.#windowStartMs + minuteMs - nowMs) / 1_000),
    });
  }

  #getCounterKey(client: string): string {
    return this.#counts.has(client) || this.#counts.size < maxClients ? client : 'others';
  }
}
