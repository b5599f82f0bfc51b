/**
 * Which files of the archive have a trace: the node's own table of the traces in all filters. Every lookup asks it, also if the log has spans
 * of the trace.
 *
 * The table consists of runs (trace-run.ts), and a lookup reads one bucket of each. New files become a run. Then it is merged with all runs
 * before it that are less than twice as long, while lookups go on. So 10,000 files are in some seven runs.
 *
 * The file `table` names the runs, and is replaced as a whole. So a node that is killed keeps the table that it had. A table that is damaged
 * or lost begins anew, with the filters in the archive.
 *
 * A file whose traces cannot be listed stays out of the table, and every lookup reports it as unknown. It is retried in the background.
 */
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { performance } from 'node:perf_hooks';
import { toError, QuorateError } from '../../common/errors.ts';
import { MiB } from '../../common/units.ts';
import { computeFingerprint } from '../../store/blocks/fingerprint.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { decodeJsonRecord, encodeJsonRecord } from '../../store/record.ts';
import { type TraceLocation, UnindexedFilesError } from '../archive-reader.ts';
import { ArchiveFileError, type FileFault, listSkippedFiles } from '../../common/archive-faults.ts';
import { FilterReader } from '../filter-file.ts';
import { entriesOf, groupsIn, lengthOf, openRun, type Run, writeRun } from './trace-run.ts';

/** Files that become one run. Their traces are in memory meanwhile, so it has fewer files if they have many traces. */
const filesAtOnce = 64;
const bytesAtOnce = 16 * MiB;
const fetchesAtOnce = 4;
/** While the archive is away, not every lookup waits for it. */
const retryMs = 15_000;
/** A new node can take minutes for its table. Lookups that begin later than this do not wait for it. */
const timeoutMs = 2_000;
/** Files that have expired stay in the table until they are more than the others, and than this. */
const expiredMin = 1_000;

interface Table {
  /** Of files. Entries have their numbers. */
  readonly names: readonly string[];
  readonly numbers: ReadonlyMap<string, number>;
  readonly runs: readonly Run[];
}

interface FaultyFile {
  readonly fault: FileFault;
  readonly retryAtMs: number;
}

const empty: Table = { names: [], numbers: new Map(), runs: [] };

export class TraceFilters {
  readonly #directory: string;
  readonly #fetch: (file: ArchivedFile) => Promise<Uint8Array>;
  readonly #nowMs: () => number;
  readonly #ending = new AbortController();
  #table = empty;
  #opening: Promise<void> | null = null;
  /** The table has one change at a time. */
  #changes: Promise<unknown> = Promise.resolve();
  #adding: { readonly sinceMs: number; readonly done: Promise<void> } | null = null;
  #failure: { readonly error: unknown; readonly untilMs: number } | null = null;
  /** By name. Replaced on every removal, so that a lookup can keep the one that matches its table. */
  #faulty = new Map<string, FaultyFile>();
  #isRetrying = false;
  /** Each of these is in the table or in `#faulty`. */
  #known: readonly ArchivedFile[] = [];

  /** `fetch` resolves with the traces in the filter of a file, from the archive. */
  constructor(
    directory: string,
    fetch: (file: ArchivedFile) => Promise<Uint8Array>,
    nowMs = (): number => performance.now(),
  ) {
    this.#directory = directory;
    this.#fetch = fetch;
    this.#nowMs = nowMs;
  }

  async placesOf(traceId: Uint8Array, files: readonly ArchivedFile[]): Promise<readonly TraceLocation[]> {
    for (let isAgain = false; ; isAgain = true) {
      const { names, numbers, runs, faulty, failure } = await this.#complete(files).then(
        (table) => ({ ...table, failure: null }),
        (error: unknown) => ({ ...this.#table, faulty: this.#faulty, failure: toError(error) }),
      );
      this.#ending.signal.throwIfAborted();
      try {
        const found = await groupsIn(runs, computeFingerprint(traceId));
        const places = [...found].flatMap(([number, groups]) => {
          const file = files.find(({ name }) => name === names[number]);
          return file === undefined ? [] : [{ file, groups }];
        });
        if (failure === null && faulty.size === 0) return places;
        const unknown = files.filter(({ name }) => !numbers.has(name));
        if (failure !== null) throw new UnindexedFilesError(failure, places, unknown);
        if (unknown.length === 0) return places;
        void this.#retrySome(unknown);
        const faults = unknown.flatMap(({ name }) => faulty.get(name)?.fault ?? []);
        throw new UnindexedFilesError(new ArchiveFileError(faults), places, unknown);
      } catch (error) {
        if (error instanceof UnindexedFilesError) throw error;
        const isReplaced = this.#table.runs !== runs;
        if (isAgain || !(isReplaced || error instanceof CorruptionError)) throw error;
        // Another lookup can have found the damage before.
        await this.#change(async () => (this.#table.runs === runs ? this.#reset() : undefined));
      }
    }
  }

  /** Makes the next lookup fetch the filter of a file that had a fault. */
  retry({ name }: ArchivedFile): void {
    if (!this.#faulty.has(name)) return;
    this.#faulty = new Map(this.#faulty);
    this.#faulty.delete(name);
    this.#known = [];
  }

  /** Tries the files that have waited longest. Only a few, because thousands can be in cold storage. */
  async #retrySome(files: readonly ArchivedFile[]): Promise<void> {
    if (this.#isRetrying) return;
    this.#isRetrying = true;
    const dueMs = ({ name }: ArchivedFile): number => this.#faulty.get(name)?.retryAtMs ?? Infinity;
    const due = files.filter((file) => dueMs(file) <= this.#nowMs()).sort((a, b) => dueMs(a) - dueMs(b));
    for (const file of due.slice(0, fetchesAtOnce))
      await this.#fetch(file).then(
        () => this.retry(file),
        (error: unknown) => this.#noteFault(file, listSkippedFiles(error)[0] ?? this.#faulty.get(file.name)?.fault),
      );
    this.#isRetrying = false;
  }

  #noteFault({ name }: ArchivedFile, fault: FileFault | undefined): void {
    if (fault !== undefined) this.#faulty.set(name, { fault, retryAtMs: this.#nowMs() + retryMs });
  }

  /** Resolves with a table that has all these files, except those in `faulty`. */
  async #complete(
    files: readonly ArchivedFile[],
  ): Promise<Table & { readonly faulty: ReadonlyMap<string, FaultyFile> }> {
    this.#ending.signal.throwIfAborted();
    this.#opening ??= this.#change(() => this.#open());
    await this.#opening;
    while (this.#missing(files).length > 0) {
      const nowMs = this.#nowMs();
      if (this.#failure !== null && nowMs < this.#failure.untilMs) throw this.#failure.error;
      const { sinceMs, done } = (this.#adding ??= { sinceMs: nowMs, done: this.#addAll(files) });
      if (nowMs - sinceMs > timeoutMs) {
        const some = `${this.#table.names.length} of ${files.length}`;
        throw new QuorateError('unavailable', `this node still reads which traces the archive has: ${some} files`);
      }
      await done;
    }
    return { ...this.#table, faulty: this.#faulty };
  }

  /** Nearly always, these are the files of the lookup before. */
  #missing(files: readonly ArchivedFile[]): readonly ArchivedFile[] {
    let same = 0;
    while (same < files.length && files[same] === this.#known[same]) same += 1;
    const missing = files.slice(same).filter(({ name }) => !this.#table.numbers.has(name) && !this.#faulty.has(name));
    if (missing.length === 0 && same < files.length) this.#known = files;
    return missing;
  }

  async #addAll(files: readonly ArchivedFile[]): Promise<void> {
    try {
      while (this.#missing(files).length > 0) {
        await this.#change(() => this.#add(this.#missing(files)));
        // If it fails, for example because the disk is full, the table has more runs until the next time.
        this.#change(() => this.#merge(files)).catch(() => undefined);
      }
      this.#failure = null;
    } catch (error) {
      this.#failure = { error, untilMs: this.#nowMs() + retryMs };
      throw error;
    } finally {
      this.#adding = null;
    }
  }

  /** Takes the first of these files into the table. One that cannot be read does not keep out the others. */
  async #add(missing: readonly ArchivedFile[]): Promise<void> {
    const filters = new Map<string, FilterReader>();
    let bytes = 0;
    for (let at = 0; at < missing.length && filters.size < filesAtOnce && bytes < bytesAtOnce; at += fetchesAtOnce) {
      this.#ending.signal.throwIfAborted();
      const some = missing.slice(at, at + fetchesAtOnce);
      const read = async (file: ArchivedFile): Promise<void> => {
        const fetched = await this.#fetch(file).catch((error: unknown) => {
          if (!(error instanceof ArchiveFileError)) throw error;
          this.#noteFault(file, listSkippedFiles(error)[0]);
          return null;
        });
        if (fetched === null) return;
        const filter = new FilterReader(fetched, `the filter ${file.name}`);
        filters.set(file.name, filter);
        bytes += filter.bytes;
      };
      const failed = (await Promise.allSettled(some.map(read))).find((one) => one.status === 'rejected');
      // Otherwise each file would be tried while the archive is away.
      if (failed !== undefined && filters.size === 0) throw toError(failed.reason);
    }
    if (filters.size === 0) return;
    const { names, runs } = this.#table;
    const added = await this.#write([await entriesOf([...filters.values()], names.length)], null);
    await this.#replace([...names, ...filters.keys()], [...runs, added]);
  }

  /** `files`: those that there are now. */
  async #merge(files: readonly ArchivedFile[]): Promise<void> {
    const { names, runs } = this.#table;
    const isOld = names.length > 2 * files.length + expiredMin;
    let from = runs.length;
    for (let length = 0; from > 0; from -= 1) {
      const before = lengthOf(runs[from - 1] as Run);
      if (!isOld && length > 0 && before >= 2 * length) break;
      length += before;
    }
    if (runs.length - from < 2 && !isOld) return;
    const there = new Set(files.map(({ name }) => name));
    const left = isOld ? names.filter((name) => there.has(name)) : names;
    const numbers = isOld ? new Map(left.map((name, number) => [this.#table.numbers.get(name) ?? 0, number])) : null;
    try {
      await this.#replace(left, [...runs.slice(0, from), await this.#write(runs.slice(from), numbers)]);
    } catch (error) {
      if (error instanceof CorruptionError) await this.#reset();
      throw error;
    }
  }

  async #write(parts: Parameters<typeof writeRun>[1], numbers: ReadonlyMap<number, number> | null): Promise<Run> {
    const name = `${1 + Math.max(0, ...this.#table.runs.map((run) => Number.parseInt(run.name, 10)))}.run`;
    const path = join(this.#directory, name);
    await mkdir(this.#directory, { recursive: true });
    try {
      await writeRun(path, parts, { numbers, signal: this.#ending.signal });
      return await openRun(this.#directory, name);
    } catch (error) {
      await rm(path, { force: true });
      throw error;
    }
  }

  /** The last one of `runs` is new. */
  async #replace(names: readonly string[], runs: readonly Run[]): Promise<void> {
    const table = join(this.#directory, 'table');
    const before = this.#table.runs;
    try {
      await writeFile(`${table}.new`, encodeJsonRecord({ names, runs: runs.map(({ name }) => name) }));
      await rename(`${table}.new`, table);
    } catch (error) {
      await this.#remove(runs.slice(-1));
      await rm(`${table}.new`, { force: true });
      throw error;
    }
    this.#take(names, runs);
    await this.#remove(before.filter((run) => !runs.includes(run)));
  }

  async #remove(runs: readonly Run[]): Promise<void> {
    for (const { name, file } of runs) {
      await file.close();
      await rm(join(this.#directory, name), { force: true });
    }
  }

  #take(names: readonly string[], runs: readonly Run[]): void {
    this.#table = { names, numbers: new Map(names.map((name, number) => [name, number])), runs };
    this.#known = [];
  }

  async #open(): Promise<void> {
    const opened: Run[] = [];
    try {
      const table = decodeJsonRecord(await readFile(join(this.#directory, 'table')), 'the table of archived traces');
      const { names, runs } = table as { readonly names: readonly string[]; readonly runs: readonly string[] };
      for (const name of runs) opened.push(await openRun(this.#directory, name));
      this.#take(names, opened);
      // What a node left that was killed while it wrote.
      for (const name of await readdir(this.#directory))
        if (name !== 'table' && !runs.includes(name)) await rm(join(this.#directory, name), { recursive: true });
    } catch {
      this.#take([], opened);
      await this.#reset().catch(() => undefined);
    }
  }

  async #reset(): Promise<void> {
    await this.#forget();
    await rm(this.#directory, { recursive: true, force: true });
  }

  async #forget(): Promise<void> {
    const { runs } = this.#table;
    this.#take([], []);
    for (const { file } of runs) await file.close();
  }

  #change(work: () => Promise<void>): Promise<void> {
    const done = this.#changes.then(work);
    this.#changes = done.catch(() => undefined);
    return done;
  }

  async close(): Promise<void> {
    this.#ending.abort(new QuorateError('unavailable', 'this node stops: ask another one'));
    await this.#change(() => this.#forget());
  }
}
