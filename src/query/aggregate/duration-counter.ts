/** Builds the histogram of many durations by counting them in a dense array, which is faster than merging each one. */
import { fineBucketCount, toFineBucket } from '../../common/duration-buckets.ts';
import type { DurationHistogram } from '../../common/duration-histogram.ts';

/** All zeros, except between a counter's first `add` and its `finish`. */
const bucketCounts = new Uint32Array(fineBucketCount);

/** Counters share one array, so a counter must be finished before another is used. */
export class DurationCounter {
  #firstBucket = fineBucketCount;
  #lastBucket = -1;
  #longestNs = 0;

  add(durationNs: number): void {
    const bucket = toFineBucket(durationNs);
    bucketCounts[bucket] = (bucketCounts[bucket] as number) + 1;
    this.#firstBucket = Math.min(this.#firstBucket, bucket);
    this.#lastBucket = Math.max(this.#lastBucket, bucket);
    if (durationNs > this.#longestNs) this.#longestNs = durationNs;
  }

  finish(): DurationHistogram {
    const buckets: number[] = [];
    const counts: number[] = [];
    for (let bucket = this.#firstBucket; bucket <= this.#lastBucket; bucket += 1) {
      if (bucketCounts[bucket] === 0) continue;
      buckets.push(bucket);
      counts.push(bucketCounts[bucket] as number);
      bucketCounts[bucket] = 0;
    }
    return { longestNs: this.#longestNs, buckets, counts };
  }
}
