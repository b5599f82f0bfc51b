/** Searches a sorted list of log indexes. A large deletion can list every block of the log. */
import type { LogIndex } from '../../raft/types.ts';

/** Whether any of `indexes`, which must be in ascending order, is in [first, last]. Uses binary search. */
export function hasIndexInRange(indexes: readonly LogIndex[], first: LogIndex, last: LogIndex): boolean {
  let [low, high] = [0, indexes.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((indexes[middle] as LogIndex) < first) low = middle + 1;
    else high = middle;
  }
  return (indexes[low] ?? Infinity) <= last;
}
