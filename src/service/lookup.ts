/**
 * Looks up a trace by its id: finds the blocks that hold it, opens the frames that hold it, and merges its spans into
 * one answer. A block that cannot be read causes an error, never a smaller answer.
 *
 * The size of one answer is bounded (rule D4). Blocks are read in the order of the log. If the budget is used up before
 * the last block, the answer is a page that names the last block it covers, and the next page begins after that block.
 * A block is never split between pages.
 *
 * A node in AP also has blocks that are not in the log yet, in its own log. They are looked up first, because blocks move
 * from there into the log, never back (rule H8). They come first in the answer, too.
 *
 * The beginning of the log is read once, at the start of the lookup (rule D3). Blocks at or below it have expired, and
 * the page says so. Blocks above it are pinned, so they stay readable until the lookup ends. Only a base that another
 * node sent can remove them: then the lookup starts again.
 */
import type { FileFault } from '../common/archive-faults.ts';
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { SpanCollection } from '../otlp/span-collection.ts';
import { mergeSpans } from '../otlp/trace-merge.ts';
import { WireError } from '../otlp/wire.ts';
import type { Clock } from '../platform/clock.ts';
import type { Codec } from '../platform/codec.ts';
import type { Executor } from '../platform/executor.ts';
import { Semaphore } from '../platform/semaphore.ts';
import { visitTraceSpans } from '../query/scan/block-spans.ts';
import type { Visibility } from '../query/visibility.ts';
import { emptyLog, type Entry, type LogIndex } from '../raft/types.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { type Fingerprint, computeFingerprint } from '../store/blocks/fingerprint.ts';
import { CorruptEntryError, CorruptionError } from '../store/storage-errors.ts';
import { type BlockLog, NotInLogError } from '../store/log/block-log.ts';

/** The most that one answer covers; it always covers at least one block. */
export interface LookupBudget {
  readonly blocksMax: number;
  /** Bytes of the trace's spans. The block that reaches this limit is still in the answer. */
  readonly bytesMax: number;
}

/** A log and its index. */
export interface Shelf {
  readonly log: Pick<BlockLog, 'read' | 'pin'>;
  readonly index: { readonly lookup: (fingerprint: Fingerprint) => Promise<LogIndex[]> };
}

/** What a node acknowledged alone. Blocks up to `copied` are in the Raft log, too. */
export interface OwnShelf extends Shelf {
  readonly origin: string;
  readonly copied: LogIndex;
}

/** The last block of a page: in the log, or in the own log that `origin` names. */
export interface PageEnd {
  readonly origin: string | null;
  readonly index: LogIndex;
}

export interface LookupOptions extends Shelf {
  /** Returns the own log as it is now; null if there is none, or the answer must come from the log alone (rule H7). */
  readonly own: () => OwnShelf | null;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly codec: Codec;
  readonly executor: Executor;
  readonly large: Semaphore;
  readonly budget: LookupBudget;
}

export interface LookupRequest {
  readonly traceId: Uint8Array;
  /** The last block of the previous page; null for the first page. */
  readonly after: PageEnd | null;
  readonly visibility: Visibility;
  /** Blocks of the log after this one are left out; absent: none. */
  readonly upTo?: LogIndex | null;
  /** The monotonic time at which a lookup gives up, if it waits for its turn or has to start again. */
  readonly untilMs: number;
}

export interface TracePage {
  /** TracesData bytes; null if no span of the trace is stored. On a later page, they are empty if no span was left. */
  readonly trace: Uint8Array | null;
  /** The last block of this page if more blocks follow; otherwise null. */
  readonly next: PageEnd | null;
  /** Where the log began for this page: blocks at or below it were left out. */
  readonly base: LogIndex;
  /** True if blocks after `after` have expired that held this trace, or another one with its fingerprint. */
  readonly expired: boolean;
  /** These blocks. Absent: there are none. */
  readonly gone?: readonly LogIndex[];
  /** Spans of the page came from the archive. */
  readonly isArchived?: boolean;
  /** The archive has a part of the trace, perhaps, but did not answer. */
  readonly lacksArchive?: boolean;
  /** Present if `lacksArchive` is caused by the faults of these files alone, and the rest of the archive was read. */
  readonly skippedFiles?: readonly FileFault[];
  /** To be called once `trace` is no longer held. Until then, a large trace keeps other large lookups waiting. */
  readonly release: () => void;
}

/** Limits the lookups that hold more than `largeLookupBytes` (rule D4). Smaller ones never wait. */
export const createLargeLookupSemaphore = (clock: Clock, permits: number = limits.largeLookupsAtOnce): Semaphore =>
  new Semaphore({
    clock,
    permits,
    timeoutMessage: 'too many large traces are being read on this node: retry later, or ask another node',
  });

/** Blocks that one lookup reads at the same time. */
const readsAtOnce = 4;
/** Blocks, and their bytes, that are read before they are opened. Each batch costs a turn of the event loop. */
const batchBlocksMax = 16;
const batchBytesMax = 2 * 1024 * 1024;

/**
 * Reads one page of the trace from the entries that this node has applied. Rejects with `DamagedError`, or with
 * `unavailable` if the trace is large and other large lookups were running until the deadline.
 */
export async function lookUpTrace(request: LookupRequest, options: LookupOptions): Promise<TracePage> {
  const { log, clock } = options;
  let pin = log.pin();
  try {
    for (;;) {
      try {
        return await lookUpAbove(pin.base, request, options);
      } catch (error) {
        const renewed = log.pin();
        const { base } = pin;
        pin.release();
        pin = renewed;
        if (!isTrimmed(error, base, renewed.base)) throw error;
        if (clock.monotonicMs() >= request.untilMs)
          throw new QuorateError('unavailable', 'a part of the trace expired while it was read: retry');
      }
    }
  } finally {
    pin.release();
  }
}

/** True if a block cannot be read because the log, which began at `before`, now begins at `base`, after that block. */
function isTrimmed(error: unknown, before: LogIndex, base: LogIndex): boolean {
  if (error instanceof CorruptEntryError) return error.index > before && error.index <= base;
  return error instanceof NotInLogError && base > before;
}

async function lookUpAbove(base: LogIndex, request: LookupRequest, options: LookupOptions): Promise<TracePage> {
  const fingerprint = computeFingerprint(request.traceId);
  const { after } = request;
  const own = after === null || after.origin !== null ? options.own() : null;
  const pin = own?.log.pin();
  try {
    const first = own === null ? [] : await blocksOn(own, fingerprint, { after, above: own.copied });
    const found = await blocksOn({ ...options, origin: null }, fingerprint, { after, above: emptyLog.index });
    const wanted = found.filter(({ index }) => index <= (request.upTo ?? index));
    const blocks = wanted.filter(({ index }) => index > base);
    const gone = wanted.flatMap(({ index }) => (index > base ? [] : [index]));
    const lookup = new Lookup({ request, options, blocks: [...first, ...blocks] });
    return { ...(await lookup.page()), base, expired: gone.length > 0, ...(gone.length > 0 ? { gone } : {}) };
  } finally {
    pin?.release();
  }
}

/** A block that may hold the trace. */
interface FoundBlock extends PageEnd {
  readonly read: () => Promise<Entry>;
}

/** The blocks of one log above `above` that the pages before have not covered. */
async function blocksOn(
  { index, log, origin }: Shelf & Pick<PageEnd, 'origin'>,
  fingerprint: Fingerprint,
  { after, above }: { readonly after: PageEnd | null; readonly above: LogIndex },
): Promise<FoundBlock[]> {
  const begin = Math.max(above, after?.origin === origin ? after.index : 0);
  const found = await index.lookup(fingerprint);
  return found.filter((at) => at > begin).map((at) => ({ origin, index: at, read: () => log.read(at) }));
}

interface LookupPlan {
  readonly request: LookupRequest;
  readonly options: LookupOptions;
  /** Those of the own log first, each log in its order. */
  readonly blocks: readonly FoundBlock[];
}

class Lookup {
  readonly #plan: LookupPlan;
  /** The spans of the blocks visited. */
  #found = new SpanCollection();
  #visited = 0;
  /** The last block with spans in the answer. */
  #last: FoundBlock | null = null;
  /** Blocks that count for the budget. */
  #counted = 0;
  /** Gives back the place of a large lookup; null while this lookup is small. */
  #leave: (() => void) | null = null;

  constructor(plan: LookupPlan) {
    this.#plan = plan;
  }

  async page(): Promise<Omit<TracePage, 'base' | 'expired'>> {
    try {
      let trace: Uint8Array | null = null;
      while (trace === null) trace = await this.#run(this.#opening(await this.#readBatch()));
      const { request } = this.#plan;
      const last = this.#last;
      const next = last === null || (await this.#hasNoMore()) ? null : { origin: last.origin, index: last.index };
      const isUnknown = trace.length === 0 && next === null && request.after === null;
      return { trace: isUnknown ? null : trace, next, release: () => this.#leave?.() };
    } catch (error) {
      this.#leave?.();
      if (error instanceof WireError) throw new CorruptionError('a stored span', error.message, { cause: error });
      throw error;
    }
  }

  get #isAtEnd(): boolean {
    return this.#visited === this.#plan.blocks.length;
  }

  get #isFull(): boolean {
    const { blocksMax, bytesMax } = this.#plan.options.budget;
    return this.#counted >= Math.max(1, blocksMax) || this.#found.bytes >= Math.max(1, bytesMax);
  }

  /** Whether the pages after this one would have no span that the client may read. */
  async #hasNoMore(): Promise<boolean> {
    const { request, options } = this.#plan;
    if (!request.visibility.isRestricted) return this.#isAtEnd;
    while (!this.#isAtEnd)
      for (const { payload } of await this.#readBatch()) {
        if (await options.executor.run(this.#taking(payload))) return false;
        this.#visited += 1;
      }
    return true;
  }

  /** Reads the next blocks. Blocks that are in memory need no wait. */
  async #readBatch(): Promise<Entry[]> {
    const { blocks, options } = this.#plan;
    const left = Math.max(1, options.budget.blocksMax - this.#counted);
    const end = Math.min(blocks.length, this.#visited + Math.min(left, batchBlocksMax));
    const entries: Entry[] = [];
    let bytes = 0;
    for (let at = this.#visited; at < end && bytes < batchBytesMax; at += readsAtOnce) {
      const read = await Promise.all(blocks.slice(at, Math.min(at + readsAtOnce, end)).map((block) => block.read()));
      entries.push(...read);
      bytes += read.reduce((sum, { payload }) => sum + payload.length, 0);
    }
    return entries;
  }

  /**
   * Opens the blocks of a batch until the budget is used up, and pauses after each frame. Returns the merged trace once
   * no more blocks are needed; otherwise null.
   */
  *#opening(batch: readonly Entry[]): Generator<void, Uint8Array | null, void> {
    const { request, blocks } = this.#plan;
    for (const { payload } of batch) {
      if (this.#isFull) break;
      const hasSpans = yield* this.#taking(payload);
      if (hasSpans || !request.visibility.isRestricted) {
        this.#last = blocks[this.#visited] ?? null;
        this.#counted += 1;
      }
      this.#visited += 1;
    }
    if (!this.#isFull && !this.#isAtEnd) return null;
    const trace = yield* mergeSpans(this.#found);
    this.#found = new SpanCollection();
    return trace;
  }

  /** Takes the spans of a block that the client may read, and returns whether there are any. Other spans use up no budget. */
  *#taking(payload: Uint8Array): Generator<void, boolean, void> {
    const { request, options } = this.#plan;
    const found = this.#found;
    const before = found.length;
    const block = new BlockReader(payload, options.codec);
    yield* visitTraceSpans(block, request, ({ scope, bytes, fields }) => found.addCopy(scope, bytes, fields));
    return found.length > before;
  }

  /** Runs `job` in turns of the event loop. A lookup that becomes large waits for its place, then continues. */
  async #run<Result>(job: Iterator<void, Result, void>): Promise<Result> {
    const { executor, large } = this.#plan.options;
    const step = await executor.run(this.#untilLarge(job));
    if (step.done === true) return step.value;
    this.#leave = await large.acquire(this.#plan.request.untilMs);
    return executor.run(job);
  }

  *#untilLarge<Result>(job: Iterator<void, Result, void>): Generator<void, IteratorResult<void, Result>, void> {
    for (;;) {
      const step = job.next();
      const mustWait = this.#leave === null && this.#found.bytes > limits.largeLookupBytes;
      if (step.done === true || mustWait) return step;
      yield;
    }
  }
}
