/**
 * Puts exports into blocks (rules C3, F4). An export is checked whole before any part of it is proposed. Exports that
 * arrive together share a block. While one block is being proposed, the next one fills. It is proposed soon after the earlier
 * block has its outcome, or when it is full itself. A small block then waits for the clients that were just answered, so
 * that their next exports join it. A single client never waits.
 */
import { QuorateError } from '../common/errors.ts';
import { type Limits, limits } from '../common/limits.ts';
import type { ExportWithSpans, Redactor } from '../otlp/redaction/redactor.ts';
import type { SpanRejectionReason, SpanLimits } from '../otlp/span-limits.ts';
import { checkTimeUnit } from '../otlp/time-unit.ts';
import { walkExportSync, type WalkedExport, walkExport } from '../otlp/walk.ts';
import { WireError } from '../otlp/wire.ts';
import type { Clock } from '../platform/clock.ts';
import type { Codec } from '../platform/codec.ts';
import type { Executor } from '../platform/executor.ts';
import type { ProposalOutcome } from '../replication/replica/proposals.ts';
import { BatchDelayEstimator } from '../platform/batch-delay-estimator.ts';
import { BlockBuilder } from '../store/blocks/block-builder.ts';
import { getSummaryFormat } from '../store/blocks/block-summary.ts';
import type { ExportOrigin } from '../store/blocks/export-list.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import type { LogIndex, Mode } from '../raft/types.ts';

export interface IngestOptions {
  readonly clock: Clock;
  readonly codec: Codec;
  readonly executor: Executor;
  /** Makes block ids unique: 32 hex digits, new at every start of the process. */
  readonly bootId: string;
  readonly propose: (blockId: string, payload: Uint8Array) => Promise<ProposalOutcome>;
  /** The format level in force (rule B4). Blocks must not say more than all members can read. */
  readonly formatLevel: () => number;
  /** What an export comes to whose blocks are on this disk alone; see `LocalWrites.confirm`. */
  readonly confirmAlone: () => ProposalOutcome | Promise<ProposalOutcome>;
  readonly limits: SpanLimits & Pick<Limits, 'blockRawBytesTarget'>;
  /** null: spans are stored as they came. */
  readonly redactor: Redactor | null;
  /** null: no trace was ever deleted. */
  readonly deleted: () => Pick<TombstoneSet, 'has' | 'newest'> | null;
  /** Whether this node has applied deletions whose trace IDs it still has to fetch from another node. */
  readonly lacksTombstones: () => boolean;
  /** The error for a write whose outcome is unknown. */
  readonly unavailable: () => QuorateError;
  /** Called for every export that is stored, with the time that it took. */
  readonly acknowledged: (tookMs: number) => void;
}

/** The result for the spans of an acknowledged export. */
export interface WriteResult {
  readonly accepted: number;
  readonly rejected: number;
  /** Why the first rejected span was rejected; null if no span was. */
  readonly firstMessage: string | null;
  readonly countsByReason: ReadonlyMap<SpanRejectionReason, number>;
  /** A likely mistake in spans that were stored. */
  readonly warning?: string;
  /** What the acknowledgement means: `ap` if any part of the export is on the disk of this node alone so far. */
  readonly mode: Mode;
}

interface Waiting {
  readonly sinceMs: number;
  readonly request: Uint8Array;
  readonly walked: WalkedExport;
  readonly origin: ExportOrigin;
  /** How many spans are in a block already. */
  taken: number;
  /** How many blocks hold a part of this export and have no outcome yet. */
  pendingBlocks: number;
  outcome: ProposalOutcome;
  /** The client has its answer. At the deadline it is answered even if blocks have no outcome yet. */
  answered: boolean;
  readonly answer: (outcome: ProposalOutcome) => void;
}

/**
 * Before a block is sent, exports may join it for this number of event loop turns. Clients that were just answered send their
 * next exports in this time. Otherwise every second block of a busy node would hold one export, and each block costs CPU time
 * on all nodes. A turn of an idle node takes microseconds.
 */
const gatheringTurns = 4;
/** Exports that are put into blocks per turn of the event loop. More of them would delay other work (rule F4). */
const exportsPerTurn = 4;
/** Requests up to this size are walked without a pause, which takes about half a millisecond. */
const walkedAtOnceBytes = 256 * 1024;
/** Blocks up to this size are compressed without a pause, which takes about 2 ms. */
const sealedAtOnceBytes = 512 * 1024;

export class Ingest {
  readonly #options: IngestOptions;
  readonly #queue: Waiting[] = [];
  #builder: BlockBuilder;
  /** A builder whose block was sealed, kept for the next block. */
  #spare: BlockBuilder | null = null;
  /** Exports with spans in the block that is filling. */
  #inBlock = new Set<Waiting>();
  #inFlight = 0;
  /** The clients with exports in the block that got its outcome last. */
  readonly #clients: BatchDelayEstimator;
  #cancelWait: (() => void) | null = null;
  #counter = 0;
  #running = false;

  constructor(options: IngestOptions) {
    this.#options = options;
    this.#clients = new BatchDelayEstimator(options.clock);
    this.#builder = this.#newBuilder();
  }

  #newBuilder(): BlockBuilder {
    const spare = this.#spare;
    this.#spare = null;
    if (spare !== null) return spare;
    const { codec, bootId, limits: bounds } = this.#options;
    return new BlockBuilder({ codec, bootId, blockRawBytesTarget: bounds.blockRawBytesTarget });
  }

  /**
   * Stores an ExportTraceServiceRequest. Resolves once all its accepted spans are stored as `mode` says. Rejects with `bad-request`
   * if the request is damaged: then nothing is stored. Rejects with `unavailable` if the outcome is unknown, at the
   * latest at the write deadline, however long the queue is.
   */
  async write(request: Uint8Array, origin: ExportOrigin = {}): Promise<WriteResult> {
    const deletedTo = this.#options.deleted()?.newest;
    const walked = await this.#walk(request);
    const { spanCount, rejected } = walked;
    const { redactor, executor } = this.#options;
    // Nothing that must not be stored gets any further, so no block ever has it.
    const clean = redactor && (await executor.run(redactor.redact({ request, walked })));
    const outcome = spanCount > 0 ? await this.#store(clean ?? { request, walked }, origin) : 'committed';
    if (outcome === 'unknown') throw this.#options.unavailable();
    if (spanCount > 0) this.#checkTombstones({ request, walked }, deletedTo, outcome);
    const { count, firstMessage, countsByReason } = rejected;
    const warning = checkTimeUnit(walked);
    return {
      accepted: spanCount,
      rejected: count,
      firstMessage,
      countsByReason,
      ...(warning !== null && { warning }),
      mode: outcome === 'alone' ? 'ap' : 'cp',
    };
  }

  /**
   * Throws `unavailable` if the export has a span of a trace that was deleted after entry `deletedTo`, the newest deletion that this node
   * knew when the export arrived. A committed block is applied after every deletion that precedes it, so even a lagging node knows them
   * by now. The span may also have been readable briefly, which is why the outcome is unknown rather than a rejection. The retry
   * gets the rejection.
   */
  #checkTombstones(
    { request, walked }: ExportWithSpans,
    deletedTo: LogIndex | undefined,
    outcome: ProposalOutcome,
  ): void {
    if (outcome === 'committed' && this.#options.lacksTombstones())
      throw new QuorateError(
        'unavailable',
        'this node is still fetching the list of deleted traces: send the spans again',
      );
    const deleted = this.#options.deleted();
    if (deleted === null || deleted.newest === deletedTo) return;
    if (walked.spans.traceIdOffset.subarray(0, walked.spanCount).some((at) => deleted.has(request, at)))
      throw new QuorateError(
        'unavailable',
        'a trace in this export was deleted while the export was being stored: send it again to learn which spans are rejected',
      );
  }

  /**
   * True if exports already wait so long that a new one would miss its deadline. Such an export is refused before it is
   * read. So the exports that the node does take meet their deadline, however many are offered.
   */
  get isBehind(): boolean {
    const longest = this.#queue[0];
    return longest !== undefined && this.#options.clock.monotonicMs() - longest.sinceMs > limits.queueWaitMsMax;
  }

  /** Exports that are not completely in a block yet. */
  get waiting(): number {
    return this.#queue.length;
  }

  #store({ request, walked }: ExportWithSpans, origin: ExportOrigin): Promise<ProposalOutcome> {
    return new Promise((resolve) => {
      const cancelDeadline = this.#options.clock.after(limits.writeDeadlineMs, () => {
        // Spans that are not in a block yet are dropped. Spans that are in a block may still be committed.
        const place = this.#queue.indexOf(waiting);
        if (place >= 0) this.#queue.splice(place, 1);
        waiting.answer('unknown');
      });
      const waiting: Waiting = {
        sinceMs: this.#options.clock.monotonicMs(),
        request,
        walked,
        origin,
        taken: 0,
        pendingBlocks: 0,
        outcome: 'committed',
        answered: false,
        answer: (outcome) => {
          if (waiting.answered) return;
          waiting.answered = true;
          cancelDeadline();
          if (outcome !== 'unknown') this.#options.acknowledged(this.#options.clock.monotonicMs() - waiting.sinceMs);
          resolve(outcome);
        },
      };
      this.#queue.push(waiting);
      this.#clients.recordArrival();
      void this.#run();
    });
  }

  async #walk(request: Uint8Array): Promise<WalkedExport> {
    const spanLimits = this.#options.limits;
    try {
      const deleted = this.#options.deleted();
      if (request.length <= walkedAtOnceBytes) return walkExportSync(request, spanLimits, deleted);
      return await this.#options.executor.run(walkExport(request, spanLimits, deleted));
    } catch (error) {
      if (error instanceof WireError)
        throw new QuorateError(
          'bad-request',
          `the request is damaged, or holds logs or metrics instead of traces: ${error.message}`,
        );
      throw error;
    }
  }

  async #run(): Promise<void> {
    if (this.#running) return;
    this.#running = true;
    for (let turn = 0; turn < gatheringTurns; turn += 1) await this.#options.executor.nextTurn();
    for (;;) {
      for (let built = 0; built < exportsPerTurn && this.#hasRoom; built += 1) {
        const waiting = this.#queue[0];
        if (waiting === undefined) break;
        this.#build(waiting);
        if (waiting.taken === waiting.walked.spanCount) this.#queue.shift();
      }
      if (this.#inFlight === 0 && !this.#waitsForClients()) this.#send();
      if (this.#queue.length === 0 || !this.#hasRoom) break;
      await this.#options.executor.nextTurn();
    }
    this.#running = false;
  }

  /** True while the block is small, and more exports are about to come; then `#run` looks again in time. */
  #waitsForClients(): boolean {
    const { waitMs } = this.#clients;
    if (waitMs === 0 || this.#builder.isEmpty || this.#builder.rawBytes >= limits.sharedBytesTarget) return false;
    this.#cancelWait ??= this.#options.clock.after(waitMs, () => {
      this.#cancelWait = null;
      void this.#run();
    });
    return true;
  }

  get #hasRoom(): boolean {
    return this.#inFlight < limits.blocksInFlightMax;
  }

  #build(waiting: Waiting): void {
    const before = waiting.taken;
    waiting.taken = this.#builder.add(waiting.request, waiting.walked, before, waiting.origin);
    if (waiting.taken > before) {
      this.#inBlock.add(waiting);
      waiting.pendingBlocks += 1;
    }
    if (waiting.taken < waiting.walked.spanCount) this.#send();
  }

  #send(): void {
    if (this.#builder.isEmpty) return;
    this.#cancelWait?.();
    this.#cancelWait = null;
    const builder = this.#builder;
    const exports = this.#inBlock;
    this.#builder = this.#newBuilder();
    this.#inBlock = new Set();
    this.#inFlight += 1;
    void this.#propose(builder).then((outcome) => {
      this.#inFlight -= 1;
      for (const waiting of exports) this.#noteOutcome(waiting, outcome);
      this.#clients.recordAcknowledged(exports.size);
      void this.#run();
    });
  }

  /** Compressing a large block takes many milliseconds, so it is done in slices (rule F4). */
  async #propose(builder: BlockBuilder): Promise<ProposalOutcome> {
    const { executor, propose, clock, formatLevel } = this.#options;
    this.#counter += 1;
    const counter = this.#counter;
    const timeMs = Math.round(clock.nowMs());
    const format = getSummaryFormat(formatLevel());
    const { id, payload } =
      builder.rawBytes <= sealedAtOnceBytes
        ? builder.seal(counter, timeMs, format)
        : await executor.run(builder.sealIncrementally(counter, timeMs, format));
    if (builder.tryReset()) this.#spare = builder;
    return propose(id, payload);
  }

  #noteOutcome(waiting: Waiting, outcome: ProposalOutcome): void {
    waiting.pendingBlocks -= 1;
    // The weakest outcome of its blocks counts.
    if (outcome === 'unknown' || waiting.outcome === 'committed') waiting.outcome = outcome;
    if (waiting.pendingBlocks > 0 || waiting.taken < waiting.walked.spanCount) return;
    const weakest = waiting.outcome === 'alone' ? this.#options.confirmAlone() : waiting.outcome;
    if (typeof weakest === 'string') waiting.answer(weakest);
    else void weakest.then(waiting.answer);
  }
}
