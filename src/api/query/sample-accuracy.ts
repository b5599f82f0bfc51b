/** Describes the accuracy of a span count that is based on a sample of whole traces. */
import type { CountAccuracy } from '../../common/api-types.ts';
import { sumCounts } from '../../query/counts.ts';

/**
 * `sampleCount` is the number of matching spans in the sample, which is a lower bound. `upperBound` counts the same
 * spans without the trace-level conditions. Returns both bounds or, if `upperBound` is itself an estimate, the sampled
 * fraction.
 */
export function computeSampleAccuracy(
  sampleCount: number,
  upperBound: { readonly counts: readonly number[]; readonly counted: CountAccuracy },
): CountAccuracy {
  const upperBoundCount = sumCounts(upperBound.counts);
  // An estimate is not a valid upper bound.
  const isEstimate = typeof upperBound.counted === 'object' && 'share' in upperBound.counted;
  return isEstimate
    ? { share: Math.min(1, sampleCount / Math.max(1, upperBoundCount)) }
    : { atLeast: sampleCount, atMost: upperBoundCount };
}
