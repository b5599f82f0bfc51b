/**
 * Aggregates spans by scanning them. The result is exact whenever the scan finishes by its deadline.
 *
 * A scan that is expected to finish goes newest first, so that the newest steps are complete if it does not. A larger
 * one visits its segments in an order in which every prefix is an even sample, and is scaled up if it times out.
 */
import type { CountAccuracy } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import { runWaitingJob, type WaitingJob } from '../../platform/waiting-job.ts';
import { emptyTimeRange } from '../../store/blocks/block-summary.ts';
import { sumCounts } from '../counts.ts';
import type { ReadView, ViewWindow } from '../read-view.ts';
import {
  type CandidateBlock,
  estimateBlockBytes,
  findHighestBound,
  findSegment,
  groupBlocks,
} from '../scan/candidate-blocks.ts';
import type { DuplicateFilter } from '../scan/duplicate-filter.ts';
import { listInSpreadOrder, type Sample } from '../scan/sample.ts';
import { SpanScan, type SpanScanOptions, type SpanSelection } from '../scan/span-scan.ts';
import type { StepGrid } from '../scan/step-grid.ts';
import { AggregatorSink } from './aggregator-sink.ts';
import type { Aggregator } from './aggregator.ts';
import { toCountBounds } from './count-bounds.ts';

export interface ScanRequest extends Omit<SpanSelection, 'time'>, Pick<SpanScanOptions, 'contents'> {
  readonly grid: StepGrid;
  /** The monotonic time after which no further segment is started. */
  readonly deadlineMs: number;
}

/** How a result relates to the true counts. */
export interface Coverage {
  /** Whether the counts are exact, bounded or estimated. */
  readonly counted: CountAccuracy;
  /** Null unless the result is estimated from a sample. */
  readonly sample: Sample | null;
  /** The time ranges whose spans are missing from the result. `computeCompleteFromMs` reduces them to one time. */
  readonly uncountedWindows: readonly Pick<ViewWindow, 'times'>[];
}

export type Aggregated<Result> = Result & Coverage;

type BlockGroup = readonly CandidateBlock[];
type GroupListener = (scannedCount: number) => boolean | void;

// How many times faster a segment is scanned than converted, if its columns suffice, and if its spans are assembled.
const columnSpeedup = 16;
const assemblySpeedup = 2;
/** The share of the time in which a large scan consults the index, before it starts on the segments. */
const planningShare = 1 / 3;

const sumBlockBytes = (groups: readonly BlockGroup[]): number => sumCounts(groups.flat().map(estimateBlockBytes));

/** One pass of an aggregator over some windows. */
export class AggregateScan<Result> {
  /** An upper bound on the number of added spans that are copies of others. */
  maxDuplicates = 0;
  readonly spanScan: SpanScan;
  readonly duplicates: DuplicateFilter;
  readonly #view: ReadView;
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
    this.#deadlineMs = deadlineMs;
    this.#aggregator = aggregator;
    this.#sink = new AggregatorSink(aggregator, grid);
  }

  get #isPastDeadline(): boolean {
    return this.#view.clock.monotonicMs() >= this.#deadlineMs;
  }

  /** Estimates the cost of scanning groups, as the number of unpacked bytes that take equally long to convert. */
  estimateCost(groups: readonly BlockGroup[]): number {
    const speedup =
      this.spanScan.isDecidedByColumns && this.#aggregator.projection !== null ? columnSpeedup : assemblySpeedup;
    let cost = 0;
    for (const group of groups) {
      const block = group[0] as CandidateBlock;
      cost += (group.length * estimateBlockBytes(block)) / (findSegment(block) === null ? 1 : speedup);
    }
    return cost;
  }

  /** Resolves with the groups of all windows, or with null as soon as they are too many to scan newest first. */
  async plan(windows: readonly ViewWindow[]): Promise<BlockGroup[] | null> {
    const planningEndMs = this.#planningEndMs;
    const blocks: CandidateBlock[] = [];
    let cost = 0;
    for (const [position, window] of windows.entries()) {
      const candidates = await this.spanScan.findCandidates(window);
      cost += this.estimateCost(groupBlocks(candidates, 'convert'));
      const isSlow = position >= minPlannedWindows && this.#view.clock.monotonicMs() >= planningEndMs;
      if (cost > limits.orderedScanBytesMax || isSlow) return null;
      for (const block of candidates) blocks.push(block);
    }
    return groupBlocks(blocks, 'convert');
  }

  get #planningEndMs(): number {
    const nowMs = this.#view.clock.monotonicMs();
    return nowMs + planningShare * (this.#deadlineMs - nowMs);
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

  /** Scans the windows in order, until the deadline. Resolves with those that it did not finish. */
  async scanWindows(windows: readonly ViewWindow[]): Promise<readonly ViewWindow[]> {
    let groups: BlockGroup[] = [];
    // The first window whose groups are waiting to fill a wave.
    let start = 0;
    for (const [position, window] of windows.entries()) {
      if (position > 0 && this.#isPastDeadline) return windows.slice(start);
      groups.push(...groupBlocks(await this.spanScan.findCandidates(window), 'convert'));
      const isWaveFull = Math.max(groups.length, position + 1 - start) >= this.spanScan.waveSize;
      if (groups.length > 0 && !isWaveFull && position + 1 < windows.length) continue;
      const unscanned = groups[await this.scanGroups(groups)]?.[0];
      if (unscanned !== undefined) return windows.slice(windows.indexOf(unscanned.window));
      [groups, start] = [[], position + 1];
    }
    return [];
  }

  /** Returns the result of a scan that is complete except for `uncountedWindows`. */
  finish(uncountedWindows: Coverage['uncountedWindows']): Aggregated<Result> {
    const counted = toCountBounds(this.#aggregator.spanCount, this.maxDuplicates);
    return Object.assign(this.#aggregator.result(1) as Result & object, { counted, sample: null, uncountedWindows });
  }

  /** `onProgress` periodically receives the partial result. */
  async scanNewestFirst(
    unorderedGroups: readonly BlockGroup[],
    onProgress?: (partial: Aggregated<Result>) => void,
  ): Promise<Aggregated<Result>> {
    const bounded = unorderedGroups
      .map((blocks) => ({ blocks, boundNs: findHighestBound(blocks) }))
      .toSorted((a, b) => Number(b.boundNs - a.boundNs));
    const finishAt = (scannedCount: number): Aggregated<Result> =>
      this.finish(
        bounded.slice(scannedCount, scannedCount + 1).map(({ boundNs }) => ({
          times: { near: { min: 0, max: Number(boundNs / nsPerMs) }, far: emptyTimeRange },
        })),
      );
    const isProgressDue = this.#createProgressTimer();
    const groups = bounded.map(({ blocks }) => blocks);
    return finishAt(
      await this.scanGroups(groups, (count) => {
        if (onProgress !== undefined && isProgressDue()) onProgress(finishAt(count));
      }),
    );
  }

  /**
   * Samples in two stages, windows and groups, because even the index of a long time range can take too long to read.
   * `onProgress` periodically receives the current estimate.
   */
  async scanSpread(
    windows: readonly ViewWindow[],
    onProgress?: (partial: Aggregated<Result>) => void,
  ): Promise<Aggregated<Result>> {
    const remainingWindows = listInSpreadOrder(windows).toReversed();
    const totalBytes = sumCounts(windows.map(({ bytes }) => bytes));
    const isProgressDue = this.#createProgressTimer();
    const sampled = { share: 0, blockCount: 0 };
    for (;;) {
      // A later round must not risk the sample so far: index reads fail after the deadline.
      const { groups, windowBytes } = await this.#planRound(
        remainingWindows,
        sampled.share === 0 ? minPlannedWindows : 1,
      );
      const groupBytes = sumBlockBytes(groups);
      const estimateAt = (count: number): Aggregated<Result> => {
        const scanned = groups.slice(0, count);
        const roundShare = count === groups.length ? 1 : sumBlockBytes(scanned) / groupBytes;
        const share = sampled.share + (roundShare * windowBytes) / totalBytes;
        const blocks = sampled.blockCount + scanned.flat().length;
        const sample = { blocks, of: Math.round(blocks / share) };
        const result = this.#aggregator.result(1 / share) as Result & object;
        return Object.assign(result, { counted: { share }, sample, uncountedWindows: [] });
      };
      const count = await this.scanGroups(groups, (scannedCount) => {
        if (onProgress !== undefined && isProgressDue()) onProgress(estimateAt(scannedCount));
      });
      if (count === groups.length && remainingWindows.length === 0) return this.finish([]);
      if (count < groups.length || this.#isPastDeadline) return estimateAt(count);
      sampled.share += windowBytes / totalBytes;
      sampled.blockCount += groups.flat().length;
    }
  }

  /** Removes windows from the end of the list, and returns their groups in an evenly spread order. */
  async #planRound(
    remainingWindows: ViewWindow[],
    minWindows: number,
  ): Promise<{ groups: BlockGroup[]; windowBytes: number }> {
    const planningEndMs = this.#planningEndMs;
    const blocks: CandidateBlock[] = [];
    let windowBytes = 0;
    for (
      let count = 1, window = remainingWindows.pop();
      window !== undefined;
      window = remainingWindows.pop(), count += 1
    ) {
      for (const block of await this.spanScan.findCandidates(window)) blocks.push(block);
      windowBytes += window.bytes;
      if (count >= minWindows && this.#view.clock.monotonicMs() >= planningEndMs) break;
    }
    const ordered = blocks.toSorted((a, b) =>
      a.window.log === b.window.log ? a.index - b.index : a.window.log < b.window.log ? -1 : 1,
    );
    return { groups: listInSpreadOrder(groupBlocks(ordered, 'sample')), windowBytes };
  }

  #createProgressTimer(): () => boolean {
    const { clock } = this.#view;
    let dueAtMs = clock.monotonicMs() + limits.searchWorkMs;
    return () => {
      const nowMs = clock.monotonicMs();
      if (nowMs < dueAtMs) return false;
      dueAtMs = nowMs + limits.searchWorkMs;
      return true;
    };
  }
}

/** Planning never stops before this many windows, so that one slow read does not shrink a sample to a single window. */
const minPlannedWindows = 16;
