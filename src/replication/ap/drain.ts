/**
 * Brings the blocks of the own log into the Raft log, in their order and each once (rule H2). A block that seems lost on
 * the way is sent again: the leader takes none twice. A block is copied once this node has applied it from the Raft
 * log, or from a base that covers it.
 *
 *   copied <= sent <= end of the own log
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Executor } from '../../platform/executor.ts';
import { asIndex, type LogIndex, type LocalPosition } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import { type LocalBlockId, readLocalBlockId } from '../../store/blocks/block-format.ts';
import type { LogMetadataTracker } from '../../store/log/log-metadata.ts';
import type { UnreplicatedSpans } from '../transport/transport.ts';
import { type OwnBlocks, type LocalLog, weightOfBlock } from './own-log.ts';

export interface DrainOptions {
  readonly own: LocalLog;
  readonly replica: Pick<Replica, 'sendLocalBlock'>;
  readonly facts: LogMetadataTracker;
  readonly clock: Clock;
  readonly executor: Executor;
  readonly logger: Logger;
  readonly fatal: (error: Error) => void;
}

/** A block that is on its way. */
interface Sent extends OwnBlocks {
  readonly number: LogIndex;
  /** null: the block is damaged. It is lost, and nothing waits for it. */
  readonly name: LocalBlockId | null;
  readonly timeMs: number;
}

interface Waiting {
  readonly number: LogIndex;
  readonly resolve: (isStored: boolean) => void;
}

/** Bytes of blocks that are on their way at a time. */
const inFlightBytesMax = 8 * 1024 * 1024;
/** New blocks gather for so long. Then one write of the Raft log takes them together, and leaves the disk to acknowledgements. */
const gatherMs = 50;

export class Drain {
  readonly #options: DrainOptions;
  /** Oldest first. */
  #sent: Sent[] = [];
  #sentBytes = 0;
  /** The newest block that was sent, by origin: the next one names it. */
  #before = new Map<string, LocalPosition>();
  #next: LogIndex;
  #copied: LogIndex;
  /** Blocks up to here may be in the Raft log: this run or an earlier one has sent them. */
  #sentTo: LogIndex;
  /** The newest block that was not copied when it was read, or when it was to be sent again. */
  #uncopied: Sent | null = null;
  #progressMs: number;
  #sending = false;
  /** There may be blocks to send that the work under way has not seen. */
  #asked = false;
  #stopped = false;
  /** Ends the time in which blocks gather. */
  #cancelGathering: (() => void) | null = null;
  /** Blocks that wait to be copied, oldest first. */
  #waiting: Waiting[] = [];
  /** What is on its way or waits, as far as it was counted. */
  #left: OwnBlocks = { blocks: 0, spans: 0, bytes: 0 };
  /** Of the blocks that the own log held at the start, those up to here are counted. */
  #countedTo: LogIndex;
  readonly #foundTo: LogIndex;
  /** When the oldest block was acknowledged that is not copied; by the wall clock. */
  #oldestMs: number | null = null;

  constructor(options: DrainOptions) {
    this.#options = options;
    const { own, clock } = options;
    this.#copied = own.base;
    this.#countedTo = own.base;
    this.#foundTo = own.end.index;
    this.#sentTo = own.end.index;
    this.#next = asIndex(own.base + 1);
    this.#progressMs = clock.monotonicMs();
    void this.#guard(this.#countFound());
  }

  /** Every block up to this number is in the Raft log, and this node has applied it. */
  get copied(): LogIndex {
    return this.#copied;
  }

  /**
   * Whether `copied` names all blocks that are in the Raft log. After a start, the blocks of the own log have to be read for that.
   * From then on, `copied` grows in the turn in which this node applies a block.
   */
  get isExact(): boolean {
    return this.#copied >= this.#sentTo || this.#sent.length > 0 || this.#uncopied?.number === this.#copied + 1;
  }

  /** What only this node has, as far as it knows. After a start with a large backlog, the count takes some time. */
  get uncopied(): UnreplicatedSpans {
    const isEmpty = this.#copied >= this.#options.own.end.index;
    const ageMs = isEmpty || this.#oldestMs === null ? 0 : Math.max(0, this.#options.clock.nowMs() - this.#oldestMs);
    const { blocks, spans, bytes } = this.#left;
    return { blocks: isEmpty ? 0 : Math.max(1, blocks), spans, bytes, ageMs: Math.round(ageMs) };
  }

  /** The own log has another block on disk. */
  took(entry: { readonly payload: Uint8Array }, timeMs: number): void {
    this.#add(weightOfBlock(entry), 1);
    this.#oldestMs ??= timeMs;
    this.#cancelGathering ??= this.#options.clock.after(gatherMs, () => {
      this.#cancelGathering = null;
      this.#send();
    });
  }

  /** Resolves with true once all blocks up to this number are copied, or with false if one of them is lost. */
  whenCopied(number: LogIndex): Promise<boolean> {
    if (number <= this.#copied) return Promise.resolve(true);
    return new Promise((resolve) => {
      this.#waiting.push({ number, resolve });
    });
  }

  /** This node has applied more of the Raft log. */
  applied(): void {
    const before = this.#copied;
    const waiting = this.#uncopied;
    // It had been sent before the last `sendAgain`, or before the start.
    if (this.#sent.length === 0 && waiting?.number === this.#next && this.#isCopied(waiting)) this.#noteSent(waiting);
    for (let [oldest] = this.#sent; oldest !== undefined && this.#isCopied(oldest); [oldest] = this.#sent) {
      this.#sent.shift();
      this.#sentBytes -= oldest.bytes;
      this.#copied = oldest.number;
      if (oldest.number > this.#foundTo || oldest.number <= this.#countedTo) this.#add(oldest, -1);
    }
    if (this.#copied === before) return;
    this.#progressMs = this.#options.clock.monotonicMs();
    this.#oldestMs = this.#sent[0]?.timeMs ?? null;
    while (this.#waiting[0] !== undefined && this.#waiting[0].number <= this.#copied)
      this.#waiting.shift()?.resolve(true);
    this.#send();
  }

  /** Another leader has begun its term, or the blocks that were sent seem lost: sends all that is not copied again. */
  sendAgain(): void {
    this.#next = asIndex(this.#copied + 1);
    this.#uncopied = this.#sent[0] ?? this.#uncopied;
    this.#sent = [];
    this.#sentBytes = 0;
    this.#before = new Map();
    this.#progressMs = this.#options.clock.monotonicMs();
    this.#send();
  }

  /** Called a few times a second. */
  look(): void {
    const waitedMs = this.#options.clock.monotonicMs() - this.#progressMs;
    if (this.#sent.length > 0 && waitedMs >= limits.forwardRetryMs) this.sendAgain();
    else this.#send();
  }

  #add({ blocks, spans, bytes }: OwnBlocks, sign: 1 | -1): void {
    const left = this.#left;
    this.#left = {
      blocks: left.blocks + sign * blocks,
      spans: left.spans + sign * spans,
      bytes: left.bytes + sign * bytes,
    };
  }

  #send(): void {
    this.#asked = true;
    if (this.#sending || this.#stopped) return;
    this.#sending = true;
    void this.#guard(this.#sendAll());
  }

  async #sendAll(): Promise<void> {
    while (this.#asked) {
      this.#asked = false;
      await this.#sendSome();
    }
    this.#sending = false;
  }

  async #sendSome(): Promise<void> {
    const { own, replica, logger } = this.#options;
    while (!this.#stopped && this.#next <= own.end.index && this.#sentBytes < inFlightBytesMax) {
      const number = this.#next;
      const entry = await own.read(number);
      // Meanwhile `sendAgain` may have gone back.
      if (this.#next !== number) continue;
      const name = entry === null ? null : readLocalBlockId(entry.payload);
      if (entry === null || name === null) {
        logger.error(
          { block: number },
          'a block of spans that this node had acknowledged in mode ap is damaged on its disk. It is lost, unless it was copied to the other nodes before. Check the disk',
        );
        for (const { resolve } of this.#waiting.splice(0)) resolve(false);
        this.#noteSent({ number, name: null, timeMs: 0, blocks: 0, spans: 0, bytes: 0 });
      } else {
        const sent = { number, name, timeMs: entry.timeMs, ...weightOfBlock(entry) };
        const after = this.#before.get(name.origin) ?? null;
        if (this.#sent.length === 0) this.#oldestMs = entry.timeMs;
        if (!this.#isCopied(sent)) {
          this.#uncopied = sent;
          if (!replica.sendLocalBlock(entry.payload, after)) return;
        }
        this.#noteSent(sent);
      }
      if (this.#sent.length === 1) this.applied();
    }
  }

  /** The next block is on its way, or has arrived. */
  #noteSent(sent: Sent): void {
    if (sent.name !== null) this.#before.set(sent.name.origin, sent.name);
    this.#sent.push(sent);
    this.#sentBytes += sent.bytes;
    this.#next = asIndex(sent.number + 1);
    if (sent.number > this.#sentTo) this.#sentTo = sent.number;
  }

  /** Counts the blocks that an earlier run has left. */
  async #countFound(): Promise<void> {
    const { own, executor } = this.#options;
    while (this.#countedTo < this.#foundTo && !this.#stopped) {
      const number = asIndex(Math.max(this.#countedTo, this.#copied) + 1);
      if (number > this.#foundTo) break;
      const entry = await own.read(number).catch(() => null);
      if (number > this.#copied && entry !== null) {
        this.#add(weightOfBlock(entry), 1);
        this.#oldestMs = Math.min(this.#oldestMs ?? Infinity, entry.timeMs);
      }
      this.#countedTo = number;
      await executor.nextTurn();
    }
  }

  async #guard(work: Promise<void>): Promise<void> {
    try {
      await work;
    } catch (error) {
      if (!this.#stopped) this.#options.fatal(toError(error));
    }
  }

  #isCopied({ name }: Sent): boolean {
    return name === null || this.#options.facts.hasApplied(name);
  }

  stop(): void {
    this.#stopped = true;
    this.#cancelGathering?.();
  }
}
