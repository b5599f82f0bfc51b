/** Derives from the archive journal which spans are in neither the archive nor the log. */
import type { LogBase } from '../raft/types.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { foldJournal, memoizeByJournal } from './journal-memo.ts';
import { getAddedFiles, listLiveFiles } from './live-files.ts';

/** A file that has left the archive, and whose spans were neither deleted nor all moved to another file. */
export interface RemovedFile {
  readonly file: ArchivedFile;
  readonly reason: 'expired' | 'lost';
}

const replayRemovals = foldJournal(
  () => ({ filesByName: new Map<string, ArchivedFile>(), removedFiles: new Map<string, RemovedFile>() }),
  ({ filesByName, removedFiles }, entry) => {
    const reason = getRemovalReason(entry);
    if (reason !== null && 'names' in entry)
      for (const file of entry.names.flatMap((name) => filesByName.get(name) ?? []))
        removedFiles.set(file.name, { file, reason });
    for (const file of getAddedFiles(entry)) {
      filesByName.set(file.name, file);
      removedFiles.delete(file.name);
    }
  },
);

/** Returns the removed files by name. */
export const mapRemovedFiles = memoizeByJournal(
  (entries): ReadonlyMap<string, RemovedFile> => new Map(replayRemovals(entries).removedFiles),
);

export const listLostFiles = memoizeByJournal((entries): readonly ArchivedFile[] =>
  [...mapRemovedFiles(entries).values()].flatMap(({ file, reason }) => (reason === 'lost' ? [file] : [])),
);

function getRemovalReason(entry: JournalEntry): RemovedFile['reason'] | null {
  if (entry.what === 'clean') return entry.isLoss === true ? 'lost' : null;
  // A take-over drops absent files with an `adopt` entry that adds none.
  return entry.what === 'expire' || (entry.what === 'adopt' && entry.files.length === 0) ? 'expired' : null;
}

/**
 * Returns the time at which the newest gap in the archive (expired or unarchived entries) ends: 0 if there is none, and
 * Infinity if no file follows it yet.
 */
const findGapEndMs = memoizeByJournal((entries): number => {
  const expiredThroughMs = mapRemovedFiles(entries)
    .values()
    .reduce((latestMs, { file, reason }) => (reason === 'expired' ? Math.max(latestMs, file.lastMs) : latestMs), 0);
  return Math.max(expiredThroughMs, findSkipEndMs(entries));
});

/** Like `findGapEndMs`, for the entries that were never archived. */
export const findSkipEndMs = memoizeByJournal((entries): number => {
  let skippedThrough = 0;
  for (const [position, entry] of entries.entries()) {
    // A `begin` beyond the previous `to` means that entries expired while archiving was stopped.
    const resumesAfterGap = entry.what === 'begin' && entry.to > (entries[position - 1]?.to ?? Infinity);
    if (entry.what === 'skip' || resumesAfterGap) skippedThrough = entry.to;
  }
  if (skippedThrough === 0) return 0;
  return listLiveFiles(entries).find(({ first }) => first > skippedThrough)?.firstMs ?? Infinity;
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

/** Like `findCompleteFromMs`, but without the spans in the log. Infinity if no file follows the newest gap. */
export function findFilesCompleteFromMs(entries: readonly JournalEntry[]): number {
  const beginsAfterExpiry = (entries[0]?.to ?? 0) > 0;
  const oldestMs = listLiveFiles(entries).reduce((earliestMs, { firstMs }) => Math.min(earliestMs, firstMs), Infinity);
  return Math.max(findGapEndMs(entries), beginsAfterExpiry ? oldestMs : 0);
}

/**
 * Whether the archive has the spans of all entries from `first`, which was written after `startMs`, up to the base of
 * the log.
 */
export function hasAllSpansSince(
  entries: readonly JournalEntry[],
  base: Pick<LogBase, 'position'>,
  { first, startMs }: { readonly first: number; readonly startMs: number },
): boolean {
  const [oldest, newest] = [entries[0], entries.at(-1)];
  if (oldest?.what !== 'begin' || oldest.to >= first || base.position.index > (newest?.to ?? 0)) return false;
  const gapEndMs = listLostFiles(entries).reduce((endMs, { lastMs }) => Math.max(endMs, lastMs), findGapEndMs(entries));
  return gapEndMs <= startMs;
}
