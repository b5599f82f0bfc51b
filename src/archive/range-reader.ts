/** Reads the log entries from which archive files are written. */
import { limits } from '../common/limits.ts';
import { asIndex, emptyLog, type Entry, type LogIndex, type Term } from '../raft/types.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { removeTraces } from '../store/blocks/trace-removal.ts';
import { NotInLogError } from '../store/log/block-log.ts';
import { getArchiveState } from '../store/log/log-metadata.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import { readAdjacentBlocks } from './adjacent-blocks.ts';
import type { ArchiveRange } from './range-splitter.ts';

/** The state of the node when a write started. */
export interface WriteSnapshot {
  readonly tombstones: TombstoneSet;
  /** The term in which this node started the write as the leader, or null if it was not the leader. */
  readonly leaderTerm: Term | null;
}

export class RangeReader {
  readonly #node: RaftNode;

  constructor(node: RaftNode) {
    this.#node = node;
  }

  /** Yields the blocks around a range. Throws `NotInLogError` if the range is already archived. */
  readAdjacentBlocks(range: Omit<ArchiveRange, 'dueAtMs'>, snapshot: WriteSnapshot): AsyncIterable<readonly Entry[]> {
    const { archiveJournal, limits: nodeLimits, log } = this.#node.context;
    const { metadata: metadataTracker, index, replica } = this.#node.requireGroup();
    // Fail if the range is already archived: the minute before it may have expired, and without it traces could be
    // assigned to different files. The metadata in the log's base record (`facts`) is checked too, because it can be
    // ahead of what this node has applied.
    const archivedIndexes = [metadataTracker.current, replica.base.facts].map(
      (metadata) => (metadata && getArchiveState(metadata, log.clusterId)?.to) ?? 0,
    );
    if (Math.max(...archivedIndexes) >= range.first)
      throw new NotInLogError(
        `entries from ${range.first} onward were already archived by another node or skipped by an operator`,
      );
    return readAdjacentBlocks(range, {
      marginMs: nodeLimits.archiveMarginMs,
      archiveStartIndex: archiveJournal.entries.findLast(({ what }) => what === 'begin')?.to ?? emptyLog.index,
      baseIndex: replica.base.position.index,
      windows: index.windows,
      readEntries: (fromIndex, last) => this.readEntries(fromIndex, last),
      readBlocks: (fromIndex, last) => this.readBlocks(fromIndex, last, snapshot),
    });
  }

  /** Waits for the repair of a corrupt entry, but only until a deadline, because no node may have a good copy. */
  async readEntries(first: LogIndex, last: LogIndex): Promise<readonly Entry[]> {
    const { logReader, platform } = this.#node.context;
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    return logReader.readRange(first, last, limits.appendBytesMax, deadlineMs).catch((error: unknown) => {
      if (logReader.getRepairError(first) === null) throw error;
      throw new Error(
        `log entry ${first} is corrupt, and no peer has provided a copy: start all nodes, or run \`quorate archive skip\` to abandon the unarchived entries up to it`,
      );
    });
  }

  /** Yields batches of block entries, with deleted traces removed. */
  async *readBlocks(first: LogIndex, last: LogIndex, snapshot: WriteSnapshot): AsyncGenerator<readonly Entry[]> {
    const { tombstones } = snapshot;
    const { codec, executor } = this.#node.context.platform;
    for (let nextIndex = first; nextIndex <= last;) {
      const batch = await this.readEntries(nextIndex, last);
      if (this.#conflictsWithNewDeletion(batch, snapshot))
        throw new Error('traces were deleted while an archive file was being written, so it will be rewritten');
      nextIndex = asIndex(nextIndex + batch.length);
      const blocks: Entry[] = [];
      for (const entry of batch.filter(({ kind }) => kind === 'block')) {
        const payload = tombstones.isEmpty
          ? entry.payload
          : await executor.run(removeTraces(entry.payload, tombstones, codec));
        blocks.push({ ...entry, payload });
      }
      yield blocks;
    }
  }

  /**
   * Whether a deletion after the snapshot requires the write to start over. If this node has already purged a block,
   * its file would differ from another writer's file with the same name. Otherwise the leader continues, so that
   * frequent deletions cannot stall the archive; it purges the file afterward (rule J5). A delegated write, or one from
   * an earlier term, stops, because its upload could arrive after that purge has completed.
   */
  #conflictsWithNewDeletion(batch: readonly Entry[], snapshot: WriteSnapshot): boolean {
    const { tombstones, replica } = this.#node.requireGroup();
    const snapshotIndex = snapshot.tombstones.newestIndex;
    if (tombstones.newestIndex === snapshotIndex) return false;
    if (replica.status.role !== 'leader' || replica.status.term !== snapshot.leaderTerm) return true;
    return batch.some(({ rewritten }) => (rewritten?.cleanTo ?? 0) > snapshotIndex);
  }
}
