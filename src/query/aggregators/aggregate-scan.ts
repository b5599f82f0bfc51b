/** Aggregates spans by scanning them, newest first, so that the newest steps are complete even if it times out. */
import type { CountAccuracy } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import { runWaitingJob, type WaitingJob } from '../../platform/waiting-job.ts';
import { emptyTimeRange } from '../../store/blocks/block-summary.ts';
import type { ReadView, ViewWindow } from '../read-view.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import type { DuplicateFilter } from '../scan/duplicate-filter.ts';
import { runTrackedScanLoop, type UnfinishedScan } from '../scan/scan-loop.ts';
import { SpanScan, type SpanScanOptions, type SpanSelection } from '../scan/span-scan.ts';
import type { StepGrid } from '../time/step-grid.ts';
import { getStartUpperBound } from '../time/time-range.ts';
import { AggregatorSink } from './aggregator-sink.ts';
import type { Aggregator } from './aggregator.ts';
import { toCountBounds } from '../count-bounds.ts';

export interface ScanRequest extends Omit<SpanSelection, 'time'>, Pick<SpanScanOptions, 'contents'> {
  readonly grid: StepGrid;
  /** The monotonic time after which no further segment is started. */
  readonly deadlineMs: number;
}

/** How a result relates to the true counts. */
export interface Coverage {
  /** Whether the counts are exact or bounded. */
  readonly counted: CountAccuracy;
  /** The time ranges whose spans are missing from the result. `computeCompleteFromMs` reduces them to one time. */
  readonly uncountedWindows: readonly Pick<ViewWindow, 'times'>[];
}

export type Aggregated<Result> = Result & Coverage;

type BlockGroup = readonly CandidateBlock[];
type GroupListener = (scannedCount: number) => boolean | void;

/** A scan that starts after its deadline still expands a window, and selects and visits one of its groups. */
const stepsForFirstGroup = 3;

/** One pass of an aggregator over some windows. */
export class AggregateScan<Result> {
  /** An upper bound on the number of added spans that are copies of others. */
  maxDuplicates = 0;
  readonly spanScan: SpanScan;
  readonly duplicates: DuplicateFilter;
  readonly #view: ReadView;
  readonly #time: StepGrid['time'];
  readonly #deadlineMs: number;
  readonly #aggregator: Aggregator<Result>;
  readonly #sink: AggregatorSink;

  /** Throws a PatternError if the condition has an invalid or oversized pattern. */
  constructor(
    view: ReadView,
    { condition, grid, deadlineMs, ...options }: ScanRequest,
    aggregator: Aggregator<Result>,
  ) {
    this.spanScan = new SpanScan(view, condition, grid.time, { ...options, isDistinct: true });
    this.duplicates = this.spanScan.duplicates as DuplicateFilter;
    this.#view = view;
    this.#time = grid.time;
    this.#deadlineMs = deadlineMs;
    this.#aggregator = aggregator;
    this.#sink = new AggregatorSink(aggregator, grid);
  }

  get #isPastDeadline(): boolean {
    return this.#view.clock.monotonicMs() >= this.#deadlineMs;
  }

  /**
   * Scans groups in the given order, at least one of them, until the deadline or until `onGroup` returns true. Resolves
   * with their number. `onGroup` is called between waves, which are sized to end by `targetMs`.
   */
  scanGroups(groups: readonly BlockGroup[], onGroup?: GroupListener, targetMs = this.#deadlineMs): Promise<number> {
    return runWaitingJob(this.#view.executor, this.#scanGroups(groups, onGroup, targetMs));
  }

  *#scanGroups(
    groups: readonly BlockGroup[],
    onGroup: GroupListener | undefined,
    targetMs: number,
  ): WaitingJob<number> {
    const { duplicates, spanScan } = this;
    for (let count = 0; count < groups.length;) {
      const wave = groups.slice(count, count + spanScan.waveSize);
      const end = wave.findIndex((group) => group.some((block) => duplicates.countUncertain(block) > 0));
      if (end === 0) yield* this.#scanUncertain(wave[0] as BlockGroup);
      count += end === 0 ? 1 : yield* spanScan.visitWave(end < 0 ? wave : wave.slice(0, end), this.#sink, targetMs);
      if (count < groups.length && (this.#isPastDeadline || onGroup?.(count) === true)) return count;
    }
    return groups.length;
  }

  /** Blocks that may have unmarked duplicates are scanned separately, to learn how many of their spans count. */
  *#scanUncertain(group: BlockGroup): WaitingJob<void> {
    const { duplicates, spanScan } = this;
    const parts = Map.groupBy(group, (block) => {
      const uncertainCount = duplicates.countUncertain(block);
      return uncertainCount === 0 || uncertainCount === Infinity ? uncertainCount : block;
    });
    for (const blocks of parts.values()) {
      const countBefore = this.#aggregator.spanCount;
      yield* spanScan.visitGroup(blocks, this.#sink);
      const uncertainCount = duplicates.countUncertain(blocks[0] as CandidateBlock);
      this.maxDuplicates += Math.min(uncertainCount, this.#aggregator.spanCount - countBefore);
    }
  }

  /** Adds the marked copies in the blocks, instead of the other spans. */
  scanCopies(blocks: readonly CandidateBlock[]): Promise<void> {
    return runWaitingJob(this.#view.executor, this.spanScan.visitAll(blocks, this.#sink, true));
  }

  /** Scans windows that supplement rollups, until the deadline. Resolves with those that it did not finish. */
  async scanWindows(windows: readonly ViewWindow[]): Promise<readonly ViewWindow[]> {
    return (await this.#run(windows, undefined))?.windows ?? [];
  }

  /** Scans until the deadline. `onProgress` periodically receives the partial result. */
  async scanAll(
    windows: readonly ViewWindow[],
    onProgress?: (partial: Aggregated<Result>) => void,
  ): Promise<Aggregated<Result>> {
    const { clock, progress } = this.#view;
    let dueAtMs = clock.monotonicMs() + limits.searchWorkMs;
    const rest = await this.#run(windows, progress, (boundNs) => {
      if (onProgress === undefined || clock.monotonicMs() < dueAtMs) return;
      onProgress(this.#toResult(boundNs));
      dueAtMs = clock.monotonicMs() + limits.searchWorkMs;
    });
    return this.#toResult(rest?.boundNs ?? null);
  }

  #run(
    windows: readonly ViewWindow[],
    progress: ReadView['progress'],
    onStep?: (boundNs: bigint) => void,
  ): Promise<UnfinishedScan | null> {
    let stepCount = 0;
    const shouldStop = (boundNs: bigint): boolean => {
      if ((stepCount += 1) <= stepsForFirstGroup) return false;
      onStep?.(boundNs);
      return this.#isPastDeadline;
    };
    const visitWave = (groups: readonly BlockGroup[]): Promise<number> => this.scanGroups(groups, () => true);
    const loop = {
      scan: this.spanScan,
      grouping: 'convert',
      windows,
      getBoundNs: ({ times }: ViewWindow) => getStartUpperBound(times, this.#time),
      runs: this.spanScan.createRunVisitor(this.#sink, this.#deadlineMs),
      visitWave,
      shouldStop,
    } as const;
    return runTrackedScanLoop(loop, progress);
  }

  /** Spans that start up to `boundNs` may be missing. */
  #toResult(boundNs: bigint | null): Aggregated<Result> {
    const counted = toCountBounds(this.#aggregator.spanCount, this.maxDuplicates);
    const uncountedWindows =
      boundNs === null ? [] : [{ times: { near: { min: 0, max: Number(boundNs / nsPerMs) }, far: emptyTimeRange } }];
    return Object.assign(this.#aggregator.result() as Result & object, { counted, uncountedWindows });
  }
}
