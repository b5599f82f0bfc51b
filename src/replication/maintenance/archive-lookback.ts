/**
 * Decides whether an archive file looks back at the spans that precede it (--archive-keep). The file's writer needs
 * this, and so does retention, which must not remove those spans early. The result depends only on the log, so both
 * agree (rule J1).
 */
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';

/**
 * Whether a block appears within `withinMs` of the entry `first`. Null if the log up to `last` is too short to decide.
 */
export async function hasBlockWithin(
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
