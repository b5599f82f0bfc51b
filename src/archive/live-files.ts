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
import { foldJournal, memoizeByJournal } from './journal-memo.ts';

export function getAddedFiles(entry: JournalEntry): readonly ArchivedFile[] {
  if (entry.what === 'expire') return entry.held;
  return 'files' in entry ? entry.files : [];
}

/** Returns the names of the files that an entry makes obsolete, because they expired or were rewritten by a purge. */
const getRemovedNames = (entry: JournalEntry): readonly string[] =>
  entry.what === 'expire' || entry.what === 'clean' ? entry.names : [];

/** A removed name can be added again. */
const mapLiveFiles = foldJournal(
  () => new Map<string, ArchivedFile>(),
  (liveFiles, entry) => {
    for (const name of 'names' in entry ? entry.names : []) liveFiles.delete(name);
    for (const file of getAddedFiles(entry)) liveFiles.set(file.name, file);
  },
);

/** Returns the files that are currently part of the archive, oldest first. */
export const listLiveFiles = memoizeByJournal((entries): readonly ArchivedFile[] =>
  [...mapLiveFiles(entries).values()].sort((a, b) => a.first - b.first),
);

export interface UnpurgedFile {
  readonly file: ArchivedFile;
  /** The file's effective purge watermark: deletions up to this entry are purged from it. */
  readonly cleanTo: LogIndex;
}

/** Returns the highest log index up to which a `clean` entry declared deletions purged from all earlier files. */
export const getPurgeWatermark = memoizeByJournal((entries): LogIndex =>
  asIndex(entries.reduce((max, entry) => (entry.what === 'clean' ? Math.max(max, entry.cleanTo) : max), 0)),
);

/** Returns the live files that may still contain traces deleted up to `deletionIndex`, starting with the newest entry. */
export function listUnpurgedFiles(entries: readonly JournalEntry[], deletionIndex: number): readonly UnpurgedFile[] {
  const cache = getUnpurgedCache(entries);
  const files = cache.get(deletionIndex) ?? findUnpurgedFiles(entries, deletionIndex);
  // The purger asks about the newest deletion at every poll, and the progress of deletions about all.
  if (cache.size > 2) cache.clear();
  cache.set(deletionIndex, files);
  return files;
}

const getUnpurgedCache = memoizeByJournal(() => new Map<number, readonly UnpurgedFile[]>());

function findUnpurgedFiles(entries: readonly JournalEntry[], deletionIndex: number): readonly UnpurgedFile[] {
  const liveFiles = mapLiveFiles(entries);
  const unpurgedFiles: UnpurgedFile[] = [];
  // The watermark of a `clean` entry applies to all files that were added before it.
  let watermark = 0;
  for (let position = entries.length - 1; position >= 0 && watermark < deletionIndex; position -= 1) {
    const entry = entries[position] as JournalEntry;
    if (entry.what === 'clean') watermark = Math.max(watermark, entry.cleanTo);
    for (const file of getAddedFiles(entry)) {
      const cleanTo = asIndex(Math.max(watermark, file.cleanTo));
      if (cleanTo < deletionIndex && liveFiles.get(file.name) === file) unpurgedFiles.push({ file, cleanTo });
    }
  }
  return unpurgedFiles;
}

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
    fileWatermarks: listUnpurgedFiles(entries, Infinity)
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
  for (const name of names) if (mapLiveFiles(entries).has(name)) names.delete(name);
  if (names.size === 0) return [];
  return entries.flatMap((entry) => getAddedFiles(entry).filter(({ name }) => names.has(name)));
}
