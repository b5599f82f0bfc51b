/** Arithmetic on span counts and rollup rows. */
import { fineBucketEnd } from '../common/duration-buckets.ts';
import type { DurationHistogram } from '../common/duration-quantile.ts';
import { nsPerUsNumber } from '../common/units.ts';
import type { Rollup } from '../store/blocks/rollups.ts';

export function durationsOf({ longestUs, buckets, counts }: Rollup): DurationHistogram {
  // Below 16 us, the end of the bucket says it better than a whole number of microseconds.
  const longestNs = Math.min(longestUs * nsPerUsNumber, fineBucketEnd(buckets.at(-1) ?? 0));
  return { longestNs, buckets, counts };
}

/** How many spans the row has. */
export const spansOf = ({ counts }: Rollup): number => sumOf(counts);

/** Adds to a bucket. The list ends with the last bucket that is not zero. */
export function addTo(buckets: number[], bucket: number, count: number): void {
  while (buckets.length <= bucket) buckets.push(0);
  buckets[bucket] = (buckets[bucket] as number) + count;
}

export function sumOf(counts: ArrayLike<number>): number {
  let sum = 0;
  // `for of` makes an object for each number, and a week has millions of them.
  for (let at = 0; at < counts.length; at += 1) sum += counts[at] as number;
  return sum;
}
