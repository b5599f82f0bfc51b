/**
 * The node's client for the process that writes archive files. A separate process isolates the node from heap
 * exhaustion, library crashes and slow buckets. Its heap and the Parquet writer's own memory take about 250 MB at most.
 */
import type { ArchiveListener } from '../../common/archive-faults.ts';
import { archiveWriterUrl } from '../../common/program-files.ts';
import type { Entry } from '../../raft/types.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type { ArchiveWorker, ComparedFile, PurgeTask, WriteTask } from '../archive-worker.ts';
import { type FileNameRange, toFilterKey } from '../file-name.ts';
import type { LocationControl, LocationRequest, OwnerClaim } from '../location-control.ts';
import type { SweepResult, SweepTask } from '../sweep.ts';
import type { BlockEntry } from './range-writer.ts';
import { WorkerClient, type WorkerClientOptions } from './worker-rpc.ts';
import type { HeldTrace } from '../../store/log/hold-list.ts';
import { createDataSubdirectory } from '../../platform/real/private-files.ts';

type WriterCall =
  | { readonly kind: 'write'; readonly task: Omit<WriteTask, 'readBlocks' | 'readAdjacentBlocks'> }
  /** Purges deleted traces from a file. */
  | { readonly kind: 'clean'; readonly task: PurgeTask }
  | { readonly kind: 'sweep'; readonly task: SweepTask }
  | { readonly kind: 'find-shared'; readonly file: ArchivedFile; readonly otherFiles: readonly ComparedFile[] }
  | { readonly kind: 'copy'; readonly file: ArchivedFile; readonly traces: readonly HeldTrace[] }
  | { readonly kind: 'remove'; readonly files: readonly ArchivedFile[]; readonly copies: readonly string[] | null }
  | { readonly kind: 'remove-ranges'; readonly ranges: readonly FileNameRange[] }
  /** Returns the subset of the files that are intact in the object store. */
  | { readonly kind: 'find'; readonly files: readonly ArchivedFile[] }
  | { readonly kind: 'control'; readonly request: LocationRequest };

/** The worker checks `claim` before each change to the location. */
export type WriterRequest = WriterCall & { readonly claim: OwnerClaim | null };

/** Starts the stream of the range's own blocks or of its adjacent blocks, or continues the current stream. */
export type BlockStreamSelector = 'blocks' | 'adjacent' | 'next';

/** A sweep asks for the few file records that it needs, because sending all would block the node. */
export type WriterInput = BlockStreamSelector | { readonly filterKey: string };

/** Resolves with a file record or the next batch of blocks, or with null if there is none. */
type InputReader = (input: WriterInput) => Promise<ArchivedFile | readonly BlockEntry[] | null>;

export interface WritingProcessOptions extends Pick<WorkerClientOptions, 'onCrash'> {
  /** A directory, or `s3://BUCKET/PREFIX`. */
  readonly location: string;
  /** A directory that only this node uses, for files that await upload. */
  readonly directory: string;
}

export const createWritingProcess = (
  options: WritingProcessOptions,
): ArchiveWorker & { readonly control: LocationControl } => new WritingProcess(options);

class WritingProcess implements ArchiveWorker {
  readonly control: LocationControl = {
    enforceOwnership: (getClaim) => void (this.#getClaim = getClaim),
    survey: (request) => this.#request({ kind: 'control', request: { operation: 'survey', ...request } }),
    readOwner: () => this.#request({ kind: 'control', request: { operation: 'readOwner' } }),
    readOwnState: (request) => this.#request({ kind: 'control', request: { operation: 'readOwnState', ...request } }),
    inspect: (request) => this.#request({ kind: 'control', request: { operation: 'inspect', ...request } }),
    fence: (request) => this.#request({ kind: 'control', request: { operation: 'fence', ...request } }),
    rename: (request) => this.#request({ kind: 'control', request: { operation: 'rename', ...request } }),
    publish: (request) => this.#request({ kind: 'control', request: { operation: 'publish', ...request } }),
  };
  readonly #directory: string;
  readonly #worker: WorkerClient<WriterRequest, WriterInput>;
  #getClaim: () => OwnerClaim | null = () => null;
  /** Whether the worker runs at the node's priority rather than below it. */
  #isUrgent = false;

  constructor({ location, directory, onCrash }: WritingProcessOptions) {
    this.#directory = directory;
    this.#worker = new WorkerClient({
      entryPoint: archiveWriterUrl,
      getArgs: () => [location, directory, ...(this.#isUrgent ? ['urgent'] : [])],
      nodeFlags: ['--max-semi-space-size=2', '--single-threaded-gc'],
      toRequestError: (_code, message) => new Error(message),
      toExitError: (reason) => new Error(`the archive writer process exited (${reason})`),
      onCrash,
    });
  }

  async write(writeTask: WriteTask): Promise<readonly ArchivedFile[]> {
    const { readBlocks: _, readAdjacentBlocks: __, isUrgent = false, ...task } = writeTask;
    // Only root may raise the priority of a running process, so a change of priority requires a restart.
    if (this.#isUrgent !== isUrgent && this.#worker.isIdle) {
      void this.#worker.stop();
      this.#isUrgent = isUrgent;
    }
    let batches: AsyncIterator<readonly Entry[]> | undefined;
    const readBlocks: InputReader = async (stream) => {
      if (stream !== 'next')
        batches = (stream === 'blocks' ? writeTask.readBlocks(writeTask.first) : writeTask.readAdjacentBlocks())[
          Symbol.asyncIterator
        ]();
      const batch = await batches?.next();
      if (batch === undefined || batch.done === true) return null;
      return batch.value.map(({ index, kind, timeMs, payload }) => ({ index, kind, timeMs, payload }));
    };
    try {
      return await this.#request({ kind: 'write', task }, readBlocks);
    } finally {
      void batches?.return?.();
    }
  }

  purge(task: PurgeTask): Promise<readonly ArchivedFile[]> {
    return this.#request({ kind: 'clean', task });
  }

  sweep(task: SweepTask, files: readonly ArchivedFile[] = []): Promise<SweepResult> {
    const findFile: InputReader = (input) =>
      Promise.resolve(
        files.find(({ name }) => typeof input === 'object' && toFilterKey(name) === input.filterKey) ?? null,
      );
    return this.#request({ kind: 'sweep', task }, findFile);
  }

  findSharedTraces(
    file: ArchivedFile,
    otherFiles: readonly ComparedFile[],
  ): Promise<readonly (readonly HeldTrace[])[]> {
    return this.#request({ kind: 'find-shared', file, otherFiles });
  }

  copyTraces(file: ArchivedFile, traces: readonly HeldTrace[]): Promise<readonly ArchivedFile[]> {
    return this.#request({ kind: 'copy', file, traces });
  }

  async remove(files: readonly ArchivedFile[], listedCopies: readonly string[] | null): Promise<void> {
    await this.#request({ kind: 'remove', files, copies: listedCopies });
  }

  async removeRanges(ranges: readonly FileNameRange[]): Promise<void> {
    await this.#request({ kind: 'remove-ranges', ranges });
  }

  async hasFiles(files: readonly ArchivedFile[]): Promise<boolean> {
    return (await this.#request<readonly ArchivedFile[]>({ kind: 'find', files })).length === files.length;
  }

  watch(listener: ArchiveListener): void {
    this.#worker.listener = listener;
  }

  close(): Promise<void> {
    return this.#worker.stop();
  }

  async #request<Result>(call: WriterCall, readInput?: InputReader): Promise<Result> {
    await createDataSubdirectory(this.#directory);
    return this.#worker.request({ ...call, claim: this.#getClaim() }, { readInput });
  }
}
