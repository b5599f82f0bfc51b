/**
 * A node's local index from trace fingerprints to archive files and row groups, built from the files' filters. Every
 * lookup consults the index, even if the log has spans of the trace.
 *
 * The index is log-structured. It consists of runs (index-run.ts), and a lookup reads one bucket of each run. New files
 * become a new run. Runs are merged, and rewritten without the files that have left the archive, as merge-plan.ts
 * decides. All entries of a file are in one run, so that rewriting the run frees the file's number.
 *
 * The manifest, a file named `table`, lists the runs and is replaced atomically, so a killed node keeps its previous
 * index. A corrupt or lost index is rebuilt from the filters in the archive.
 *
 * A file whose traces cannot be listed stays out of the index, and every lookup reports it as unindexed. It is retried
 * in the background.
 */
import { readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { performance } from 'node:perf_hooks';
import { toError, QuorateError } from '../../common/errors.ts';
import { MiB } from '../../common/units.ts';
import { createMutex } from '../../platform/semaphore.ts';
import { computeFingerprint, type Fingerprint } from '../../store/blocks/fingerprint.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { decodeJsonRecord, encodeJsonRecord } from '../../store/record.ts';
import {
  type FileOverlaps,
  type IndexPolicy,
  type TraceIndex,
  type TraceLocation,
  UnindexedFilesError,
} from '../archive-reader.ts';
import { ArchiveFileError, type FileFault, listSkippedFiles } from '../../common/archive-faults.ts';
import { FilterReader } from '../filter-file.ts';
import { createDataSubdirectory } from '../../platform/real/private-files.ts';
import {
  bucketCount,
  buildEntries,
  computeBucketsPerStep,
  computeRunBytes,
  findRowGroups,
  countEntries,
  countEntriesByFile,
  joinBuckets,
  type JoinSide,
  maxIndexedFiles,
  openRun,
  type IndexRun,
  writeRun,
} from './index-run.ts';
import { planMerge } from './merge-plan.ts';

/** Limits on the files that become one new run. Their traces are held in memory while it is built. */
const maxFilesPerRun = 64;
const maxBytesPerRun = 16 * MiB;
const fetchConcurrency = 4;
/** How long a failure is cached, so that not every lookup waits for an unreachable archive. */
const retryDelayMs = 15_000;
/**
 * A new node can take minutes to build its index. Once a lookup has waited for this long, new lookups fail instead of
 * waiting for it.
 */
const maxBuildWaitMs = 2_000;

interface CountedRun extends IndexRun {
  /** The number of entries by file number. Null for a run of 1.0.0, until it has been read. */
  fileCounts: ReadonlyMap<number, number> | null;
}

interface IndexState {
  /** File names, indexed by the file numbers that run entries refer to. A free number has an empty name. */
  readonly names: readonly string[];
  readonly fileNumbers: ReadonlyMap<string, number>;
  readonly runs: readonly CountedRun[];
}

interface Manifest {
  readonly names: readonly string[];
  readonly runs: readonly string[];
  /** The `fileCounts` of each run. */
  readonly counts?: readonly ((readonly [number, number])[] | null)[];
}

interface FaultyFile {
  readonly fault: FileFault;
  readonly retryAtMs: number;
}

const emptyState: IndexState = { names: [], fileNumbers: new Map(), runs: [] };

export class ArchiveTraceIndex implements TraceIndex {
  readonly #directory: string;
  readonly #fetchFilter: (file: ArchivedFile) => Promise<Uint8Array>;
  readonly #getNowMs: () => number;
  readonly #shutdownController = new AbortController();
  #state = emptyState;
  #hasSpace: IndexPolicy['hasSpace'] = () => true;
  #openPromise: Promise<void> | null = null;
  /** Serializes changes to the index. */
  readonly #enqueueChange = createMutex();
  /** `sinceMs` is when a lookup first waited for the build. */
  #activeBuild: { sinceMs?: number; readonly done: Promise<void> } | null = null;
  #failure: { readonly error: unknown; readonly retryAtMs: number } | null = null;
  /**
   * The files whose traces could not be listed, keyed by file name. The map is copied on every removal, so that a
   * running lookup keeps the version that matches its index state.
   */
  #faultyFiles = new Map<string, FaultyFile>();
  #isRetrying = false;
  /** The list of files that was last checked. Each of them is in the index or in `#faultyFiles`. */
  #checkedFiles: readonly ArchivedFile[] = [];

  /** `fetchFilter` fetches the leading section of an archive file's filter. That section lists the file's traces. */
  constructor(
    directory: string,
    fetchFilter: (file: ArchivedFile) => Promise<Uint8Array>,
    getNowMs = (): number => performance.now(),
  ) {
    this.#directory = directory;
    this.#fetchFilter = fetchFilter;
    this.#getNowMs = getNowMs;
  }

  get sizeBytes(): number {
    return this.#state.runs.reduce((sum, run) => sum + computeRunBytes(countEntries(run)), 0);
  }

  async update(liveFiles: readonly ArchivedFile[], { keepsRemovedFile, hasSpace }: IndexPolicy): Promise<void> {
    this.#hasSpace = hasSpace;
    await this.#open();
    const liveNames = new Set(liveFiles.map(({ name }) => name));
    this.#faultyFiles = new Map([...this.#faultyFiles].filter(([name]) => liveNames.has(name)));
    // A lookup can index newer files in the meantime.
    const obsoleteNames = new Set(this.#state.names.filter((name) => !liveNames.has(name) && !keepsRemovedFile(name)));
    for (const run of this.#state.runs)
      run.fileCounts ??= await this.#resetIfCorrupt(countEntriesByFile(run, this.#shutdownController.signal));
    // Compact first, because that can free the space for the new files.
    while (await this.#enqueueChange(() => this.#mergeRuns(obsoleteNames)));
    while (this.#listUnindexedFiles(liveFiles).length > 0) await this.#startBuild(liveFiles).done;
    while (await this.#enqueueChange(() => this.#mergeRuns(obsoleteNames)));
  }

  /** Returns the files and row groups that may contain the trace. Implements `ArchiveReader.locateTrace`. */
  async locateTrace(
    traceId: Uint8Array,
    files: readonly ArchivedFile[],
    onOtherFile?: (name: string) => void,
  ): Promise<readonly TraceLocation[]> {
    for (let isRetry = false; ; isRetry = true) {
      const { names, fileNumbers, runs, faulty, failure } = await this.#ensureIndexed(files).then(
        (state) => ({ ...state, failure: null }),
        (error: unknown) => ({ ...this.#state, faulty: this.#faultyFiles, failure: toError(error) }),
      );
      this.#shutdownController.signal.throwIfAborted();
      try {
        const groupsByFile = await findRowGroups(runs, computeFingerprint(traceId));
        const groupsByName = new Map(
          [...groupsByFile].map(([fileNumber, groups]) => [names[fileNumber] ?? '', groups]),
        );
        const locations = (groupsByName.size === 0 ? [] : files).flatMap((file) => {
          const groups = groupsByName.get(file.name);
          groupsByName.delete(file.name);
          return groups === undefined ? [] : [{ file, groups }];
        });
        for (const name of groupsByName.keys()) onOtherFile?.(name);
        if (failure === null && faulty.size === 0) return locations;
        const unindexedFiles = files.filter(({ name }) => !fileNumbers.has(name));
        if (failure !== null) throw new UnindexedFilesError(failure, locations, unindexedFiles);
        if (unindexedFiles.length === 0) return locations;
        void this.#retryFaultyFiles(unindexedFiles);
        const faults = unindexedFiles.flatMap(({ name }) => faulty.get(name)?.fault ?? []);
        throw new UnindexedFilesError(new ArchiveFileError(faults), locations, unindexedFiles);
      } catch (error) {
        if (error instanceof UnindexedFilesError) throw error;
        const wereRunsReplaced = this.#state.runs !== runs;
        if (isRetry || !(wereRunsReplaced || error instanceof CorruptionError)) throw error;
        // Another lookup may already have reset the corrupt index.
        await this.#enqueueChange(async () => (this.#state.runs === runs ? this.#reset() : undefined));
      }
    }
  }

  async findOverlaps(files: readonly ArchivedFile[], otherFiles: readonly ArchivedFile[]): Promise<FileOverlaps> {
    await this.#open();
    const allFiles = [...files, ...otherFiles];
    try {
      while (this.#listUnindexedFiles(allFiles).length > 0) await this.#startBuild(allFiles).done;
    } catch {
      // The result marks the unindexed files. If a full disk failed the comparison, expiry could never free any space.
    }
    const { fileNumbers, runs } = this.#state;
    const indexedFiles = allFiles.filter(({ name }) => fileNumbers.has(name));
    const selectSide = (sideFiles: readonly ArchivedFile[]): JoinSide => {
      const numbers = new Set(sideFiles.flatMap(({ name }) => fileNumbers.get(name) ?? []));
      const hasFile = ({ fileCounts }: CountedRun): boolean =>
        fileCounts === null || !numbers.isDisjointFrom(fileCounts);
      return { fileNumbers: numbers, runs: this.#state.runs.filter(hasFile) };
    };
    const shared = new Map<number, Map<number, Set<Fingerprint>>>();
    const bucketsPerStep = computeBucketsPerStep(runs);
    const selectSides = () => ({ state: this.#state, left: selectSide(files), right: selectSide(otherFiles) });
    let sides = selectSides();
    for (let bucket = 0; bucket < bucketCount; bucket += bucketsPerStep) {
      this.#shutdownController.signal.throwIfAborted();
      // The pass does not block changes, which lookups wait for. A merge replaces runs, but keeps the file numbers.
      if (sides.state !== this.#state) {
        if (indexedFiles.some(({ name }) => this.#state.fileNumbers.get(name) !== fileNumbers.get(name)))
          throw new Error('the archive trace index was reset during a comparison of files');
        sides = selectSides();
      }
      const pairs = await this.#resetIfCorrupt(joinBuckets(sides.left, sides.right, bucket, bucket + bucketsPerStep));
      for (const [fingerprint, file, otherFile] of pairs)
        shared
          .getOrInsertComputed(file, () => new Map())
          .getOrInsertComputed(otherFile, () => new Set())
          .add(fingerprint);
    }
    return {
      listFingerprints(file, otherFile) {
        const number = fileNumbers.get(file.name);
        const otherNumber = fileNumbers.get(otherFile.name);
        if (number === undefined || otherNumber === undefined) return null;
        return [...(shared.get(number)?.get(otherNumber) ?? [])];
      },
    };
  }

  async #resetIfCorrupt<Result>(read: Promise<Result>): Promise<Result> {
    try {
      return await read;
    } catch (error) {
      if (error instanceof CorruptionError) void this.#enqueueChange(() => this.#reset()).catch(() => undefined);
      throw error;
    }
  }

  /** Makes the next lookup fetch the filter of a previously faulty file. */
  clearFault({ name }: ArchivedFile): void {
    if (!this.#faultyFiles.has(name)) return;
    this.#faultyFiles = new Map(this.#faultyFiles);
    this.#faultyFiles.delete(name);
    this.#checkedFiles = [];
  }

  /**
   * Retries the faulty files that have waited longest. Only a few are retried, because thousands can be in cold
   * storage.
   */
  async #retryFaultyFiles(files: readonly ArchivedFile[]): Promise<void> {
    if (this.#isRetrying) return;
    this.#isRetrying = true;
    const getRetryAtMs = ({ name }: ArchivedFile): number => this.#faultyFiles.get(name)?.retryAtMs ?? Infinity;
    const dueFiles = files
      .filter((file) => getRetryAtMs(file) <= this.#getNowMs())
      .sort((a, b) => getRetryAtMs(a) - getRetryAtMs(b));
    for (const file of dueFiles.slice(0, fetchConcurrency))
      await this.#fetchFilter(file).then(
        () => this.clearFault(file),
        (error: unknown) =>
          this.#recordFault(file, listSkippedFiles(error)[0] ?? this.#faultyFiles.get(file.name)?.fault),
      );
    this.#isRetrying = false;
  }

  #recordFault({ name }: ArchivedFile, fault: FileFault | undefined): void {
    if (fault !== undefined) this.#faultyFiles.set(name, { fault, retryAtMs: this.#getNowMs() + retryDelayMs });
  }

  /** Resolves with an index state that covers all these files, except those in `faulty`. */
  async #ensureIndexed(
    files: readonly ArchivedFile[],
  ): Promise<IndexState & { readonly faulty: ReadonlyMap<string, FaultyFile> }> {
    await this.#open();
    while (this.#listUnindexedFiles(files).length > 0) {
      const nowMs = this.#getNowMs();
      if (this.#failure !== null && nowMs < this.#failure.retryAtMs) throw this.#failure.error;
      const build = this.#startBuild(files);
      if (nowMs - (build.sinceMs ??= nowMs) > maxBuildWaitMs) {
        const progress = `${this.#state.fileNumbers.size} of ${files.length}`;
        throw new QuorateError(
          'unavailable',
          `this node is still indexing the archive (${progress} files): retry later`,
        );
      }
      await build.done;
    }
    return { ...this.#state, faulty: this.#faultyFiles };
  }

  async #open(): Promise<void> {
    this.#shutdownController.signal.throwIfAborted();
    await (this.#openPromise ??= this.#enqueueChange(() => this.#loadManifest()));
  }

  /** Returns the build in progress, if there is one. */
  #startBuild(files: readonly ArchivedFile[]) {
    return (this.#activeBuild ??= { done: this.#indexFiles(files) });
  }

  /** Almost always, `files` is the same list as in the previous lookup, so the common prefix is skipped. */
  #listUnindexedFiles(files: readonly ArchivedFile[]): readonly ArchivedFile[] {
    let commonPrefixLength = 0;
    while (commonPrefixLength < files.length && files[commonPrefixLength] === this.#checkedFiles[commonPrefixLength])
      commonPrefixLength += 1;
    const unindexedFiles = files
      .slice(commonPrefixLength)
      .filter(({ name }) => !this.#state.fileNumbers.has(name) && !this.#faultyFiles.has(name));
    if (unindexedFiles.length === 0 && commonPrefixLength < files.length) this.#checkedFiles = files;
    return unindexedFiles;
  }

  async #indexFiles(files: readonly ArchivedFile[]): Promise<void> {
    try {
      while (this.#listUnindexedFiles(files).length > 0) {
        await this.#enqueueChange(() => this.#addRun(this.#listUnindexedFiles(files)));
        // If the merge fails, for example because the disk is full, the index just has more runs until the next merge.
        this.#enqueueChange(() => this.#mergeRuns(new Set())).catch(() => undefined);
      }
      this.#failure = null;
    } catch (error) {
      this.#failure = { error, retryAtMs: this.#getNowMs() + retryDelayMs };
      throw error;
    } finally {
      this.#activeBuild = null;
    }
  }

  /** Indexes a batch from the start of `unindexedFiles`. An unreadable file does not block the others. */
  async #addRun(unindexedFiles: readonly ArchivedFile[]): Promise<void> {
    const filters = new Map<string, FilterReader>();
    // Each run rewrites the manifest, so a fixed batch would make a build quadratic.
    const maxFiles = Math.max(maxFilesPerRun, this.#state.fileNumbers.size / 8);
    let prefixBytesTotal = 0;
    for (
      let start = 0;
      start < unindexedFiles.length && filters.size < maxFiles && prefixBytesTotal < maxBytesPerRun;
      start += fetchConcurrency
    ) {
      this.#shutdownController.signal.throwIfAborted();
      const batch = unindexedFiles.slice(start, start + fetchConcurrency);
      const loadFilter = async (file: ArchivedFile): Promise<void> => {
        const filterPrefix = await this.#fetchFilter(file).catch((error: unknown) => {
          if (!(error instanceof ArchiveFileError)) throw error;
          this.#recordFault(file, listSkippedFiles(error)[0]);
          return null;
        });
        if (filterPrefix === null) return;
        const filter = new FilterReader(filterPrefix, `filter file ${file.name}`);
        filters.set(file.name, filter);
        prefixBytesTotal += filter.prefixBytes;
      };
      const failure = (await Promise.allSettled(batch.map(loadFilter))).find((result) => result.status === 'rejected');
      // Fail early, or every file would be tried while the archive is unreachable.
      if (failure !== undefined && filters.size === 0) throw toError(failure.reason);
    }
    if (filters.size === 0) return;
    const names = [...this.#state.names];
    const filtersByNumber = new Map<number, FilterReader>();
    let fileNumber = -1;
    for (const [name, filter] of filters) {
      do fileNumber += 1;
      while ((names[fileNumber] ?? '') !== '');
      names[fileNumber] = name;
      filtersByNumber.set(fileNumber, filter);
    }
    if (names.length > maxIndexedFiles)
      throw new Error(`the archive trace index is limited to ${maxIndexedFiles} files`);
    const entries = await buildEntries(filtersByNumber);
    if (!this.#hasSpace(computeRunBytes(countEntries(entries)), 'growth'))
      throw new QuorateError('unavailable', 'this node has too little free disk space for its archive trace index');
    const fileCounts = new Map([...filtersByNumber].map(([number, { traceCount }]) => [number, traceCount]));
    await this.#commitState(names, [
      ...this.#state.runs,
      { ...(await this.#writeRun([entries], new Set())), fileCounts },
    ]);
  }

  /** Rewrites some runs as one, without the obsolete files. Resolves with false if there is no need, or no space. */
  async #mergeRuns(obsoleteNames: ReadonlySet<string>): Promise<boolean> {
    const { names, runs } = this.#state;
    const isObsolete = (fileNumber: number): boolean => obsoleteNames.has(names[fileNumber] ?? '');
    const candidates = runs.flatMap((run) => {
      let obsoleteCount = 0;
      if (obsoleteNames.size > 0)
        for (const [fileNumber, count] of run.fileCounts ?? []) if (isObsolete(fileNumber)) obsoleteCount += count;
      const keptCount = countEntries(run) - obsoleteCount;
      const isMergeable = run.fileCounts !== null && this.#hasSpace(computeRunBytes(keptCount), 'merge');
      return isMergeable ? [{ run, keptCount, obsoleteCount }] : [];
    });
    const plan = planMerge(candidates);
    const keptCount = plan.reduce((sum, source) => sum + source.keptCount, 0);
    if (plan.length === 0 || !this.#hasSpace(computeRunBytes(keptCount), 'merge')) return false;
    const sources = plan.map(({ run }) => run);
    const counts = sources.flatMap(({ fileCounts }) => [...(fileCounts ?? [])]);
    const dropped = new Set(counts.map(([fileNumber]) => fileNumber).filter(isObsolete));
    try {
      const fileCounts = new Map(counts.filter(([fileNumber]) => !dropped.has(fileNumber)));
      await this.#commitState(
        names.map((name, fileNumber) => (dropped.has(fileNumber) ? '' : name)),
        [...runs.filter((run) => !sources.includes(run)), { ...(await this.#writeRun(sources, dropped)), fileCounts }],
      );
      return true;
    } catch (error) {
      if (error instanceof CorruptionError) await this.#reset();
      throw error;
    }
  }

  async #writeRun(sources: Parameters<typeof writeRun>[1], droppedFileNumbers: ReadonlySet<number>): Promise<IndexRun> {
    const name = `${1 + Math.max(0, ...this.#state.runs.map((run) => Number.parseInt(run.name, 10)))}.run`;
    const path = join(this.#directory, name);
    await createDataSubdirectory(this.#directory);
    try {
      await writeRun(path, sources, { droppedFileNumbers, signal: this.#shutdownController.signal });
      return await openRun(this.#directory, name);
    } catch (error) {
      await rm(path, { force: true });
      throw error;
    }
  }

  /**
   * Atomically replaces the manifest, and removes obsolete runs. The last element of `runs` must be the newly written
   * run.
   */
  async #commitState(names: readonly string[], runs: readonly CountedRun[]): Promise<void> {
    const manifestPath = join(this.#directory, 'table');
    const previousRuns = this.#state.runs;
    const counts = runs.map(({ fileCounts }) => fileCounts && [...fileCounts]);
    const manifest: Manifest = { names, runs: runs.map(({ name }) => name), counts };
    try {
      await writeFile(`${manifestPath}.new`, encodeJsonRecord(manifest));
      await rename(`${manifestPath}.new`, manifestPath);
    } catch (error) {
      await this.#removeRuns(runs.slice(-1));
      await rm(`${manifestPath}.new`, { force: true });
      throw error;
    }
    this.#setState(names, runs);
    await this.#removeRuns(previousRuns.filter((run) => !runs.includes(run)));
  }

  async #removeRuns(runs: readonly IndexRun[]): Promise<void> {
    for (const { name, file } of runs) {
      await file.close();
      await rm(join(this.#directory, name), { force: true });
    }
  }

  #setState(names: readonly string[], runs: readonly CountedRun[]): void {
    const fileNumbers = new Map<string, number>();
    for (const [fileNumber, name] of names.entries()) if (name !== '') fileNumbers.set(name, fileNumber);
    this.#state = { names, fileNumbers, runs };
    this.#checkedFiles = [];
  }

  async #loadManifest(): Promise<void> {
    const openedRuns: CountedRun[] = [];
    try {
      const manifest = decodeJsonRecord(await readFile(join(this.#directory, 'table')), 'archive trace index');
      const { names, runs, counts = [] } = manifest as unknown as Manifest;
      for (const [position, name] of runs.entries()) {
        const fileCounts = counts[position] ?? null;
        openedRuns.push({ ...(await openRun(this.#directory, name)), fileCounts: fileCounts && new Map(fileCounts) });
      }
      this.#setState(names, openedRuns);
      // Remove the leftovers of a node that was killed during a write.
      for (const name of await readdir(this.#directory))
        if (name !== 'table' && !runs.includes(name)) await rm(join(this.#directory, name), { recursive: true });
    } catch {
      this.#setState([], openedRuns);
      await this.#reset().catch(() => undefined);
    }
  }

  async #reset(): Promise<void> {
    await this.#closeRuns();
    await rm(this.#directory, { recursive: true, force: true });
  }

  async #closeRuns(): Promise<void> {
    const { runs } = this.#state;
    this.#setState([], []);
    for (const { file } of runs) await file.close();
  }

  async close(): Promise<void> {
    this.#shutdownController.abort(new QuorateError('unavailable', 'this node is stopping: try another node'));
    await this.#enqueueChange(() => this.#closeRuns());
  }
}
