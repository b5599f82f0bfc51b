/**
 * Attaches entries to append messages and sends them, in order for each follower. Recent entries come from the cache.
 * Older ones are read from disk, without delaying other followers. Packed entries are sent as whole packs if possible.
 *
 * The Raft core only estimates the size of older entries, so it may request more than the transport can queue. Sending
 * then pauses at the rejected message. Skipping it would make the follower reject everything that follows.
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
  /** If omitted, packed entries are rebuilt and sent like all others. */
  readonly packSender?: PackSender;
}

/** The last entry that was sent, `blocked` if the transport rejected the message, or null if the range is done. */
type SendResult = LogPosition | 'blocked' | null;

/** Whether `range` precedes `next` in the same replication session, without overlapping it. */
const isBefore = (range: AppendRange, next: AppendRange): boolean =>
  range.term === next.term &&
  range.session === next.session &&
  range.previousIndex < next.previousIndex &&
  range.lastIndex <= next.previousIndex;

export class AppendSender {
  readonly #options: AppendSenderOptions;
  /** The unsent ranges of each follower, in log order. Absent if there are none. */
  readonly #queues = new Map<ReplicaId, AppendRange[]>();
  /** The followers for which `#drain` is running. */
  readonly #drainingFollowers = new Set<ReplicaId>();
  #isStopped = false;

  constructor(options: AppendSenderOptions) {
    this.#options = options;
  }

  send(range: AppendRange): void {
    const queue = this.#queues.get(range.to);
    const isPacked = this.#options.packSender?.findPack(range) != null;
    const entries = queue === undefined && !isPacked ? this.#getCached(range) : null;
    if (entries !== null) {
      this.#sendAppend(range, entries);
      return;
    }
    // A retransmission supersedes the unsent ranges from its start onward, which keeps the queue bounded.
    this.#queues.set(range.to, [...(queue ?? []).filter((queued) => isBefore(queued, range)), range]);
    if (!this.#drainingFollowers.has(range.to)) void this.#drain(range.to);
  }

  #getCached(range: AppendRange): readonly Entry[] | null {
    if (range.lastIndex === range.previousIndex) return [];
    return this.#options.log.getCachedEntries(asIndex(range.previousIndex + 1), range.lastIndex);
  }

  /**
   * Sends a follower's ranges until the transport rejects a message. The next `send` resumes from that message. It is
   * certain to come, because the core keeps probing a responsive follower that has unacknowledged appends.
   */
  async #drain(to: ReplicaId): Promise<void> {
    const { packSender } = this.#options;
    this.#drainingFollowers.add(to);
    for (let range = this.#queues.get(to)?.[0]; range !== undefined; range = this.#queues.get(to)?.[0]) {
      const unsent = packSender === undefined ? range : packSender.omitSentEntries(range);
      const last = unsent === null ? null : await this.#readAndSend(unsent);
      const queue = this.#queues.get(to) ?? [];
      // The range was superseded during the read.
      if (queue[0] !== range) continue;
      if (last === 'blocked') {
        queue[0] = unsent ?? range;
        break;
      }
      // Entries that are larger than the core estimated are split over several appends.
      if (last !== null && last.index < range.lastIndex)
        queue[0] = { ...range, previousIndex: last.index, previousTerm: last.term };
      else queue.shift();
      if (queue.length === 0) this.#queues.delete(to);
    }
    this.#drainingFollowers.delete(to);
  }

  /** Sends the first message of a range. Never rejects. */
  async #readAndSend(range: AppendRange): Promise<SendResult> {
    try {
      return await this.#sendNextMessage(range);
    } catch (error) {
      // An entry that is being repaired is not an error. The core requests it again after the next heartbeats.
      if (!(error instanceof CorruptEntryError) || this.#options.logReader.getRepairError(error.index) === null) {
        this.#options.logger.error(
          { peer: range.to, from: range.previousIndex + 1, error: String(error) },
          'failed to read log entries for a follower; will retry',
        );
      }
      this.#options.core.reportUnreachable(range.to);
      return null;
    }
  }

  async #sendNextMessage(range: AppendRange): Promise<SendResult> {
    const { packSender, logReader } = this.#options;
    if (!this.#isLeaderOf(range.term)) return null;
    const first = asIndex(range.previousIndex + 1);
    const pack = packSender?.findPack(range) ?? null;
    if (packSender !== undefined && pack !== null && pack.first <= first) {
      const record = await packSender.read(pack);
      if (!this.#isLeaderOf(range.term)) return null;
      // `record` is null if the pack is corrupt. Fall through to reading its entries, which starts their repair.
      if (record !== null) return packSender.send(range, pack, record) ? pack.end : 'blocked';
    }
    // Stop before the next pack, because the follower keeps only the packs that it receives from their start.
    const lastIndex = pack !== null && pack.first > first ? asIndex(pack.first - 1) : range.lastIndex;
    const entries =
      this.#getCached({ ...range, lastIndex }) ??
      (await logReader.tryReadRange(first, lastIndex, limits.appendBytesMax));
    if (!this.#isLeaderOf(range.term)) return null;
    return this.#sendAppend(range, entries) ? (entries.at(-1) ?? null) : 'blocked';
  }

  #sendAppend(range: AppendRange, entries: readonly Entry[]): boolean {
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
    return this.#options.link.send(toNodeId(range.to), { kind: 'raft', message }, channel);
  }

  #isLeaderOf(term: Term): boolean {
    const { core } = this.#options;
    return !this.#isStopped && core.role === 'leader' && core.term === term;
  }

  stop(): void {
    this.#isStopped = true;
  }
}
