/**
 * Looks up a trace by ID: finds its blocks in the trace index, decodes the frames that contain it, and merges its
 * spans. An unreadable block causes an error, never a silently incomplete trace.
 *
 * The size of a response is bounded (rule D4 in docs/protocol.md). Blocks are read in log order. If the budget runs out
 * before the last block, the result is a page with a cursor that names the last block it covers. A block is never split
 * between pages.
 *
 * In mode ap, a node also has blocks that are only in its local log. These are looked up first, because blocks move
 * from there to the Raft log and never back (rule H8). They also come first in the result.
 *
 * The base of the log is read once, at the start of the lookup (rule D3). Blocks at or below it have expired, which the
 * page reports. Blocks above it are pinned until the lookup ends. Only a base received from another node can remove
 * them, in which case the lookup restarts.
 */
import { QuorateError } from '../common/errors.ts';
import type { Gap } from '../common/gaps.ts';
import { limits } from '../common/limits.ts';
import { SpanCollection } from '../otlp/span-collection.ts';
import { mergeSpans } from '../otlp/trace-merge.ts';
import { WireError } from '../otlp/wire.ts';
import type { Clock } from '../platform/clock.ts';
import type { Codec } from '../platform/codec.ts';
import type { Executor } from '../platform/executor.ts';
import { Semaphore } from '../platform/semaphore.ts';
import { visitTraceSpans } from '../query/spans/block-spans.ts';
import type { Visibility } from '../query/visibility.ts';
import { emptyLog, type Entry, type LogIndex } from '../raft/types.ts';
import type { LocalBlockId } from '../store/blocks/block-format.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { type Fingerprint, computeFingerprint } from '../store/blocks/fingerprint.ts';
import { CorruptEntryError, CorruptionError } from '../store/storage-errors.ts';
import { type BlockLog, NotInLogError } from '../store/log/block-log.ts';
import { PackLease } from '../store/packs/pack-slots.ts';
import { Pack } from '../store/packs/pack.ts';
import { PackedBlock } from '../store/packs/packed-block.ts';
import { isCoveredLocalBlock, type ReadSnapshot } from './views/read-snapshot.ts';

/** Limits on one page. A page always covers at least one block. */
export interface LookupBudget {
  readonly maxBlocks: number;
  /** Counts the bytes of the trace's spans. The block that reaches this limit is still included. */
  readonly maxBytes: number;
}

/** A log and its trace index. */
export interface LogSource {
  readonly log: Pick<BlockLog, 'read' | 'pin'>;
  /** Opens the pack that holds a block. Resolves with null if the block must be read from `log`. */
  readonly openPack?: (index: LogIndex, lease: PackLease) => Promise<Pack | null>;
  readonly index: { readonly lookup: (fingerprint: Fingerprint) => Promise<LogIndex[]> };
}

/** The blocks that this node acknowledged locally. Those up to `replicatedIndex` are also in the Raft log. */
export interface LocalLogSource extends LogSource {
  readonly origin: string;
  readonly replicatedIndex: LogIndex;
}

/** The last block of a page. `origin` names a local log, or is null for the Raft log. */
export interface PageCursor {
  readonly origin: string | null;
  readonly index: LogIndex;
  /** For a position in the archive, lets the next page detect that the files at that position were rewritten. */
  readonly filesHash?: number;
}

export interface LookupOptions extends LogSource {
  /**
   * Returns the current local log. Returns null if there is none, or if the read must use only the Raft log (rule H7).
   */
  readonly getLocalSource: () => LocalLogSource | null;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly codec: Codec;
  readonly executor: Executor;
  readonly largeLookupSemaphore: Semaphore;
  readonly budget: LookupBudget;
  /** A trace with a block at or below this index may have expired blocks that the index lacks (rule P14). */
  readonly unmarkedThrough?: number;
}

export interface LookupRequest {
  readonly traceId: Uint8Array;
  /** The last block of the previous page; null for the first page. */
  readonly after: PageCursor | null;
  readonly visibility: Visibility;
  /** If set, later blocks of the Raft log are ignored. */
  readonly maxIndex?: LogIndex | null;
  /** With `maxIndex`, restricts the lookup to a `ReadSnapshot`. If null or absent, the whole local log is read. */
  readonly localEnds?: ReadSnapshot['localEnds'] | undefined;
  /** The monotonic time after which the lookup neither waits for a permit nor restarts. */
  readonly deadlineMs: number;
}

export interface TraceLookupPage {
  /** A TracesData message. Null if the trace has no stored spans. On a later page, it is empty if no spans remain. */
  readonly trace: Uint8Array | null;
  /** The last block of this page, or null if no more blocks follow. */
  readonly next: PageCursor | null;
  /** The base of the log when this page was read. Blocks at or below it are omitted. */
  readonly base: LogIndex;
  /** Has `expired` if an expired block after the cursor held this trace, or another with the same fingerprint. */
  readonly gaps: readonly Gap[];
  /** The log indexes of the expired blocks that may have held the trace. Absent if there are none. */
  readonly expiredBlocks?: readonly LogIndex[];
  /** The log indexes of the blocks that may hold the trace, but that `maxIndex` excluded. Absent if there are none. */
  readonly laterBlocks?: readonly LogIndex[];
  /** True if some spans of the page came from the archive. */
  readonly isArchived?: boolean;
  /**
   * Must be called once `trace` is no longer needed. Until then, a large trace holds a permit that other large lookups
   * wait for.
   */
  readonly release: () => void;
}

/**
 * Creates the semaphore that limits how many lookups hold more than `largeLookupBytes` at once (rule D4). Smaller
 * lookups never wait.
 */
export const createLargeLookupSemaphore = (clock: Clock, permits: number = limits.largeLookupsAtOnce): Semaphore =>
  new Semaphore({
    clock,
    permits,
    timeoutMessage: 'too many large traces are being read on this node: retry later or try another node',
  });

/** The number of blocks that one lookup reads concurrently. */
const readConcurrency = 4;
/** Blocks are read in batches before they are decoded. Each batch costs one turn of the event loop. */
const maxBatchBlocks = 16;
const maxBatchBytes = 2 * 1024 * 1024;

/**
 * Reads one page of the trace from the entries that this node has applied. Rejects with `CorruptionError`, or with
 * `unavailable` if the trace is large and no permit became free before the deadline.
 */
export async function lookUpTrace(request: LookupRequest, options: LookupOptions): Promise<TraceLookupPage> {
  const { log, clock } = options;
  let pin = log.pin();
  try {
    for (;;) {
      try {
        return await lookUpAfterBase(pin.base, request, options);
      } catch (error) {
        const newPin = log.pin();
        const { base } = pin;
        pin.release();
        pin = newPin;
        if (!isTrimmed(error, base, newPin.base)) throw error;
        if (clock.monotonicMs() >= request.deadlineMs)
          throw new QuorateError('unavailable', 'part of the trace expired during the read: retry');
      }
    }
  } finally {
    pin.release();
  }
}

/** True if a read failed because its block was trimmed when the log's base advanced from `previousBase` to `base`. */
function isTrimmed(error: unknown, previousBase: LogIndex, base: LogIndex): boolean {
  if (error instanceof CorruptEntryError) return error.index > previousBase && error.index <= base;
  return error instanceof NotInLogError && base > previousBase;
}

async function lookUpAfterBase(
  base: LogIndex,
  request: LookupRequest,
  options: LookupOptions,
): Promise<TraceLookupPage> {
  const fingerprint = computeFingerprint(request.traceId);
  const { after, localEnds = null } = request;
  const localSource = after === null || after.origin !== null ? options.getLocalSource() : null;
  const pin = localSource?.log.pin();
  try {
    let localBlocks =
      localSource === null
        ? []
        : await findCandidateBlocks(localSource, fingerprint, { after, afterIndex: localSource.replicatedIndex });
    const raftSource = { ...options, origin: null };
    const raftBlocks = await findCandidateBlocks(raftSource, fingerprint, { after, afterIndex: emptyLog.index });
    // The snapshot covers the Raft log up to `maxIndex`, and its local blocks wherever they are now (read-snapshot.ts).
    const coveredBlocks = raftBlocks.filter(({ index }) => index <= (request.maxIndex ?? index));
    if (localEnds?.length === 0) localBlocks = [];
    else if (localEnds !== null) {
      if (localSource !== null) localBlocks = await selectCoveredBlocks(localBlocks, localSource.log, localEnds);
      const suffixBlocks = raftBlocks.slice(coveredBlocks.length);
      // An expired block has no ID to check, so it counts as covered.
      coveredBlocks.push(...suffixBlocks.filter(({ index }) => index <= base));
      const unexpiredBlocks = suffixBlocks.filter(({ index }) => index > base);
      coveredBlocks.push(...(await selectCoveredBlocks(unexpiredBlocks, options.log, localEnds)));
    }
    const blocks = coveredBlocks.filter(({ index }) => index > base);
    const expiredBlocks = coveredBlocks.flatMap(({ index }) => (index > base ? [] : [index]));
    const laterBlocks =
      coveredBlocks.length === raftBlocks.length ? [] : [...new Set(raftBlocks).difference(new Set(coveredBlocks))];
    const lookup = new TraceLookup({ request, options, blocks: [...localBlocks, ...blocks] });
    const page = await lookup.readPage();
    const mayBeUnmarked =
      page.trace !== null && blocks[0] !== undefined && blocks[0].index <= (options.unmarkedThrough ?? 0);
    return {
      ...page,
      base,
      gaps: expiredBlocks.length > 0 ? [{ kind: 'expired' }] : mayBeUnmarked ? [{ kind: 'expiry-unknown' }] : [],
      ...(expiredBlocks.length > 0 ? { expiredBlocks } : {}),
      ...(laterBlocks.length > 0 ? { laterBlocks: laterBlocks.map(({ index }) => index) } : {}),
    };
  } finally {
    pin?.release();
  }
}

/** Returns the blocks that were acknowledged locally, at or before `localEnds`. */
async function selectCoveredBlocks(
  blocks: readonly LookupBlock[],
  log: LogSource['log'],
  localEnds: readonly LocalBlockId[],
): Promise<LookupBlock[]> {
  const coveredBlocks: LookupBlock[] = [];
  for (const block of blocks)
    if (isCoveredLocalBlock(await log.read(block.index), localEnds)) coveredBlocks.push(block);
  return coveredBlocks;
}

/** A block that may hold the trace. */
interface LookupBlock extends PageCursor {
  /** A pack is valid until the lease ends. */
  readonly read: (lease: PackLease) => Promise<Entry | Pack>;
}

/** Returns the candidates in one log that follow `afterIndex` and are not covered by earlier pages. */
async function findCandidateBlocks(
  { index, log, openPack, origin }: LogSource & Pick<PageCursor, 'origin'>,
  fingerprint: Fingerprint,
  { after, afterIndex }: { readonly after: PageCursor | null; readonly afterIndex: LogIndex },
): Promise<LookupBlock[]> {
  const startAfter = Math.max(afterIndex, after?.origin === origin ? after.index : 0);
  const indexes = await index.lookup(fingerprint);
  return indexes
    .filter((blockIndex) => blockIndex > startAfter)
    .map((blockIndex) => ({
      origin,
      index: blockIndex,
      read: async (lease) => (await openPack?.(blockIndex, lease)) ?? log.read(blockIndex),
    }));
}

interface LookupPlan {
  readonly request: LookupRequest;
  readonly options: LookupOptions;
  /** Blocks of the local log come first. Those of each log are in log order. */
  readonly blocks: readonly LookupBlock[];
}

class TraceLookup {
  readonly #plan: LookupPlan;
  /** The spans of the blocks visited so far. */
  #collectedSpans = new SpanCollection();
  #visitedBlockCount = 0;
  /** The last block that the page covers. */
  #lastBlock: LookupBlock | null = null;
  /** The number of blocks that count toward the budget. */
  #budgetedBlockCount = 0;
  /** Null until this lookup becomes large and acquires a permit. */
  #releasePermit: (() => void) | null = null;

  constructor(plan: LookupPlan) {
    this.#plan = plan;
  }

  async readPage(): Promise<Omit<TraceLookupPage, 'base' | 'gaps'>> {
    try {
      let trace: Uint8Array | null = null;
      while (trace === null) {
        using lease = new PackLease();
        trace = await this.#run(this.#processBatch(await this.#readBatch(lease)));
      }
      const { request } = this.#plan;
      const lastBlock = this.#lastBlock;
      const next =
        lastBlock === null || (await this.#hasNoMoreVisibleSpans())
          ? null
          : { origin: lastBlock.origin, index: lastBlock.index };
      const isNotFound = trace.length === 0 && next === null && request.after === null;
      return { trace: isNotFound ? null : trace, next, release: () => this.#releasePermit?.() };
    } catch (error) {
      this.#releasePermit?.();
      if (error instanceof WireError) throw new CorruptionError('stored span', error.message, { cause: error });
      throw error;
    }
  }

  get #isAtEnd(): boolean {
    return this.#visitedBlockCount === this.#plan.blocks.length;
  }

  get #isFull(): boolean {
    const { maxBlocks, maxBytes } = this.#plan.options.budget;
    return this.#budgetedBlockCount >= Math.max(1, maxBlocks) || this.#collectedSpans.bytes >= Math.max(1, maxBytes);
  }

  /** Whether the remaining blocks have no span that the client may read. */
  async #hasNoMoreVisibleSpans(): Promise<boolean> {
    const { request, options } = this.#plan;
    if (!request.visibility.isRestricted) return this.#isAtEnd;
    while (!this.#isAtEnd) {
      using lease = new PackLease();
      for (const source of await this.#readBatch(lease)) {
        if (await options.executor.run(this.#collectSpans(source))) return false;
        this.#visitedBlockCount += 1;
      }
    }
    return true;
  }

  /** Reads the next batch of blocks. Cached blocks need no I/O. */
  async #readBatch(lease: PackLease): Promise<(Entry | Pack)[]> {
    const { blocks, options } = this.#plan;
    const remainingBlockCount = Math.max(1, options.budget.maxBlocks - this.#budgetedBlockCount);
    const end = Math.min(blocks.length, this.#visitedBlockCount + Math.min(remainingBlockCount, maxBatchBlocks));
    const entries: (Entry | Pack)[] = [];
    let bytes = 0;
    for (let index = this.#visitedBlockCount; index < end && bytes < maxBatchBytes; index += readConcurrency) {
      const loadedSources = await Promise.all(
        blocks.slice(index, Math.min(index + readConcurrency, end)).map((block) => block.read(lease)),
      );
      entries.push(...loadedSources);
      bytes += loadedSources.reduce(
        (sum, source) => sum + (source instanceof Pack ? source.sizes.bytes : source.payload.length),
        0,
      );
    }
    return entries;
  }

  /**
   * Decodes the blocks of a batch until the budget runs out, yielding after each frame. Returns the merged trace once
   * no more blocks are needed, and null otherwise.
   */
  *#processBatch(batch: readonly (Entry | Pack)[]): Generator<void, Uint8Array | null, void> {
    const { request, blocks } = this.#plan;
    for (const source of batch) {
      if (this.#isFull) break;
      const hasSpans = yield* this.#collectSpans(source);
      if (hasSpans || !request.visibility.isRestricted) {
        this.#lastBlock = blocks[this.#visitedBlockCount] ?? null;
        this.#budgetedBlockCount += 1;
      }
      this.#visitedBlockCount += 1;
    }
    if (!this.#isFull && !this.#isAtEnd) return null;
    const trace = yield* mergeSpans(this.#collectedSpans);
    this.#collectedSpans = new SpanCollection();
    return trace;
  }

  /**
   * Collects the spans in the next block that the client may read, and returns whether there were any. Hidden spans use
   * no budget.
   */
  *#collectSpans(source: Entry | Pack): Generator<void, boolean, void> {
    const { request, options, blocks } = this.#plan;
    const collected = this.#collectedSpans;
    const countBefore = collected.length;
    const { index } = blocks[this.#visitedBlockCount] as LookupBlock;
    const block =
      source instanceof Pack ? PackedBlock.open(source, index) : new BlockReader(source.payload, options.codec);
    if (block === null) throw new CorruptionError(`entry ${index}`, 'the index lists it as a block, but it is not one');
    yield* visitTraceSpans(block, request, ({ scope, bytes, fields }) => collected.addCopy(scope, bytes, fields));
    return collected.length > countBefore;
  }

  /** Runs `job` on the executor. Once the lookup becomes large, it waits for a permit before continuing. */
  async #run<Result>(job: Iterator<void, Result, void>): Promise<Result> {
    const { executor, largeLookupSemaphore } = this.#plan.options;
    const step = await executor.run(this.#runUntilLarge(job));
    if (step.done === true) return step.value;
    const { deadlineMs, visibility } = this.#plan.request;
    this.#releasePermit = await largeLookupSemaphore.acquire(deadlineMs, visibility.tenants);
    return executor.run(job);
  }

  *#runUntilLarge<Result>(job: Iterator<void, Result, void>): Generator<void, IteratorResult<void, Result>, void> {
    for (;;) {
      const step = job.next();
      const mustWait = this.#releasePermit === null && this.#collectedSpans.bytes > limits.largeLookupBytes;
      if (step.done === true || mustWait) return step;
      yield;
    }
  }
}
