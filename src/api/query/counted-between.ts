/** How much a sample of whole traces says about all spans that a query may count. */
import type { CountAccuracy } from '../../common/api-types.ts';
import { sumCounts } from '../../query/counts.ts';

/** `most`: the same spans, whatever the rest of their traces is like. */
export function countedBetween(
  atLeast: number,
  most: { readonly counts: readonly number[]; readonly counted: CountAccuracy },
): CountAccuracy {
  const atMost = sumCounts(most.counts);
  // An estimate is no limit.
  const isEstimate = typeof most.counted === 'object' && 'share' in most.counted;
  return isEstimate ? { share: Math.min(1, atLeast / Math.max(1, atMost)) } : { atLeast, atMost };
}
