/** Finds where terms begin in a log, with few reads: terms never fall, so equal terms have no other between them. */
import { asIndex, type Term, type TermRun } from '../../raft/types.ts';
import { CorruptionError } from '../damaged.ts';

/**
 * The runs of [first, last]; none when the range is empty. A damaged entry between two entries of the same term is
 * skipped (rule A4: it costs neither vote nor lead). A damaged entry where a term may begin rejects with its
 * `CorruptEntryError`.
 */
export async function findTermRuns(
  first: number,
  last: number,
  termAt: (index: number) => Promise<Term>,
): Promise<TermRun[]> {
  if (last < first) return [];
  const runs: TermRun[] = [];

  /** Adds the runs that begin in (low, high]. */
  const search = async (low: number, lowTerm: Term, high: number, highTerm: Term): Promise<void> => {
    if (lowTerm === highTerm) return;
    if (high === low + 1) {
      runs.push({ term: highTerm, first: asIndex(high) });
      return;
    }
    const middle = await readNear(low, high, termAt);
    await search(low, lowTerm, middle.index, middle.term);
    await search(middle.index, middle.term, high, highTerm);
  };

  const [firstTerm, lastTerm] = [await termAt(first), await termAt(last)];
  runs.push({ term: firstTerm, first: asIndex(first) });
  await search(first, firstTerm, last, lastTerm);
  return runs;
}

/** A readable entry strictly between `low` and `high`, as close to the middle as possible. */
async function readNear(
  low: number,
  high: number,
  termAt: (index: number) => Promise<Term>,
): Promise<{ index: number; term: Term }> {
  const middle = Math.floor((low + high) / 2);
  let damage: unknown;
  for (let distance = 0; middle - distance > low || middle + distance < high; distance += 1) {
    for (const index of distance === 0 ? [middle] : [middle + distance, middle - distance]) {
      if (index <= low || index >= high) continue;
      try {
        return { index, term: await termAt(index) };
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        damage ??= error;
      }
    }
  }
  throw damage;
}
