/**
 * The interface through which a node reads its archive. It is implemented by a trace index on the node's disk, plus a
 * child process for everything that needs the files. Searches never share a process with the writer.
 */
import { QuorateError } from '../common/errors.ts';
import type { PortableCondition } from '../query/tasks/portable-condition.ts';
import type { SpanBatch } from '../query/tasks/span-batch.ts';
import type { TimeRangeNs } from '../query/time/time-range.ts';
import type { Fingerprint } from '../store/blocks/fingerprint.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { type ArchiveListener, type FileFault, listSkippedFiles } from '../common/archive-faults.ts';
import type { RemovedFile } from './coverage.ts';
import { toFilterKey, toParquetKey } from './file-name.ts';
import type { UnadoptedFile } from './take-over/unadopted-files.ts';

/** A file that may contain spans of a trace, and the candidate row groups within it. */
export interface TraceLocation {
  readonly file: ArchivedFile;
  /** Parquet row group numbers. */
  readonly groups: readonly number[];
}

/** Some files are not in the node's trace index, so any of them may contain the trace. */
export class UnindexedFilesError extends QuorateError {
  /** The trace's possible locations in the files that are indexed. */
  readonly locations: readonly TraceLocation[];
  readonly unindexedFiles: readonly ArchivedFile[];

  /** One fault per unindexed file. Empty if the cause is an outage, or if the index is still being built. */
  readonly faults: readonly FileFault[];

  constructor(reason: Error, locations: readonly TraceLocation[], unindexedFiles: readonly ArchivedFile[]) {
    super('unavailable', reason.message);
    this.locations = locations;
    this.unindexedFiles = unindexedFiles;
    this.faults = listSkippedFiles(reason);
  }
}

/** A trace that passed the SQL prefilter, and so may match the query. */
export interface CandidateTrace {
  /** 32 hex digits. */
  readonly traceId: string;
  /** Upper bound on the start times of the trace's spans that pass the prefilter. */
  readonly latestStartNs: bigint;
}

export interface CandidateResult {
  readonly traces: readonly CandidateTrace[];
  /** Files that could not be searched. */
  readonly skipped: readonly FileFault[];
}

/** The size, hash and span count of a Parquet file as it is stored now, which may differ from its record in the log. */
export interface StoredContents {
  readonly bytes: number;
  readonly sha256: string;
  /** Null if the object is not a valid Parquet file. */
  readonly spans: number | null;
}

export interface CandidateQuery {
  /** Either files of spans, or files of log records. */
  readonly files: readonly ArchivedFile[];
  /** A SQL predicate on a row (span-sql.ts). */
  readonly where: string;
  /** Maximum number of traces to return. The newest are preferred. */
  readonly limit: number;
  readonly signal: AbortSignal;
}

/** Divides a time range into buckets, the first of which starts at the microsecond of `time.fromNs`. */
export interface TimeBuckets {
  readonly time: TimeRangeNs;
  readonly widthUs: bigint;
}

export interface RowQuery {
  readonly file: ArchivedFile;
  readonly group: number;
  readonly time: TimeRangeNs;
  /** Must be exact. */
  readonly condition: PortableCondition;
  /** The fingerprints of the traces whose log records can make a span meet the condition. */
  readonly joinedTraces: Float64Array;
}

export interface ArchiveScanner {
  /** Returns the buckets in which the rows of each row group start. */
  listBuckets(file: ArchivedFile, buckets: TimeBuckets): Promise<readonly Uint32Array[]>;
  /** Returns the rows that may match, including deleted ones. Null if the file has no such row group. */
  readRows(query: RowQuery): Promise<SpanBatch | null>;
}

export interface IndexPolicy {
  /** Whether lookups still need a file that has left the archive. */
  readonly keepsRemovedFile: (name: string) => boolean;
  /** Whether the disk can spare this many bytes. */
  readonly hasSpace: (bytes: number, purpose: 'growth' | 'merge') => boolean;
}

export interface FileOverlaps {
  /** Returns the trace fingerprints that both files have, or null if one of the files is not indexed. */
  listFingerprints(file: ArchivedFile, otherFile: ArchivedFile): readonly Fingerprint[] | null;
}

/** The index on the node's disk from trace IDs to files. */
export interface TraceIndex {
  readonly sizeBytes: number;
  /** Adds the files that are missing, and drops those that are no longer needed. */
  update(liveFiles: readonly ArchivedFile[], policy: IndexPolicy): Promise<void>;
  /** Compares each of `files` with each of `otherFiles`, in one pass over the index. The lists must be disjoint. */
  findOverlaps(files: readonly ArchivedFile[], otherFiles: readonly ArchivedFile[]): Promise<FileOverlaps>;
}

/**
 * Files are verified against the hashes in the log before they are used. Calls reject with `ArchiveFileError` if a file
 * that they need is faulty, and with another error if the archive as a whole cannot be read.
 */
export interface ArchiveReader {
  /** Absent if the reader needs no maintenance. */
  readonly traceIndex?: TraceIndex;
  /** Absent if the reader serves only lookups and searches. */
  readonly scanner?: ArchiveScanner;
  /**
   * Returns the files and row groups that may contain the trace. This uses the node's local trace index, so a miss
   * causes no remote request. Rejects with `UnindexedFilesError` if some files are missing from the index.
   *
   * `onOtherFile` receives the names of other indexed files with the trace, including recently removed ones.
   */
  locateTrace(
    traceId: Uint8Array,
    files: readonly ArchivedFile[],
    onOtherFile?: (name: string) => void,
  ): Promise<readonly TraceLocation[]>;
  /** Returns the trace's spans in these locations, as TracesData messages. */
  readTrace(traceId: Uint8Array, locations: readonly TraceLocation[]): Promise<readonly Uint8Array[]>;
  /** Returns the leaves of the file's Merkle tree, or null if it has no tree. */
  readLeaves(file: ArchivedFile): Promise<Uint8Array | null>;
  /** Returns the traces with a span that passes the SQL predicate, newest first. */
  findCandidates(query: CandidateQuery): Promise<CandidateResult>;
  /** Downloads a file and its filter, and returns their faults. */
  verify(file: ArchivedFile): Promise<readonly FileFault[]>;
  /** Returns null if the Parquet file does not exist. */
  inspect(file: ArchivedFile): Promise<StoredContents | null>;
  /** Lists the object store, and returns the size of each Parquet file and filter by its key. */
  listSizes(): Promise<ReadonlyMap<string, number>>;
  /** Sets the listener that receives the outcome of every file verification, including those that reads trigger. */
  watch(listener: ArchiveListener): void;
  close(): Promise<void>;
}

export interface FileLists {
  /** Returns all live files, oldest first. Rejects while this node's journal is incomplete. */
  readonly files: () => Promise<readonly ArchivedFile[]>;
  /** Like `files`, but first waits for the changes that the leader has committed. See `Archive.loadCurrentFiles`. */
  readonly currentFiles: () => Promise<readonly ArchivedFile[]>;
}

/** The archive as seen by a node's read path. */
export interface ReadableArchive extends FileLists {
  /** Returns the time since which every span is in the archive or the log, or 0 if all are. Call `files` first. */
  readonly getCompleteFromMs: () => number;
  /** Returns the files that have expired or were lost, by name. Call `files` first. */
  readonly getRemovedFiles: () => ReadonlyMap<string, RemovedFile>;
  readonly getLostFiles: () => readonly ArchivedFile[];
  /** Returns the files that a take-over could not adopt. Call `files` first. */
  readonly getUnadoptableFiles: () => readonly UnadoptedFile[];
  /** Returns the files that are newer than the log, and await a take-over. Call `files` first. */
  readonly listPendingFiles: () => Promise<readonly UnadoptedFile[]>;
  readonly reader: ArchiveReader;
}

/**
 * Rejects with `unavailable` if one of `skippedFiles` was in `filesAtStart`, but has since expired or been rewritten.
 * That file is not faulty, and the read must restart with the current files.
 */
export async function requireStillArchived(
  archive: FileLists,
  filesAtStart: readonly ArchivedFile[],
  skippedFiles: readonly FileFault[],
): Promise<void> {
  if (skippedFiles.length === 0) return;
  const mayBeRemoved = skippedFiles.some(({ problem }) => problem === 'missing');
  const liveNames = new Set((await (mayBeRemoved ? archive.currentFiles() : archive.files())).map(({ name }) => name));
  const removedKeys = new Set(
    filesAtStart.flatMap(({ name }) => (liveNames.has(name) ? [] : [toParquetKey(name), toFilterKey(name)])),
  );
  if (skippedFiles.some(({ name }) => removedKeys.has(name)))
    throw new QuorateError('unavailable', 'an archive file expired or was rewritten during the read: retry');
}
