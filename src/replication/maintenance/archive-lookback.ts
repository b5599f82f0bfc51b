/**
 * Decides whether the writer of an archive file must also read the spans that precede the file, in order to evaluate
 * the `--archive-keep` rules (the lookback). Retention uses the same decision, because it must not remove those spans
 * early. The result depends only on the log, so the writer and retention always agree (rule J1 in docs/protocol.md).
 */
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';

/**
 * Whether a block appears within `withinMs` of the entry `first`. Null if the log up to `last` is too short to decide.
 */
export async function hasBlockWithin(
  first: LogIndex,
  last: LogIndex,
  withinMs: number,
  readRange: (first: LogIndex, last: LogIndex) => Promise<readonly Entry[]>,
): Promise<boolean | null> {
  let deadlineMs: number | null = null;
  for (let nextIndex = first; nextIndex <= last;) {
    for (const { index, kind, timeMs } of await readRange(nextIndex, last)) {
      deadlineMs ??= timeMs + withinMs;
      if (timeMs >= deadlineMs) return false;
      if (kind === 'block') return true;
      nextIndex = asIndex(index + 1);
    }
  }
  return null;
}
