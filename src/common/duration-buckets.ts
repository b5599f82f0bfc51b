/**
 * Log-linear histogram buckets for durations: each power of two is divided into 16 buckets of equal width. Blocks, API
 * responses and the web UI all use these buckets, so their histograms can be merged. They are called fine buckets, and
 * a whole power of two is a coarse bucket.
 */

/** The number of bits after a duration's most significant bit that select its bucket. */
export const subBucketBits = 4;
/** The last bucket also holds all longer durations. */
export const fineBucketCount = 1_024;

/**
 * Returns the bucket of a duration. Buckets 16k to 16k + 15 cover (2^(k-1), 2^k] ns, and bucket 0 covers up to 1 ns.
 */
export function toFineBucket(ns: number): number {
  if (ns <= 1) return 0;
  const value = ns - 1;
  // The fast path covers integer durations from 17 ns to 4.29 s.
  if (value >>> 0 === value && value >= 1 << subBucketBits) {
    const leadingBit = 31 - Math.clz32(value);
    return (
      ((leadingBit + 1) << subBucketBits) | ((value >>> (leadingBit - subBucketBits)) & ((1 << subBucketBits) - 1))
    );
  }
  const octave = Math.floor(Math.log2(value));
  // `Math.log2` rounds up for values just below a power of two.
  const exponent = 2 ** octave > value ? octave - 1 : octave;
  const subBucket = Math.floor((value / 2 ** exponent - 1) * 2 ** subBucketBits);
  return Math.min(fineBucketCount - 1, ((exponent + 1) << subBucketBits) | subBucket);
}

/**
 * Like `toFineBucket`, for many whole numbers. The top 16 bits of a double are its exponent and four bits of its
 * mantissa, which is a bucket apart from the exponent's bias. An upper bound has no further bits, and belongs below.
 */
export function toFineBuckets(durationsNs: Float64Array): Uint16Array {
  const words = new Int32Array(durationsNs.buffer, durationsNs.byteOffset, 2 * durationsNs.length);
  const buckets = new Uint16Array(durationsNs.length);
  for (let position = 0, { length } = buckets; position < length; position += 1) {
    const low = words[2 * position] as number;
    const high = words[2 * position + 1] as number;
    const bucket = (high >> 16) - 1_022 * 16 - ((low | (high & 0xffff)) === 0 ? 1 : 0);
    // Outside 2^5 to 2^52, buckets are narrower than 1 ns, or doubles are further apart.
    buckets[position] = bucket >= 6 * 16 && bucket < 53 * 16 ? bucket : toFineBucket(durationsNs[position] as number);
  }
  return buckets;
}

/** Returns the bucket's inclusive upper bound. Its lower bound is at least 16/17 of that. */
export function getBucketUpperBoundNs(bucket: number): number {
  const octave = bucket >>> subBucketBits;
  if (octave === 0) return 1;
  return Math.ceil(2 ** (octave - 1) * (1 + ((bucket & 15) + 1) / 2 ** subBucketBits));
}

/** Returns the power-of-two bucket that contains a fine bucket. */
export const toCoarseBucket = (bucket: number): number => bucket >>> subBucketBits;
