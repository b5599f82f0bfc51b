/** The blocks of an index window that a search has to open. */
import type { Executor } from '../../platform/executor.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { Pruner } from '../filter/pruning.ts';
import type { ViewWindow } from '../read-view.ts';
import { getStartUpperBound, type TimeRangeNs } from '../time-range.ts';

export interface CandidateBlock {
  readonly window: ViewWindow;
  readonly index: LogIndex;
  /** See `Candidate`. */
  readonly frames: number;
  /** An upper bound on the start times of its spans within the requested range. */
  readonly boundNs: bigint;
}

/** Returns the blocks that may hold a span that starts in `time` and passes the pruner. */
export async function candidateBlocks(
  window: ViewWindow,
  pruner: Pruner,
  time: TimeRangeNs,
  executor: Pick<Executor, 'run'>,
): Promise<CandidateBlock[]> {
  const summary = await window.summary();
  if (summary === null) return [];
  const { filterShards } = pruner;
  if (filterShards.length > 0 && !(await executor.run(pruner.mayHaveAny(summary)))) return [];
  const shards = await Promise.all(filterShards.map((shard) => window.filterShard(shard)));
  if (shards.includes(null)) return [];
  const filters = new Map(filterShards.map((shard, at) => [shard, shards[at] as Uint8Array]));
  const found: CandidateBlock[] = [];
  for (const { block, frames } of await executor.run(pruner.candidates(summary, filters))) {
    const { index } = block;
    const boundNs = getStartUpperBound(block, time);
    // The summary of a window in memory keeps growing after the view is opened.
    if (boundNs !== null && index >= window.first && index <= window.last)
      found.push({ window, index, frames, boundNs });
  }
  return found;
}
