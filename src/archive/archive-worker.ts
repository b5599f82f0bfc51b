/**
 * The seam between a node and the process that writes and reads the files of the archive. The node decides which entries a file has, and
 * its log says which files exist. The process knows Parquet and the place of the files, and nothing of the cluster.
 */
import type { Entry, LogIndex } from '../raft/types.ts';
import type { ArchivedFile, KeepRule } from '../store/log/archive-record.ts';
import type { ArchiveListener } from '../common/archive-faults.ts';
import type { RangeInName } from './file-name.ts';
import type { SweepTask } from './sweep.ts';

/** The files of one range of the log. */
export interface WriteTask {
  /** The id of the cluster. The place may be that of another one, and is refused then. */
  readonly cluster: string;
  /** The log names no file yet, so the place may be new. Otherwise it must have files: a disk may be not mounted. */
  readonly isNew: boolean;
  /** Of the cluster: eight hexadecimal digits. It begins the name of each file. */
  readonly epoch: string;
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** The blocks have no trace that was deleted up to this entry. */
  readonly cleanTo: LogIndex;
  /** Empty: all traces are kept for ever, below `keep=always/`. */
  readonly keep: readonly KeepRule[];
  /** The files get a hash tree. */
  readonly proofs?: boolean;
  /** The archive is behind, so the work does not wait until the machine has nothing else to do. Absent: it does. */
  readonly isUrgent?: boolean;
  /** The entries with spans from `from` on, up to `last`, in pieces. It can be called again, for example after a crash of the process. */
  readonly blocks: (from: LogIndex) => AsyncIterable<readonly Entry[]>;
  /** The entries with spans in the minute before and after the range: they also say how long a trace is kept. None without rules. */
  readonly around: () => AsyncIterable<readonly Entry[]>;
}

/** Traces that are to vanish from a file. */
export interface CleanTask {
  readonly file: ArchivedFile;
  /** 16 bytes each: all that were deleted since the file was clean, up to `cleanTo`. */
  readonly traceIds: Uint8Array;
  readonly cleanTo: LogIndex;
  /** Present if an operator accepts contents that differ from the record in the log. */
  readonly accepted?: AcceptedContents;
}

export interface AcceptedContents {
  /** Null accepts that the file is missing. */
  readonly sha256: string | null;
  /** The task fails if the file has lost one of these traces. */
  readonly heldTraceIds: readonly string[];
}

export interface ArchiveWorker {
  /**
   * Writes the files of a range: none if it has no spans. The same entries give the same names and bytes, on every node, so a repeated
   * call changes nothing. Rejects with a sentence while the place cannot be reached.
   */
  write(task: WriteTask): Promise<readonly ArchivedFile[]>;
  /** Whether the place has these files, with exactly the bytes that they should have. */
  has(files: readonly ArchivedFile[]): Promise<boolean>;
  /**
   * Writes a file again without some traces, under a new name, and leaves the old one. Returns none if it has no others, and `file` itself if it
   * has none of them. An accepted file is always written again. The same task gives the same bytes. Rejects with `ArchiveFileError` if the
   * file has a fault.
   */
  clean(task: CleanTask): Promise<readonly ArchivedFile[]>;
  /** Deletes what late uploads and dead writers left (sweep.ts). It trusts only the filters of `files`. */
  sweep(task: SweepTask, files?: readonly ArchivedFile[]): Promise<void>;
  /** Copies these traces out of a file, each into a file of its own. A trace that is not there gets none. A repeated call changes nothing. */
  copyTraces(file: ArchivedFile, traceIds: readonly string[]): Promise<readonly ArchivedFile[]>;
  /**
   * Deletes files that have expired, and copies out of them that the log does not name. `copies`: those that it names; null: there never were
   * any. A file that is not there is no error. Old versions in a bucket are deleted too; if that is not allowed, the listener gets a warning.
   */
  remove(files: readonly ArchivedFile[], copies: readonly string[] | null): Promise<void>;
  /** Deletes all files that have exactly one of these ranges in their names. */
  removeRanges(ranges: readonly RangeInName[]): Promise<void>;
  /** Sets the listener for verifications and removals, whichever call caused them. */
  watch?(listener: ArchiveListener): void;
  close(): Promise<void>;
}
