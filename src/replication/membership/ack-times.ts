/** Tracks recent acknowledgement latencies. Nodes exchange histograms, which unlike percentiles can be merged. */
import type { Clock } from '../../platform/clock.ts';

/** One node's latency histogram, which covers the last `overMs`. See `toBucket` for the buckets. */
export interface AckHistogram {
  readonly overMs: number;
  readonly counts: readonly number[];
}

/** The acknowledgement rate and latency that clients see, from one or more nodes. */
export interface AckSummary {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** Bucket n ends at 0.1 ms * 2^(n/4). The last bucket also holds everything above 5 s. */
const bucketCount = 64;
const firstBucketEndMs = 0.1;
const bucketsPerDoubling = 4;
const halfWindowMs = 5_000;

const toBucket = (durationMs: number): number =>
  Math.min(bucketCount - 1, Math.max(0, Math.ceil(bucketsPerDoubling * Math.log2(durationMs / firstBucketEndMs))));

export class AckLatencyTracker {
  readonly #clock: Clock;
  #previousCounts = new Uint32Array(bucketCount);
  #previousSinceMs: number;
  #counts = new Uint32Array(bucketCount);
  #sinceMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#sinceMs = clock.monotonicMs();
    this.#previousSinceMs = this.#sinceMs;
  }

  readonly add = (durationMs: number): void => {
    const bucket = toBucket(durationMs);
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1;
  };

  /** Covers the last five to ten seconds. It also rotates the window, so it must be read several times per second. */
  get recent(): AckHistogram {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#sinceMs >= halfWindowMs) {
      this.#previousCounts = this.#counts;
      this.#previousSinceMs = this.#sinceMs;
      this.#counts = new Uint32Array(bucketCount);
      this.#sinceMs = nowMs;
    }
    const counts = Array.from(this.#counts, (count, bucket) => count + (this.#previousCounts[bucket] ?? 0));
    return { overMs: Math.round(nowMs - this.#previousSinceMs), counts };
  }
}

/** Returns null if nothing was acknowledged. */
export function summarizeAcks(histograms: readonly AckHistogram[]): AckSummary | null {
  const sumCounts = (counts: readonly number[]): number => counts.reduce((sum, count) => sum + count, 0);
  const counts = Array.from({ length: bucketCount }, (_, bucket) =>
    sumCounts(histograms.map((histogram) => histogram.counts[bucket] ?? 0)),
  );
  const sum = sumCounts(counts);
  if (sum === 0) return null;
  const perSecond = histograms.reduce(
    (rate, histogram) => rate + (sumCounts(histogram.counts) * 1_000) / Math.max(1_000, histogram.overMs),
    0,
  );
  const getPercentileMs = (quantile: number): number => {
    let rank = quantile * sum;
    for (const [bucket, count] of counts.entries()) {
      // Interpolate within the bucket.
      if (count >= rank)
        return roundToMicros(firstBucketEndMs * 2 ** ((bucket - 1 + rank / count) / bucketsPerDoubling));
      rank -= count;
    }
    return roundToMicros(firstBucketEndMs * 2 ** ((bucketCount - 1) / bucketsPerDoubling));
  };
  return { perSecond: Math.round(10 * perSecond) / 10, p50Ms: getPercentileMs(0.5), p99Ms: getPercentileMs(0.99) };
}

const roundToMicros = (ms: number): number => Math.round(1_000 * ms) / 1_000;
