/**
 * Tracks the blocks of a log that still contain spans of deleted traces. The trace index's precomputed rollups include
 * those spans, so they must not be used for these blocks.
 *
 * The traces of each deletion are looked up in the index once. Spans that arrive later, for example from another node's
 * local log, are detected when their block is applied. After a restart, previously purged traces are looked up again,
 * because they may have reappeared just before the restart. The purger waits for this second lookup, but reads do not.
 */
import { asIndex, emptyLog, type Entry, type LogIndex } from '../raft/types.ts';
import type { Platform } from '../platform/platform.ts';
import type { LogConsumer } from './replica/log-consumer.ts';
import type { Fingerprint } from '../store/blocks/fingerprint.ts';
import { mayContainTraces } from '../store/blocks/trace-removal.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import type { TraceIndexer } from '../store/index/trace-indexer.ts';

export interface UnpurgedBlockTrackerOptions {
  readonly tombstones: TombstoneSet;
  readonly platform: Pick<Platform, 'codec' | 'executor'>;
  /** Returns the log index of the last deletion that this node had purged before it started. */
  readonly readPurgedIndex: () => Promise<LogIndex>;
  /** Returns the first entry that the trace index covers. */
  readonly getFirstIndexedEntry: () => LogIndex;
  /** Returns the blocks that may contain a trace. */
  readonly lookup: (fingerprint: Fingerprint) => Promise<readonly LogIndex[]>;
  /** If this returns false, no trace is looked up. */
  readonly hasBlocks?: () => boolean;
  /** Allows a full scan of the trace index for large deletions. If absent, each trace is looked up individually. */
  readonly traceIndex?: Pick<TraceIndexer, 'windows' | 'findBlocks'>;
}

/** The number of lookups per event loop turn. Each takes about 0.2 ms in an index that covers a week. */
const lookupBatchSize = 8;
/** The estimated number of lookups that cost as much as scanning one index window. */
const lookupsPerWindow = 64;
/** Reads do not wait for a search for more traces than this. */
const maxAwaitedTraces = 4_096;

export class UnpurgedBlockTracker implements LogConsumer {
  readonly name = 'list of blocks with deleted traces';
  readonly applied = null;
  readonly #options: UnpurgedBlockTrackerOptions;
  /**
   * Blocks stay in this set when the log is trimmed or reset, because the trace index may still list them.
   * `#sortedBlocks` removes them once it no longer does.
   */
  readonly #blocks = new Set<LogIndex>();
  /**
   * `#blocks` in ascending order, cached because every aggregation needs the list and it can be long. Adding a block
   * invalidates the cache. Removed blocks are filtered out on the next access.
   */
  #sortedCache: readonly LogIndex[] | null = null;
  /** The newest deletion whose traces have been looked up, or null if none has been since startup. */
  #searchedThrough: LogIndex | null = null;
  #activeSearch: Promise<void> | null = null;
  /** The search for traces that were purged before startup. */
  #recheck: Promise<void> | null = null;
  #stopped = false;

  constructor(options: UnpurgedBlockTrackerOptions) {
    this.#options = options;
  }

  /** Whether no unpurged block is currently known. */
  get isEmpty(): boolean {
    return this.#blocks.size === 0;
  }

  /** Whether the block is currently known to be unpurged. */
  has(block: LogIndex): boolean {
    return this.#blocks.has(block);
  }

  /**
   * Returns the blocks in ascending order, including expired ones that the index still lists. Rejects if an index
   * lookup fails.
   */
  async listBlocks(): Promise<readonly LogIndex[]> {
    await this.#searchNewDeletions();
    this.#recheck ??= this.#recheckPurgedTraces().catch((error: unknown) => {
      this.#recheck = null;
      throw error;
    });
    await this.#recheck;
    return this.#sortedBlocks;
  }

  /**
   * Like `listBlocks`, but for reads: it does not wait for previously purged traces to be rechecked. Until the blocks of
   * a large deletion have been found, it lists entries of every index window, so that all of them count as unpurged.
   */
  async listBlocksForReads(): Promise<readonly LogIndex[]> {
    const { tombstones, traceIndex, readPurgedIndex } = this.#options;
    if (
      traceIndex !== undefined &&
      tombstones.size > maxAwaitedTraces &&
      this.#searchedThrough !== tombstones.newestIndex
    ) {
      const searchedCount = tombstones.asOf(this.#searchedThrough ?? (await readPurgedIndex())).size;
      if (tombstones.size - searchedCount > maxAwaitedTraces) {
        // The purger reports and retries a failed search.
        if (this.#activeSearch === null) this.#searchNewDeletions().catch(() => undefined);
        return traceIndex.windows.flatMap(({ first, last }) => [first, last]);
      }
    }
    await this.#searchNewDeletions();
    return this.#sortedBlocks;
  }

  get #sortedBlocks(): readonly LogIndex[] {
    const first = this.#options.getFirstIndexedEntry();
    this.#sortedCache ??= Array.from(Float64Array.from(this.#blocks).toSorted(), asIndex);
    for (const block of this.#sortedCache) {
      if (block >= first) break;
      this.#blocks.delete(block);
    }
    if (this.#sortedCache.length > this.#blocks.size)
      this.#sortedCache = this.#sortedCache.filter((block) => this.#blocks.has(block));
    return this.#sortedCache;
  }

  #add(block: LogIndex): void {
    if (!this.#blocks.has(block)) this.#sortedCache = null;
    this.#blocks.add(block);
  }

  async #searchNewDeletions(): Promise<void> {
    const { tombstones } = this.#options;
    while (!tombstones.isEmpty && (this.#searchedThrough ?? -1) < tombstones.newestIndex) {
      this.#activeSearch ??= this.#searchOnce().finally(() => (this.#activeSearch = null));
      await this.#activeSearch;
    }
  }

  async #searchOnce(): Promise<void> {
    const { tombstones, readPurgedIndex } = this.#options;
    const { newestIndex } = tombstones;
    await this.#search(tombstones, this.#searchedThrough ?? (await readPurgedIndex()));
    this.#searchedThrough = newestIndex;
  }

  async #recheckPurgedTraces(): Promise<void> {
    const { tombstones, readPurgedIndex } = this.#options;
    await this.#search(tombstones.asOf(await readPurgedIndex()), emptyLog.index);
  }

  /** Finds the blocks of the traces in `tombstones` that were deleted after the entry at `afterIndex`. */
  async #search(tombstones: TombstoneSet, afterIndex: LogIndex): Promise<void> {
    const { traceIndex, hasBlocks } = this.#options;
    if (hasBlocks?.() === false) return;
    const traceCount = tombstones.size - tombstones.asOf(afterIndex).size;
    if (traceIndex === undefined || traceCount <= lookupsPerWindow * Math.max(1, traceIndex.windows.length))
      return this.#lookUp(tombstones.fingerprintsAfter(afterIndex));
    for (const block of await traceIndex.findBlocks((trace) => tombstones.hasFingerprint(trace))) this.#add(block);
  }

  async #lookUp(traces: Iterable<Fingerprint>): Promise<void> {
    const { lookup, platform } = this.#options;
    let batch: Promise<readonly LogIndex[]>[] = [];
    const flushBatch = async (): Promise<void> => {
      for (const block of (await Promise.all(batch)).flat()) this.#add(block);
      batch = [];
    };
    for (const trace of traces) {
      batch.push(lookup(trace));
      if (batch.length < lookupBatchSize) continue;
      await flushBatch();
      if (this.#stopped) return;
      await platform.executor.nextTurn();
    }
    await flushBatch();
  }

  /** Records that neither the block nor its index data contains deleted spans any longer. */
  markPurged(block: LogIndex): void {
    this.#blocks.delete(block);
  }

  apply({ kind, index, payload }: Entry): void {
    const { tombstones, platform } = this.#options;
    if (kind === 'block' && !tombstones.isEmpty && mayContainTraces(payload, tombstones, platform.codec))
      this.#add(index);
  }

  stop(): void {
    this.#stopped = true;
  }

  async close(): Promise<void> {
    await Promise.allSettled([this.#activeSearch, this.#recheck]);
  }
}
