/** Builds the histogram of many durations by counting them in a dense array, which is faster than merging each one. */
import { fineBucketCount, toFineBucket } from '../../common/duration-buckets.ts';
import type { DurationHistogram } from '../../common/duration-histogram.ts';

/** All zeros, except between a counter's first `add` and its `finish`. */
const bucketCounts = new Uint32Array(fineBucketCount);

/** Counters share one array, so a counter must be finished before another is used. */
export class DurationCounter {
  readonly #buckets: number[] = [];
  #longestNs = 0;

  add(durationNs: number): void {
    const bucket = toFineBucket(durationNs);
    const count = bucketCounts[bucket] as number;
    if (count === 0) this.#buckets.push(bucket);
    bucketCounts[bucket] = count + 1;
    if (durationNs > this.#longestNs) this.#longestNs = durationNs;
  }

  finish(): DurationHistogram {
    const buckets = Uint16Array.from(this.#buckets).toSorted();
    const counts = new Uint32Array(buckets.length);
    for (let index = 0; index < buckets.length; index += 1) {
      counts[index] = bucketCounts[buckets[index] as number] as number;
      bucketCounts[buckets[index] as number] = 0;
    }
    return { longestNs: this.#longestNs, buckets, counts };
  }
}
