/**
 * Derives from the archive journal which files are live, which still need purging, and which have expired
 * (--archive-keep).
 */
import { dayMs } from '../common/units.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import type { ArchiveJournal, JournalEntry } from '../store/log/archive-journal.ts';
import { formatHeldTraceKey } from '../store/log/hold-list.ts';
import { countIndexesBelow } from '../store/log/sorted-indexes.ts';
import { type FileNameRange, parseHeldTrace, parseHeldTraceId } from './file-name.ts';
import { memoizeByJournal } from './journal-memo.ts';

export function getAddedFiles(entry: JournalEntry): readonly ArchivedFile[] {
  if (entry.what === 'expire') return entry.held;
  return 'files' in entry ? entry.files : [];
}

/** Returns the names of the files that an entry makes obsolete, because they expired or were rewritten by a purge. */
const getRemovedNames = (entry: JournalEntry): readonly string[] =>
  entry.what === 'expire' || entry.what === 'clean' ? entry.names : [];

/** Returns the files that are currently part of the archive, oldest first. */
export const listLiveFiles = memoizeByJournal((entries): readonly ArchivedFile[] => {
  // Replay in journal order, because a removed name can be added again.
  const liveFiles = new Map<string, ArchivedFile>();
  for (const entry of entries) {
    for (const name of 'names' in entry ? entry.names : []) liveFiles.delete(name);
    for (const file of getAddedFiles(entry)) liveFiles.set(file.name, file);
  }
  return [...liveFiles.values()].toSorted((a, b) => a.first - b.first);
});

export interface UnpurgedFile {
  readonly file: ArchivedFile;
  /** The file's effective purge watermark: deletions up to this entry are purged from it. */
  readonly cleanTo: LogIndex;
}

/** Returns the highest log index up to which a `clean` entry declared deletions purged from all earlier files. */
export const getPurgeWatermark = memoizeByJournal((entries): LogIndex =>
  asIndex(entries.reduce((max, entry) => (entry.what === 'clean' ? Math.max(max, entry.cleanTo) : max), 0)),
);

/** Returns every live file with its effective purge watermark, starting with the newest entry. */
const listFileWatermarks = memoizeByJournal((entries): readonly UnpurgedFile[] => {
  const liveFiles = new Set(listLiveFiles(entries));
  const fileWatermarks: UnpurgedFile[] = [];
  // The watermark of a `clean` entry applies to all files that were added before it.
  let watermark = asIndex(0);
  for (const entry of entries.toReversed()) {
    if (entry.what === 'clean') watermark = asIndex(Math.max(watermark, entry.cleanTo));
    for (const file of getAddedFiles(entry))
      if (liveFiles.has(file)) fileWatermarks.push({ file, cleanTo: asIndex(Math.max(watermark, file.cleanTo)) });
  }
  return fileWatermarks;
});

/** Returns the live files that may still contain traces deleted up to `deletionIndex`. */
export const listUnpurgedFiles = (entries: readonly JournalEntry[], deletionIndex: LogIndex): readonly UnpurgedFile[] =>
  listFileWatermarks(entries).filter(({ cleanTo }) => cleanTo < deletionIndex);

/** The progress of one deletion in the archive. These fields are part of the HTTP API. */
export interface ArchivePurgeProgress {
  /** Number of files that were rewritten or removed for this deletion. */
  readonly files: number;
  /** Number of files that may still contain the traces. */
  readonly left: number;
  /** When the purge completed, or null if a file may still contain the traces. */
  readonly sinceMs: number | null;
}

/** Sorted lists in which the progress of any deletion is found by binary search. */
const buildPurgeHistory = memoizeByJournal((entries) => {
  const purgeEntries = entries.filter((entry) => entry.what === 'clean');
  /** For each purge entry, the newest deletion that it or an earlier entry completed. */
  const completedThrough: LogIndex[] = [];
  /** Element `n` is the number of files that the first `n` purge entries removed. */
  const purgedFileTotals = [0];
  for (const { index, cleanTo, names, omittedNames = 0 } of purgeEntries) {
    // An entry completes only the deletions that precede it.
    completedThrough.push(asIndex(Math.max(completedThrough.at(-1) ?? 0, Math.min(cleanTo, index - 1))));
    purgedFileTotals.push((purgedFileTotals.at(-1) ?? 0) + names.length + omittedNames);
  }
  return {
    purgeEntries,
    purgeIndexes: purgeEntries.map(({ index }) => index),
    completedThrough,
    purgedFileTotals,
    fileWatermarks: listFileWatermarks(entries)
      .map(({ cleanTo }) => cleanTo)
      .toSorted((a, b) => a - b),
  };
});

/** `deletionIndex` is the last tombstone entry of the deletion. Returns null if no file is affected. */
export function computePurgeProgress(
  entries: readonly JournalEntry[],
  deletionIndex: LogIndex,
): ArchivePurgeProgress | null {
  const { purgeEntries, purgeIndexes, completedThrough, purgedFileTotals, fileWatermarks } = buildPurgeHistory(entries);
  const remainingFileCount = countIndexesBelow(fileWatermarks, deletionIndex);
  // The deletion's purge entries start after it, and end with the entry that completed it, if there is one.
  const start = countIndexesBelow(purgeIndexes, asIndex(deletionIndex + 1));
  const completionPosition = countIndexesBelow(completedThrough, deletionIndex);
  const end = Math.min(completionPosition + 1, purgeEntries.length);
  const completionEntry = purgeEntries[completionPosition];
  const purgedFileCount = (purgedFileTotals[end] ?? 0) - (purgedFileTotals[start] ?? 0);
  if (purgedFileCount === 0 && completionEntry === undefined && remainingFileCount === 0) return null;
  const sinceMs = remainingFileCount > 0 ? null : (completionEntry?.atMs ?? null);
  return { files: purgedFileCount, left: remainingFileCount, sinceMs };
}

/** Returns the retention period in the file's directory name, or Infinity if there is none. */
export function getRetentionMs({ name }: ArchivedFile): number {
  const [, days] = /^keep=(\d+)d\//.exec(name) ?? [];
  return days === undefined ? Infinity : Number(days) * dayMs;
}

/** Returns when the file expires, or Infinity if it never does. */
export const computeExpiryMs = (file: ArchivedFile): number => file.keepUntilMs ?? file.lastMs + getRetentionMs(file);

/**
 * Returns the files that have expired by `timeMs`. The copy of a held trace expires as soon as the trace is released.
 */
export function listExpiredFiles(
  { entries, holds }: Pick<ArchiveJournal, 'entries' | 'holds'>,
  timeMs: number,
): readonly ArchivedFile[] {
  const heldKeys = new Set(holds.map(formatHeldTraceKey));
  return listLiveFiles(entries).filter((file) => {
    const trace = parseHeldTrace(file.name);
    return trace === null ? computeExpiryMs(file) <= timeMs : !heldKeys.has(formatHeldTraceKey(trace));
  });
}

/** Returns the names of all copies of held traces, or null if no trace was ever held. */
export const listHeldCopies = ({ entries, holdsEntries }: ArchiveJournal): string[] | null =>
  holdsEntries.length === 0
    ? null
    : listLiveFiles(entries).flatMap(({ name }) => (parseHeldTraceId(name) === null ? [] : [name]));

/**
 * The files of a skipped range are deleted again and again until this many newer journal entries exist, because an
 * upload may finish late.
 */
export const skipLookbackEntries = 32;

/**
 * Returns the ranges that operators skipped recently. A writer may have stored some of their files, which no entry will
 * ever list, because the next file starts after the range (rule J2 in docs/protocol.md).
 */
export function listSkippedRanges(entries: readonly JournalEntry[]): readonly FileNameRange[] {
  return entries.slice(-skipLookbackEntries).flatMap((entry) => {
    if (entry.what !== 'skip') return [];
    const { epoch, first, to: last } = entry;
    const hasLiveFile = listLiveFiles(entries).some((file) => file.first <= last && first <= file.last);
    return hasLiveFile ? [] : [{ epoch, first, last }];
  });
}

/**
 * Number of recent removal entries that a new leader replays, because its predecessor may have crashed before deleting
 * their files.
 */
const removalLookbackEntries = 32;

export const listRecentRemovals = (entries: readonly JournalEntry[]): readonly JournalEntry[] =>
  entries.filter((entry) => getRemovedNames(entry).length > 0).slice(-removalLookbackEntries);

/**
 * Returns the files that were removed from the journal after the entry at `afterIndex`. If that is null, returns the
 * files that a previous leader may have left behind.
 */
export function listFilesToDelete(
  entries: readonly JournalEntry[],
  afterIndex: LogIndex | null,
): readonly ArchivedFile[] {
  const names = new Set(
    listRecentRemovals(entries)
      .filter(({ index }) => index > (afterIndex ?? 0))
      .flatMap(getRemovedNames),
  );
  if (names.size > 0) for (const { name } of listLiveFiles(entries)) names.delete(name);
  return entries.flatMap((entry) => getAddedFiles(entry).filter(({ name }) => names.has(name)));
}
