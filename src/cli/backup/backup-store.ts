/**
 * The interface to a backup in a directory or a bucket. A backup consists of log files, the list of deletions, and the
 * archive journal, which lists the archived files and the legal holds.
 *
 * The list of deletions only grows, so the progress of a purge is a number of its parts, counted from the start.
 */
import type { Entry } from '../../raft/types.ts';
import type { TraceSet } from '../../store/blocks/trace-removal.ts';
import type { DeletionList } from '../../store/log/deletion-list.ts';
import { CommandError } from '../command.ts';
import type { BackupFile, BackupFileRange } from '../offline/backup-file.ts';

export interface CheckedRange extends BackupFileRange {
  /** When the last entry was written. */
  readonly endTimeMs: number;
}

export interface NewBackupFile {
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Reads the written file back, and passes each entry to `visit`. Returns null to discard an empty file. */
  readonly check: (read: BackupFile['read'], visit: (entry: Entry) => void) => Promise<CheckedRange | null>;
}

export interface BackupReader {
  readonly location: string;
  /** Reads the current state of the backup. */
  load(): Promise<void>;
  /** Returns the log files in log order. */
  listFiles(): readonly BackupFile[];
  /**
   * Returns null if nothing was deleted. Throws CommandError if the list is damaged. With `isOptional`, a bucket
   * returns null instead, because operators cannot remove a damaged list from its manifest.
   */
  readDeletions(isOptional?: boolean): Promise<DeletionList | null>;
  /** Like `readDeletions`. Returns no entries if the cluster has no archive. */
  readJournal(isOptional?: boolean): Promise<readonly Entry[]>;
  /** Returns false if the file's filter rules out all of these traces. Throws `CorruptionError`. */
  mayContain(file: BackupFile, traces: TraceSet): Promise<boolean>;
}

export interface BackupStore extends BackupReader {
  /** Loads or creates the backup, and runs `body`, which may call the methods below. */
  update<Result>(body: () => Promise<Result>): Promise<Result>;
  /** Appends a log file, or replaces the one with the same range. Returns the result of `check`. */
  addFile(file: NewBackupFile): Promise<CheckedRange | null>;
  writeDeletions(list: DeletionList): Promise<void>;
  writeJournal(bytes: Uint8Array): Promise<void>;
  getPurgedParts(file: BackupFile): number;
  setPurgedParts(file: BackupFile, partCount: number): void;
  /** The number of parts whose traces are gone from all files, and from their old versions. */
  readonly completedParts: number;
  /** Returns when the last entry of `file` was written. */
  readEndTimeMs(file: BackupFile, nextFile: BackupFile): Promise<number>;
  /** `files` must be the oldest ones, in log order. */
  removeFiles(files: readonly BackupFile[]): Promise<void>;
  /** Makes the changes durable. */
  commit(): Promise<void>;
  /** Removes obsolete data after a commit, and then sets `completedParts`. */
  cleanUp(purgedParts: number): Promise<void>;
}

/** The backup lacks entries that no later run can add. */
export class BackupGapError extends CommandError {}

/** A file was pruned or rewritten while it was being read. */
export class BackupChangedError extends CommandError {
  constructor(name: string) {
    super(`${name} was pruned or rewritten while it was being read: retry, or stop \`quorate backup\` first`);
  }
}

export const isBucket = (location: string): boolean => location.startsWith('s3://');

export const formatNewBackupHint = (location: string): string =>
  `start a new backup in an empty ${isBucket(location) ? 'prefix' : 'directory'}`;

/** Hides the latency of a bucket. After a failure, starts no more items, and waits for those in progress. */
export async function forEachConcurrently<Item>(
  items: Iterable<Item>,
  visit: (item: Item) => Promise<void>,
): Promise<void> {
  const queue = (function* () {
    yield* items;
  })();
  const workers = Array.from({ length: 16 }, async () => {
    for (const item of queue) await visit(item);
  });
  await Promise.allSettled(workers);
  await Promise.all(workers);
}
