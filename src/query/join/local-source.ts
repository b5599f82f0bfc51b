/**
 * Runs the operations of a join on a node's logs.
 *
 * The spans of a trace can be anywhere in the log. A search among given traces therefore starts where most of them
 * are. For the traces that it does not find there, it either scans all other windows or, if that is cheaper, looks up
 * their blocks in the trace index and scans only those.
 */
import { KiB } from '../../common/units.ts';
import { runWaitingJob, type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import type { LogIndex } from '../../raft/types.ts';
import { emptyTimeRange } from '../../store/blocks/block-summary.ts';
import { hasIndexInRange } from '../../store/log/sorted-indexes.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';
import { raftLogName } from '../../store/segments/segment-cache.ts';
import { sumCounts } from '../counts.ts';
import { splitByTraceIds } from '../language/trace-id-conditions.ts';
import type { ReadView, ScanWindow } from '../read-view.ts';
import { OpenBlockCache } from '../spans/block-cache.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import { listRecordWindows } from '../records/record-windows.ts';
import { runScanLoop } from '../scan/scan-loop.ts';
import { SpanScan } from '../scan/span-scan.ts';
import type { ColumnSink } from '../scan/span-sink.ts';
import type { SpanSink } from '../scan/span-sink.ts';
import { type StepGrid, toSingleStepGrid } from '../time/step-grid.ts';
import { readTraceSpans } from '../spans/trace-spans.ts';
import { type SpanBatch, SpanBatchWriter } from '../tasks/span-batch.ts';
import type { TraceIdSet } from '../tasks/trace-id-set.ts';
import { allTime, getStartUpperBound } from '../time/time-range.ts';
import type {
  FindEnd,
  FindRequest,
  JoinSource,
  SpanRequest,
  TraceBatch,
  TraceSink,
  WholeTrace,
} from './join-source.ts';
import { TraceBatchWriter, traceIdsTask, type TraceRowParams, traceRowsTask } from './trace-ids-task.ts';
import { createRowSink, rowsPerYield, toTraceIdSet } from './trace-table.ts';

export interface LocalSourceOptions {
  /** The number of stored bytes whose trace IDs can be scanned in the time of one lookup in the trace index. */
  readonly bytesPerLookup?: number | undefined;
  /** Scans ignore the later entries of the Raft log. */
  readonly lastIndex?: number | undefined;
}

const defaultBytesPerLookup = 32 * KiB;
/** How many times faster the trace IDs of a run index are scanned than those of its packs. */
const runSpeedup = 16;
const lookupConcurrency = 16;

const sumBytes = (windows: readonly ScanWindow[]): number => sumCounts(windows.map(({ bytes }) => bytes));

export class LocalJoinSource implements JoinSource {
  readonly maxTraces = Infinity;
  readonly #view: ReadView;
  readonly #options: LocalSourceOptions;
  readonly #blockCache: OpenBlockCache;

  constructor(view: ReadView, options: LocalSourceOptions = {}) {
    this.#view = view;
    this.#options = options;
    this.#blockCache = new OpenBlockCache(view.codec);
  }

  async find(request: FindRequest, sink: TraceSink): Promise<FindEnd> {
    const { contents, times, partition, recordTime = allTime } = request;
    const among = request.among ?? (await this.#findListedIds(request));
    const isFound = new Uint8Array(among?.size ?? 0);
    const foundRows = among && request.near && createRowSink(among, (row) => (isFound[row] = 1));
    const params = { grid: toSingleStepGrid(contents === 'records' ? recordTime : request.time), times, partition };
    const writer = new TraceBatchWriter(params);
    function* merge(batch: TraceBatch): Generator<void, void, void> {
      yield* sink.add(batch);
      yield* foundRows?.add(batch) ?? [];
    }
    const { byRow } = sink;
    const returnsRows = byRow !== undefined && byRow.set === among && times === undefined && partition === undefined;
    const columns: ColumnSink = returnsRows
      ? createRowColumns(params.grid, byRow, isFound)
      : ({
          task: traceIdsTask,
          params,
          merge: ({ output }) => merge(output),
        } satisfies ColumnSink<typeof params, TraceBatch>);
    const scan = new WindowScan(this.#view, { ...request, among }, this.#options, {
      columns,
      addSpan: (_, bytes, { traceIdOffset, startNs, durationNs }) =>
        writer.add(bytes, traceIdOffset, Number(startNs), Number(startNs) + (times === 'extent' ? durationNs : 0)),
      flush: () => merge(writer.take()),
      isFull: () => sink.isFull,
    });
    return scan.run(isFound);
  }

  async #findListedIds({ condition }: FindRequest): Promise<TraceIdSet | undefined> {
    const { ids, residual } = splitByTraceIds(condition);
    return residual === null ? this.#view.executor.run(toTraceIdSet(Buffer.from(ids.join(''), 'hex'))) : undefined;
  }

  async findExpired(among: TraceIdSet, sink: TraceSink, deadlineMs: number): Promise<boolean> {
    return (await this.#view.expiry?.findExpired(among, sink, deadlineMs)) ?? true;
  }

  async readTrace(traceId: Uint8Array): Promise<WholeTrace> {
    const spans = await readTraceSpans(this.#view, traceId, this.#blockCache);
    return { spans, gaps: (await this.#view.expiry?.findGaps(traceId)) ?? [] };
  }

  /** Passes all matching spans or log records of some traces to the sink. */
  visit(request: FindRequest & { readonly among: TraceIdSet }, sink: SpanSink): Promise<FindEnd> {
    const scan = new WindowScan(this.#view, request, this.#options, { ...sink, isFull: () => false });
    return scan.run(new Uint8Array(request.among.size));
  }

  /** A cell's part of `RemoteJoinSource.readSpans`. */
  async readSpans(request: SpanRequest, maxBytes: number): Promise<FindEnd & { readonly spans: SpanBatch }> {
    const writer = new SpanBatchWriter();
    const scan = new WindowScan(this.#view, { ...request, contents: 'spans' }, this.#options, {
      addSpan: (scope, bytes, { start, end }) => writer.add(scope, bytes, start, end),
      isFull: () => writer.byteLength > maxBytes,
    });
    const end = await scan.run(new Uint8Array(request.among.size));
    return { ...end, spans: (end.state === 'complete' ? writer : new SpanBatchWriter()).finish() };
  }
}

const createRowColumns = (
  grid: StepGrid,
  { set, visit }: NonNullable<TraceSink['byRow']>,
  isFound: Uint8Array,
): ColumnSink<TraceRowParams, readonly Int32Array[]> => ({
  task: traceRowsTask,
  params: { grid, among: set },
  *merge({ output }) {
    for (const rows of output) {
      for (let position = 0; position < rows.length; position += 1) {
        isFound[rows[position] as number] = 1;
        visit(rows[position] as number, 0, 0);
      }
      yield;
    }
  },
});

interface WindowSink extends SpanSink {
  /** Called after each wave. */
  readonly flush?: () => Iterable<void>;
  readonly isFull: () => boolean;
}

/** The scan of one request. Its jobs return false if it has to stop. */
class WindowScan {
  readonly #view: ReadView;
  readonly #request: FindRequest;
  readonly #options: LocalSourceOptions;
  readonly #sink: WindowSink;
  readonly #scan: SpanScan;
  /** The windows that are not finished, newest first. */
  readonly #windows: Set<ScanWindow>;
  readonly #totalBytes: number;
  readonly #reportProgress: ((share: number) => void) | undefined;
  #scannedBytes = 0;

  constructor(view: ReadView, request: FindRequest, options: LocalSourceOptions, sink: WindowSink) {
    const { condition, contents, time, among, recordTime = allTime } = request;
    const windows = contents === 'records' ? listRecordWindows(view, time, recordTime) : view.windows(time);
    this.#view = view;
    this.#request = request;
    this.#options = options;
    this.#sink = sink;
    this.#scan = new SpanScan(view, condition, contents === 'records' ? recordTime : time, {
      contents,
      traces: among && { mode: 'only', traceIds: among },
    });
    this.#windows = new Set(windows.toReversed().toSorted((a, b) => Number(b.boundNs - a.boundNs)));
    this.#totalBytes = Math.max(1, sumBytes(windows));
    this.#reportProgress = request.isTracked === true ? view.progress?.beginScan() : undefined;
  }

  /** The sink sets `isFound` for the rows of `among` whose further spans are not needed. */
  async run(isFound: Uint8Array): Promise<FindEnd> {
    const { executor, visibility, expiry } = this.#view;
    const isComplete = await runWaitingJob(executor, this.#scanAll(isFound));
    const [unfinished] = isComplete ? [] : this.#windows;
    this.#reportProgress?.(1);
    return {
      state: this.#sink.isFull() ? 'full' : isComplete ? 'complete' : 'timeout',
      searchedToNs: unfinished === undefined ? 0n : visibility.roundProgress(unfinished.boundNs),
      share: isComplete ? 1 : this.#scannedBytes / this.#totalBytes,
      retainedFromMs: expiry?.getRetainedFromMs() ?? 0,
    };
  }

  *#scanAll(isFound: Uint8Array): WaitingJob<boolean> {
    const { among, near, contents } = this.#request;
    const { bytesPerLookup = defaultBytesPerLookup } = this.#options;
    if (among === undefined) return yield* this.#scanWindows([...this.#windows]);
    if (near !== undefined) {
      const nearContents = contents === 'records' ? 'records' : 'spans';
      const nearWindows = [...this.#windows].filter(
        ({ times }) => getStartUpperBound({ ...times, far: emptyTimeRange }, near, nearContents) !== null,
      );
      if (
        among.size * bytesPerLookup >= this.#estimateCostBytes(nearWindows) &&
        !(yield* this.#scanWindows(nearWindows))
      )
        return false;
    }
    const windows = [...this.#windows];
    const missingCount = isFound.reduce((count, flag) => count - flag, among.size);
    if (missingCount * bytesPerLookup >= this.#estimateCostBytes(windows)) return yield* this.#scanWindows(windows);
    const blocks = yield* this.#findBlocks(among, isFound);
    if (blocks === null) return false;
    const hasBlock = (log: string, first: LogIndex, last = first): boolean =>
      hasIndexInRange(blocks.get(log) ?? [], first, last);
    for (const window of windows) if (!hasBlock(window.log, window.first, window.last)) this.#windows.delete(window);
    return yield* this.#scanWindows([...this.#windows], ({ window, index }) => hasBlock(window.log, index));
  }

  /** Returns the size of the packs that take as long to scan as the windows. */
  #estimateCostBytes(windows: readonly ScanWindow[]): number {
    const { columns } = this.#sink;
    const canUseRuns = this.#scan.isDecidedByColumns && columns !== undefined;
    const hasRun = ({ packs, first, last }: ScanWindow): boolean => (packs?.runs?.list(first, last).length ?? 0) > 0;
    return sumCounts(windows.map((window) => window.bytes / (canUseRuns && hasRun(window) ? runSpeedup : 1)));
  }

  get #mustStop(): boolean {
    return this.#sink.isFull() || this.#view.clock.monotonicMs() >= this.#request.deadlineMs;
  }

  /** Returns the sorted blocks of the traces that have not been found, by log. Returns null after a timeout. */
  *#findBlocks(among: TraceIdSet, isFound: Uint8Array): WaitingJob<Map<string, LogIndex[]> | null> {
    const [blocks, rows] = [new Map<string, Set<LogIndex>>(), [] as number[]];
    for (let row = 0; row < among.size; row += 1) {
      if (isFound[row] === 0) rows.push(row);
      if (row % rowsPerYield === 0) yield;
      if (rows.length < lookupConcurrency && row + 1 < among.size) continue;
      if (this.#mustStop) return null;
      const lookups = rows.splice(0).map((missing) => this.#view.findBlocks(among.getId(missing)));
      for (const { source, index } of (yield* waitFor(Promise.all(lookups))).flat())
        blocks.set(source.log, (blocks.get(source.log) ?? new Set<LogIndex>()).add(index));
    }
    return new Map(Array.from(blocks, ([log, indexes]) => [log, [...indexes].toSorted((a, b) => a - b)]));
  }

  /** `isWanted` only spares packs. The index of a whole run costs about as much as one or two of its packs. */
  *#scanWindows(windows: ScanWindow[], isWanted?: (block: CandidateBlock) => boolean): WaitingJob<boolean> {
    const [scan, sink, { lastIndex = Infinity }] = [this.#scan, this.#sink, this.#options];
    const [{ deadlineMs }, startBytes, bytes] = [this.#request, this.#scannedBytes, sumBytes(windows)];
    const isSelected = (block: CandidateBlock): boolean =>
      (block.window.log !== raftLogName || block.index <= lastIndex) && isWanted?.(block) !== false;
    const visitWave = function* (groups: readonly (readonly CandidateBlock[])[]): WaitingJob<number> {
      const count = yield* scan.visitWave(groups, sink, deadlineMs);
      yield* sink.flush?.() ?? [];
      return count;
    };
    const runs = scan.createRunVisitor(sink, deadlineMs);
    const loop = runScanLoop({
      scan: {
        get waveSize() {
          return scan.waveSize;
        },
        findCandidates: async (window, entries) => (await scan.findCandidates(window, entries)).filter(isSelected),
      },
      grouping: 'convert',
      windows,
      getBoundNs: ({ boundNs }) => boundNs,
      runs: runs && Object.assign(runs, { accepts: ({ last }: EntryRange) => last <= lastIndex }),
      visitWave: (groups) => runWaitingJob(this.#view.executor, visitWave(groups)),
      shouldStop: () => this.#mustStop,
      onProgress: (share) => this.#setScannedBytes(startBytes + share * bytes),
    });
    const rest = yield* waitFor(loop);
    const unfinished = new Set(rest?.windows);
    for (const window of windows) if (!unfinished.has(window)) this.#windows.delete(window);
    this.#setScannedBytes(startBytes + (rest?.share ?? 1) * bytes);
    return rest === null;
  }

  #setScannedBytes(bytes: number): void {
    this.#scannedBytes = bytes;
    this.#reportProgress?.(bytes / this.#totalBytes);
  }
}
