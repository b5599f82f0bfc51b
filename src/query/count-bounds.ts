/** Bounds on counts that may include resent spans twice (rule S7 in docs/protocol.md). */
import type { CountAccuracy } from '../common/api-types.ts';

/** Returns lower and upper bounds for a count of spans, up to `resentCount` of which may be duplicates. */
export const toCountBounds = (spanCount: number, resentCount: number): CountAccuracy =>
  resentCount === 0 ? 'all' : { atLeast: Math.max(0, spanCount - resentCount), atMost: spanCount };

/** The inverse of `toCountBounds`. */
export const getMaxDuplicates = ({ counted }: { readonly counted: CountAccuracy }): number =>
  counted === 'all' ? 0 : counted.atMost - counted.atLeast;
