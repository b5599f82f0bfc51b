/**
 * Replicates the blocks of the local log into the Raft log, in order and exactly once (rule H2 in docs/protocol.md). A
 * lost block is retransmitted with all later ones, and the leader discards duplicates (rule C11). A block counts as replicated once this
 * node has applied it from the Raft log, or has installed a base that covers it.
 *
 *   replicated <= sent <= end of the local log
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Executor } from '../../platform/executor.ts';
import { asIndex, type Entry, type LocalPosition, type LogIndex, type Term } from '../../raft/types.ts';
import { type LocalBlockId, readLocalBlockId } from '../../store/blocks/block-format.ts';
import type { LogMetadataTracker } from '../../store/log/log-metadata.ts';
import { LossDetector } from '../replica/loss-detector.ts';
import type { Replica } from '../replica/replica.ts';
import { completedDelivery, type Delivery } from '../transport/delivery.ts';
import type { UnreplicatedSpans } from '../transport/transport.ts';
import { type BlockTotals, type LocalLog, getBlockTotals } from './local-log.ts';

export interface LocalLogReplicatorOptions {
  readonly localLog: LocalLog;
  readonly replica: Pick<Replica, 'sendLocalBlock' | 'logProgress'> & { readonly status: { readonly term: Term } };
  readonly metadata: LogMetadataTracker;
  readonly clock: Clock;
  readonly executor: Executor;
  readonly logger: Logger;
  /** Called when a corrupt block is skipped. */
  readonly onBlockLost?: () => void;
  readonly fatal: (error: Error) => void;
}

/** A block that has been sent but is not replicated yet. */
interface SentBlock extends BlockTotals {
  readonly blockIndex: LogIndex;
  /** Null if the block is corrupt. It is then lost, and nothing waits for it. */
  readonly id: LocalBlockId | null;
  readonly timeMs: number;
}

interface InFlightBlock extends SentBlock {
  /** The term for which the block was sent. */
  readonly term: Term;
  readonly delivery: Delivery;
}

interface Waiter {
  readonly blockIndex: LogIndex;
  readonly resolve: (isReplicated: boolean) => void;
}

const maxInFlightBytes = 8 * 1024 * 1024;
/** New blocks wait this long to share one Raft log write, which leaves the disk free for local writes. */
const batchDelayMs = 50;

export class LocalLogReplicator {
  readonly #options: LocalLogReplicatorOptions;
  /** Oldest first. */
  #inFlight: InFlightBlock[] = [];
  #inFlightBytes = 0;
  /** The newest block sent for each origin (a node's disk), which the next block names as its predecessor. */
  #predecessors = new Map<string, LocalPosition>();
  #nextIndex: LogIndex;
  #replicatedThrough: LogIndex;
  /** Blocks up to this index may be in the Raft log, because this process or an earlier one has sent them. */
  #sentThrough: LogIndex;
  /** The newest block that was found to be unreplicated when it was read or scheduled for retransmission. */
  #lastKnownUnreplicatedBlock: SentBlock | null = null;
  /** Watches the oldest block in flight. */
  #lossDetector: LossDetector | null = null;
  /** Whether the oldest block in flight is lost. Sending pauses until the later ones have left the connection. */
  #isLossKnown = false;
  /** How often the leader has dropped the oldest block. */
  #dropCount = 0;
  /** The newest term whose first entry this node has applied. */
  #startedTerm = 0;
  #isSending = false;
  /** Whether there may be blocks to send that the running loop has not seen. */
  #hasPendingWork = false;
  #stopped = false;
  #cancelBatchDelay: (() => void) | null = null;
  /** Callers that are waiting for a block to be replicated, oldest first. */
  #waiters: Waiter[] = [];
  /** Totals of the unreplicated blocks that have been counted so far. */
  readonly #backlog = { blocks: 0, spans: 0, bytes: 0 };
  /** The blocks that the local log held at startup have been counted up to this index. */
  #countedThrough: LogIndex;
  readonly #endAtStartup: LogIndex;
  readonly #startedMs: number;
  /**
   * When the unreplicated blocks of this process were appended, on the monotonic clock, oldest first. Each sample also
   * stands for the blocks up to the next sample.
   */
  #appendTimes: { readonly blockIndex: LogIndex; readonly monotonicMs: number }[] = [];

  constructor(options: LocalLogReplicatorOptions) {
    this.#options = options;
    const { localLog, clock } = options;
    this.#replicatedThrough = localLog.base;
    this.#countedThrough = localLog.base;
    this.#endAtStartup = localLog.end.index;
    this.#sentThrough = localLog.end.index;
    this.#nextIndex = asIndex(localLog.base + 1);
    this.#startedMs = clock.monotonicMs();
    void this.#failOnError(this.#countInitialBacklog());
  }

  /** Every block up to this index is in the Raft log and has been applied by this node. */
  get replicatedThrough(): LogIndex {
    return this.#replicatedThrough;
  }

  /**
   * Whether `replicatedThrough` covers all local blocks that are in the Raft log. After startup, this requires reading
   * the local log. From then on, `replicatedThrough` advances synchronously when this node applies a block.
   */
  get isProgressKnown(): boolean {
    return (
      this.#replicatedThrough >= this.#sentThrough ||
      this.#inFlight.length > 0 ||
      this.#lastKnownUnreplicatedBlock?.blockIndex === this.#replicatedThrough + 1
    );
  }

  /** The spans that only this node has. After a restart with a large backlog, counting them takes some time. */
  get unreplicated(): UnreplicatedSpans {
    const { blocks, spans, bytes } = this.#backlog;
    if (this.#replicatedThrough >= this.#options.localLog.end.index) return { blocks: 0, spans, bytes, ageMs: 0 };
    return { blocks: Math.max(1, blocks), spans, bytes, ageMs: Math.ceil(this.#oldestAgeMs) };
  }

  /**
   * The age of the oldest unreplicated block, or 0 if it is not known yet. It may be too high, but must not be
   * too low, because a deletion's search waits only for blocks that are older than the search.
   */
  get #oldestAgeMs(): number {
    const { clock } = this.#options;
    const oldestIndex = this.#replicatedThrough + 1;
    if (oldestIndex > this.#endAtStartup) {
      const sample = this.#appendTimes.findLast(({ blockIndex }) => blockIndex <= oldestIndex);
      return sample === undefined ? 0 : clock.monotonicMs() - sample.monotonicMs;
    }
    // A block from an earlier process has only a wall-clock time, and that clock may have been set back. Such a block
    // must count as older than any search that is still waiting, even one that began before this process.
    const oldestBlock = this.#inFlight[0] ?? this.#lastKnownUnreplicatedBlock;
    if (oldestBlock === null) return 0;
    const minAgeMs = clock.monotonicMs() - this.#startedMs + limits.readDeadlineMs;
    return Math.max(clock.nowMs() - oldestBlock.timeMs, minAgeMs);
  }

  /** Called when a new block is durable in the local log. */
  onAppended(entry: Pick<Entry, 'index' | 'payload'>): void {
    this.#adjustBacklog(getBlockTotals(entry), 1);
    this.#sampleAppendTime(entry.index);
    this.#cancelBatchDelay ??= this.#options.clock.after(batchDelayMs, () => {
      this.#cancelBatchDelay = null;
      this.#wake();
    });
  }

  /** Samples are at least 1% of the backlog's age apart, so their number grows only logarithmically in a partition. */
  #sampleAppendTime(blockIndex: LogIndex): void {
    const nowMs = this.#options.clock.monotonicMs();
    const oldestMs = this.#appendTimes[0]?.monotonicMs ?? nowMs;
    const newestMs = this.#appendTimes.at(-1)?.monotonicMs ?? -Infinity;
    if (nowMs - newestMs >= Math.max(batchDelayMs, (nowMs - oldestMs) / 100))
      this.#appendTimes.push({ blockIndex, monotonicMs: nowMs });
  }

  /** Resolves with true once all blocks up to `blockIndex` are replicated, or with false if one of them is lost. */
  waitUntilReplicated(blockIndex: LogIndex): Promise<boolean> {
    if (blockIndex <= this.#replicatedThrough) return Promise.resolve(true);
    return new Promise((resolve) => void this.#waiters.push({ blockIndex, resolve }));
  }

  /** Called when this node has applied more of the Raft log. */
  onApplied(): void {
    const previousReplicatedThrough = this.#replicatedThrough;
    const candidate = this.#lastKnownUnreplicatedBlock;
    // The next block is already replicated, because it was sent before the last `#resend` or before startup.
    if (this.#inFlight.length === 0 && candidate?.blockIndex === this.#nextIndex && this.#isReplicated(candidate))
      this.#recordSent(candidate, completedDelivery);
    for (let [oldest] = this.#inFlight; oldest !== undefined && this.#isReplicated(oldest); [oldest] = this.#inFlight) {
      this.#inFlight.shift();
      this.#inFlightBytes -= oldest.bytes;
      this.#replicatedThrough = oldest.blockIndex;
      if (oldest.blockIndex > this.#endAtStartup || oldest.blockIndex <= this.#countedThrough)
        this.#adjustBacklog(oldest, -1);
    }
    if (this.#replicatedThrough === previousReplicatedThrough) return;
    this.#resetLossDetection();
    this.#dropCount = 0;
    if (this.#replicatedThrough >= this.#options.localLog.end.index) this.#appendTimes = [];
    while ((this.#appendTimes[1]?.blockIndex ?? Infinity) <= this.#replicatedThrough + 1) this.#appendTimes.shift();
    while (this.#waiters[0] !== undefined && this.#waiters[0].blockIndex <= this.#replicatedThrough)
      this.#waiters.shift()?.resolve(true);
    this.#wake();
  }

  /** Called for each no-op. A leader accepts local blocks only after it has applied the one that starts its term. */
  onNoopApplied({ term, index }: Pick<Entry, 'term' | 'index'>): void {
    if (term <= this.#startedTerm) return;
    this.#startedTerm = term;
    const sentTerm = this.#inFlight[0]?.term ?? 0;
    // The leader has dropped only the blocks that arrived before it applied the no-op. That is unlikely if this node is
    // catching up, or if the link is so slow that blocks are still in transit. The loss detector then decides.
    const mayBeDropped = index >= this.#options.replica.logProgress.leaderLast && !this.#hasBlocksInTransit;
    if (sentTerm < term || (sentTerm === term && mayBeDropped)) this.#resend();
  }

  /** Retransmits all unreplicated blocks. */
  #resend(): void {
    this.#nextIndex = asIndex(this.#replicatedThrough + 1);
    this.#lastKnownUnreplicatedBlock = this.#inFlight[0] ?? this.#lastKnownUnreplicatedBlock;
    this.#inFlight = [];
    this.#inFlightBytes = 0;
    this.#predecessors = new Map();
    this.#resetLossDetection();
    this.#wake();
  }

  #resetLossDetection(): void {
    this.#lossDetector = null;
    this.#isLossKnown = false;
  }

  /** Called a few times per second. */
  poll(): void {
    const { clock, replica } = this.#options;
    const [oldest] = this.#inFlight;
    if (oldest === undefined) return this.#wake();
    if (oldest.term !== replica.status.term) return this.#resend();
    this.#lossDetector ??= new LossDetector(oldest.delivery, { clock, getLogProgress: () => replica.logProgress });
    this.#isLossKnown ||= this.#lossDetector.isLost(this.#dropCount);
    if (!this.#isLossKnown || this.#hasBlocksInTransit) return this.#wake();
    if (oldest.delivery.state === 'delivered') this.#dropCount += 1;
    this.#resend();
  }

  get #hasBlocksInTransit(): boolean {
    return this.#inFlight.some(({ delivery }) => delivery.state === 'in-transit');
  }

  get #hasWindowSpace(): boolean {
    if (this.#isLossKnown) return false;
    // A leader that keeps dropping blocks, for example because its disk is full, gets one at a time.
    return this.#dropCount > 1 ? this.#inFlight.length === 0 : this.#inFlightBytes < maxInFlightBytes;
  }

  #adjustBacklog({ blocks, spans, bytes }: BlockTotals, sign: 1 | -1): void {
    this.#backlog.blocks += sign * blocks;
    this.#backlog.spans += sign * spans;
    this.#backlog.bytes += sign * bytes;
  }

  #wake(): void {
    this.#hasPendingWork = true;
    if (this.#isSending || this.#stopped) return;
    this.#isSending = true;
    void this.#failOnError(this.#runSendLoop());
  }

  async #runSendLoop(): Promise<void> {
    while (this.#hasPendingWork) {
      this.#hasPendingWork = false;
      await this.#sendBatch();
    }
    this.#isSending = false;
  }

  async #sendBatch(): Promise<void> {
    const { localLog, replica, logger } = this.#options;
    while (!this.#stopped && this.#nextIndex <= localLog.end.index && this.#hasWindowSpace) {
      const blockIndex = this.#nextIndex;
      const entry = await localLog.tryRead(blockIndex);
      // `#resend` may have rewound the position during the read.
      if (this.#nextIndex !== blockIndex) continue;
      const id = entry === null ? null : readLocalBlockId(entry.payload);
      if (entry === null || id === null) {
        logger.error(
          { block: blockIndex },
          'corrupt block in the local log; its spans, acknowledged in ap mode, are lost unless already replicated. Check the disk',
        );
        this.#options.onBlockLost?.();
        for (const { resolve } of this.#waiters.splice(0)) resolve(false);
        this.#recordSent({ blockIndex, id: null, timeMs: 0, blocks: 0, spans: 0, bytes: 0 }, completedDelivery);
      } else {
        const sentBlock = { blockIndex, id, timeMs: entry.timeMs, ...getBlockTotals(entry) };
        const predecessor = this.#predecessors.get(id.origin) ?? null;
        let delivery = completedDelivery;
        if (!this.#isReplicated(sentBlock)) {
          this.#lastKnownUnreplicatedBlock = sentBlock;
          delivery = replica.sendLocalBlock(entry.payload, predecessor);
          if (delivery.state === 'lost') return;
        }
        this.#recordSent(sentBlock, delivery);
      }
      if (this.#inFlight.length === 1) this.onApplied();
    }
  }

  /** Records that the next block is in flight or has already been replicated. */
  #recordSent(sentBlock: SentBlock, delivery: Delivery): void {
    if (sentBlock.id !== null) this.#predecessors.set(sentBlock.id.origin, sentBlock.id);
    this.#inFlight.push({ ...sentBlock, term: this.#options.replica.status.term, delivery });
    this.#inFlightBytes += sentBlock.bytes;
    this.#nextIndex = asIndex(sentBlock.blockIndex + 1);
    if (sentBlock.blockIndex > this.#sentThrough) this.#sentThrough = sentBlock.blockIndex;
  }

  /** Counts the backlog that an earlier process left behind. */
  async #countInitialBacklog(): Promise<void> {
    const { localLog, executor } = this.#options;
    while (this.#countedThrough < this.#endAtStartup && !this.#stopped) {
      const blockIndex = asIndex(Math.max(this.#countedThrough, this.#replicatedThrough) + 1);
      if (blockIndex > this.#endAtStartup) break;
      const entry = await localLog.tryRead(blockIndex).catch(() => null);
      if (blockIndex > this.#replicatedThrough && entry !== null) this.#adjustBacklog(getBlockTotals(entry), 1);
      this.#countedThrough = blockIndex;
      await executor.nextTurn();
    }
  }

  async #failOnError(work: Promise<void>): Promise<void> {
    try {
      await work;
    } catch (error) {
      if (!this.#stopped) this.#options.fatal(toError(error));
    }
  }

  #isReplicated({ id }: SentBlock): boolean {
    return id === null || this.#options.metadata.hasApplied(id);
  }

  stop(): void {
    this.#stopped = true;
    this.#cancelBatchDelay?.();
  }
}
