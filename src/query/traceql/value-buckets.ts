/**
 * Histogram buckets for all doubles except NaN. A bucket includes its upper bound, which is a power of two, the
 * negation of one, zero or an infinity. Buckets are integers in the order of their values, and cells send them to
 * gateways.
 */
import { sumCounts } from '../counts.ts';

export const zeroBucket = 0;
/** The bucket (1/2, 1]. The smallest positive double, 2^-1074, is then in bucket 1. */
export const unitBucket = 1_075;
export const infiniteBucket = unitBucket + 1_025;

/** `value` must not be NaN. */
export function toValueBucket(value: number): number {
  if (value === 0) return zeroBucket;
  if (!Number.isFinite(value)) return Math.sign(value) * infiniteBucket;
  const magnitude = Math.abs(value);
  // `Math.log2` is inexact near a power of two, so it only finds the nearest one.
  const exponent = Math.round(Math.log2(magnitude));
  const power = 2 ** exponent;
  return value > 0
    ? unitBucket + exponent + Number(magnitude > power)
    : -(unitBucket + exponent - Number(magnitude < power));
}

/** The upper bound of the last finite bucket, 2^1024, is not a double. */
const toPowerOfTwo = (exponent: number): number => Math.min(2 ** exponent, Number.MAX_VALUE);

/** Interpolates logarithmically, from the bucket's lower bound at a `fraction` of 0 to its upper bound at 1. */
function interpolate(bucket: number, fraction: number): number {
  if (bucket === zeroBucket) return 0;
  if (Math.abs(bucket) === infiniteBucket) return bucket * Infinity;
  const exponent = bucket > 0 ? bucket - unitBucket - 1 + fraction : -bucket - unitBucket + 1 - fraction;
  return Math.sign(bucket) * toPowerOfTwo(exponent);
}

export const getValueBucketBound = (bucket: number): number => interpolate(bucket, 1);

/**
 * Follows Tempo: rounds the rank up to a whole span, and interpolates from the previous non-empty bucket. Across a wide
 * gap, that is far from every value, so `staysInBucket` restricts the result to the bucket that holds the rank.
 * `buckets` must be ascending. Returns NaN if it is empty.
 */
export function estimateQuantile(
  buckets: readonly number[],
  counts: readonly number[],
  quantile: number,
  staysInBucket: boolean,
): number {
  let remainingRank = Math.max(1, Math.ceil(quantile * sumCounts(counts)));
  let previousBucket = zeroBucket;
  for (let position = 0; position < buckets.length; position += 1) {
    const bucket = buckets[position] as number;
    const count = counts[position] as number;
    if (remainingRank <= count) {
      const fraction = remainingRank / count;
      if (previousBucket <= zeroBucket || bucket === infiniteBucket) return interpolate(bucket, fraction);
      const exponent = previousBucket - unitBucket + (bucket - previousBucket) * fraction;
      return toPowerOfTwo(staysInBucket ? Math.max(exponent, bucket - unitBucket - 1) : exponent);
    }
    remainingRank -= count;
    previousBucket = bucket;
  }
  // With fractional weights, the rounded rank can exceed the total.
  return buckets.length === 0 ? Number.NaN : getValueBucketBound(previousBucket);
}
