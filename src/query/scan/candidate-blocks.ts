/** Finds the blocks of an index window that survive pruning, and groups them for reading. */
import type { Executor } from '../../platform/executor.ts';
import type { LogIndex } from '../../raft/types.ts';
import { filterShardCount } from '../../store/blocks/value-filter.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';
import type { Pruner } from '../filter/pruning.ts';
import type { ViewWindow } from '../read-view.ts';
import { getStartUpperBound, type TimeRangeNs } from '../time-range.ts';

export interface CandidateBlock {
  readonly window: ViewWindow;
  readonly index: LogIndex;
  /** Bit n is set if a frame whose number modulo 8 is n may contain a match. */
  readonly frameMask: number;
  /** The frames that a sample covers, whether or not they are candidates. Absent in a full scan. */
  readonly sampleMask?: number;
  /** An upper bound on the start times of the block's spans within the requested range. */
  readonly boundNs: bigint;
}

/** Returns the blocks that may hold a span or log record that starts in `time` and passes the pruner. */
export async function findCandidateBlocks(
  window: ViewWindow,
  pruner: Pruner,
  time: TimeRangeNs,
  executor: Pick<Executor, 'run'>,
): Promise<CandidateBlock[]> {
  const summary = await window.summary();
  if (summary === null) return [];
  // A condition that needs every filter shard, such as `*=value`, has so many false positives that it rules out hardly
  // any pack, so the filters of a packed window are not worth reading.
  const isPacked = window.packs?.find(window.first) != null && window.packs.find(window.last) !== null;
  const skipsFilters = isPacked && pruner.filterShards.length === filterShardCount;
  const filterShards = skipsFilters ? [] : pruner.filterShards;
  if (filterShards.length > 0 && !(await executor.run(pruner.hasCandidates(summary)))) return [];
  const shards = await Promise.all(filterShards.map((shard) => window.filterShard(shard)));
  if (shards.includes(null)) return [];
  const filters = new Map(filterShards.map((shard, position) => [shard, shards[position] as Uint8Array]));
  const candidates: CandidateBlock[] = [];
  const candidateFrames = await executor.run(pruner.findCandidates(summary, skipsFilters ? null : filters));
  for (const { block, frameMask } of candidateFrames) {
    const { index } = block;
    const boundNs = getStartUpperBound(block, time, pruner.contents);
    // The summary of a window in memory keeps growing after the view is opened.
    if (boundNs !== null && index >= window.first && index <= window.last)
      candidates.push({ window, index, frameMask, boundNs });
  }
  return candidates;
}

/** The number of blocks that are read concurrently. */
export const scanConcurrency = 4;

/** Returns the pack that holds a block, or null. */
export const findPack = ({ window, index }: CandidateBlock): EntryRange | null => window.packs?.find(index) ?? null;

/**
 * Splits blocks into the groups that a scan reads at once: all blocks of one pack, or `scanConcurrency` unpacked blocks
 * that are adjacent in the list. Groups are in the order of their first blocks.
 */
export function groupBlocks(blocks: readonly CandidateBlock[]): CandidateBlock[][] {
  const groups: CandidateBlock[][] = [];
  const groupsByPack = new Map<EntryRange | null, CandidateBlock[]>();
  for (const block of blocks) {
    const pack = findPack(block);
    let group = groupsByPack.get(pack);
    if (group === undefined || (pack === null && (group.length === scanConcurrency || group !== groups.at(-1)))) {
      group = [];
      groups.push(group);
      groupsByPack.set(pack, group);
    }
    group.push(block);
  }
  return groups;
}
