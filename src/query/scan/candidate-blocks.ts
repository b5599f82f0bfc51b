/** The blocks of an index window that a search has to open, and how new their spans can be. */
import type { Executor } from '../../platform/executor.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { TimeRange } from '../../store/blocks/block-summary.ts';
import type { SpanTimes } from '../../store/index/index-records.ts';
import type { SearchableWindow } from '../../store/index/searchable-window.ts';
import type { WindowSummary } from '../../store/index/window-summary.ts';
import type { InTurn } from '../../store/log/disk-reads.ts';
import type { Candidate, Pruner } from '../filter/pruning.ts';
import type { TimeSpan } from '../filter/trace-check.ts';

export interface CandidateBlock {
  readonly candidate: Candidate;
  /** None of its spans in the time of the search starts later. */
  readonly boundNs: bigint;
}

const nsPerMs = 1_000_000n;
const nsPerMinute = 60_000n * nsPerMs;

/** Those that may hold a span that starts in `time` and passes the pruner. */
export async function candidateBlocks(
  { above, upTo }: { readonly above: LogIndex; readonly upTo: LogIndex },
  window: SearchableWindow,
  pruner: Pruner,
  time: TimeSpan,
  { inTurn, executor }: { readonly inTurn: InTurn; readonly executor: Pick<Executor, 'run'> },
): Promise<CandidateBlock[]> {
  const summary = await window.summary(inTurn);
  if (summary === null) return [];
  const filterShard = (shard: number): Promise<Uint8Array | null> => window.filterShard(shard, inTurn);
  const found: CandidateBlock[] = [];
  for (const candidate of await candidatesIn({ summary, filterShard }, pruner, executor)) {
    const { index } = candidate.block;
    const boundNs = highestStart(candidate.block, time);
    if (boundNs !== null && index > above && index <= upTo) found.push({ candidate, boundNs });
  }
  return found;
}

export interface FilteredWindow {
  readonly summary: WindowSummary;
  /** One shard of the filters of all its blocks; null: the window has expired. */
  readonly filterShard: (shard: number) => Promise<Uint8Array | null>;
}

/** What the summary of a window and its filters leave of its blocks. */
export async function candidatesIn(
  { summary, filterShard }: FilteredWindow,
  pruner: Pruner,
  executor: Pick<Executor, 'run'>,
): Promise<readonly Candidate[]> {
  const { filterShards } = pruner;
  if (filterShards.length > 0 && !(await executor.run(pruner.mayHaveAny(summary)))) return [];
  const shards = await Promise.all(filterShards.map(filterShard));
  if (shards.includes(null)) return [];
  const filters = new Map(filterShards.map((shard, at) => [shard, shards[at] as Uint8Array]));
  return executor.run(pruner.candidates(summary, filters));
}

/**
 * A time in ns above which no span starts that is in `time`; null if there is none. If a client's clock is far ahead, its
 * spans are apart from the others (`far`), so they do not push this time up unless they are asked for.
 */
export function highestStart({ near, far }: SpanTimes, time: TimeSpan): bigint | null {
  const [nearNs, farNs] = [highestIn(near, time), highestIn(far, time)];
  return nearNs === null || (farNs !== null && farNs > nearNs) ? farNs : nearNs;
}

function highestIn({ min, max }: TimeRange, { fromNs, toNs }: TimeSpan): bigint | null {
  if (min > max) return null;
  // The times are in ms, and can be off by one.
  const [minNs, maxNs] = [BigInt(min - 1) * nsPerMs, BigInt(max + 2) * nsPerMs];
  if (minNs > toNs || maxNs < fromNs) return null;
  return maxNs < toNs ? maxNs : toNs;
}

/**
 * How far a search got, for a client that may not read all spans: a whole minute. The exact time could be that of a span of
 * others.
 */
export const minuteAbove = (boundNs: bigint): bigint => (boundNs / nsPerMinute + 1n) * nsPerMinute;
