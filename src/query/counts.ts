/** Arithmetic on span counts. */
import { limits } from '../common/limits.ts';

/** Adds `count` to a bucket, extending the array with zeros if necessary. */
export function addToBucket(buckets: number[], bucket: number, count: number): void {
  while (buckets.length <= bucket) buckets.push(0);
  buckets[bucket] = (buckets[bucket] as number) + count;
}

export function addToCount<Key>(counts: Map<Key, number>, key: Key, count: number): void {
  counts.set(key, (counts.get(key) ?? 0) + count);
}

/** Returns the maximum number of series or groups in a response with the given number of time steps. */
export const computeMaxSeries = (stepCount: number): number =>
  Math.min(limits.statisticsSeriesMax, Math.ceil(limits.statisticsPointsMax / stepCount));

export function sumCounts(counts: ArrayLike<number>): number {
  let sum = 0;
  // An indexed loop, because `for of` allocates for each element and a week has millions of them.
  for (let i = 0; i < counts.length; i += 1) sum += counts[i] as number;
  return sum;
}
