/**
 * Runs of adjacent blocks, spread evenly over the log, so that the parents of spans are there, too. Which runs these are depends on the
 * numbers of the entries, and neither on where index windows begin nor on the clock. So all nodes look at the same ones, and go on
 * doing so while the log grows.
 */
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import { sumCounts } from '../counts.ts';
import type { RollupWindow, ScanPlatform } from '../read-view.ts';

/**
 * What a block is for: all blocks are looked at; it is one of a sample; or it is at the end of a run, where some calls have their other
 * side outside. Then it is only there for the blocks beside it.
 */
export type BlockPart = 'all' | 'sample' | 'beside';

export interface AdjacentBlock {
  readonly window: RollupWindow;
  readonly index: LogIndex;
  readonly part: BlockPart;
  /** The first entry of its run. */
  readonly run: number;
}

/** Blocks that fit into this many runs are all looked at, as one run. */
const runsOfAll = 2;
const runsMin = 4;
const runBlocksMin = 4;
/** Blocks that are read at the same time. */
const readsAtOnce = 16;

/** `windows`: newest first. `runBytes`: about how many a run has, at most. */
export function adjacentBlocks(windows: readonly RollupWindow[], runBytes: number): AdjacentBlock[] {
  const entries = sumCounts(windows.map(({ first, last }) => last - first + 1));
  const runs = sumCounts(windows.map(({ bytes }) => bytes)) / runBytes;
  const isAll = runs <= runsOfAll;
  // Powers of two, so that they seldom change.
  const length = isAll ? Number.MAX_SAFE_INTEGER : Math.max(runBlocksMin, powerOfTwo(entries / runs));
  const distance = isAll ? length : length * powerOfTwo(entries / length / runsMin);
  const partAt = (place: number): BlockPart =>
    isAll ? 'all' : place >= length / 4 && place < (3 * length) / 4 ? 'sample' : 'beside';
  const blocks: AdjacentBlock[] = [];
  for (const window of windows.toReversed()) {
    const { first, last } = window;
    for (let run = Math.floor(first / distance) * distance; run <= last; run += distance)
      for (let index = Math.max(first, run); index <= last && index - run < length; index += 1)
        blocks.push({ window, index: asIndex(index), part: partAt(index - run), run });
  }
  if (isAll) return blocks;
  // Those at the ends of the time are often cut, and the newest one still grows.
  const wholeRuns = [...Map.groupBy(blocks, ({ window: { log }, run }) => `${log} ${run}`).values()].filter(
    (run) => run.length === length,
  );
  return wholeRuns.length === 0 ? blocks : wholeRuns.flat();
}

/** The highest one up to `most`, or 1. */
const powerOfTwo = (most: number): number => 2 ** Math.max(0, Math.floor(Math.log2(most)));

export interface BlockVisitor {
  /** The number of blocks that were looked at. After a failed read, the next call goes on from there. */
  looked: number;
  /** A job that can pause. */
  add(block: BlockReader, part: BlockPart, entry: Entry): Iterator<void, void, void>;
  runEnds(): void;
}

/** When the time `isOver`, it ends after a run; if all blocks are looked at, which is one run, after any of them. */
export async function lookAtBlocks(
  blocks: readonly AdjacentBlock[],
  { codec, executor }: ScanPlatform,
  visitor: BlockVisitor,
  isOver: () => boolean,
): Promise<void> {
  while (visitor.looked < blocks.length) {
    const next = blocks.slice(visitor.looked, visitor.looked + readsAtOnce);
    const entries = await Promise.all(next.map(({ window, index }) => window.read(index)));
    for (const [place, { part, run }] of next.entries()) {
      const entry = entries[place];
      visitor.looked += 1;
      if (entry?.kind === 'block') await executor.run(visitor.add(new BlockReader(entry.payload, codec), part, entry));
      const isEnough = isOver();
      if (run !== blocks[visitor.looked]?.run || (isEnough && part === 'all')) {
        visitor.runEnds();
        if (isEnough) return;
      }
    }
  }
}
