/**
 * Handles spans that are stored twice because their export was resent (rule C4 in docs/protocol.md). A scan drops the
 * copies with `SpanDeduplicator`. Where that is impossible, `countResent` gives an upper bound on their number.
 */
import type { CountAccuracy } from '../../common/api-types.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { ResentSpans } from '../../store/index/recent-exports.ts';
import { sumCounts } from '../counts.ts';
import type { ReadView, ViewWindow } from '../read-view.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import { SpanScan, type SpanSelection } from '../scan/span-scan.ts';

/** Returns lower and upper bounds for a count of spans, up to `resentCount` of which may be duplicates. */
export const toCountBounds = (spanCount: number, resentCount: number): CountAccuracy =>
  resentCount === 0 ? 'all' : { atLeast: Math.max(0, spanCount - resentCount), atMost: spanCount };

/** The inverse of `toCountBounds`. Nodes before version 0.4.0 do not report `counted`. */
export const getMaxDuplicates = ({ counted = 'all' }: { readonly counted?: CountAccuracy }): number =>
  typeof counted === 'object' && 'atLeast' in counted ? counted.atMost - counted.atLeast : 0;

interface ResentOptions {
  /** Selects the resent exports that may have been counted twice. */
  readonly filter?: (resent: ResentSpans) => boolean;
  /**
   * Maximum number of blocks to read, newest first, at about a millisecond each. In the blocks beyond this limit, all
   * resent spans are assumed to match.
   */
  readonly maxBlocks?: number;
}

/**
 * Returns an upper bound on the number of resent spans in a result. A block does not record which export a span came
 * from, so each block contributes the smaller of two counts: its resent spans, and its spans that are in the result,
 * which `countMatches` provides.
 */
export async function countResent<Window extends Pick<ViewWindow, 'resentSpans'>>(
  windows: Iterable<Window>,
  countMatches: (window: Window, block: LogIndex) => Promise<number>,
  { filter = () => true, maxBlocks = 500 }: ResentOptions = {},
): Promise<number> {
  const blocks = [...windows].flatMap((window) =>
    Array.from(
      Map.groupBy(window.resentSpans.filter(filter), ({ block }) => block),
      ([block, exports]) => ({ window, block, spans: sumCounts(exports.map(({ spans }) => spans)) }),
    ),
  );
  let sum = 0;
  for (const [rank, { window, block, spans }] of blocks.toSorted((a, b) => b.block - a.block).entries())
    sum += rank < maxBlocks ? Math.min(spans, await countMatches(window, block)) : spans;
  return sum;
}

/** Like `countResent`, for the spans that `scan` finds in `blocks`. */
export function countResentByScan(
  scan: SpanScan,
  blocks: readonly CandidateBlock[],
  options: ResentOptions,
): Promise<number> {
  const byWindow = Map.groupBy(blocks, ({ window }) => window);
  const countMatches: BlockSpanCounter = (window, block) => countScannedSpans(scan, byWindow.get(window) ?? [], block);
  return countResent(byWindow.keys(), countMatches, options);
}

/** Counts the spans that a scan finds in one block of a window. */
export type BlockSpanCounter = (window: ViewWindow, block: LogIndex) => Promise<number>;

/** The counter consults the index only once for each window. */
export function createBlockSpanCounter(scan: SpanScan): BlockSpanCounter {
  const candidatesByWindow = new Map<ViewWindow, readonly CandidateBlock[]>();
  return async (window, block) => {
    const candidates = candidatesByWindow.get(window) ?? (await scan.findCandidates(window));
    candidatesByWindow.set(window, candidates);
    return countScannedSpans(scan, candidates, block);
  };
}

/** Counts the spans that `scan` finds in one block, or returns 0 if that block is not among the `candidates`. */
async function countScannedSpans(
  scan: SpanScan,
  candidates: readonly CandidateBlock[],
  blockIndex: LogIndex,
): Promise<number> {
  let spanCount = 0;
  await scan.visit(
    candidates.filter(({ index }) => index === blockIndex),
    () => (spanCount += 1),
  );
  return spanCount;
}

/** Like `countResent`, for the spans that `scanSpans` finds. */
export async function countResentSpans({ condition, time }: SpanSelection, view: ReadView): Promise<number> {
  const scan = new SpanScan(view, condition, time);
  const blocks: CandidateBlock[] = [];
  for (const window of view.windows(time))
    if (window.resentSpans.length > 0) blocks.push(...(await scan.findCandidates(window)));
  return countResentByScan(scan, blocks, { maxBlocks: Infinity });
}
