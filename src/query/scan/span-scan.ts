/** Scans blocks for the visible spans that meet a condition and start in a time range. A resent span appears twice. */
import { limits } from '../../common/limits.ts';
import { sumCounts } from '../counts.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadView, RollupWindow, ScanWindow, ViewWindow } from '../read-view.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { BestFirstQueue, type BoundedItem } from './best-first-queue.ts';
import { BlockScan, type SpanVisitor } from './block-scan.ts';
import { type CandidateBlock, findCandidateBlocks } from './candidate-blocks.ts';
import { OpenBlock } from './block-cache.ts';

/** The number of blocks that are read concurrently. */
export const scanConcurrency = 4;
/** The size of a small span in a block, which gives an upper bound on the number of spans in a window. */
const bytesPerSpan = 50;

export class SpanScan {
  readonly #view: ReadView;
  readonly #time: TimeRangeNs;
  readonly #pruner: Pruner;
  readonly #blockScan: BlockScan;

  /** Throws a PatternError if the condition has an invalid or oversized pattern. */
  constructor(view: ReadView, condition: SpanCondition, time: TimeRangeNs) {
    const visibleCondition = view.visibility.restrictSpans(condition);
    this.#view = view;
    this.#time = time;
    this.#pruner = compilePruner(visibleCondition);
    this.#blockScan = new BlockScan(visibleCondition, time);
  }

  /** Returns the blocks of a window that the index cannot rule out. */
  findCandidates(window: ViewWindow): Promise<CandidateBlock[]> {
    return findCandidateBlocks(window, this.#pruner, this.#time, this.#view.executor);
  }

  /** Returns the candidates of all windows, and estimates the scan's cost as the number of spans in them. */
  async plan(
    windows: readonly RollupWindow[],
  ): Promise<{ readonly blocks: CandidateBlock[]; readonly estimatedSpanCount: number }> {
    const blocks: CandidateBlock[] = [];
    const candidateWindows: { readonly window: RollupWindow; readonly candidateFraction: number }[] = [];
    for (const window of windows) {
      const candidates = await this.findCandidates(window);
      blocks.push(...candidates);
      if (candidates.length > 0)
        candidateWindows.push({ window, candidateFraction: candidates.length / (window.last - window.first + 1) });
    }
    // This cheap upper bound suffices for nearly all queries for rare values. Scanning their few candidate blocks is
    // faster than reading the rollups.
    const maxSpanCount = sumCounts(
      candidateWindows.map(({ window, candidateFraction }) => (candidateFraction * window.bytes) / bytesPerSpan),
    );
    if (maxSpanCount <= limits.countedSpansMax) return { blocks, estimatedSpanCount: maxSpanCount };
    let estimatedSpanCount = 0;
    for (const { window, candidateFraction } of candidateWindows)
      estimatedSpanCount += (await estimateSpanCount(window)) * candidateFraction;
    return { blocks, estimatedSpanCount };
  }

  /** Resolves with false if `shouldStop` ended the scan before the last block. */
  async visit(blocks: readonly CandidateBlock[], visitSpan: SpanVisitor, shouldStop?: () => boolean): Promise<boolean> {
    const { codec, executor } = this.#view;
    for (let offset = 0; offset < blocks.length; offset += scanConcurrency) {
      if (shouldStop?.() === true) return false;
      const batch = blocks.slice(offset, offset + scanConcurrency);
      const entries = await Promise.all(batch.map(({ window, index }) => window.read(index)));
      for (const [position, candidate] of batch.entries()) {
        const entry = entries[position];
        if (entry?.kind !== 'block') continue;
        const block = new OpenBlock(entry, codec);
        await executor.run(this.#blockScan.scan(block, block.getFrameMask(candidate), visitSpan));
      }
    }
    return true;
  }
}

async function estimateSpanCount(window: RollupWindow): Promise<number> {
  const rollups = await window.readRollups();
  if (rollups === null) return window.bytes / bytesPerSpan;
  let spanCount = 0;
  for (const { counts } of rollups.rows) spanCount += sumCounts(counts);
  return spanCount;
}

export interface SpanSelection {
  readonly condition: SpanCondition;
  readonly time: TimeRangeNs;
}

/**
 * Scans the newest blocks first, until the view's deadline or until `isDone`, which is called after each batch of
 * blocks, returns true. A window's summary is read only when the scan reaches it. After a timeout, all spans that start
 * after `searchedToNs` have been visited. Otherwise `searchedToNs` is null.
 */
export async function scanSpans(
  { condition, time }: SpanSelection,
  view: ReadView,
  visitSpan: SpanVisitor,
  isDone: () => boolean = () => false,
): Promise<{ readonly searchedToNs: bigint | null }> {
  const scan = new SpanScan(view, condition, time);
  const queue = new BestFirstQueue<BoundedItem & { readonly item: ScanWindow | CandidateBlock }>();
  const enqueue = (item: ScanWindow | CandidateBlock): void =>
    queue.push({ boundNs: item.boundNs, tieBreaker: '', item });
  for (const window of view.windows(time)) enqueue(window);
  for (let top = queue.pop()?.item; top !== undefined; top = queue.pop()?.item) {
    if (view.clock.monotonicMs() >= view.deadlineMs)
      return { searchedToNs: view.visibility.roundProgress(top.boundNs) };
    if (!('frameMask' in top)) {
      for (const block of await scan.findCandidates(top)) enqueue(block);
      continue;
    }
    const batch = [top];
    while (batch.length < scanConcurrency && queue.first !== undefined && 'frameMask' in queue.first.item)
      batch.push(queue.pop()?.item as CandidateBlock);
    await scan.visit(batch, visitSpan);
    if (isDone()) break;
  }
  return { searchedToNs: null };
}
