/**
 * The interface between a node and the process that writes archive files. The node decides which entries a file covers,
 * and its log records which files exist. The process handles Parquet and the object store, and has no knowledge of the
 * cluster.
 */
import type { Entry, LogIndex, QueryRule } from '../raft/types.ts';
import type { Fingerprint } from '../store/blocks/fingerprint.ts';
import type { ArchivedFile, KeepRule } from '../store/log/archive-record.ts';
import type { TenantTraceIds } from '../store/log/tombstone-record.ts';
import type { ArchiveListener } from '../common/archive-faults.ts';
import type { FileNameRange } from './file-name.ts';
import type { SweepResult, SweepTask } from './sweep.ts';
import type { HeldTrace } from '../store/log/hold-list.ts';

/** A request to write the files for one range of the log. */
export interface WriteTask {
  /** The cluster ID. The write is rejected if the location belongs to another cluster. */
  readonly cluster: string;
  /**
   * True if the log lists no file yet, so that the location may be empty. Otherwise an empty location is an error,
   * because it may be an unmounted disk.
   */
  readonly isNewArchive: boolean;
  /** The cluster's epoch, as eight hex digits. It prefixes each file name. */
  readonly epoch: string;
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** The purge watermark: the blocks contain no trace that was deleted up to this entry. */
  readonly cleanTo: LogIndex;
  /** Retention rules. If empty, all traces are kept forever, under `keep=always/`. */
  readonly keep: readonly KeepRule[];
  readonly queryRules?: readonly QueryRule[];
  /** Whether the files get a Merkle tree. */
  readonly proofs?: boolean;
  readonly omitsAttributeFilter?: boolean;
  /**
   * True if the archive is lagging, so the worker runs at the node's CPU priority. By default it runs at a lower one.
   */
  readonly isUrgent?: boolean;
  /**
   * Streams the block entries in [fromIndex, last] in batches. May be called repeatedly, for example after the process
   * has crashed.
   */
  readonly readBlocks: (fromIndex: LogIndex) => AsyncIterable<readonly Entry[]>;
  /**
   * Streams the block entries of the minute before and after the range, which also affect how long a trace is retained.
   * Empty if there are no retention rules.
   */
  readonly readAdjacentBlocks: () => AsyncIterable<readonly Entry[]>;
}

/** A request to purge deleted traces from a file. */
export interface PurgeTask {
  readonly file: ArchivedFile;
  /** All traces that were deleted since the file was last purged, up to `cleanTo`. */
  readonly deletedTraces: readonly TenantTraceIds[];
  readonly cleanTo: LogIndex;
  /** If present, all other traces are removed too, and the file is always rewritten. */
  readonly retainedTraces?: readonly HeldTrace[];
  /** Present if an operator accepts contents that differ from the record in the log. */
  readonly accepted?: AcceptedContents;
}

export interface AcceptedContents {
  /** The hash of the accepted contents, or null if the operator accepts that the file is missing. */
  readonly sha256: string | null;
  /** The task fails if the file may have lost a part of these traces. */
  readonly heldTraces: readonly HeldTrace[];
}

export interface ComparedFile {
  readonly file: ArchivedFile;
  /** The fingerprints that both files have, or null if only their filters can show that. */
  readonly fingerprints: readonly Fingerprint[] | null;
}

export interface ArchiveWorker {
  /**
   * Writes the files for a range, or none if it has no spans. Idempotent: the same entries produce the same names and
   * bytes on every node. Rejects with a message for the operator while the object store is unreachable.
   */
  write(task: WriteTask): Promise<readonly ArchivedFile[]>;
  /** Whether all these files exist in the object store with exactly the recorded contents. */
  hasFiles(files: readonly ArchivedFile[]): Promise<boolean>;
  /**
   * Rewrites a file under a new name without the given traces, and leaves the old file in place. Returns an empty list
   * if no trace remains, and `file` itself if it contains none of the given traces. An accepted file is always
   * rewritten. The same task produces the same bytes. Rejects with `ArchiveFileError` if the file is faulty.
   */
  purge(task: PurgeTask): Promise<readonly ArchivedFile[]>;
  /**
   * Deletes orphans left by late uploads and crashed writers (sweep.ts). The sweep reads the filters of `files` only,
   * because the log records no hash with which to verify any other filter.
   */
  sweep(task: SweepTask, files?: readonly ArchivedFile[]): Promise<SweepResult>;
  /**
   * Copies each of these traces from `file` into a separate file, skipping traces that it does not contain. Idempotent.
   */
  copyTraces(file: ArchivedFile, traces: readonly HeldTrace[]): Promise<readonly ArchivedFile[]>;
  /** Returns, for each of `otherFiles`, the traces of `file` that it is the first to have. Changes nothing. */
  findSharedTraces(file: ArchivedFile, otherFiles: readonly ComparedFile[]): Promise<readonly (readonly HeldTrace[])[]>;
  /**
   * Deletes expired files, and any copies of held traces made from them that the log does not list. `listedCopies`
   * names the copies that the log does list, and is null if no trace was ever held. Missing files are ignored. Old
   * versions in a bucket are deleted too; if that is not permitted, the listener receives a warning.
   */
  remove(files: readonly ArchivedFile[], listedCopies: readonly string[] | null): Promise<void>;
  /** Deletes all files that have exactly one of these ranges in their names. */
  removeRanges(ranges: readonly FileNameRange[]): Promise<void>;
  /** Sets the listener that receives the outcome of every file verification and removal. */
  watch?(listener: ArchiveListener): void;
  close(): Promise<void>;
}
