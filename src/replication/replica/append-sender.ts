/**
 * Attaches entries to append messages and sends them, in order for each follower. Recent entries come from the cache.
 * Older ones are read from disk, without delaying other followers. Packed entries are sent as whole packs if possible.
 *
 * During a read, this replica may lose leadership, and a new leader may overwrite its log. An append is therefore sent
 * only if this replica is still the leader of the append's term, because a leader never modifies its own log.
 */
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import { CorruptEntryError } from '../../store/storage-errors.ts';
import { invariant } from '../../raft/invariant.ts';
import type { AppendRange } from '../../raft/message.ts';
import type { Raft } from '../../raft/raft.ts';
import { asIndex, type Entry, type LogPosition, toNodeId, type ReplicaId, type Term } from '../../raft/types.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { PackSender } from './pack-sender.ts';

export interface AppendSenderOptions {
  readonly log: Pick<BlockLog, 'getCachedEntries'>;
  readonly logReader: Pick<LogReader, 'tryReadRange' | 'getRepairError'>;
  readonly logger: Logger;
  readonly core: Pick<Raft, 'role' | 'term' | 'progress' | 'reportUnreachable'>;
  readonly link: Pick<PeerLink, 'send'>;
  /** Without it, packed entries are rebuilt and sent like all others. */
  readonly packSender?: PackSender;
}

export class AppendSender {
  readonly #options: AppendSenderOptions;
  /** The tail of each follower's queue of reads. Absent if no read is in progress. */
  readonly #queues = new Map<ReplicaId, Promise<void>>();
  #stopped = false;

  constructor(options: AppendSenderOptions) {
    this.#options = options;
  }

  send(range: AppendRange): void {
    const previousSend = this.#queues.get(range.to);
    const isPacked = this.#options.packSender?.findPack(range) != null;
    const entries = previousSend === undefined && !isPacked ? this.#getCached(range) : null;
    if (entries !== null) {
      this.#sendAppend(range, entries);
      return;
    }
    const currentSend = (previousSend ?? Promise.resolve()).then(() => this.#readAndSend(range));
    this.#queues.set(range.to, currentSend);
    void currentSend.then(() => {
      if (this.#queues.get(range.to) === currentSend) this.#queues.delete(range.to);
    });
  }

  #getCached(range: AppendRange): readonly Entry[] | null {
    if (range.lastIndex === range.previousIndex) return [];
    return this.#options.log.getCachedEntries(asIndex(range.previousIndex + 1), range.lastIndex);
  }

  /**
   * Entries read from disk may be larger than the core estimated, in which case they are split over several appends.
   */
  async #readAndSend(range: AppendRange): Promise<void> {
    const { packSender } = this.#options;
    let remainingRange = packSender === undefined ? range : packSender.omitSentEntries(range);
    if (remainingRange === null) return;
    try {
      do {
        const last: LogPosition | null = await this.#sendNextMessage(remainingRange);
        if (last === null) return;
        remainingRange = { ...remainingRange, previousIndex: last.index, previousTerm: last.term };
      } while (remainingRange.previousIndex < remainingRange.lastIndex);
    } catch (error) {
      // An entry that is being repaired is not logged as an error. The core requests it again after the next
      // heartbeats.
      if (!(error instanceof CorruptEntryError) || this.#options.logReader.getRepairError(error.index) === null) {
        this.#options.logger.error(
          { peer: range.to, from: remainingRange.previousIndex + 1, error: String(error) },
          'failed to read log entries for a follower; will retry',
        );
      }
      this.#options.core.reportUnreachable(range.to);
    }
  }

  /** Sends one message. Resolves with its last entry, or with null if it has none or the term has ended. */
  async #sendNextMessage(range: AppendRange): Promise<LogPosition | null> {
    const { packSender, logReader } = this.#options;
    if (!this.#isLeaderOf(range.term)) return null;
    const first = asIndex(range.previousIndex + 1);
    const pack = packSender?.findPack(range) ?? null;
    if (packSender !== undefined && pack !== null && pack.first <= first) {
      const record = await packSender.read(pack);
      if (!this.#isLeaderOf(range.term)) return null;
      // `record` is null if the pack is corrupt. Fall through to reading its entries, which starts their repair.
      if (record !== null) {
        packSender.send(range, pack, record);
        return pack.end;
      }
    }
    // Stop before the next pack, because the follower keeps only the packs that it receives from their start.
    const lastIndex = pack !== null && pack.first > first ? asIndex(pack.first - 1) : range.lastIndex;
    const entries =
      this.#getCached({ ...range, lastIndex }) ??
      (await logReader.tryReadRange(first, lastIndex, limits.appendBytesMax));
    if (!this.#isLeaderOf(range.term)) return null;
    this.#sendAppend(range, entries);
    return entries.at(-1) ?? null;
  }

  #sendAppend(range: AppendRange, entries: readonly Entry[]): void {
    const first = entries[0];
    invariant(
      first === undefined || first.index === range.previousIndex + 1,
      'the first entry of an append must directly follow its previous index',
    );
    const { lastIndex: _, ...append } = range;
    const message = { ...append, entries };
    // An empty append checks whether the appends in flight were lost, so it must follow them on the same connection. If
    // it overtook them, the follower would reject it, and the leader would send them all again.
    const hasAppendsInFlight = (this.#options.core.progress?.get(range.to)?.inflightMessages ?? 0) > 0;
    const channel = entries.length > 0 || hasAppendsInFlight ? 'bulk' : 'control';
    this.#options.link.send(toNodeId(range.to), { kind: 'raft', message }, channel);
  }

  #isLeaderOf(term: Term): boolean {
    const { core } = this.#options;
    return !this.#stopped && core.role === 'leader' && core.term === term;
  }

  stop(): void {
    this.#stopped = true;
  }
}
