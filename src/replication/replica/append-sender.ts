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
import { invariant } from '../../raft/invariant.ts';
import type { AppendRange, Snapshot } from '../../raft/message.ts';
import type { Raft } from '../../raft/raft.ts';
import {
  asIndex,
  type Entry,
  type LogIndex,
  type LogPosition,
  type ReplicaId,
  type Term,
  toNodeId,
} from '../../raft/types.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import { CorruptEntryError } from '../../store/storage-errors.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { AppendWatcher } from './append-watcher.ts';
import type { PackSender } from './pack-sender.ts';

export interface AppendSenderOptions {
  readonly log: Pick<BlockLog, 'getCachedEntries'>;
  readonly logReader: Pick<LogReader, 'tryReadRange' | 'getRepairError'>;
  readonly logger: Logger;
  readonly core: Pick<Raft, 'role' | 'term' | 'progress' | 'reportUnreachable'>;
  readonly link: Pick<PeerLink, 'send' | 'sendUnlessInTransit' | 'trackBulk'>;
  readonly appendWatcher: Pick<AppendWatcher, 'onSent'>;
  /** If omitted, packed entries are rebuilt and sent like all others. */
  readonly packSender?: PackSender;
}

/** The last entry that was sent, `blocked` if the message must be tried again later, or null if the range is done. */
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

  /** A snapshot uses the bulk channel too, because it can hold a megabyte of alert state. */
  sendSnapshot(message: Snapshot): void {
    const key = `snapshot ${message.term} ${message.session} ${message.base.position.index}`;
    this.#options.link.sendUnlessInTransit(toNodeId(message.to), key, { kind: 'raft', message });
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
      // Wait for the repair. Starting over would resend the entries in flight after every heartbeat.
      if (error instanceof CorruptEntryError && this.#options.logReader.getRepairError(error.index) !== null)
        return 'blocked';
      this.#options.logger.error(
        { peer: range.to, from: range.previousIndex + 1, error: String(error) },
        'failed to read log entries for a follower; will retry',
      );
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
      if (record !== null) {
        if (!packSender.send(range, pack, record)) return 'blocked';
        this.#watch(range.to, pack.last);
        return pack.end;
      }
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
    const { core, link } = this.#options;
    const { lastIndex: _, ...append } = range;
    const message = { kind: 'raft', message: { ...append, entries } } as const;
    const node = toNodeId(range.to);
    const progress = core.progress?.get(range.to);
    if (entries.length > 0 && progress?.state !== 'probe') {
      const isSent = link.send(node, message, 'bulk');
      if (isSent) this.#watch(range.to, asIndex(range.previousIndex + entries.length));
      return isSent;
    }
    // A probe checks whether earlier appends were lost, so it must follow them on the same connection. If it overtook
    // them, the follower would reject it, and the leader would send them all again.
    const isBulkIdle = (progress?.inflightMessages ?? 0) === 0 && link.trackBulk(node).state !== 'in-transit';
    if (entries.length === 0 && isBulkIdle) return link.send(node, message, 'control');
    return link.sendUnlessInTransit(node, `probe ${range.term} ${range.session} ${range.previousIndex}`, message);
  }

  #watch(to: ReplicaId, last: LogIndex): void {
    this.#options.appendWatcher.onSent(to, last, this.#options.link.trackBulk(toNodeId(to)));
  }

  #isLeaderOf(term: Term): boolean {
    const { core } = this.#options;
    return !this.#isStopped && core.role === 'leader' && core.term === term;
  }

  stop(): void {
    this.#isStopped = true;
  }
}
