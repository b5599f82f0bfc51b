/** Bounds on counts that may include resent spans twice (rule S7 in docs/protocol.md). */
import type { CountAccuracy } from '../common/api-types.ts';

/** Returns lower and upper bounds for a count of spans, up to `resentCount` of which may be duplicates. */
export const toCountBounds = (spanCount: number, resentCount: number): CountAccuracy =>
  resentCount === 0 ? 'all' : { atLeast: Math.max(0, spanCount - resentCount), atMost: spanCount };

/** The inverse of `toCountBounds`. Nodes before version 0.4.0 do not report `counted`. */
export const getMaxDuplicates = ({ counted = 'all' }: { readonly counted?: CountAccuracy }): number =>
  typeof counted === 'object' && 'atLeast' in counted ? counted.atMost - counted.atLeast : 0;
