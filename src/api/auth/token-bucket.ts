/**
 * The token bucket of a client or a tenant for ingest, measured in uncompressed bytes. A request consumes its declared
 * length before its body is read, and is charged its actual size afterward. A compressed request can therefore make the
 * balance negative, in which case the client is rejected until the bucket has refilled.
 */
import type { IngestRateLimit } from '../../config/auth-file.ts';
import { QuorateError } from '../../common/errors.ts';
import type { Clock } from '../../platform/clock.ts';

export class TokenBucket {
  readonly #ownerName: string;
  readonly #clock: Clock;
  #limit: IngestRateLimit | null = null;
  /** Bytes that the client may send now. Negative if it is in debt. */
  #availableBytes = 0;
  #lastRefillMs = 0;
  /** Total uncompressed bytes received from the client. */
  receivedBytes = 0;
  /** Number of requests rejected by the limit. */
  rejectedRequestCount = 0;

  constructor(clientName: string, clock: Clock) {
    this.#ownerName = clientName;
    this.#clock = clock;
  }

  /** Null means unlimited. Changing an existing limit does not refill the bucket. */
  set limit(limit: IngestRateLimit | null) {
    if (limit !== null && this.#limit === null) {
      this.#availableBytes = limit.burstBytes;
      this.#lastRefillMs = this.#clock.monotonicMs();
    }
    this.#limit = limit;
  }

  /** Consumes the declared bytes, or throws `overloaded` with the delay after which they would be available. */
  consume(declaredBytes: number): void {
    if (this.#limit === null) return;
    const { bytesPerSecond, burstBytes } = this.#limit;
    const nowMs = this.#clock.monotonicMs();
    this.#availableBytes = Math.min(
      burstBytes,
      this.#availableBytes + ((nowMs - this.#lastRefillMs) / 1_000) * bytesPerSecond,
    );
    this.#lastRefillMs = nowMs;
    // A request larger than the burst size is admitted when the bucket is full. Otherwise it could never be admitted.
    const deficitBytes = Math.min(declaredBytes, burstBytes) - this.#availableBytes;
    if (deficitBytes > 0) {
      this.rejectedRequestCount += 1;
      throw new QuorateError(
        'overloaded',
        `${this.#ownerName} exceeded its rate limit of ${bytesPerSecond} bytes per second: reduce the export rate, or ask your administrator for a higher limit`,
        { client: this.#ownerName, retryAfterSeconds: Math.ceil(deficitBytes / bytesPerSecond) },
      );
    }
    this.#availableBytes -= declaredBytes;
  }

  /** Charges or refunds the difference between the actual and the declared size of a request. */
  reconcile({
    declaredBytes,
    inflatedBytes,
  }: {
    readonly declaredBytes: number;
    readonly inflatedBytes: number;
  }): void {
    this.receivedBytes += inflatedBytes;
    this.#availableBytes -= inflatedBytes - declaredBytes;
  }
}

/**
 * Consumes the declared bytes from all buckets, or from none if one of them throws. Returns a function that reconciles
 * them with the actual size.
 */
export function consumeFromBuckets(
  buckets: readonly (TokenBucket | null)[],
  declaredBytes: number,
): (inflatedBytes: number) => void {
  const chargedBuckets: TokenBucket[] = [];
  const reconcile = (inflatedBytes: number): void => {
    for (const bucket of chargedBuckets) bucket.reconcile({ declaredBytes, inflatedBytes });
  };
  try {
    for (const bucket of buckets) {
      if (bucket === null) continue;
      bucket.consume(declaredBytes);
      chargedBuckets.push(bucket);
    }
  } catch (error) {
    reconcile(0);
    throw error;
  }
  return reconcile;
}
