/**
 * Whether a file of the archive looks at the spans before it (--archive-keep). The writer of the file asks this, and also retention, which
 * must not remove these spans earlier. So both get the same answer, which depends only on the log (rule J1).
 */
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';

/** Whether the first spans from the entry `first` on came within `withinMs` after it; null: the log up to `last` does not say it yet. */
export async function spansFollow(
  first: LogIndex,
  last: LogIndex,
  withinMs: number,
  read: (first: LogIndex, last: LogIndex) => Promise<readonly Entry[]>,
): Promise<boolean | null> {
  let deadlineMs: number | null = null;
  for (let next = first; next <= last;) {
    for (const { index, kind, timeMs } of await read(next, last)) {
      deadlineMs ??= timeMs + withinMs;
      if (timeMs >= deadlineMs) return false;
      if (kind === 'block') return true;
      next = asIndex(index + 1);
    }
  }
  return null;
}
