/**
 * Reads the archive for a node. A local index of archived trace IDs resolves lookups of absent traces. Everything else
 * goes to a worker process.
 */
import { join } from 'node:path';
import type { ArchiveListener, FileFault } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import { archiveReaderUrl } from '../../common/program-files.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type {
  ArchiveReader,
  ArchiveScanner,
  CandidateResult,
  CandidateQuery,
  RowQuery,
  StoredContents,
  TimeBuckets,
  TraceLocation,
} from '../archive-reader.ts';
import { ArchiveTraceIndex } from './archive-trace-index.ts';
import { WorkerClient, type WorkerClientOptions } from './worker-rpc.ts';

export type ReaderRequest =
  | { readonly kind: 'filter' | 'leaves' | 'verify' | 'inspect'; readonly file: ArchivedFile }
  | { readonly kind: 'sizes' }
  | { readonly kind: 'buckets'; readonly file: ArchivedFile; readonly buckets: TimeBuckets }
  | { readonly kind: 'rows'; readonly query: RowQuery }
  | { readonly kind: 'trace'; readonly traceId: Uint8Array; readonly locations: readonly TraceLocation[] }
  | ({ readonly kind: 'candidates' } & Omit<CandidateQuery, 'signal'>);

/** The subdirectory that holds sparse copies of files while DuckDB reads them. */
export const searchDirectoryName = 'searches';

export interface ReadingProcessOptions extends Pick<WorkerClientOptions, 'onCrash'> {
  /** A directory, or `s3://BUCKET/PREFIX`. */
  readonly location: string;
  /** The path of the DuckDB executable, or null to find one automatically. */
  readonly duckdb: string | null;
  /** A directory that only this node uses. */
  readonly directory: string;
}

export class ReadingProcess implements ArchiveReader {
  readonly traceIndex: ArchiveTraceIndex;
  readonly scanner: ArchiveScanner = {
    listBuckets: (file, buckets) => this.#request({ kind: 'buckets', file, buckets }),
    readRows: (query) => this.#request({ kind: 'rows', query }),
  };
  readonly #worker: WorkerClient<ReaderRequest>;
  #isClosed = false;

  constructor({ location, duckdb, directory, onCrash }: ReadingProcessOptions) {
    this.traceIndex = new ArchiveTraceIndex(join(directory, 'filters'), (file) =>
      this.#request({ kind: 'filter', file }),
    );
    this.#worker = new WorkerClient({
      entryPoint: archiveReaderUrl,
      getArgs: () => [location, join(directory, searchDirectoryName), duckdb ?? '', join(directory, 'digests')],
      nodeFlags: ['--max-semi-space-size=4'],
      toRequestError: (code, message) => new QuorateError(code, message),
      toExitError: () => new QuorateError('unavailable', 'the archive reader process exited: retry'),
      onCrash,
    });
  }

  locateTrace(...args: Parameters<ArchiveReader['locateTrace']>): Promise<readonly TraceLocation[]> {
    return this.traceIndex.locateTrace(...args);
  }

  readTrace(traceId: Uint8Array, locations: readonly TraceLocation[]): Promise<readonly Uint8Array[]> {
    return this.#request({ kind: 'trace', traceId, locations });
  }

  readLeaves(file: ArchivedFile): Promise<Uint8Array | null> {
    return this.#request({ kind: 'leaves', file });
  }

  findCandidates({ signal, ...query }: CandidateQuery): Promise<CandidateResult> {
    return this.#request({ kind: 'candidates', ...query }, signal);
  }

  async verify(file: ArchivedFile): Promise<readonly FileFault[]> {
    const faults = await this.#request<readonly FileFault[]>({ kind: 'verify', file });
    // Either the Parquet file or its filter is enough to list the file's traces.
    if (faults.length < 2) this.traceIndex.clearFault(file);
    return faults;
  }

  inspect(file: ArchivedFile): Promise<StoredContents | null> {
    return this.#request({ kind: 'inspect', file });
  }

  listSizes(): Promise<ReadonlyMap<string, number>> {
    return this.#request({ kind: 'sizes' });
  }

  watch(listener: ArchiveListener): void {
    this.#worker.listener = listener;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    // Close the index first, or it would restart the worker to fetch the next filter.
    const indexClosed = this.traceIndex.close();
    void this.#worker.stop();
    await indexClosed;
  }

  #request<Result>(request: ReaderRequest, signal?: AbortSignal): Promise<Result> {
    signal?.throwIfAborted();
    if (this.#isClosed)
      return Promise.reject(new QuorateError('unavailable', 'this node is stopping: try another node'));
    return this.#worker.request(request, { signal });
  }
}
