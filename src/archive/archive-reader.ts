/**
 * The seam between a node and what reads the files of its archive: a table on the disk of the node, and a process of its own for all
 * that needs the files. A search never shares a process with the writer.
 */
import { QuorateError } from '../common/errors.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { type ArchiveListener, type FileFault, listSkippedFiles } from '../common/archive-faults.ts';
import { spansKey } from './file-name.ts';

/** A file that may have spans of a trace, and its row groups that may. */
export interface TracePlace {
  readonly file: ArchivedFile;
  readonly groups: readonly number[];
}

/** The node cannot tell of some files whether they have the trace. */
export class UnknownFilesError extends QuorateError {
  /** Where else it may be. */
  readonly places: readonly TracePlace[];
  readonly unknown: readonly ArchivedFile[];

  /** One for each unknown file. Empty if the cause is an outage, or a table that is still being built. */
  readonly faults: readonly FileFault[];

  constructor(reason: Error, places: readonly TracePlace[], unknown: readonly ArchivedFile[]) {
    super('unavailable', reason.message);
    this.places = places;
    this.unknown = unknown;
    this.faults = listSkippedFiles(reason);
  }
}

/** What SQL proposes: traces that may match. */
export interface ProposedTrace {
  /** 32 hex digits. */
  readonly traceId: string;
  /** None of its spans that the SQL passes starts later. */
  readonly newestNs: bigint;
}

export interface Proposal {
  readonly traces: readonly ProposedTrace[];
  /** Files that could not be searched. */
  readonly skipped: readonly FileFault[];
}

/** A Parquet file as it is stored now, whatever the log records. */
export interface StoredContents {
  readonly bytes: number;
  readonly sha256: string;
  /** null if it is not a valid Parquet file. */
  readonly spans: number | null;
}

export interface ProposalTask {
  readonly files: readonly ArchivedFile[];
  /** A condition on a row (span-sql.ts). */
  readonly where: string;
  /** Traces at most: the newest ones. */
  readonly most: number;
  readonly signal: AbortSignal;
}

/**
 * Files are verified against the hashes in the log before they are used. Calls reject with `ArchiveFileError` for a fault of
 * a file that they need, and with another error if the archive as a whole cannot be read.
 */
export interface ArchiveReader {
  /**
   * Where the trace may be. The node has a table of all traces on its own disk, so a miss asks nobody. Rejects with `UnknownFilesError` if the
   * table lacks files.
   */
  placesOf(traceId: Uint8Array, files: readonly ArchivedFile[]): Promise<readonly TracePlace[]>;
  /** The spans of the trace there, as TracesData messages. */
  readTrace(traceId: Uint8Array, places: readonly TracePlace[]): Promise<readonly Uint8Array[]>;
  /** The leaves of the file's hash tree; null: it has none. */
  leavesOf(file: ArchivedFile): Promise<Uint8Array | null>;
  /** Traces with a span that the SQL passes, newest first. */
  propose(task: ProposalTask): Promise<Proposal>;
  /** Downloads a file and its filter, and returns their faults. */
  verify(file: ArchivedFile): Promise<readonly FileFault[]>;
  /** Returns null if the Parquet file does not exist. */
  inspect(file: ArchivedFile): Promise<StoredContents | null>;
  /** Sets the listener for the outcome of every verification, whichever call caused it. */
  watch(listener: ArchiveListener): void;
  close(): Promise<void>;
}

/** The archive as reads of a node see it. */
export interface ReadableArchive {
  /** All files that there are, the oldest first. Rejects while this node does not know them. */
  readonly files: () => Promise<readonly ArchivedFile[]>;
  readonly reader: ArchiveReader;
}

/**
 * Rejects with `unavailable` if one of the `skipped` files was in `before`, but has since expired or been rewritten. Such
 * a file is rightly gone, and the read must start again with the current files.
 */
export async function requireStillArchived(
  archive: ReadableArchive,
  before: readonly ArchivedFile[],
  skipped: readonly FileFault[],
): Promise<void> {
  if (skipped.length === 0) return;
  const keysOf = (files: readonly ArchivedFile[]): Set<string> => new Set(files.map(({ name }) => spansKey(name)));
  const gone = keysOf(before).difference(keysOf(await archive.files()));
  if (skipped.some(({ name }) => gone.has(name)))
    throw new QuorateError('unavailable', 'an archive file expired or was rewritten while it was read: retry');
}
