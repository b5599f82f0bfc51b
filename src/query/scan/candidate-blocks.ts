/** Finds the blocks of an index window that survive pruning, and groups them for reading. */
import { KiB } from '../../common/units.ts';
import type { LogIndex } from '../../raft/types.ts';
import { filterShardCount } from '../../store/blocks/value-filter.ts';
import type { Segment } from '../../store/segments/segment.ts';
import { type Pruner, compilePruner } from '../filter/pruning.ts';
import type { ScanPlatform, ViewWindow } from '../read-view.ts';
import { getStartUpperBound, type TimeRangeNs } from '../time/time-range.ts';
import { everySpan } from '../language/query.ts';

export interface CandidateBlock {
  readonly window: ViewWindow;
  readonly index: LogIndex;
  /** An upper bound on the start times of the block's spans within the requested range. */
  readonly boundNs: bigint;
}

export type EntryTest = (index: LogIndex) => boolean;

/** Returns the blocks that may hold a span or log record that starts in `time` and passes the pruner. */
export async function findCandidateBlocks(
  window: ViewWindow,
  conditionPruner: Pruner,
  time: TimeRangeNs,
  { executor }: Pick<ScanPlatform, 'executor'>,
  includes: EntryTest = () => true,
): Promise<CandidateBlock[]> {
  const pruner =
    window.hasUntrustedSummary === true ? compilePruner(everySpan, conditionPruner.contents) : conditionPruner;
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
  const blocks = await executor.run(pruner.findCandidates(summary, skipsFilters ? null : filters));
  // One wrong clock can widen the far range of a block, but its window knows which parts of that range have spans.
  const windowBoundNs = window.times.farRuns && getStartUpperBound(window.times, time, pruner.contents);
  if (windowBoundNs === null) return [];
  const occupiedTime = { fromNs: time.fromNs, toNs: windowBoundNs ?? time.toNs };
  for (const block of blocks) {
    const { index } = block;
    const boundNs = getStartUpperBound(block, occupiedTime, pruner.contents);
    // A summary also lists the blocks that have expired or been replicated, and those added since the view was opened.
    const isInView = index >= window.first && index <= window.last;
    if (boundNs !== null && isInView && includes(index)) candidates.push({ window, index, boundNs });
  }
  return candidates;
}

/** The number of blocks that are read concurrently. */
export const scanConcurrency = 4;

/** Returns the segment that holds a block, or null if the block is neither packed nor in a segment in memory. */
export function findSegment({ window: { packs, segments, log }, index }: CandidateBlock): Segment | null {
  const range = packs?.find(index) ?? null;
  if (range !== null) return segments.getPackedSegment(range);
  const segment = segments.findNextInMemory(log, index);
  return segment !== null && segment.first <= index ? segment : null;
}

/** Estimates the size of a block in the log, from the average of its window. */
export const estimateBlockBytes = ({ window: { first, last, bytes } }: Pick<CandidateBlock, 'window'>): number =>
  bytes / (last - first + 1);

export const findHighestBound = (blocks: readonly Pick<CandidateBlock, 'boundNs'>[]): bigint =>
  blocks.reduce((highest, { boundNs }) => (boundNs > highest ? boundNs : highest), 0n);

/** The size of the blocks that fill about one pack. */
export const typicalSegmentBytes = 512 * KiB;
/**
 * The size of a group of blocks without a segment that is converted at once. The first is about one pack. A sample uses
 * smaller groups, so that it can spread them more evenly, and so does a search, which may need only a few spans.
 */
const convertedBytes = { convert: typicalSegmentBytes, sample: 128 * KiB, read: 128 * KiB };
const maxBlocksPerRead = 64;

/**
 * Splits blocks into the groups that a scan visits at once: the blocks of one segment, or a run of blocks without one,
 * which the scan will convert. Groups are in the order of their first blocks.
 */
export function groupBlocks(
  blocks: readonly CandidateBlock[],
  purpose: keyof typeof convertedBytes,
): CandidateBlock[][] {
  const groups: CandidateBlock[][] = [];
  const groupsBySource = new Map<object, CandidateBlock[]>();
  let [group, segment]: [CandidateBlock[], Segment | null] = [[], null];
  for (const block of blocks) {
    const { window, index } = block;
    const isSameLog = group[0]?.window.log === window.log;
    if (segment === null || !isSameLog || index < segment.first || index > segment.last) {
      const canExtend =
        segment === null &&
        isSameLog &&
        (purpose !== 'read' || group.length < maxBlocksPerRead) &&
        group.length * estimateBlockBytes(block) < convertedBytes[purpose];
      segment = findSegment(block);
      if (segment !== null) groupsBySource.set(segment.source, (group = groupsBySource.get(segment.source) ?? []));
      else if (!canExtend) group = [];
      if (group.length === 0) groups.push(group);
    }
    group.push(block);
  }
  return groups;
}
