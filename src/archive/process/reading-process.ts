/**
 * The archive as a node reads it. A table of the archived traces is on the disk of the node, so a lookup of a trace that is nowhere asks
 * nobody. For all else there is a process of its own. It starts when it is needed, and ends after a minute without work.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { join } from 'node:path';
import { type ErrorCode, QuorateError } from '../../common/errors.ts';
import { archiveReader } from '../../common/own-files.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type { ArchiveReader, Proposal, ProposalTask, StoredContents, TracePlace } from '../archive-reader.ts';
import {
  type ArchiveEvent,
  ArchiveFileError,
  type ArchiveListener,
  type FileFault,
} from '../../common/archive-faults.ts';
import { TraceFilters } from './trace-filters.ts';

type Call =
  | { readonly kind: 'filter' | 'leaves' | 'verify' | 'inspect'; readonly file: ArchivedFile }
  | { readonly kind: 'trace'; readonly traceId: Uint8Array; readonly places: readonly TracePlace[] }
  | ({ readonly kind: 'propose' } & Omit<ProposalTask, 'signal'>);

/** What the node sends. `call`: null ends the call with this number. */
export interface Asked {
  readonly number: number;
  readonly call: Call | null;
}

export type Told =
  | { readonly number: number; readonly result: unknown }
  | { readonly number: number; readonly error: Failure }
  | { readonly event: ArchiveEvent };

interface Failure {
  readonly message: string;
  readonly code: ErrorCode;
  /** Empty unless the faults of these files are the cause. */
  readonly faults: readonly FileFault[];
}

interface Waiting {
  readonly resolve: (result: never) => void;
  readonly reject: (error: Error) => void;
}

const idleMs = 60_000;
const heapMb = 96;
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

const toError = ({ code, message, faults }: Failure): QuorateError =>
  faults.length > 0 ? new ArchiveFileError(faults) : new QuorateError(code, message);

export class ReadingProcess implements ArchiveReader {
  readonly #options: ReadingProcessOptions;
  readonly #filters: TraceFilters;
  readonly #waiting = new Map<number, Waiting>();
  #child: ChildProcess | null = null;
  #idle: NodeJS.Timeout | undefined;
  #asked = 0;
  #listener: ArchiveListener | null = null;
  #isClosed = false;

  constructor(options: ReadingProcessOptions) {
    this.#options = options;
    this.#filters = new TraceFilters(join(options.directory, 'filters'), (file) => this.#ask({ kind: 'filter', file }));
  }

  placesOf(traceId: Uint8Array, files: readonly ArchivedFile[]): Promise<readonly TracePlace[]> {
    return this.#filters.placesOf(traceId, files);
  }

  readTrace(traceId: Uint8Array, places: readonly TracePlace[]): Promise<readonly Uint8Array[]> {
    return this.#ask({ kind: 'trace', traceId, places });
  }

  leavesOf(file: ArchivedFile): Promise<Uint8Array | null> {
    return this.#ask({ kind: 'leaves', file });
  }

  propose({ signal, ...task }: ProposalTask): Promise<Proposal> {
    return this.#ask({ kind: 'propose', ...task }, signal);
  }

  async verify(file: ArchivedFile): Promise<readonly FileFault[]> {
    const faults = await this.#ask<readonly FileFault[]>({ kind: 'verify', file });
    // Either object is enough to list the file's traces.
    if (faults.length < 2) this.#filters.retry(file);
    return faults;
  }

  inspect(file: ArchivedFile): Promise<StoredContents | null> {
    return this.#ask({ kind: 'inspect', file });
  }

  watch(listener: ArchiveListener): void {
    this.#listener = listener;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    // First, or it would start the process again for the next filter.
    const closed = this.#filters.close();
    this.#end();
    await closed;
  }

  #ask<Result>(call: Call, signal?: AbortSignal): Promise<Result> {
    signal?.throwIfAborted();
    if (this.#isClosed)
      return Promise.reject(new QuorateError('unavailable', 'this node is stopping: ask another one'));
    this.#asked += 1;
    const number = this.#asked;
    const child = (this.#child ??= this.#start());
    clearTimeout(this.#idle);
    return new Promise<Result>((resolve, reject) => {
      this.#waiting.set(number, { resolve, reject });
      signal?.addEventListener('abort', () => {
        if (this.#waiting.has(number) && child.connected) child.send({ number, call: null } satisfies Asked);
      });
      child.send({ number, call } satisfies Asked);
    });
  }

  #start(): ChildProcess {
    const { place, duckdb, directory } = this.#options;
    const args = [place, join(directory, searchesFolder), duckdb ?? '', join(directory, 'digests')];
    const child = fork(archiveReader, args, {
      serialization: 'advanced',
      execArgv: [`--max-old-space-size=${heapMb}`],
    });
    child.on('message', (told: Told) => this.#receive(told));
    // After a `fork` that failed, each `send` fails as well: an error that nobody hears would end the node.
    child.on('error', () => this.#lose(child));
    child.once('exit', () => this.#lose(child));
    return child;
  }

  #receive(told: Told): void {
    if ('event' in told) {
      this.#listener?.(told.event);
      return;
    }
    const waiting = this.#waiting.get(told.number);
    this.#waiting.delete(told.number);
    if ('error' in told) waiting?.reject(toError(told.error));
    else waiting?.resolve(told.result as never);
    if (this.#waiting.size === 0) this.#idle = setTimeout(() => this.#end(), idleMs).unref();
  }

  #end(): void {
    clearTimeout(this.#idle);
    const child = this.#child;
    if (child === null) return;
    child.disconnect();
    this.#lose(child);
  }

  #lose(child: ChildProcess): void {
    if (this.#child !== child) return;
    this.#child = null;
    const error = new QuorateError('unavailable', 'the process that reads the archive ended: retry');
    for (const { reject } of this.#waiting.values()) reject(error);
    this.#waiting.clear();
  }
}
