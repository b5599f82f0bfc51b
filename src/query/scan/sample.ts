/**
 * Deterministic sampling. The order of a sample depends only on the log, never on chance, and every prefix of it is
 * spread evenly. A sample that is truncated by the deadline is therefore smaller, but not biased.
 */
import { limits } from '../../common/limits.ts';
import type { ReadView } from '../read-view.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { type OpenBlock, openBlock } from '../spans/block-cache.ts';
import { type StoredSpan, visitBlockSpans } from '../spans/block-spans.ts';
import type { CandidateBlock } from './candidate-blocks.ts';
import { SpanScan, type SpanSelection } from './span-scan.ts';
import { copySpan, type SpanSlice } from '../spans/span-slice.ts';

/** The number of blocks that were sampled, and the number that were eligible. */
export interface Sample {
  readonly blocks: number;
  readonly of: number;
}

/** Returns up to `maxCount` integers below `count` in bit-reversed order (the van der Corput sequence). */
export function computeBitReversedOrder(count: number, maxCount: number): number[] {
  const bits = Math.ceil(Math.log2(count));
  const order = new Set<number>();
  for (let counter = 0; counter < 2 ** bits && order.size < maxCount; counter += 1) {
    let reversed = 0;
    for (let bit = 0, remaining = counter; bit < bits; bit += 1, remaining = Math.floor(remaining / 2))
      reversed = 2 * reversed + (remaining % 2);
    order.add(Math.floor((reversed * count) / 2 ** bits));
  }
  return [...order];
}

/** Returns all items, in an order in which every prefix is spread evenly. */
export const listInSpreadOrder = <Item>(items: readonly Item[]): Item[] =>
  computeBitReversedOrder(items.length, items.length).map((index) => items[index] as Item);

/**
 * Visits up to `maxCount` items in bit-reversed order, until `shouldStop` returns true. Resolves with the number of
 * items visited.
 */
async function visitSpread<Item>(
  items: readonly Item[],
  maxCount: number,
  shouldStop: (visitedCount: number) => boolean,
  visit: (item: Item) => Promise<unknown>,
): Promise<number> {
  let visitedCount = 0;
  for (const index of computeBitReversedOrder(items.length, maxCount)) {
    if (shouldStop(visitedCount)) break;
    await visit(items[index] as Item);
    visitedCount += 1;
  }
  return visitedCount;
}

/** A job that passes each visible span of a block to `visit`. */
export type BlockSpans = (visit: (span: StoredSpan) => void) => Generator<void, void, void>;

/** The CPU budget does not apply to the first blocks, so that the result for a small store is complete. */
export const minSampledBlocks = 8;

/**
 * Samples whole blocks for a listing, within a small CPU budget. `visit` receives the spans of each block that start in
 * `time`.
 */
export async function sampleBlocks(
  { clock, codec, executor, visibility }: ReadView,
  blocks: readonly CandidateBlock[],
  { fromNs, toNs }: TimeRangeNs,
  visit: (spans: BlockSpans) => Iterator<void, void, void>,
): Promise<Sample> {
  const deadlineMs = clock.monotonicMs() + limits.sampleMs;
  let cpuTimeMs = 0;
  const shouldStop = (visitedCount: number): boolean =>
    (cpuTimeMs >= limits.sampleWorkMs && visitedCount >= minSampledBlocks) || clock.monotonicMs() >= deadlineMs;
  const visitBlock = function* (block: OpenBlock): Generator<void, void, void> {
    const spans: BlockSpans = (visitSpan) =>
      visitBlockSpans(block, visibility, (span) => {
        const { startNs } = span.fields;
        if (startNs >= fromNs && startNs <= toNs) visitSpan(span);
      });
    // Each step is timed separately, so that other jobs do not use up the budget.
    for (const job = visit(spans); ; yield) {
      const startMs = clock.monotonicMs();
      const { done } = job.next();
      cpuTimeMs += clock.monotonicMs() - startMs;
      if (done === true) return;
    }
  };
  const visitedCount = await visitSpread(blocks, limits.sampleBlocksMax, shouldStop, async ({ window, index }) => {
    const block = await openBlock(window, index, codec);
    if (block !== null) await executor.run(visitBlock(block));
  });
  return { blocks: visitedCount, of: blocks.length };
}

const maxSampledWindows = 64;

/**
 * Samples matching spans in three stages (windows, blocks, spans), until it has `maxSpans` or reaches the view's
 * deadline. The cost does not grow with the time range. `visit` receives each span with its weight, the number of spans
 * in its block that it represents. Resolves with the fraction of blocks that were sampled.
 */
export async function sampleSpans(
  request: Pick<SpanSelection, 'condition' | 'time'> & {
    readonly maxSpans: number;
    readonly maxSpansPerBlock?: number;
  },
  view: ReadView,
  visit: (span: SpanSlice, weight: number) => void,
): Promise<number> {
  const { condition, time, maxSpans, maxSpansPerBlock = 32 } = request;
  const scan = new SpanScan(view, condition, time, { isDistinct: true });
  const isPastDeadline = (): boolean => view.clock.monotonicMs() >= view.deadlineMs;
  const windows = view.windows(time);
  const blocks: CandidateBlock[] = [];
  const visitedWindowCount = await visitSpread(windows, maxSampledWindows, isPastDeadline, async (window) =>
    blocks.push(...(await scan.findCandidates(window))),
  );
  let sampledSpanCount = 0;
  const shouldStop = (): boolean => sampledSpanCount >= maxSpans || isPastDeadline();
  const visitedBlockCount = await visitSpread(blocks, blocks.length, shouldStop, async (block) => {
    const matches: SpanSlice[] = [];
    await scan.visit([block], (scope, bytes, fields) => matches.push(copySpan(scope, bytes, fields)));
    const count = Math.min(matches.length, maxSpansPerBlock);
    for (let index = 0; index < count; index += 1)
      visit(matches[Math.floor((index * matches.length) / count)] as SpanSlice, matches.length / count);
    sampledSpanCount += count;
  });
  return (
    (visitedWindowCount / Math.max(1, windows.length)) * (blocks.length === 0 ? 1 : visitedBlockCount / blocks.length)
  );
}
