/** Checks what an aggregation reports about resent spans (invariant Q8 in invariants.ts). */
import type { CountAccuracy } from '../../src/common/api-types.ts';

/**
 * `total` is the sum of all counts in a response, of which at least `copies` can only be copies of other spans. Returns
 * the contradiction between these numbers and `counted`, or null if there is none.
 */
export function findAccuracyError(counted: CountAccuracy, total: number, copies: number): string | null {
  const { atLeast, atMost } = counted === 'all' ? { atLeast: total, atMost: total } : counted;
  if (atLeast <= total - copies && atMost === total) return null;
  return `counted ${total} spans, including ${copies} copies, but reported ${JSON.stringify(counted)}`;
}
