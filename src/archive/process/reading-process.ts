/**
 * Reads the archive for a node. A local table of archived trace IDs answers lookups of absent traces; everything else goes to
 * a worker process.
 */
import { join } from 'node:path';
import type { ArchiveListener, FileFault } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import { archiveReader } from '../../common/program-files.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type {
  ArchiveReader,
  CandidateResult,
  CandidateQuery,
  StoredContents,
  TraceLocation,
} from '../archive-reader.ts';
import { TraceFilters } from './trace-filters.ts';
import { WorkerClient } from './worker-rpc.ts';

export type ReaderRequest =
  | { readonly kind: 'filter' | 'leaves' | 'verify' | 'inspect'; readonly file: ArchivedFile }
  | { readonly kind: 'trace'; readonly traceId: Uint8Array; readonly places: readonly TraceLocation[] }
  | ({ readonly kind: 'propose' } & Omit<CandidateQuery, 'signal'>);

/** In `directory`: parts of files, while DuckDB reads them. */
export const searchesFolder = 'searches';

export interface ReadingProcessOptions {
  /** A directory, or `s3://BUCKET/PREFIX`. */
  readonly place: string;
  /** The program; null: it is on the PATH. */
  readonly duckdb: string | null;
  /** A directory of this node alone. */
  readonly directory: string;
}

export class ReadingProcess implements ArchiveReader {
  readonly #filters: TraceFilters;
  readonly #worker: WorkerClient<ReaderRequest>;
  #isClosed = false;

  constructor({ place, duckdb, directory }: ReadingProcessOptions) {
    this.#filters = new TraceFilters(join(directory, 'filters'), (file) => this.#request({ kind: 'filter', file }));
    this.#worker = new WorkerClient({
      entryPoint: archiveReader,
      args: () => [place, join(directory, searchesFolder), duckdb ?? '', join(directory, 'digests')],
      nodeFlags: [],
      toRequestError: (code, message) => new QuorateError(code, message),
      toExitError: () => new QuorateError('unavailable', 'the process that reads the archive ended: retry'),
    });
  }

  locateTrace(traceId: Uint8Array, files: readonly ArchivedFile[]): Promise<readonly TraceLocation[]> {
    return this.#filters.placesOf(traceId, files);
  }

  readTrace(traceId: Uint8Array, places: readonly TraceLocation[]): Promise<readonly Uint8Array[]> {
    return this.#request({ kind: 'trace', traceId, places });
  }

  readLeaves(file: ArchivedFile): Promise<Uint8Array | null> {
    return this.#request({ kind: 'leaves', file });
  }

  findCandidates({ signal, ...task }: CandidateQuery): Promise<CandidateResult> {
    return this.#request({ kind: 'propose', ...task }, signal);
  }

  async verify(file: ArchivedFile): Promise<readonly FileFault[]> {
    const faults = await this.#request<readonly FileFault[]>({ kind: 'verify', file });
    // Either object is enough to list the file's traces.
    if (faults.length < 2) this.#filters.retry(file);
    return faults;
  }

  inspect(file: ArchivedFile): Promise<StoredContents | null> {
    return this.#request({ kind: 'inspect', file });
  }

  watch(listener: ArchiveListener): void {
    this.#worker.listener = listener;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    // First, or it would start the process again for the next filter.
    const closed = this.#filters.close();
    void this.#worker.stop();
    await closed;
  }

  #request<Result>(request: ReaderRequest, signal?: AbortSignal): Promise<Result> {
    signal?.throwIfAborted();
    if (this.#isClosed)
      return Promise.reject(new QuorateError('unavailable', 'this node is stopping: ask another one'));
    return this.#worker.request(request, { signal });
  }
}
