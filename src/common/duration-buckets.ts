/**
 * The buckets in which durations are counted: 16 of equal width for each doubling. Blocks, answers and the web UI share them, so
 * counts of the same spans can be added wherever they meet.
 */

/** Bits of a duration after its highest one that tell buckets apart: 16 buckets for each doubling. */
const fineBits = 4;
/** Longer durations are in the last bucket. */
export const fineBuckets = 1_024;

/** The bucket of a duration in ns. Sixteen in a row have (2^(k-1), 2^k] ns, and the first sixteen up to 1 ns. */
export function fineBucketOf(ns: number): number {
  if (ns <= 1) return 0;
  const value = ns - 1;
  const octave = Math.floor(Math.log2(value));
  // log2 rounds up where a number is just below a power of two.
  const top = 2 ** octave > value ? octave - 1 : octave;
  const rest = Math.floor((value / 2 ** top - 1) * 2 ** fineBits);
  return Math.min(fineBuckets - 1, ((top + 1) << fineBits) | rest);
}

/** No duration in the bucket is longer, in ns, and none is shorter than 16/17 of it. */
export function fineBucketEnd(bucket: number): number {
  const octave = bucket >>> fineBits;
  if (octave === 0) return 1;
  return Math.ceil(2 ** (octave - 1) * (1 + ((bucket & 15) + 1) / 2 ** fineBits));
}

/** The bucket of `durationBuckets`, of which this one is a sixteenth. */
export const coarseBucketOf = (bucket: number): number => bucket >>> fineBits;
