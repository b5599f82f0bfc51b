/**
 * Decides whether the writer of an archive file must also read the spans that precede the file, in order to evaluate
 * the `--archive-keep` rules (the lookback). Retention uses the same decision, because it must not remove those spans
 * early. The result depends only on the log, so the writer and retention always agree (rule J1 in docs/protocol.md).
 */
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';

/**
 * Whether a block was appended within `withinMs` of the entry at `firstIndex`. Null if the log up to `lastIndex` is too
 * short to decide.
 */
export async function hasBlockWithin(
  firstIndex: LogIndex,
  lastIndex: LogIndex,
  withinMs: number,
  readRange: (firstIndex: LogIndex, lastIndex: LogIndex) => Promise<readonly Entry[]>,
): Promise<boolean | null> {
  let deadlineMs: number | null = null;
  for (let nextIndex = firstIndex; nextIndex <= lastIndex;) {
    for (const { index, kind, timeMs } of await readRange(nextIndex, lastIndex)) {
      deadlineMs ??= timeMs + withinMs;
      if (timeMs >= deadlineMs) return false;
      if (kind === 'block') return true;
      nextIndex = asIndex(index + 1);
    }
  }
  return null;
}
