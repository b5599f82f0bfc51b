/** The list of files from which an outside engine gets the same rows as Quorate. A directory can have others too. */
import type { TimeRangeNs } from '../query/time/time-range.ts';
import type { LogIndex } from '../raft/types.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { findFilesCompleteFromMs, listLostFiles } from './coverage.ts';
import { type FileContentKind, getContentKind, toParquetKey } from './file-name.ts';
import { listLiveFiles, listUnpurgedFiles } from './live-files.ts';
import { countUnadoptedFiles, getOwnership } from './ownership.ts';

export interface ListedFile extends Pick<ArchivedFile, 'bytes' | 'sha256' | 'earliestNanos' | 'latestNanos'> {
  readonly key: string;
  readonly kind: FileContentKind;
  readonly rows: number;
}

export interface ArchiveFileList {
  readonly place: string | null;
  readonly files: readonly ListedFile[];
  readonly completeFromMs: number;
  readonly archivedToMs: number | null;
  readonly unpurgedFiles: number;
  readonly lostFiles: number;
  readonly hasUnadoptedFiles: boolean;
}

export const overlapsTime = ({ earliestNanos, latestNanos }: ArchivedFile, { fromNs, toNs }: TimeRangeNs): boolean =>
  BigInt(earliestNanos) <= toNs && BigInt(latestNanos) >= fromNs;

export function listArchiveFiles(
  entries: readonly JournalEntry[],
  time: TimeRangeNs,
  deletionIndex: LogIndex,
): Omit<ArchiveFileList, 'place'> {
  const liveFiles = listLiveFiles(entries);
  const archivedToMs = liveFiles.reduce((latestMs, { lastMs }) => Math.max(latestMs, lastMs), 0);
  const completeFromMs = findFilesCompleteFromMs(entries);
  return {
    files: liveFiles
      .filter((file) => overlapsTime(file, time))
      .map(({ name, spans: rows, bytes, sha256, earliestNanos, latestNanos }) => {
        const [key, kind] = [toParquetKey(name), getContentKind(name)];
        return { key, kind, rows, bytes, sha256, earliestNanos, latestNanos };
      }),
    completeFromMs: completeFromMs === Infinity ? archivedToMs : completeFromMs,
    archivedToMs: archivedToMs || null,
    unpurgedFiles: listUnpurgedFiles(entries, deletionIndex).filter(({ file }) => overlapsTime(file, time)).length,
    lostFiles: listLostFiles(entries).filter((file) => overlapsTime(file, time)).length,
    hasUnadoptedFiles: getOwnership(entries) !== 'owned' || countUnadoptedFiles(entries) > 0,
  };
}
