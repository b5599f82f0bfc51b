/** A sparse histogram of durations, using the buckets of duration-buckets.ts, plus the exact maximum. */
import { getBucketUpperBoundNs, toFineBucket } from './duration-buckets.ts';

export interface DurationHistogram {
  /** The maximum duration, rounded up to a microsecond. 0 if the histogram is empty. */
  readonly longestNs: number;
  /** The indexes of the non-empty buckets in ascending order. `counts` holds their counts. */
  readonly buckets: ArrayLike<number>;
  readonly counts: ArrayLike<number>;
}

/** Accumulates the sum of several histograms. */
export class HistogramAccumulator implements DurationHistogram {
  longestNs = 0;
  readonly buckets: number[] = [];
  readonly counts: number[] = [];

  /**
   * Merges the two sorted bucket lists. The first pass adds to the existing buckets, and starts with a binary search,
   * because the input is often a single duration.
   */
  add({ longestNs, buckets, counts }: DurationHistogram): void {
    this.longestNs = Math.max(this.longestNs, longestNs);
    let position = this.#lowerBound(buckets[0] ?? 0);
    let newBucketCount = 0;
    for (let index = 0; index < buckets.length; index += 1) {
      const bucket = buckets[index] as number;
      while (position < this.buckets.length && (this.buckets[position] as number) < bucket) position += 1;
      if (position < this.buckets.length && this.buckets[position] === bucket)
        this.counts[position] = (this.counts[position] as number) + (counts[index] as number);
      else newBucketCount += 1;
    }
    if (newBucketCount > 0) this.#insertNewBuckets(buckets, counts, newBucketCount);
  }

  /** Merges from the end, so that each existing bucket moves only once. */
  #insertNewBuckets(addedBuckets: ArrayLike<number>, addedCounts: ArrayLike<number>, newBucketCount: number): void {
    const { buckets, counts } = this;
    let source = buckets.length - 1;
    for (let i = 0; i < newBucketCount; i += 1) {
      buckets.push(0);
      counts.push(0);
    }
    for (let index = addedBuckets.length - 1, target = buckets.length - 1; target > source; target -= 1) {
      const addedBucket = addedBuckets[index] as number;
      const ownBucket = source < 0 ? -1 : (buckets[source] as number);
      if (ownBucket >= addedBucket) {
        buckets[target] = ownBucket;
        counts[target] = counts[source] as number;
        source -= 1;
      } else {
        buckets[target] = addedBucket;
        counts[target] = addedCounts[index] as number;
      }
      if (ownBucket <= addedBucket) index -= 1;
    }
  }

  /** Returns the position of the first bucket that is greater than or equal to `bucket`. */
  #lowerBound(bucket: number): number {
    let [low, high] = [0, this.buckets.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.buckets[middle] as number) < bucket) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

export function toSingleValueHistogram(ns: number): DurationHistogram {
  return { longestNs: ns, buckets: [toFineBucket(ns)], counts: [1] };
}

/** Merges histograms, ignoring nulls. */
export function mergeDurations(histograms: readonly (DurationHistogram | null)[]): DurationHistogram {
  const sum = new HistogramAccumulator();
  for (const histogram of histograms) if (histogram !== null) sum.add(histogram);
  return sum;
}

/** Prevents a floating-point error from raising the rank by one. */
const epsilon = 1e-9;

/**
 * Returns an upper bound on the given quantile, or null if the histogram is empty. The result is at most 6.25% too
 * high, and never exceeds the maximum duration.
 */
export function computeQuantileNs({ longestNs, buckets, counts }: DurationHistogram, quantile: number): number | null {
  let total = 0;
  for (let index = 0; index < counts.length; index += 1) total += counts[index] as number;
  let rank = Math.max(1, Math.ceil(quantile * total - epsilon));
  for (let index = 0; index < buckets.length; index += 1) {
    rank -= counts[index] as number;
    if (rank <= 0) return Math.min(longestNs, getBucketUpperBoundNs(buckets[index] as number));
  }
  return null;
}

/** Returns the latency fields of an API response. */
export const summarizeDurations = (durations: DurationHistogram) => ({
  longestNs: durations.longestNs,
  p50Ns: computeQuantileNs(durations, 0.5),
  p95Ns: computeQuantileNs(durations, 0.95),
});

/** Counts the durations that are certainly shorter than `ns`, namely those in lower buckets. */
export function countShorterThan({ buckets, counts }: DurationHistogram, ns: number): number {
  const thresholdBucket = toFineBucket(ns);
  let shorterCount = 0;
  for (let index = 0; index < buckets.length && (buckets[index] as number) < thresholdBucket; index += 1)
    shorterCount += counts[index] as number;
  return shorterCount;
}

/** Returns the highest bucket boundary that at least `minCount` durations exceed, or 0 if there are fewer durations. */
export function findTailThresholdNs({ buckets, counts }: DurationHistogram, minCount: number): number {
  let longerCount = 0;
  for (let index = buckets.length - 1; index >= 0; index -= 1) {
    longerCount += counts[index] as number;
    const bucket = buckets[index] as number;
    if (longerCount >= minCount) return bucket === 0 ? 0 : getBucketUpperBoundNs(bucket - 1);
  }
  return 0;
}
