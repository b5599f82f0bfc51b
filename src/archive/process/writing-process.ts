/**
 * The process that writes the files of the archive, as the node sees it. It starts when there is work, and ends after a minute without any.
 * A full heap, a crash in a library or a slow bucket never touches the node.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { mkdir } from 'node:fs/promises';
import { archiveWriter } from '../../common/own-files.ts';
import type { Entry } from '../../raft/types.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type { ArchiveWorker, CleanTask, WriteTask } from '../archive-worker.ts';
import {
  type ArchiveEvent,
  ArchiveFileError,
  type ArchiveListener,
  type FileFault,
} from '../../common/archive-faults.ts';
import type { RangeInName } from '../file-name.ts';
import {
  createLocationControl,
  type LocationControl,
  type LocationRequest,
  type OwnerClaim,
} from '../location-control.ts';
import type { SweepTask } from '../sweep.ts';
import type { BlockEntry } from './range-writer.ts';

export type Task = Omit<WriteTask, 'blocks' | 'around'>;

/** What the node sends. */
export type Asked =
  | { readonly kind: 'write'; readonly number: number; readonly task: Task }
  | { readonly kind: 'clean'; readonly number: number; readonly task: CleanTask }
  | {
      readonly kind: 'sweep';
      readonly number: number;
      readonly task: SweepTask;
      readonly files: readonly ArchivedFile[];
    }
  | {
      readonly kind: 'copy';
      readonly number: number;
      readonly file: ArchivedFile;
      readonly traceIds: readonly string[];
    }
  | {
      readonly kind: 'remove';
      readonly number: number;
      readonly files: readonly ArchivedFile[];
      readonly copies: readonly string[] | null;
    }
  | { readonly kind: 'remove-ranges'; readonly number: number; readonly ranges: readonly RangeInName[] }
  /** `done` has those that the place has, with the right bytes. */
  | { readonly kind: 'find'; readonly number: number; readonly files: readonly ArchivedFile[] }
  | { readonly kind: 'control'; readonly number: number; readonly request: LocationRequest }
  /** An answer to `more`. null: that was all. */
  | { readonly kind: 'blocks'; readonly number: number; readonly entries: readonly BlockEntry[] | null };

/** A request, with the claim that the process checks before each change of the location. */
export type Claimed = Asked & { readonly claim?: OwnerClaim | null };

/** What the process sends. */
export type Told =
  /** It wants the next blocks of a task; `begin`: the first ones of the file, or of the minutes around it. */
  | { readonly kind: 'more'; readonly number: number; readonly begin: 'blocks' | 'around' | null }
  | { readonly kind: 'done'; readonly number: number; readonly result: unknown }
  | {
      readonly kind: 'failed';
      readonly number: number;
      readonly sentence: string;
      readonly faults: readonly FileFault[];
    }
  | { readonly kind: 'event'; readonly event: ArchiveEvent };

interface Waiting {
  readonly task: WriteTask | null;
  blocks: AsyncIterator<readonly Entry[]> | null;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: Error) => void;
}

const idleMs = 60_000;
/** The Parquet writer has memory of its own. Together they take some 250 MB at most. */
const heapMb = 96;

export interface ArchiveProcessOptions {
  /** A directory, or `s3://BUCKET/PREFIX`. */
  readonly place: string;
  /** A directory of this node alone, for files on their way to a bucket. */
  readonly directory: string;
}

export const archiveProcess = (options: ArchiveProcessOptions): ArchiveWorker & { readonly control: LocationControl } =>
  new WritingProcess(options);

class WritingProcess implements ArchiveWorker {
  readonly control = createLocationControl(
    (request) => this.#ask<unknown>((number) => ({ kind: 'control', number, request }), null),
    (claim) => void (this.#claim = claim),
  );
  #claim: () => OwnerClaim | null = () => null;
  readonly #options: ArchiveProcessOptions;
  readonly #waiting = new Map<number, Waiting>();
  #child: ChildProcess | null = null;
  /** It runs at the priority of the node, not below it. */
  #isUrgent = false;
  #idle: NodeJS.Timeout | undefined;
  #asked = 0;
  #listener: ArchiveListener | null = null;

  constructor(options: ArchiveProcessOptions) {
    this.#options = options;
  }

  async write(given: WriteTask): Promise<readonly ArchivedFile[]> {
    const { blocks: _, around: __, isUrgent = false, ...task } = given;
    // Only root may raise a priority again, so another process takes over.
    if (this.#isUrgent !== isUrgent && this.#waiting.size === 0) {
      this.#child?.disconnect();
      this.#child = null;
      this.#isUrgent = isUrgent;
    }
    return this.#ask((number) => ({ kind: 'write', number, task }), given);
  }

  clean(task: CleanTask): Promise<readonly ArchivedFile[]> {
    return this.#ask((number) => ({ kind: 'clean', number, task }), null);
  }

  async sweep(task: SweepTask, files: readonly ArchivedFile[] = []): Promise<void> {
    await this.#ask((number) => ({ kind: 'sweep', number, task, files }), null);
  }

  copyTraces(file: ArchivedFile, traceIds: readonly string[]): Promise<readonly ArchivedFile[]> {
    return this.#ask((number) => ({ kind: 'copy', number, file, traceIds }), null);
  }

  async remove(files: readonly ArchivedFile[], copies: readonly string[] | null): Promise<void> {
    await this.#ask((number) => ({ kind: 'remove', number, files, copies }), null);
  }

  async removeRanges(ranges: readonly RangeInName[]): Promise<void> {
    await this.#ask((number) => ({ kind: 'remove-ranges', number, ranges }), null);
  }

  async has(files: readonly ArchivedFile[]): Promise<boolean> {
    return (await this.#ask((number) => ({ kind: 'find', number, files }), null)).length === files.length;
  }

  watch(listener: ArchiveListener): void {
    this.#listener = listener;
  }

  async close(): Promise<void> {
    clearTimeout(this.#idle);
    const child = this.#child;
    if (child === null) return;
    const ended = new Promise((resolve) => child.once('exit', resolve));
    this.#lose(child, 'this node stops');
    child.disconnect();
    await ended;
  }

  async #ask<Result = readonly ArchivedFile[]>(
    asked: (number: number) => Asked,
    task: WriteTask | null,
  ): Promise<Result> {
    await mkdir(this.#options.directory, { recursive: true });
    this.#asked += 1;
    const number = this.#asked;
    const child = (this.#child ??= this.#start());
    clearTimeout(this.#idle);
    return new Promise((resolve, reject) => {
      this.#waiting.set(number, { task, blocks: null, resolve: (result) => resolve(result as Result), reject });
      child.send({ ...asked(number), claim: this.#claim() } satisfies Claimed);
    });
  }

  #start(): ChildProcess {
    const { place, directory } = this.#options;
    const child = fork(archiveWriter, [place, directory, ...(this.#isUrgent ? ['urgent'] : [])], {
      serialization: 'advanced',
      execArgv: [`--max-old-space-size=${heapMb}`, '--max-semi-space-size=2', '--single-threaded-gc'],
    });
    child.on('message', (told: Told) => void this.#receive(child, told));
    // After a `fork` that failed, each `send` fails as well: an error that nobody hears would end the node.
    child.on('error', ({ message }) => this.#lose(child, message));
    child.once('exit', (code, signal) => this.#lose(child, signal ?? `exit code ${code}`));
    return child;
  }

  async #receive(child: ChildProcess, told: Told): Promise<void> {
    if (told.kind === 'event') {
      this.#listener?.(told.event);
      return;
    }
    const waiting = this.#waiting.get(told.number);
    if (waiting === undefined) return;
    if (told.kind === 'more') {
      const entries = await this.#next(waiting, told.begin).catch((error: unknown) => {
        this.#end(told.number);
        waiting.reject(error as Error);
        // It cannot finish this task, and has no other.
        this.#lose(child, 'the log could not be read');
        child.disconnect();
        return null;
      });
      if (this.#waiting.has(told.number)) child.send({ kind: 'blocks', number: told.number, entries } satisfies Asked);
      return;
    }
    this.#end(told.number);
    if (told.kind === 'done') waiting.resolve(told.result);
    else waiting.reject(told.faults.length > 0 ? new ArchiveFileError(told.faults) : new Error(told.sentence));
  }

  async #next(waiting: Waiting, begin: 'blocks' | 'around' | null): Promise<readonly BlockEntry[] | null> {
    const { task } = waiting;
    if (task === null) return null;
    if (begin !== null)
      waiting.blocks = (begin === 'blocks' ? task.blocks(task.first) : task.around())[Symbol.asyncIterator]();
    const next = await waiting.blocks?.next();
    if (next === undefined || next.done === true) return null;
    return next.value.map(({ index, kind, timeMs, payload }) => ({ index, kind, timeMs, payload }));
  }

  #end(number: number): void {
    const waiting = this.#waiting.get(number);
    this.#waiting.delete(number);
    void waiting?.blocks?.return?.();
    if (this.#waiting.size > 0) return;
    const child = this.#child;
    this.#idle = setTimeout(() => {
      if (child === null || child !== this.#child) return;
      this.#child = null;
      child.disconnect();
    }, idleMs).unref();
  }

  #lose(child: ChildProcess, reason: string): void {
    if (this.#child !== child) return;
    this.#child = null;
    for (const [number, { reject }] of this.#waiting) {
      this.#end(number);
      reject(new Error(`the process that writes the archive ended (${reason})`));
    }
  }
}
