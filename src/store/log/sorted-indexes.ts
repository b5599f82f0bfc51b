/** Binary search over sorted log indexes. The lists can be long: one deletion may affect every block in the log. */
import type { LogIndex } from '../../raft/types.ts';

/** Returns how many of `indexes`, which must be in ascending order, are below `limit`. Uses binary search. */
export function countIndexesBelow(indexes: readonly LogIndex[], limit: LogIndex): number {
  let [low, high] = [0, indexes.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((indexes[middle] as LogIndex) < limit) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Whether any of `indexes`, which must be in ascending order, is in [first, last]. */
export function hasIndexInRange(indexes: readonly LogIndex[], first: LogIndex, last: LogIndex): boolean {
  return (indexes[countIndexesBelow(indexes, first)] ?? Infinity) <= last;
}
