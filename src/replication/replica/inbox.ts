/**
 * The leader's inbox of blocks. Any replica brings a block there with `send`. The leader collects blocks, because many
 * blocks cost hardly more CPU time than a single one, and then appends them together:
 *
 * - A block enters the log only in the term that it was sent for, and once (rule C1). Its sender sends it again when it
 *   seems lost, so it may arrive twice.
 * - The own blocks of a node enter the log in the order of its own log (rule H2). A block may overtake the one before
 *   it on the network. Then it waits here.
 */
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Codec } from '../../platform/codec.ts';
import { formatLevelOfMergedBlocks } from '../../raft/format-level.ts';
import type { Proposal } from '../../raft/options.ts';
import type { Raft } from '../../raft/raft.ts';
import { type LogIndex, toNodeId, type LocalPosition, type ReplicaId, type Term } from '../../raft/types.ts';
import { BatchDelayEstimator } from '../../platform/batch-delay-estimator.ts';
import { readBlockId, readLocalBlockId } from '../../store/blocks/block-format.ts';
import { BlockMerger } from '../../store/blocks/block-merger.ts';
import { hashPayload } from '../../store/log/entry.ts';
import { type LogMetadataTracker, isAtOrBefore } from '../../store/log/log-metadata.ts';
import type { PeerLink } from '../transport/peer-link.ts';

/** A block that came to the leader. */
export interface ArrivedBlock {
  /** The term that it is meant for. */
  readonly term: Term;
  readonly payload: Uint8Array;
  /** The replica that sent it, and waits until it is committed. */
  readonly sender: ReplicaId;
  /** Of an own block: the one before it, or null if that is in the log for certain. Otherwise undefined. */
  readonly after?: LocalPosition | null | undefined;
}

export interface InboxOptions {
  readonly self: ReplicaId;
  readonly core: Pick<Raft, 'role' | 'leader' | 'term' | 'commit' | 'last' | 'formatLevel' | 'propose'>;
  readonly link: Pick<PeerLink, 'send'>;
  readonly clock: Clock;
  readonly codec: Codec;
  readonly facts: Pick<LogMetadataTracker, 'current'>;
  /** Whether a leader may take blocks into its log now. Without this option, it always may. */
  readonly takesBlocks?: () => boolean;
  /** Whether a write of the log is under way. */
  readonly isWriting: () => boolean;
  /** It is time to call `append`. */
  readonly due: () => void;
}

/** Ids remembered per term. A node gives its block up after a deadline, so older ids do not come back. */
const idsMax = 65_536;

export class Inbox {
  readonly #options: InboxOptions;
  readonly #joiner: BlockMerger;
  /** Blocks that wait for others. */
  #arrived: ArrivedBlock[] = [];
  #arrivedBytes = 0;
  #cancelTimer: (() => void) | null = null;
  /** Own blocks that wait for the one before them. */
  #ahead: ArrivedBlock[] = [];
  /** The blocks that this leader appended last; null once they are committed. */
  #appended: { readonly end: LogIndex; readonly blocks: number } | null = null;
  /** The nodes that built them. */
  readonly #senders: BatchDelayEstimator;
  /** The term in which the blocks of `#ids` and `#newestOwn` were appended. */
  #term: Term | null = null;
  readonly #ids = new BoundedCache<string, true>(idsMax);
  /** By origin. */
  #newestOwn: ReadonlyMap<string, LocalPosition> = new Map();

  constructor(options: InboxOptions) {
    this.#options = options;
    this.#joiner = new BlockMerger(options.codec);
    this.#senders = new BatchDelayEstimator(options.clock);
  }

  /**
   * Sends a block to the leader of `term`, which may be this replica. For `after`, see `ArrivedBlock`. Returns false if the
   * block cannot be sent now. It may also be lost on the way (rules C2, H2).
   */
  send(term: Term, payload: Uint8Array, after?: LocalPosition | null): boolean {
    const { core, self, link } = this.#options;
    const { leader } = core;
    if (leader === null || term !== core.term) return false;
    if (leader === self) {
      this.receive({ term, payload, after, sender: self });
      return true;
    }
    const to = toNodeId(leader);
    if (after === undefined) return link.send(to, { kind: 'forward', term, payload }, 'bulk');
    return link.send(to, { kind: 'early', term, after, payload }, 'bulk');
  }

  /** A block for the leader of its term. Any other replica drops it, and the sender notices. */
  receive(block: ArrivedBlock): void {
    const { core } = this.#options;
    if (core.role !== 'leader' || core.term !== block.term) return;
    // The core would not take more than this. The node that built the block sends it again.
    if (this.#arrivedBytes >= limits.unsyncedBytesMax) return;
    this.#arrived.push(block);
    this.#arrivedBytes += block.payload.length;
    this.#senders.recordArrival();
    this.gather();
  }

  /** Has the collected blocks appended, now or later. Called whenever there may be nothing left to wait for. */
  gather(): void {
    if (this.#arrived.length === 0) return;
    const waitMs = this.#waitMs;
    if (waitMs === 0) this.#options.due();
    else this.#cancelTimer ??= this.#options.clock.after(waitMs, this.#options.due);
  }

  /**
   * How long the collected blocks wait for others, at most. They also wait until the blocks before them are committed,
   * and then for the nodes that built those.
   *
   * While the log is being written, this disk could not take them yet. So they leave together, in one append to each
   * follower. When that write takes long, they leave before it ends: a majority of the other replicas may have them
   * sooner.
   */
  get #waitMs(): number {
    if (this.#isWorthSharing && this.#appended !== null) return Math.max(limits.gatherMsMax, this.#senders.timeoutMs);
    if (this.#options.isWriting()) return limits.gatherMsMax;
    return this.#isWorthSharing ? this.#senders.waitMs : 0;
  }

  /** Whether more blocks should join the collected ones: always while these are small, and else if more are about to come. */
  get #isWorthSharing(): boolean {
    const bytesMax = this.#senders.timeoutMs > 0 ? limits.sharedBytesTarget : limits.smallBytes;
    return this.#arrivedBytes < bytesMax;
  }

  /** Whether the collected blocks go into the next write of the log, if that begins now. */
  get joinsNextWrite(): boolean {
    return this.#arrived.length > 0 && (this.#appended === null || !this.#isWorthSharing);
  }

  /** The core may have committed more. The nodes that built the last blocks will send the next ones then. */
  noteCommit(): void {
    if (this.#appended === null || this.#options.core.commit < this.#appended.end) return;
    this.#senders.recordAcknowledged(this.#appended.blocks);
    this.#appended = null;
    this.endWait();
    this.gather();
  }

  /**
   * Appends the collected blocks. Returns whether the core took them. `appliedTerm` is the term of the last entry that this
   * replica has applied.
   */
  append(appliedTerm: Term | null): boolean {
    this.endWait();
    const { core, takesBlocks } = this.#options;
    const arrived = this.#takeArrived();
    // The leader may have changed while the blocks waited.
    if (core.role !== 'leader' || takesBlocks?.() === false) return false;
    if (core.term !== this.#term) {
      this.#term = core.term;
      this.#ids.clear();
      this.#newestOwn = new Map();
    }
    const newestOwn = this.#newestOwn;
    const blocks = arrived.filter((block) => block.term === core.term && this.#admits(block, appliedTerm));
    if (blocks.length === 0) return false;
    if (core.propose(this.#proposalsOf(blocks)) === 'appended') {
      this.#appended = { end: core.last.index, blocks: blocks.length };
      return true;
    }
    this.#newestOwn = newestOwn;
    for (const { payload } of blocks) this.#ids.delete(readBlockId(payload));
    return false;
  }

  /** All blocks that wait here. Own blocks come first, in the order of their own logs. */
  #takeArrived(): readonly ArrivedBlock[] {
    const all = [...this.#ahead, ...this.#arrived];
    this.#ahead = [];
    this.#arrived = [];
    this.#arrivedBytes = 0;
    const others = all.filter(({ after }) => after === undefined);
    if (others.length === all.length) return all;
    const own = all.flatMap((block) => {
      const place = block.after === undefined ? null : readLocalBlockId(block.payload);
      return place === null ? [] : [{ block, place }];
    });
    own.sort((left, right) => left.place.start - right.place.start || left.place.number - right.place.number);
    return [...own.map(({ block }) => block), ...others];
  }

  /** Whether the log lacks this block, and can take it now. The caller then appends it. */
  #admits(block: ArrivedBlock, appliedTerm: Term | null): boolean {
    if (block.after !== undefined) return appliedTerm === this.#term && this.#admitsOwn(block, block.after);
    const id = readBlockId(block.payload);
    if (this.#ids.has(id)) return false;
    this.#ids.set(id, true);
    return true;
  }

  #admitsOwn(block: ArrivedBlock, after: LocalPosition | null): boolean {
    const place = readLocalBlockId(block.payload);
    if (place === null) return false;
    const newest = [this.#newestOwn.get(place.origin), this.#options.facts.current.early[place.origin]];
    const isInLog = (one: LocalPosition): boolean =>
      newest.some((known) => known !== undefined && isAtOrBefore(one, known));
    if (isInLog(place)) return false;
    if (after !== null && !isInLog(after)) {
      const bytes = this.#ahead.reduce((sum, { payload }) => sum + payload.length, block.payload.length);
      if (bytes <= limits.unsyncedBytesMax) this.#ahead.push(block);
      return false;
    }
    this.#newestOwn = new Map(this.#newestOwn).set(place.origin, place);
    return true;
  }

  /** What to propose for these blocks: one entry for all of them if they are small, otherwise one for each. */
  #proposalsOf(blocks: readonly ArrivedBlock[]): readonly Proposal[] {
    const { formatLevel } = this.#options.core;
    const payloads = blocks.map(({ payload }) => payload);
    const senders = blocks.map(({ sender }) => sender);
    // Own blocks keep the order and the names of their own log (rule H2).
    const canJoin = blocks.length > 1 && blocks.every(({ after }) => after === undefined);
    const joined = canJoin && formatLevel >= formatLevelOfMergedBlocks ? this.#joiner.merge(payloads) : null;
    if (joined !== null) return [{ kind: 'block', payload: joined, payloadHash: hashPayload(joined), senders }];
    return blocks.map(({ payload, sender }) => ({
      kind: 'block',
      payload,
      payloadHash: hashPayload(payload),
      senders: [sender],
    }));
  }

  /** The collected blocks wait no longer for others. */
  endWait(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }
}
