/**
 * How many bytes one client may send, and how many it has sent: a token bucket of bytes after decompression. A request
 * is asked for by the length that it announces, before its body is read, and charged with its real size afterwards. A
 * compressed request can so lead to a debt. The client then waits until the debt is gone.
 */
import type { ByteLimit } from '../../config/auth-file.ts';
import { QuorateError } from '../../common/errors.ts';
import type { Clock } from '../../platform/clock.ts';

export class TokenBucket {
  readonly #name: string;
  readonly #clock: Clock;
  #limit: ByteLimit | null = null;
  /** Bytes that the client may send now. Negative: its debt. */
  #bytes = 0;
  #atMs = 0;
  /** Bytes that it has sent, after decompression. */
  sentBytes = 0;
  /** Requests that were refused because of the limit. */
  refusals = 0;

  constructor(name: string, clock: Clock) {
    this.#name = name;
    this.#clock = clock;
  }

  /** null: no limit. A client that has used up its allowance stays without when its limit changes. */
  set limit(limit: ByteLimit | null) {
    if (limit !== null && this.#limit === null) {
      this.#bytes = limit.burstBytes;
      this.#atMs = this.#clock.monotonicMs();
    }
    this.#limit = limit;
  }

  /** Takes the announced bytes, or throws `overloaded` with the time after which they would be allowed. */
  ask(announcedBytes: number): void {
    if (this.#limit === null) return;
    const { bytesPerSecond, burstBytes } = this.#limit;
    const nowMs = this.#clock.monotonicMs();
    this.#bytes = Math.min(burstBytes, this.#bytes + ((nowMs - this.#atMs) / 1_000) * bytesPerSecond);
    this.#atMs = nowMs;
    // A request that is larger than the burst passes when the whole burst is there. Otherwise it never would.
    const missing = Math.min(announcedBytes, burstBytes) - this.#bytes;
    if (missing > 0) {
      this.refusals += 1;
      throw new QuorateError(
        'overloaded',
        `${this.#name} has sent more than its ${bytesPerSecond} bytes a second: send less, or ask for a higher limit`,
        { client: this.#name, retryAfterSeconds: Math.ceil(missing / bytesPerSecond) },
      );
    }
    this.#bytes -= announcedBytes;
  }

  /** Charges what a request had in addition to what it announced; less than nothing if it had less. */
  charge({ announcedBytes, inflatedBytes }: { readonly announcedBytes: number; readonly inflatedBytes: number }): void {
    this.sentBytes += inflatedBytes;
    this.#bytes -= inflatedBytes - announcedBytes;
  }
}
