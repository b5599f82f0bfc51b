/**
 * Opens some of many blocks, for answers that need not be exact. The blocks are spread evenly, and those that were opened
 * when the time is up are spread evenly, too.
 */
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Executor } from '../../platform/executor.ts';
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import type { SummarisedBlock, WindowSummary } from '../../store/index/window-summary.ts';
import type { ReadableWindow } from './readable-window.ts';

/** Blocks of one window. */
export interface WindowBlocks {
  readonly window: Pick<ReadableWindow, 'read'>;
  readonly count: number;
  readonly indexAt: (position: number) => LogIndex;
}

/** All entries of a window. */
export function entriesOf(window: ReadableWindow): WindowBlocks {
  return { window, count: window.last - window.first + 1, indexAt: (position) => asIndex(window.first + position) };
}

/** The blocks of the window that `mayHold` says may hold what is wanted. A job that can pause. */
export function* findingBlocks(
  window: ReadableWindow,
  { blocks }: WindowSummary,
  mayHold: (block: SummarisedBlock) => boolean,
): Generator<void, WindowBlocks, void> {
  const found: LogIndex[] = [];
  for (const block of blocks) {
    if (block.index >= window.first && mayHold(block)) found.push(block.index);
    yield;
  }
  return { window, count: found.length, indexAt: (position) => found[position] as LogIndex };
}

export interface SamplePlatform {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly codec: Codec;
  readonly executor: Executor;
}

/** How many entries of the windows were looked at. */
export interface Sample {
  readonly blocks: number;
  readonly of: number;
}

/** A sample has at least this many blocks, even if they take much work. So the answer about a small store is whole. */
const blocksMin = 8;

/** Calls `look` for the blocks of the sample: a job that can pause. */
export async function sampleBlocks(
  windowBlocks: readonly WindowBlocks[],
  { clock, codec, executor }: SamplePlatform,
  look: (block: BlockReader, entry: Entry) => Generator<void, void, void>,
): Promise<Sample> {
  const of = windowBlocks.reduce((sum, { count }) => sum + count, 0);
  let blocks = 0;
  let workMs = 0;
  const untilMs = clock.monotonicMs() + limits.sampleMs;
  const isOver = (): boolean =>
    (workMs >= limits.sampleWorkMs && blocks >= blocksMin) || clock.monotonicMs() >= untilMs;
  const opening = function* (entry: Entry): Generator<void, void, void> {
    if (entry.kind === 'block') yield* look(new BlockReader(entry.payload, codec), entry);
  };
  /** Measures the work alone, not the turns of others. */
  const timed = function* (job: Iterator<void, void, void>): Generator<void, void, void> {
    for (;;) {
      const beganMs = clock.monotonicMs();
      const { done } = job.next();
      workMs += clock.monotonicMs() - beganMs;
      if (done === true) return;
      yield;
    }
  };
  for (const position of spreadOrder(of, limits.sampleBlocksMax)) {
    if (isOver()) break;
    const entry = await readAt(windowBlocks, position);
    blocks += 1;
    if (entry !== null) await executor.run(timed(opening(entry)));
  }
  return { blocks, of };
}

function readAt(windowBlocks: readonly WindowBlocks[], position: number): Promise<Entry | null> {
  let before = 0;
  for (const { window, count, indexAt } of windowBlocks) {
    if (position < before + count) return window.read(indexAt(position - before));
    before += count;
  }
  return Promise.resolve(null);
}

/** Up to `max` of the numbers below `count`, so that every beginning of the result is spread evenly. */
export function spreadOrder(count: number, max: number): number[] {
  const bits = Math.ceil(Math.log2(count));
  const order = new Set<number>();
  // Counting with the bits in reverse halves all gaps, and then halves them again.
  for (let turn = 0; turn < 2 ** bits && order.size < max; turn += 1) {
    let reversed = 0;
    for (let bit = 0, rest = turn; bit < bits; bit += 1, rest = Math.floor(rest / 2))
      reversed = 2 * reversed + (rest % 2);
    order.add(Math.floor((reversed * count) / 2 ** bits));
  }
  return [...order];
}
