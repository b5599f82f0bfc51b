/**
 * Identifies the blocks that all pages of a search cover (rule S3 in docs/protocol.md). In ap mode, these include the
 * unreplicated blocks of the node that served the first page. They move to the Raft log between pages, where they
 * follow `lastIndex` and are recognized by their IDs.
 */
import type { PinnedLog } from '../../query/read-view.ts';
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import { type LocalBlockId, readLocalBlockId } from '../../store/blocks/block-format.ts';
import { isAtOrBefore } from '../../store/log/log-metadata.ts';

export interface ReadSnapshot {
  /** The last applied entry of the Raft log. */
  readonly lastIndex: LogIndex;
  /**
   * The last unreplicated block of each origin in the local log. Empty if there are no such blocks. Null for a page
   * token that lists no such blocks, whose pages each cover the current local log.
   */
  readonly localEnds: readonly LocalBlockId[] | null;
}

export interface PinnedLogs {
  readonly localLog: PinnedLog | null;
  readonly raftLog: PinnedLog;
}

/** Whether `id` is at or before the block in `ends` that has the same origin (the disk that acknowledged it). */
export const isWithinEnds = (id: LocalBlockId, ends: readonly LocalBlockId[]): boolean =>
  ends.some((end) => end.origin === id.origin && isAtOrBefore(id, end));

/** Whether an entry of either log is one of the snapshot's local blocks. */
export function isCoveredLocalBlock({ kind, payload }: Entry, localEnds: readonly LocalBlockId[]): boolean {
  const id = kind === 'block' ? readLocalBlockId(payload) : null;
  return id !== null && isWithinEnds(id, localEnds);
}

/** Returns the parts of the logs that hold the blocks of a snapshot. The Raft log must reach `lastIndex`. */
export function restrictLogs({ localLog, raftLog }: PinnedLogs, { lastIndex, localEnds }: ReadSnapshot): PinnedLog[] {
  const raftPrefix = { ...raftLog, lastIndex };
  if (localEnds === null) return localLog === null ? [raftPrefix] : [localLog, raftPrefix];
  if (localEnds.length === 0) return [raftPrefix];
  const raftSuffix = { ...raftLog, name: 'suffix', afterIndex: asIndex(Math.max(raftLog.afterIndex, lastIndex)) };
  const filteredLogs = (localLog === null ? [raftSuffix] : [localLog, raftSuffix])
    .filter((log) => log.afterIndex < log.lastIndex)
    .map((log) => restrictToLocalBlocks(log, localEnds));
  return [...filteredLogs, raftPrefix];
}

const restrictToLocalBlocks = (log: PinnedLog, localEnds: readonly LocalBlockId[]): PinnedLog => ({
  ...log,
  // Packs and shared segments would bypass the filter.
  packs: undefined,
  segments: undefined,
  read: async (index) => {
    const entry = await log.read(index);
    return entry !== null && isCoveredLocalBlock(entry, localEnds) ? entry : null;
  },
});
