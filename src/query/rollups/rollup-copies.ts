/**
 * Rollups count a resent span once for each copy. This scans the marked copies, and subtracts them from the rows before
 * an aggregator receives those (rule S7 in docs/protocol.md). The cost follows the number of blocks with copies.
 *
 * An aggregator cannot distinguish spans of the same group, step and duration bucket, so a copy is subtracted from the
 * first row that has such a span. The copies of a window must be loaded before its rows are read.
 */
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import { sumCounts } from '../counts.ts';
import { isLongService } from '../language/long-service.ts';
import type { ReadView, RollupWindow } from '../read-view.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import { AggregateScan, type ScanRequest } from '../aggregators/aggregate-scan.ts';
import {
  type Aggregator,
  createSummary,
  type Group,
  needsSpans,
  type SpanClass,
  type SpanSummary,
} from '../aggregators/aggregator.ts';
import { getClassLabels, labelProjection, labelScopeKeys, roundLongestNs } from './span-labels.ts';

type SeriesClassifier = (labels: RollupLabels | null) => Group | null | typeof needsSpans;

interface BucketCopies {
  count: number;
  /** The longest duration of the rows that lost spans. They may not have been the copies, so later rows inherit it. */
  longestNs: number;
}

/** The copies that have not been subtracted yet. */
class CopyTally implements Aggregator<null> {
  readonly projection = labelProjection;
  readonly scopeKeys = labelScopeKeys;
  readonly measure = 'durations';
  spanCount = 0;
  readonly #classifySeries: SeriesClassifier;
  /** By group, step and duration bucket. */
  readonly #copies = new Map<string, Map<number, Map<number, BucketCopies>>>();

  constructor(classifySeries: SeriesClassifier) {
    this.#classifySeries = classifySeries;
  }

  classify(spans: SpanClass): Group | null {
    const labels = getClassLabels(spans);
    const group = this.#classifySeries(labels === null || isLongService(labels.service) ? null : labels);
    // Such spans are counted by a scan, which hides their copies.
    return group === needsSpans ? null : group;
  }

  add({ key }: Group, step: number, { count, buckets, counts }: SpanSummary): void {
    const byStep = this.#copies.get(key) ?? new Map<number, Map<number, BucketCopies>>();
    const byBucket = byStep.get(step) ?? new Map<number, BucketCopies>();
    this.#copies.set(key, byStep.set(step, byBucket));
    this.spanCount += count;
    for (let position = 0; position < buckets.length; position += 1) {
      const copies = byBucket.get(buckets[position] as number) ?? { count: 0, longestNs: 0 };
      copies.count += counts[position] as number;
      byBucket.set(buckets[position] as number, copies);
    }
  }

  subtractFrom({ key }: Group, step: number, row: SpanSummary): SpanSummary {
    const byBucket = this.#copies.get(key)?.get(step);
    if (byBucket === undefined || byBucket.size === 0) return row;
    const [buckets, counts]: [number[], number[]] = [[], []];
    let { longestNs } = row;
    for (let position = 0; position < row.buckets.length; position += 1) {
      const bucket = row.buckets[position] as number;
      const copies = byBucket.get(bucket);
      let count = row.counts[position] as number;
      if (copies !== undefined) {
        const subtracted = Math.min(count, copies.count);
        count -= subtracted;
        copies.count -= subtracted;
        this.spanCount -= subtracted;
        copies.longestNs = Math.max(copies.longestNs, roundLongestNs(row.longestNs, [bucket]));
        if (count === 0) continue;
        longestNs = Math.max(longestNs, copies.longestNs);
        byBucket.delete(bucket);
      }
      buckets.push(bucket);
      counts.push(count);
    }
    const count = sumCounts(counts);
    return { ...createSummary(), count, longestNs: roundLongestNs(longestNs, buckets), buckets, counts };
  }

  result(): null {
    return null;
  }
}

/** The share of a short query's time that it may spend on scanning copies. The rest is for the rollups. */
const scanShare = 0.4;

export class RollupCopies {
  /** Any span of these windows can be a duplicate. */
  readonly unmarkedWindows: RollupWindow[] = [];
  /** The blocks that may have duplicates without marks, each with their greatest possible number. */
  readonly uncertainBlocks = new Map<CandidateBlock, number>();
  readonly #clock: ReadView['clock'];
  readonly #deadlineMs: number;
  readonly #tally: CopyTally;
  readonly #scan: AggregateScan<null>;
  readonly #loadedWindows = new Set<RollupWindow>();
  #remainingScanMs: number;
  #unscannedCount = 0;

  /** The request's time range must be the one that is read from rollups. */
  constructor(view: ReadView, request: ScanRequest, classifySeries: SeriesClassifier) {
    const nowMs = view.clock.monotonicMs();
    this.#clock = view.clock;
    this.#deadlineMs = request.deadlineMs;
    this.#remainingScanMs = (view.progress === undefined ? scanShare : 1) * (request.deadlineMs - nowMs);
    this.#tally = new CopyTally(classifySeries);
    // Log records cannot affect a condition that the rollups decide.
    this.#scan = new AggregateScan(view, { ...request, contents: 'spans' }, this.#tally);
  }

  /**
   * An upper bound on the copies that remain in the result although a scan would find them: those that were reached too
   * late, and those that an overflow series put into another group.
   */
  get remainingCount(): number {
    return this.#tally.spanCount + this.#unscannedCount;
  }

  async load(window: RollupWindow): Promise<void> {
    if (this.#loadedWindows.has(window)) return;
    this.#loadedWindows.add(window);
    const { duplicates, spanScan } = this.#scan;
    await duplicates.load(window);
    if (!duplicates.isMarked(window)) {
      this.unmarkedWindows.push(window);
      return;
    }
    const affected = new Set(duplicates.listAffectedBlocks(window));
    if (affected.size === 0) return;
    const startMs = this.#clock.monotonicMs();
    if (this.#remainingScanMs <= 0 || startMs >= this.#deadlineMs) {
      for (const index of affected)
        this.#unscannedCount += duplicates.countMarks({ window, index }) + duplicates.countUncertain({ window, index });
      return;
    }
    const blocks = await spanScan.findCandidates(window, (index) => affected.has(index));
    await this.#scan.scanCopies(blocks.filter((block) => duplicates.countMarks(block) > 0));
    this.#remainingScanMs -= this.#clock.monotonicMs() - startMs;
    for (const block of blocks) {
      const uncertainCount = duplicates.countUncertain(block);
      if (uncertainCount > 0) this.uncertainBlocks.set(block, uncertainCount);
    }
  }

  /** Returns the row without copies. Its count can be 0. */
  subtractFrom(group: Group, step: number, row: SpanSummary): SpanSummary {
    return this.#tally.subtractFrom(group, step, row);
  }
}
