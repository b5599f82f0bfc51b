/**
 * Finds term boundaries by binary search. Terms never decrease, so all entries between two entries of the same term
 * also have that term.
 */
import { asIndex, type Term, type TermRun } from '../../raft/types.ts';
import { CorruptionError } from '../storage-errors.ts';

/**
 * Returns the runs of entries with equal terms in [first, last], or none if the range is empty. A corrupt entry between
 * two entries of the same term is skipped, so it does not keep the node from voting or leading (rule A4 in
 * docs/protocol.md). Rejects with `CorruptEntryError` if a corrupt entry may be at a term boundary.
 */
export async function findTermRuns(
  first: number,
  last: number,
  termAt: (index: number) => Promise<Term>,
): Promise<TermRun[]> {
  if (last < first) return [];
  const runs: TermRun[] = [];

  /** Adds the runs that start in (low, high]. */
  const search = async (low: number, lowTerm: Term, high: number, highTerm: Term): Promise<void> => {
    if (lowTerm === highTerm) return;
    if (high === low + 1) {
      runs.push({ term: highTerm, first: asIndex(high) });
      return;
    }
    const middle = await readNearMiddle(low, high, termAt);
    await search(low, lowTerm, middle.index, middle.term);
    await search(middle.index, middle.term, high, highTerm);
  };

  const [firstTerm, lastTerm] = [await termAt(first), await termAt(last)];
  runs.push({ term: firstTerm, first: asIndex(first) });
  await search(first, firstTerm, last, lastTerm);
  return runs;
}

/** Returns the readable entry closest to the midpoint, strictly between `low` and `high`. */
async function readNearMiddle(
  low: number,
  high: number,
  termAt: (index: number) => Promise<Term>,
): Promise<{ index: number; term: Term }> {
  const middle = Math.floor((low + high) / 2);
  let firstError: unknown;
  for (let distance = 0; middle - distance > low || middle + distance < high; distance += 1) {
    for (const index of distance === 0 ? [middle] : [middle + distance, middle - distance]) {
      if (index <= low || index >= high) continue;
      try {
        return { index, term: await termAt(index) };
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        firstError ??= error;
      }
    }
  }
  throw firstError;
}
