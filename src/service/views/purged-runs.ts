/**
 * Finds the runs that a pending deletion does not affect, so that a scan need not read their trace IDs. It uses the list
 * of blocks from which the purger works. A read never waits for that list: until it is complete, no run counts as purged.
 */
import type { LogIndex } from '../../raft/types.ts';
import type { LogGroup, NodeContext } from '../../replication/log-group.ts';
import { hasIndexInRange } from '../../store/log/sorted-indexes.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';

/** All blocks in [first, last] that have a trace which was deleted through `tombstoneIndex`. */
interface UnpurgedBlockList extends EntryRange {
  readonly tombstoneIndex: LogIndex;
  readonly blocks: readonly LogIndex[];
}

export class PurgedRunFinder {
  readonly #group: LogGroup;
  readonly #filteredLog: NodeContext['filteredLog'];
  #list: UnpurgedBlockList | null = null;
  #requestedTombstoneIndex: LogIndex | null = null;

  constructor(group: LogGroup, filteredLog: NodeContext['filteredLog']) {
    this.#group = group;
    this.#filteredLog = filteredLog;
  }

  get isLogPurged(): boolean {
    return this.#group.purger.state.cleanTo >= this.#filteredLog.tombstoneIndex;
  }

  /** The run must still be valid, because a block leaves the list once its pack has been replaced. */
  isPurged({ first, last }: EntryRange): boolean {
    if (this.isLogPurged) return true;
    this.#requestList();
    const list = this.#list;
    if (list?.tombstoneIndex !== this.#filteredLog.tombstoneIndex) return false;
    // A view can pin expired entries, which the trace index no longer lists.
    return first >= list.first && last <= list.last && !hasIndexInRange(list.blocks, first, last);
  }

  /** Requests the list once for each deletion. */
  #requestList(): void {
    const { tombstoneIndex } = this.#filteredLog;
    if (this.#requestedTombstoneIndex === tombstoneIndex) return;
    this.#requestedTombstoneIndex = tombstoneIndex;
    // The purger reports and retries a failed search.
    this.#loadList(tombstoneIndex).catch(() => undefined);
  }

  async #loadList(tombstoneIndex: LogIndex): Promise<void> {
    const { index, unpurgedBlocks, purger } = this.#group;
    const last = index.applied;
    // After a restart, the trace index can lag behind the tombstones, and may then miss affected blocks.
    if (last < tombstoneIndex) return;
    const blocks = await unpurgedBlocks.listBlocks();
    // A shutdown ends the search early.
    if (!purger.job.isStopped) this.#list = { tombstoneIndex, blocks, first: index.first, last };
  }
}
