/** Counts the spans of blocks by minute, also of those whose version did not say it. */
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
import { RollupAccumulator } from './row-sums.ts';
import type { WindowRollups } from './window-rows.ts';

type CountingPlatform = Pick<Platform, 'clock' | 'codec' | 'executor'>;

export interface CountedBlock {
  /** As it stands in the block, if it has one. */
  readonly summary: BlockSummary;
  readonly rows: BlockRollups;
}

/** Opens the frames of the block only if its own summary has no rows. `summariser` must not be used meanwhile. */
export async function countedBlock(
  { payload, timeMs }: Pick<Entry, 'payload' | 'timeMs'>,
  summariser: Summarizer,
  { codec, executor }: Pick<Platform, 'codec'> & { readonly executor: Pick<Executor, 'run'> },
): Promise<CountedBlock> {
  const reader = new BlockReader(payload, codec);
  const stored = reader.storedSummary;
  if (stored !== null && stored.rollups !== null) return { summary: stored, rows: stored.rollups };
  const made = await executor.run(reader.summarizeIncrementally(summariser, timeMs));
  invariant(made.rollups !== null, 'a summary that this version makes has rows');
  return { summary: stored ?? made, rows: made.rollups };
}

export interface CountedLog {
  readonly platform: CountingPlatform;
  /** The read of a damaged entry waits for its repair. */
  readonly entries: Pick<LogReader, 'readRange'>;
}

/**
 * The rows of all blocks from `first` to `last`. Rejects with `NotInLogError` if some have expired, and with `unavailable` if one is
 * damaged and no other node has sent it in time.
 */
export async function countedRange(
  { platform, entries }: CountedLog,
  first: LogIndex,
  last: LogIndex,
): Promise<WindowRollups> {
  const sums = new RollupAccumulator();
  const summariser = new Summarizer();
  for (let next = first; next <= last;) {
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    const some = await entries.readRange(next, last, limits.appendBytesMax, deadlineMs);
    for (const entry of some)
      if (entry.kind === 'block') sums.add((await countedBlock(entry, summariser, platform)).rows);
    next = asIndex(next + some.length);
    await platform.executor.nextTurn();
  }
  return sums.note()();
}
