/** Finds the time since which every span is either in the archive or in the log. */
import type { LogBase } from '../raft/types.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import { memoizeByJournal } from './journal-memo.ts';
import { getAddedFiles, listLiveFiles } from './live-files.ts';

/**
 * Returns the time at which the newest gap in the archive (expired or unarchived entries) ends: 0 if there is none, and
 * Infinity if no file follows it yet.
 */
const findGapEndMs = memoizeByJournal((entries): number => {
  const lastMsByName = new Map<string, number>();
  let expiredThroughMs = 0;
  let skippedThrough = 0;
  for (const [position, entry] of entries.entries()) {
    // A take-over drops absent files with an `adopt` entry that adds none.
    if (entry.what === 'expire' || (entry.what === 'adopt' && entry.files.length === 0))
      for (const name of entry.names) expiredThroughMs = Math.max(expiredThroughMs, lastMsByName.get(name) ?? 0);
    // A `begin` beyond the previous `to` means that entries expired while archiving was stopped.
    const resumesAfterGap = entry.what === 'begin' && entry.to > (entries[position - 1]?.to ?? Infinity);
    if (entry.what === 'skip' || resumesAfterGap) skippedThrough = entry.to;
    for (const { name, lastMs } of getAddedFiles(entry)) lastMsByName.set(name, lastMs);
  }
  if (skippedThrough === 0) return expiredThroughMs;
  const nextFile = listLiveFiles(entries).find(({ first }) => first > skippedThrough);
  return Math.max(expiredThroughMs, nextFile?.firstMs ?? Infinity);
});

/**
 * Returns the entry time since which no spans have expired from the archive or been left out of it, or 0 if that has
 * never happened. A file can be older than that because of a longer retention rule or a legal hold.
 */
export function findCompleteFromMs(
  entries: readonly JournalEntry[],
  base: Pick<LogBase, 'position' | 'timeMs'>,
): number {
  const hasExpiredUnarchived = base.position.index > (entries.at(-1)?.to ?? Infinity);
  return hasExpiredUnarchived ? base.timeMs : Math.min(base.timeMs, findGapEndMs(entries));
}
