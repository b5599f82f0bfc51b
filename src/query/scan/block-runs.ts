/**
 * Samples runs of adjacent blocks, spread evenly over the log, so that the sample includes the parents of its spans.
 * The selection depends only on log indexes, not on window boundaries or the clock. All nodes therefore select the same
 * runs, and the selection is stable while the log grows.
 */
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { sumCounts } from '../counts.ts';
import type { RollupWindow, ScanPlatform } from '../read-view.ts';
import { type OpenBlock, openBlock } from './block-cache.ts';

/**
 * The role of a block: part of a full scan (`all`), in the middle of a sampled run (`sample`), or at either end of one
 * (`margin`). The parent of a span in the margin may lie outside the run, so margin spans serve only as parents.
 */
export type BlockRole = 'all' | 'sample' | 'margin';

export interface RunBlock {
  readonly window: RollupWindow;
  readonly index: LogIndex;
  readonly role: BlockRole;
  /** The log index at which the block's run starts. */
  readonly runStartIndex: number;
}

/** If the blocks fit into this many runs, all of them are scanned as a single run. */
const maxRunsForFullScan = 2;
const minRuns = 4;
const minBlocksPerRun = 4;
const readConcurrency = 16;

/** `windows` must be ordered newest first. `maxRunBytes` is the approximate maximum size of a run. */
export function selectBlockRuns(windows: readonly RollupWindow[], maxRunBytes: number): RunBlock[] {
  const entryCount = sumCounts(windows.map(({ first, last }) => last - first + 1));
  const runCount = sumCounts(windows.map(({ bytes }) => bytes)) / maxRunBytes;
  const isFullScan = runCount <= maxRunsForFullScan;
  // Rounding to powers of two keeps the selection stable.
  const runLength = isFullScan
    ? Number.MAX_SAFE_INTEGER
    : Math.max(minBlocksPerRun, floorPowerOfTwo(entryCount / runCount));
  const stride = isFullScan ? runLength : runLength * floorPowerOfTwo(entryCount / runLength / minRuns);
  const getRole = (position: number): BlockRole =>
    isFullScan ? 'all' : position >= runLength / 4 && position < (3 * runLength) / 4 ? 'sample' : 'margin';
  const blocks: RunBlock[] = [];
  for (const window of windows.toReversed()) {
    const { first, last } = window;
    for (let runStartIndex = Math.floor(first / stride) * stride; runStartIndex <= last; runStartIndex += stride)
      for (let index = Math.max(first, runStartIndex); index <= last && index - runStartIndex < runLength; index += 1)
        blocks.push({ window, index: asIndex(index), role: getRole(index - runStartIndex), runStartIndex });
  }
  if (isFullScan) return blocks;
  // Runs at the ends of the time range are often incomplete, and the newest one is still growing.
  const completeRuns = [
    ...Map.groupBy(blocks, ({ window: { log }, runStartIndex }) => `${log} ${runStartIndex}`).values(),
  ].filter((run) => run.length === runLength);
  return completeRuns.length === 0 ? blocks : completeRuns.flat();
}

/** Returns the largest power of two up to `value`, and at least 1. */
const floorPowerOfTwo = (value: number): number => 2 ** Math.max(0, Math.floor(Math.log2(value)));

export interface BlockVisitor {
  /** After a failed read, the next `visitBlockRuns` resumes at this position. */
  visitedBlockCount: number;
  add(block: OpenBlock, role: BlockRole): Iterator<void, void, void>;
  finishRun(): Iterator<void, void, void>;
}

/** Once `shouldStop` returns true, finishes the current run and stops. A full scan can stop after any block. */
export async function visitBlockRuns(
  blocks: readonly RunBlock[],
  { codec, executor }: ScanPlatform,
  visitor: BlockVisitor,
  shouldStop: () => boolean,
): Promise<void> {
  while (visitor.visitedBlockCount < blocks.length) {
    const batch = blocks.slice(visitor.visitedBlockCount, visitor.visitedBlockCount + readConcurrency);
    const openBlocks = await Promise.all(batch.map(({ window, index }) => openBlock(window, index, codec)));
    for (const [position, { role, runStartIndex }] of batch.entries()) {
      const block = openBlocks[position] ?? null;
      visitor.visitedBlockCount += 1;
      if (block !== null) await executor.run(visitor.add(block, role));
      const isStopping = shouldStop();
      if (runStartIndex !== blocks[visitor.visitedBlockCount]?.runStartIndex || (isStopping && role === 'all')) {
        await executor.run(visitor.finishRun());
        if (isStopping) return;
      }
    }
  }
}
