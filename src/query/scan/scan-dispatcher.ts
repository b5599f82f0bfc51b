/**
 * The main thread's side of a scan. It finds or builds the segments of candidate blocks, sends them to workers, and
 * serves the workers' reads. Workers never open LevelDB, so all its operations pass through one scheduler.
 *
 * The log is striped over a fixed number of *lanes*, and a task covers the segments of one lane. A segment therefore
 * always reaches the worker that has cached its columns, and neither the tasks nor the order of their results depend on
 * the number of workers (rule S8 in docs/protocol.md).
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { MiB } from '../../common/units.ts';
import { TaskTimeoutError, WorkerCrashError } from '../../platform/compute.ts';
import { asIndex, type Entry } from '../../raft/types.ts';
import { type Fingerprint, mix32 } from '../../store/blocks/fingerprint.ts';
import { describePack, type EntryRange } from '../../store/packs/pack-format.ts';
import { writePackTask } from '../../store/packs/pack-tasks.ts';
import { measureRawBytes } from '../../store/segments/segment-cache.ts';
import type { Segment } from '../../store/segments/segment.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { ReadView, ViewWindow } from '../read-view.ts';
import type {
  RunInput,
  RunTask,
  ScanHost,
  ScanInput,
  ScanOutcome,
  ScanSpec,
  ScanTask,
  TaskRun,
  TraceDiversion,
} from '../tasks/scan-protocol.ts';
import type { AssembledSpans } from '../tasks/span-batch.ts';
import { type CandidateBlock, findSegment, scanConcurrency } from './candidate-blocks.ts';
import { buildDeletedFilter, type DeletedFilter } from './deleted-filter.ts';
import type { DuplicateFilter } from './duplicate-filter.ts';

/** A segment, and the blocks to scan in it. */
export interface ScanUnit {
  readonly segment: Segment;
  readonly blocks: readonly CandidateBlock[];
  /** A window of the segment's log. */
  readonly window: ViewWindow;
  /** The value of `Compute.generation` before the segment was found. */
  readonly generation: number;
}

export interface TaskRequest<Params, Output> {
  readonly task: ScanTask<Params, Output>;
  readonly params: Params;
  readonly selectsCopies?: boolean;
  /** `affects` tests whether a block may hold one of the diverted traces. */
  readonly diversion?: (TraceDiversion & { readonly affects: (block: CandidateBlock) => boolean }) | null;
  /** If present, a task is abandoned at this monotonic time, or when its output grows too large. */
  readonly deadlineMs?: number | undefined;
}

export interface RunRequestItem extends Pick<TaskRun, 'entryRanges'> {
  readonly run: EntryRange;
  /** A window of the run's log. */
  readonly window: ViewWindow;
}

export interface RunRequest<Params, Output> {
  readonly task: RunTask<Params, Output>;
  readonly params: Params;
  readonly diversion?: TraceDiversion | null;
  /** The task is abandoned at this monotonic time. */
  readonly deadlineMs?: number;
}

export interface TaskResult<Output> {
  readonly output: Output;
  readonly outputBytes: number;
  readonly diverted: AssembledSpans | null;
  readonly units: readonly ScanUnit[];
}

/** It has many divisors, so that common numbers of workers get equal shares. */
const laneCount = 48;
const entriesPerStripe = 256;
/** With two, a worker has something to do while one task waits for a read. */
const tasksPerWorker = 2;
/** Bounds the output of one task, and of all tasks in a call of `runAll` that has a deadline. */
export const maxOutputBytes = 32 * MiB;
/** A run of blocks is converted together with up to this many other entries between two of them. */
const maxGapEntries = 2;

const getLane = ({ segment }: ScanUnit): number => Math.floor(segment.first / entriesPerStripe) % laneCount;

/** A segment that lies in two index windows is in a group of each, but need be decoded only once. */
const mergeUnits = (units: readonly ScanUnit[]): ScanUnit[] =>
  Array.from(Map.groupBy(units, ({ segment }) => segment).values(), (parts) =>
    parts.reduce((a, b) => ({
      ...a,
      blocks: [...a.blocks, ...b.blocks].toSorted((x, y) => x.index - y.index),
      generation: Math.min(a.generation, b.generation),
    })),
  );

export function rejectCrash(error: unknown): never {
  throw error instanceof WorkerCrashError
    ? new QuorateError('unavailable', `${error.message}: retry the query`)
    : error;
}

const toPortableDiversion = ({ spec, traceIds, recordedValues }: TraceDiversion): TraceDiversion => ({
  spec,
  traceIds,
  recordedValues,
});

let lastScanId = 0;

export class ScanDispatcher {
  readonly spec: ScanSpec;
  readonly #view: ReadView;
  readonly #duplicates: DuplicateFilter | null;
  #deletedFilter: Promise<DeletedFilter> | null = null;

  constructor(view: ReadView, spec: Omit<ScanSpec, 'id'>, duplicates: DuplicateFilter | null) {
    this.#view = view;
    this.spec = { ...spec, id: (lastScanId += 1) };
    this.#duplicates = duplicates;
  }

  /** The number of tasks that keep all workers busy. */
  get concurrency(): number {
    return tasksPerWorker * this.#view.compute.workerCount;
  }

  /** Scans the indexes of runs in one log. Resolves with null if the packs must be scanned instead. */
  async runOnIndexes<Params, Output>(
    { task, params, diversion = null, deadlineMs = Infinity }: RunRequest<Params, Output>,
    items: readonly RunRequestItem[],
  ): Promise<Output | null> {
    const { clock, compute } = this.#view;
    const { run: firstRun, window } = items[0] as RunRequestItem;
    const { packs, segments } = window;
    const runs = packs?.runs;
    if (runs === undefined) return null;
    let deleted: DeletedFilter | null = null;
    while (!items.every(({ run }) => runs.isPurged(run)) && deleted?.newestIndex !== this.#tombstoneIndex)
      deleted = await this.#loadDeletedFilter();
    if (!items.every(({ run }) => runs.has(run))) return null;
    const input: RunInput<Params> = {
      spec: this.spec,
      diversion: diversion && toPortableDiversion(diversion),
      params,
      runs: items.map(({ run, entryRanges }) => {
        const { id, first, last } = segments.getPackedSegment(run);
        return { id, first, last, entryRanges, isPurged: runs.isPurged(run) };
      }),
      tombstoneIndex: this.#tombstoneIndex,
      deletedFilter: deleted?.bits ?? null,
      cacheBytes: segments.columnCapacityBytes / compute.workerCount,
    };
    try {
      return await compute.run(task, input, {
        host: {
          readChunks: (requests) =>
            Promise.all(
              requests.map(({ position, chunks }) => runs.read((items[position] as RunRequestItem).run, chunks)),
            ),
          findDeletedFingerprints: this.#findDeletedFingerprints,
        },
        generation: compute.generation,
        // Runs can have equal lengths, so their first entries need not spread evenly by themselves.
        affinity: mix32(firstRun.first) % laneCount,
        timeoutMs: deadlineMs - clock.monotonicMs(),
      });
    } catch (error) {
      return error instanceof TaskTimeoutError ? null : rejectCrash(error);
    }
  }

  get #tombstoneIndex(): number | null {
    return this.#view.getTombstones()?.newestIndex ?? null;
  }

  /** The result may be out of date by the time that it is complete. */
  async #loadDeletedFilter(): Promise<DeletedFilter> {
    const known = await this.#deletedFilter;
    if (known?.newestIndex === this.#tombstoneIndex) return known;
    this.#deletedFilter = this.#view.executor.run(buildDeletedFilter(this.#view.getTombstones()));
    return this.#deletedFilter;
  }

  readonly #findDeletedFingerprints: ScanHost['findDeletedFingerprints'] = async (fingerprints) => {
    const [tombstones, offsets] = [this.#view.getTombstones(), [] as number[]];
    for (let offset = 0; offset < fingerprints.length; offset += 1)
      if (tombstones?.hasFingerprint(fingerprints[offset] as Fingerprint) === true) offsets.push(offset);
    return offsets;
  };

  /** Scans groups (see `groupBlocks`) in parallel. Resolves with null if any task was abandoned. */
  async runAll<Params, Output>(
    request: TaskRequest<Params, Output>,
    groups: readonly (readonly CandidateBlock[])[],
  ): Promise<TaskResult<Output>[] | null> {
    const units = await this.#findAllUnits(groups, request.deadlineMs);
    if (units === null) return null;
    const batches = [...Map.groupBy(units, (unit) => `${getLane(unit)} ${unit.window.log}`).values()];
    const queues = Map.groupBy(batches.entries(), ([, batch]) => getLane(batch[0] as ScanUnit) % this.concurrency);
    const results: TaskResult<Output>[] = [];
    let [outputBytes, isAbandoned] = [0, false];
    const runQueue = async (queue: readonly [number, ScanUnit[]][]): Promise<void> => {
      for (const [position, batch] of queue) {
        const result = isAbandoned ? null : await this.run(request, batch);
        outputBytes += result?.outputBytes ?? 0;
        if (result === null || (request.deadlineMs !== undefined && outputBytes > maxOutputBytes)) isAbandoned = true;
        else results[position] = result;
      }
    };
    try {
      await Promise.all(Array.from(queues.values(), runQueue));
      return isAbandoned ? null : results;
    } finally {
      // After a failure, the other queues must not start further tasks.
      isAbandoned = true;
    }
  }

  /**
   * A conversion cannot be abandoned, so only a few run at once. Resolves with null if the deadline passes first.
   */
  async #findAllUnits(
    groups: readonly (readonly CandidateBlock[])[],
    deadlineMs = Infinity,
  ): Promise<ScanUnit[] | null> {
    const { clock } = this.#view;
    const [queue, units] = [groups.entries(), [] as ScanUnit[][]];
    const drainQueue = async (): Promise<boolean> => {
      for (const [position, group] of queue) {
        if (clock.monotonicMs() >= deadlineMs) return false;
        units[position] = await this.findUnits(group);
      }
      return true;
    };
    const outcomes = await Promise.all(Array.from({ length: this.concurrency }, drainQueue));
    return outcomes.includes(false) ? null : mergeUnits(units.flat());
  }

  /** Runs a single task. Resolves with null if it was abandoned. */
  async run<Params, Output>(
    request: TaskRequest<Params, Output>,
    requestedUnits: readonly ScanUnit[],
  ): Promise<TaskResult<Output> | null> {
    for (let units = requestedUnits; ;) {
      const outcome = await this.#submit(request, units);
      if (outcome.kind === 'abandoned') return null;
      if (outcome.kind === 'done') {
        units[0]?.window.segments.countScannedSpans(outcome.scannedSpans);
        return { ...outcome, units };
      }
      // A pack has just been dropped, or is corrupt. Reading its entries finds them, or starts their repair.
      const replaced: ScanUnit[] = [];
      for (const [position, unit] of units.entries()) {
        if (!outcome.positions.includes(position)) replaced.push(unit);
        else if (unit.segment.source instanceof Uint8Array)
          throw new CorruptionError(describePack(unit.segment), 'its copy in memory is unreadable');
        else replaced.push(...(await this.findUnits(unit.blocks, { ignoresPacks: true })));
      }
      units = replaced;
    }
  }

  async #submit<Params, Output>(
    { task, params, selectsCopies = false, diversion = null, deadlineMs }: TaskRequest<Params, Output>,
    units: readonly ScanUnit[],
  ): Promise<ScanOutcome<Output>> {
    const { clock, compute } = this.#view;
    const cacheBytes = units.reduce(
      (bytes, { window }) => Math.min(bytes, window.segments.columnCapacityBytes),
      units.length === 0 ? 0 : Infinity,
    );
    const input: ScanInput<Params> = {
      spec: this.spec,
      diversion: diversion && toPortableDiversion(diversion),
      params,
      segments: units.map(({ segment: { id, first, last, source }, blocks, window }) => ({
        id,
        first,
        last,
        isPurged: !(source instanceof Uint8Array) && window.packs?.isPurged?.(source) === true,
        mayHaveDivertedTraces: diversion !== null && blocks.some(diversion.affects),
        indexes: blocks.map(({ index }) => index),
        markedBlocks: this.#duplicates?.listMarkedBlocks(blocks) ?? [],
      })),
      selectsCopies,
      tombstoneIndex: this.#tombstoneIndex,
      cacheBytes: cacheBytes / compute.workerCount,
      maxOutputBytes: deadlineMs === undefined ? Infinity : maxOutputBytes,
    };
    try {
      return await compute.run(task, input, {
        host: this.#createReaders(units),
        generation: units.reduce((oldest, { generation }) => Math.min(oldest, generation), compute.generation),
        affinity: units[0] === undefined ? 0 : getLane(units[0]),
        timeoutMs: deadlineMs === undefined ? Infinity : deadlineMs - clock.monotonicMs(),
      });
    } catch (error) {
      return error instanceof TaskTimeoutError ? { kind: 'abandoned' } : rejectCrash(error);
    }
  }

  #createReaders(units: readonly ScanUnit[]): ScanHost {
    const { getTombstones } = this.#view;
    const getUnit = (position = 0): ScanUnit => units[position] as ScanUnit;
    return {
      async readPack(position) {
        const { segment, window } = getUnit(position);
        const { source } = segment;
        return source instanceof Uint8Array ? source : (window.packs?.readWithDeleted(source) ?? null);
      },
      readMarks: async (position, index) => {
        const block = getUnit(position).blocks.find((candidate) => candidate.index === index) as CandidateBlock;
        return this.#duplicates?.readMarks(block) ?? [];
      },
      findDeletedFingerprints: this.#findDeletedFingerprints,
      areDeleted: async (traces) =>
        traces.map(({ traceId, tenant }) => getTombstones()?.has(traceId, 0, tenant) === true),
    };
  }

  /** Converts the blocks that belong to no segment, and omits those that have expired. They must be of one log. */
  async findUnits(blocks: readonly CandidateBlock[], { ignoresPacks = false } = {}): Promise<ScanUnit[]> {
    const units: ScanUnit[] = [];
    for (let remaining = blocks.toSorted((a, b) => a.index - b.index); remaining.length > 0;) {
      const block = remaining[0] as CandidateBlock;
      const { window } = block;
      const { generation } = this.#view.compute;
      const segment = (ignoresPacks ? null : findSegment(block)) ?? (await this.#convert(remaining));
      const last = segment?.last ?? block.index;
      const count = remaining.findLastIndex(({ index }) => index <= last) + 1;
      if (segment !== null) units.push({ segment, blocks: remaining.slice(0, count), window, generation });
      remaining = remaining.slice(count);
    }
    return units;
  }

  /** Converts a run of entries that starts with the first block. Returns null if that block has expired. */
  async #convert(blocks: readonly CandidateBlock[]): Promise<Segment | null> {
    const { codec, compute } = this.#view;
    const { window, index: first } = blocks[0] as CandidateBlock;
    const { segments, log } = window;
    const [{ purgeCount }, { generation }] = [segments, compute];
    const nextFirst = segments.findNextInMemory(log, first)?.first ?? Infinity;
    let last = first;
    for (const { index } of blocks)
      if (index > last && index <= last + 1 + maxGapEntries && index < nextFirst) last = index;
    last = asIndex(Math.min(last, first + limits.packEntriesMax - 1));
    const entries: Entry[] = [];
    for (let rawBytes = 0, isContiguous = true; isContiguous && rawBytes < 2 * limits.packRawBytesTarget;) {
      const next = first + entries.length;
      const indexes = Array.from({ length: Math.min(scanConcurrency, last + 1 - next) }, (_, n) => asIndex(next + n));
      if (indexes.length === 0) break;
      for (const entry of await Promise.all(indexes.map((index) => window.read(index)))) {
        isContiguous &&= entry !== null;
        if (entry === null || !isContiguous) continue;
        entries.push(entry);
        rawBytes += measureRawBytes(entry, codec);
      }
    }
    if (entries.length === 0) return null;
    // A concurrent query may have converted the same entries in the meantime.
    const existing = segments.findNextInMemory(log, first);
    if (existing !== null && existing.first <= first) return existing;
    return segments.build(log, first, purgeCount, () =>
      compute.run(writePackTask, entries, { generation }).catch(rejectCrash),
    );
  }
}
