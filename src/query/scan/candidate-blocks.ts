/** Finds the blocks of an index window that survive pruning. */
import type { Executor } from '../../platform/executor.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { Pruner } from '../filter/pruning.ts';
import type { ViewWindow } from '../read-view.ts';
import { getStartUpperBound, type TimeRangeNs } from '../time-range.ts';

export interface CandidateBlock {
  readonly window: ViewWindow;
  readonly index: LogIndex;
  /** The bitmask of candidate frames. See `CandidateFrames`. */
  readonly frameMask: number;
  /** The frames that a sample covers, whether or not they are candidates. Absent in a full scan. */
  readonly sampleMask?: number;
  /** An upper bound on the start times of the block's spans within the requested range. */
  readonly boundNs: bigint;
}

/** Returns the blocks that may hold a span that starts in `time` and passes the pruner. */
export async function findCandidateBlocks(
  window: ViewWindow,
  pruner: Pruner,
  time: TimeRangeNs,
  executor: Pick<Executor, 'run'>,
): Promise<CandidateBlock[]> {
  const summary = await window.summary();
  if (summary === null) return [];
  const { filterShards } = pruner;
  if (filterShards.length > 0 && !(await executor.run(pruner.hasCandidates(summary)))) return [];
  const shards = await Promise.all(filterShards.map((shard) => window.filterShard(shard)));
  if (shards.includes(null)) return [];
  const filters = new Map(filterShards.map((shard, position) => [shard, shards[position] as Uint8Array]));
  const candidates: CandidateBlock[] = [];
  for (const { block, frameMask } of await executor.run(pruner.findCandidates(summary, filters))) {
    const { index } = block;
    const boundNs = getStartUpperBound(block, time);
    // The summary of a window in memory keeps growing after the view is opened.
    if (boundNs !== null && index >= window.first && index <= window.last)
      candidates.push({ window, index, frameMask, boundNs });
  }
  return candidates;
}
