/**
 * Obtains rollups from the blocks in the log, and computes them for blocks that store none.
 */
import { limits } from '../../common/limits.ts';
import type { Executor } from '../../platform/executor.ts';
import type { Platform } from '../../platform/platform.ts';
import { invariant } from '../../raft/invariant.ts';
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import { BlockReader } from '../blocks/block-reader.ts';
import type { BlockSummary } from '../blocks/block-summary.ts';
import type { BlockRollups } from '../blocks/block-rollups.ts';
import { Summarizer } from '../blocks/summarizer.ts';
import type { LogReader } from '../log/log-reader.ts';
import { RollupAccumulator } from './rollup-accumulator.ts';
import type { WindowRollups } from './window-rollups.ts';

type RollupPlatform = Pick<Platform, 'clock' | 'codec' | 'executor'>;

export interface BlockAggregates {
  /** The stored summary if the block has one, and otherwise a computed one. */
  readonly summary: BlockSummary;
  readonly rollups: BlockRollups;
}

/** Decompresses the block only if it has no stored rollups. `summarizer` must not be used concurrently. */
export async function loadBlockAggregates(
  { payload, timeMs }: Pick<Entry, 'payload' | 'timeMs'>,
  summarizer: Summarizer,
  { codec, executor }: Pick<Platform, 'codec'> & { readonly executor: Pick<Executor, 'run'> },
): Promise<BlockAggregates> {
  const reader = new BlockReader(payload, codec);
  const storedSummary = reader.storedSummary;
  if (storedSummary !== null && storedSummary.rollups !== null)
    return { summary: storedSummary, rollups: storedSummary.rollups };
  const computedSummary = await executor.run(reader.summarizeIncrementally(summarizer, timeMs));
  invariant(computedSummary.rollups !== null, 'a newly computed summary must have rollups');
  return { summary: storedSummary ?? computedSummary, rollups: computedSummary.rollups };
}

export interface RollupSource {
  readonly platform: RollupPlatform;
  /** A read of a corrupt entry waits for its repair. */
  readonly entries: Pick<LogReader, 'readRange'>;
}

/**
 * Merges the rollups of the blocks in [first, last]. Rejects with `NotInLogError` if any have expired, and with
 * `unavailable` if a corrupt block is not repaired in time.
 */
export async function computeRangeRollups(
  { platform, entries }: RollupSource,
  first: LogIndex,
  last: LogIndex,
): Promise<WindowRollups> {
  const accumulator = new RollupAccumulator();
  const summarizer = new Summarizer();
  for (let nextIndex = first; nextIndex <= last;) {
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    const batch = await entries.readRange(nextIndex, last, limits.appendBytesMax, deadlineMs);
    for (const entry of batch)
      if (entry.kind === 'block') accumulator.add((await loadBlockAggregates(entry, summarizer, platform)).rollups);
    nextIndex = asIndex(nextIndex + batch.length);
    await platform.executor.nextTurn();
  }
  return accumulator.snapshot()();
}
