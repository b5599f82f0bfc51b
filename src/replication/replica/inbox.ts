/**
 * The leader's inbox for blocks, to which any replica submits with `send`. The leader batches blocks and appends them
 * together (group commit), because many blocks cost little more CPU time than one.
 *
 * - A block enters the log at most once, and only in the term for which it was sent (rule C1 in docs/protocol.md). It
 *   may arrive twice, because its sender retransmits it if it appears lost.
 * - Local blocks, which a node in AP mode has already acknowledged from its local log, arrive in `early` messages. They
 *   enter the log in their original order (rule H2), so a block that overtakes its predecessor waits here.
 */
import { limits } from '../../common/limits.ts';
import { BatchDelayEstimator } from '../../platform/batch-delay-estimator.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Proposal } from '../../raft/options.ts';
import type { Raft } from '../../raft/raft.ts';
import { type LogIndex, toNodeId, type LocalPosition, type ReplicaId, type Term } from '../../raft/types.ts';
import { readBlockId, readLocalBlockId } from '../../store/blocks/block-format.ts';
import { BlockMerger } from '../../store/blocks/block-merger.ts';
import { hashPayload } from '../../store/log/entry.ts';
import { type LogMetadataTracker, isAtOrBefore } from '../../store/log/log-metadata.ts';
import { completedDelivery, type Delivery, failedDelivery } from '../transport/delivery.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { PeerMessage } from '../transport/transport.ts';

/** A block that the leader has received. */
export interface ReceivedBlock {
  /** The term for which the block was sent. */
  readonly term: Term;
  readonly payload: Uint8Array;
  /** The replica that sent the block and is waiting for it to be committed. */
  readonly sender: ReplicaId;
  /** For a local block, its predecessor, or null if that is known to be in the log. Undefined for other blocks. */
  readonly after?: LocalPosition | null | undefined;
}

export interface InboxOptions {
  readonly self: ReplicaId;
  readonly core: Pick<Raft, 'role' | 'leader' | 'term' | 'commit' | 'last' | 'propose'>;
  readonly link: Pick<PeerLink, 'send' | 'trackBulk'>;
  readonly clock: Clock;
  readonly codec: Codec;
  readonly metadata: Pick<LogMetadataTracker, 'current'>;
  /** Whether the leader may append blocks right now. Defaults to always. */
  readonly canAcceptBlocks?: () => boolean;
  /** Whether a log write is in progress. */
  readonly isWriting: () => boolean;
  /** Called when it is time to call `append`. */
  readonly onBatchReady: () => void;
}

/** The number of block IDs kept for deduplication. Senders give up after a deadline, so older IDs do not recur. */
const maxTrackedIds = 65_536;

export class Inbox {
  readonly #options: InboxOptions;
  readonly #merger: BlockMerger;
  /** The blocks of the current batch. */
  #batch: ReceivedBlock[] = [];
  #batchBytes = 0;
  #cancelTimer: (() => void) | null = null;
  /** Local blocks that are waiting for their predecessor. */
  #outOfOrderBlocks: ReceivedBlock[] = [];
  /** The last batch that this leader appended, or null once it is committed. */
  #uncommittedBatch: { readonly end: LogIndex; readonly blockCount: number } | null = null;
  /** Estimates when the senders of the last batch will send their next blocks. */
  readonly #delayEstimator: BatchDelayEstimator;
  /** The term to which `#appendedBlockIds` and `#newestLocalPositions` apply. */
  #term: Term | null = null;
  readonly #appendedBlockIds = new BoundedCache<string, true>(maxTrackedIds);
  /** The newest local block appended in this term, by origin (the disk whose local log it came from). */
  #newestLocalPositions: ReadonlyMap<string, LocalPosition> = new Map();

  constructor(options: InboxOptions) {
    this.#options = options;
    this.#merger = new BlockMerger(options.codec);
    this.#delayEstimator = new BatchDelayEstimator(options.clock);
  }

  /**
   * Sends a block to the leader of `term`, which may be this replica. `after` is a local block's predecessor (see
   * `ReceivedBlock`). The delivery is `lost` if the block cannot be sent now (rules C2, H2).
   */
  send(term: Term, payload: Uint8Array, after?: LocalPosition | null): Delivery {
    const { core, self, link } = this.#options;
    const { leader } = core;
    if (leader === null || term !== core.term) return failedDelivery;
    if (leader === self) {
      this.receive({ term, payload, after, sender: self });
      return completedDelivery;
    }
    const leaderNode = toNodeId(leader);
    const message: PeerMessage =
      after === undefined ? { kind: 'forward', term, payload } : { kind: 'early', term, after, payload };
    return link.send(leaderNode, message, 'bulk') ? link.trackBulk(leaderNode) : failedDelivery;
  }

  /** Drops the block unless this replica is the leader of its term. The sender then retries (rules C2, H2). */
  receive(block: ReceivedBlock): void {
    const { core } = this.#options;
    if (core.role !== 'leader' || core.term !== block.term) return;
    // Drop the block, because the core would reject a larger batch. The sender will retransmit it.
    if (this.#batchBytes >= limits.unsyncedBytesMax) return;
    this.#batch.push(block);
    this.#batchBytes += block.payload.length;
    this.#delayEstimator.recordArrival();
    this.scheduleAppend();
  }

  /** Appends the batch now or after a delay. Called whenever the reason for waiting may have ended. */
  scheduleAppend(): void {
    if (this.#batch.length === 0) return;
    const waitMs = this.#batchDelayMs;
    if (waitMs === 0) this.#options.onBatchReady();
    else this.#cancelTimer ??= this.#options.clock.after(waitMs, this.#options.onBatchReady);
  }

  /**
   * The maximum time for which the batch waits for more blocks. It waits until the previous batch is committed, and
   * then until the senders of that batch have sent their next blocks.
   *
   * While a log write is in progress, this disk could not accept the batch anyway, so the batch keeps growing and later
   * goes to each follower in one append. If that write is slow, the batch is sent before the write finishes, because a
   * quorum of the other replicas may store the batch sooner.
   */
  get #batchDelayMs(): number {
    if (this.#shouldGrowBatch && this.#uncommittedBatch !== null)
      return Math.max(limits.groupCommitDelayMsMax, this.#delayEstimator.timeoutMs);
    if (this.#options.isWriting()) return limits.groupCommitDelayMsMax;
    return this.#shouldGrowBatch ? this.#delayEstimator.remainingWaitMs : 0;
  }

  /** Whether the batch is small enough to wait for more blocks. The limit is higher if more are expected soon. */
  get #shouldGrowBatch(): boolean {
    const maxBytes = this.#delayEstimator.timeoutMs > 0 ? limits.batchBytesTarget : limits.smallWriteBytes;
    return this.#batchBytes < maxBytes;
  }

  /** Whether the batch should be included in a log write that starts now. */
  get isReadyForNextWrite(): boolean {
    return this.#batch.length > 0 && (this.#uncommittedBatch === null || !this.#shouldGrowBatch);
  }

  /** Called when the commit index may have advanced. Once the last batch is committed, its senders will send again. */
  onCommit(): void {
    if (this.#uncommittedBatch === null || this.#options.core.commit < this.#uncommittedBatch.end) return;
    this.#delayEstimator.recordAcknowledged(this.#uncommittedBatch.blockCount);
    this.#uncommittedBatch = null;
    this.cancelDelay();
    this.scheduleAppend();
  }

  /** Returns whether the core accepted the batch. `appliedTerm` is the term of the last applied entry. */
  append(appliedTerm: Term | null): boolean {
    this.cancelDelay();
    const { core, canAcceptBlocks } = this.#options;
    const received = this.#takeBlocks();
    // The leader may have changed while the blocks were waiting.
    if (core.role !== 'leader' || canAcceptBlocks?.() === false) return false;
    if (core.term !== this.#term) {
      this.#term = core.term;
      this.#appendedBlockIds.clear();
      this.#newestLocalPositions = new Map();
    }
    const previousLocalPositions = this.#newestLocalPositions;
    const blocks = received.filter((block) => block.term === core.term && this.#tryAdmit(block, appliedTerm));
    if (blocks.length === 0) return false;
    if (core.propose(this.#toProposals(blocks)) === 'appended') {
      this.#uncommittedBatch = { end: core.last.index, blockCount: blocks.length };
      return true;
    }
    this.#newestLocalPositions = previousLocalPositions;
    for (const { payload } of blocks) this.#appendedBlockIds.delete(readBlockId(payload));
    return false;
  }

  /** Removes and returns all waiting blocks. Local blocks come first, in local log order. */
  #takeBlocks(): readonly ReceivedBlock[] {
    const allBlocks = [...this.#outOfOrderBlocks, ...this.#batch];
    this.#outOfOrderBlocks = [];
    this.#batch = [];
    this.#batchBytes = 0;
    const regularBlocks = allBlocks.filter(({ after }) => after === undefined);
    if (regularBlocks.length === allBlocks.length) return allBlocks;
    const localBlocks = allBlocks.flatMap((block) => {
      const position = block.after === undefined ? null : readLocalBlockId(block.payload);
      return position === null ? [] : [{ block, position }];
    });
    localBlocks.sort((a, b) => a.position.start - b.position.start || a.position.number - b.position.number);
    return [...localBlocks.map(({ block }) => block), ...regularBlocks];
  }

  /** Returns true if the block is not a duplicate and may be appended now. The caller must then append it. */
  #tryAdmit(block: ReceivedBlock, appliedTerm: Term | null): boolean {
    if (block.after !== undefined) return appliedTerm === this.#term && this.#tryAdmitLocal(block, block.after);
    const id = readBlockId(block.payload);
    if (this.#appendedBlockIds.has(id)) return false;
    this.#appendedBlockIds.set(id, true);
    return true;
  }

  #tryAdmitLocal(block: ReceivedBlock, after: LocalPosition | null): boolean {
    const position = readLocalBlockId(block.payload);
    if (position === null) return false;
    const { early: appliedPositions } = this.#options.metadata.current;
    const newestPositions = [this.#newestLocalPositions.get(position.origin), appliedPositions[position.origin]];
    const isInLog = (candidate: LocalPosition): boolean =>
      newestPositions.some((newestPosition) => newestPosition !== undefined && isAtOrBefore(candidate, newestPosition));
    if (isInLog(position)) return false;
    if (after !== null && !isInLog(after)) {
      const bytes = this.#outOfOrderBlocks.reduce((sum, { payload }) => sum + payload.length, block.payload.length);
      if (bytes <= limits.unsyncedBytesMax) this.#outOfOrderBlocks.push(block);
      return false;
    }
    this.#newestLocalPositions = new Map(this.#newestLocalPositions).set(position.origin, position);
    return true;
  }

  /** Merges small blocks into one entry. Otherwise creates one entry per block. */
  #toProposals(blocks: readonly ReceivedBlock[]): readonly Proposal[] {
    const payloads = blocks.map(({ payload }) => payload);
    const senders = blocks.map(({ sender }) => sender);
    // Local blocks are never merged, because they must keep their IDs and order (rule H2).
    const canMerge = blocks.length > 1 && blocks.every(({ after }) => after === undefined);
    const merged = canMerge ? this.#merger.merge(payloads) : null;
    if (merged !== null) return [{ kind: 'block', payload: merged, payloadHash: hashPayload(merged), senders }];
    return blocks.map(({ payload, sender }) => ({
      kind: 'block',
      payload,
      payloadHash: hashPayload(payload),
      senders: [sender],
    }));
  }

  /** Cancels the batching delay. */
  cancelDelay(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }
}
