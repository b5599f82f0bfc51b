/**
 * Keeps the index in sync with the log (rule F1 in docs/protocol.md). The index is a cache: if it is corrupt or was
 * built from a different log, it is emptied and rebuilt. No lookups are served from it until the rebuild is complete
 * (rule D6).
 *
 * Entries at or below the log's base have expired and need not be indexed. An index that ends below the base is
 * therefore emptied, and restarts at the base.
 *
 *   index.applied <= applied,  index.first - 1 <= log.base
 */
import { toError, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { BackgroundJob } from '../../platform/background-job.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { Platform } from '../../platform/platform.ts';
import { asIndex, emptyLog, type Entry, type LogIndex, type LogPosition } from '../../raft/types.ts';
import { Summarizer } from '../blocks/summarizer.ts';
import { type BlockLog, NotInLogError } from '../log/block-log.ts';
import { CorruptEntryError, CorruptionError } from '../storage-errors.ts';
import { type Limiter, unlimited } from '../../platform/semaphore.ts';
import { getEntryStats } from '../log/entry.ts';
import { type LogMetadataTracker, toStoredMetadata } from '../log/log-metadata.ts';
import type { TimeRange } from '../blocks/block-summary.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import { readIndexedBlock } from '../blocks/indexed-block.ts';
import { PartialRollupCache } from './partial-rollups.ts';
import { rebuildWindow } from './window-rebuild.ts';
import { SummaryBackfill } from './summary-backfill.ts';
import { createRebuildingError, openIndexStore } from './index-store.ts';
import type { MissingEdgeTable, StoredEdgeTable } from './edge-table-store.ts';
import type { IndexScanner } from './index-scanner.ts';
import type { IndexDigest } from './index-digest.ts';
import { type EntryRange, findFirstEndingAtOrAfter } from '../packs/pack-format.ts';
import type { ReadGuard, SearchableWindow } from './searchable-window.ts';
import type { WindowRollups } from './window-rollups.ts';
import { TraceIndex, type TraceIndexOptions } from './trace-index.ts';
import type { WindowInfo } from './window-list.ts';
import type { ExpiryMarkers } from './expiry-markers.ts';
import type { WindowBatch, WindowCursor } from './window-copy.ts';

export const indexStoreName = 'index';

export interface TraceIndexerOptions extends Partial<
  Pick<
    TraceIndexOptions,
    | 'flushEntries'
    | 'flushWindows'
    | 'windowMs'
    | 'windowBytes'
    | 'getWindowBounds'
    | 'expiredWindows'
    | 'maxFilterBytes'
    | 'getRollupFormat'
  >
> {
  readonly platform: Platform;
  /** The name of the index's key-value store. Defaults to `index`. */
  readonly store?: string;
  readonly log: Pick<BlockLog, 'base' | 'durableBase' | 'positionAt' | 'getExpectedHash'>;
  /** Reads the log for a rebuild. A read of a corrupt entry waits for its repair. */
  readonly entries: Pick<BlockLog, 'readRange'>;
  readonly logger: Logger;
  readonly incarnation: string;
  /**
   * The log metadata (rule H3). The index persists it with every flush, and merges the persisted state back in at
   * startup.
   */
  readonly metadata?: LogMetadataTracker;
}

/** Implements `LogConsumer`. */
export class TraceIndexer {
  readonly name = 'index';
  readonly #options: TraceIndexerOptions;
  readonly #traceIndex: TraceIndex;
  readonly #sleeper: Sleeper;
  readonly #summarizer = new Summarizer();
  readonly #backfill: SummaryBackfill;
  readonly #partialRollups: PartialRollupCache;
  /**
   * All committed entries through this log index have been applied or have expired. During a rebuild, the trace index
   * may still lack some of them.
   */
  #appliedIndex: LogIndex;
  /** The newest base passed to `installBase` that was beyond the applied index. The log may not have stored it yet. */
  #installedBase: LogPosition = emptyLog;
  #activeRebuild: Promise<void> | null = null;
  #resetCount = 0;
  /** The last expired entry that a purge has left out of a rebuilt window. */
  #lastOmittedIndex: LogIndex = emptyLog.index;
  #readGuard = this.#createReadGuard();
  #isStopped = false;

  private constructor(options: TraceIndexerOptions, index: TraceIndex, applied: LogIndex) {
    this.#options = options;
    options.metadata?.merge(index.storedMetadata);
    this.#traceIndex = index;
    this.#sleeper = new Sleeper(options.platform.clock);
    this.#appliedIndex = applied;
    this.#partialRollups = new PartialRollupCache(options);
    this.#backfill = new SummaryBackfill({
      ...options,
      index,
      getBaseIndex: () => this.#base.index,
      listWindows: () => (this.#activeRebuild === null ? this.getSearchableWindowsAfter(this.#base.index) : []),
    });
  }

  /**
   * Opens the index, and empties it if it is corrupt or belongs to a different log. The caller then applies the entries
   * after `applied`.
   */
  static async open(options: TraceIndexerOptions): Promise<TraceIndexer> {
    const { platform, log, logger, store = indexStoreName, metadata } = options;
    if (log.base === null) throw new Error('cannot open the index before the log is initialized');
    const { position } = log.base;
    const index = await TraceIndex.open({
      ...options,
      metadata: (lastIndex) => metadata && toStoredMetadata(metadata.snapshotAt(lastIndex)),
      openStore: () => openIndexStore(platform.disk, store, (message) => logger.warn({}, message)),
      destroyStore: () => platform.disk.destroyKeyValue(store),
      clock: platform.clock,
      codec: platform.codec,
      executor: platform.executor,
      clusterId: log.base.clusterId,
    });
    index.trimTo(position.index);
    // An index usually ends below the base after a crash that follows a trim. Everything in the index has then expired,
    // and later entries are replayed.
    const endsBelowBase = index.corruption === null && index.applied < position.index;
    const reason = endsBelowBase ? null : (index.corruption ?? (await findLogMismatch(log, index)));
    if (reason === null && !endsBelowBase) return new TraceIndexer(options, index, index.applied);
    try {
      await index.reset({ applied: position.index, hash: position.hash });
      if (reason !== null) logger.warn({ reason }, 'rebuilding the index from the log');
      return new TraceIndexer(options, index, index.applied);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      const indexer = new TraceIndexer(options, index, position.index);
      indexer.#startRebuild(reason ?? 'index ends before the first log entry');
      return indexer;
    }
  }

  /** The last committed entry that was applied. */
  get applied(): LogIndex {
    return this.#appliedIndex;
  }

  /** The first entry that the trace index covers, or will cover. */
  get first(): LogIndex {
    return this.#traceIndex.first;
  }

  /** The last expired entry that the index no longer describes, even to a read that has pinned the entry. */
  get discardedThrough(): LogIndex {
    return asIndex(Math.max(this.first - 1, this.#lastOmittedIndex));
  }

  /** Whether all data about the trimmed entries up to this one is deleted from disk. False during a rebuild. */
  hasDeletedThrough(index: LogIndex): boolean {
    return this.#activeRebuild === null && this.#traceIndex.hasDeletedThrough(index);
  }

  /** Resolves with whether all dropped windows are physically removed. Rejects with `not-ready` during a rebuild. */
  compactDroppedWindows(): Promise<boolean> {
    return this.#runGuarded(() => this.#traceIndex.compactDroppedWindows());
  }

  get isRebuilding(): boolean {
    return this.#activeRebuild !== null;
  }

  /** The windows on disk and in memory, oldest first. Empty during a rebuild. */
  get windows(): readonly WindowInfo[] {
    return this.#activeRebuild === null ? this.#traceIndex.windows : [];
  }

  /** The last entry that the index covers on disk. */
  get flushedIndex(): LogIndex {
    return this.#traceIndex.flushed?.applied ?? emptyLog.index;
  }

  /** Changes whenever the index is emptied. */
  get generation(): number {
    return this.#resetCount;
  }

  /** Whether the index was built from a trimmed log, and needs the expiry markers of another node (rule P14). */
  get lacksMarkers(): boolean {
    return this.#traceIndex.lacksMarkers;
  }

  /** See `TraceIndex.importMarkers`. */
  importMarkers(markers: ExpiryMarkers, options: { readonly isComplete: boolean }): void {
    this.#traceIndex.importMarkers(markers, options);
  }

  /** Like `TraceIndex.exportMarkers`. Rejects with `not-ready` during a rebuild. */
  exportMarkers(through: LogIndex, firstBucket: number): Promise<Uint8Array[]> {
    return this.#runGuarded(() => this.#traceIndex.exportMarkers(through, firstBucket));
  }

  /**
   * Like `TraceIndex.exportWindows`. The copy's flush record names the newest deletion that may have been purged from
   * its windows (rule P13). Rejects with `not-ready` during a rebuild.
   */
  exportWindows(
    cursor: WindowCursor | null,
    maxBytes: number,
    linearize: () => Promise<unknown>,
  ): Promise<WindowBatch> {
    return this.#runGuarded(() =>
      this.#traceIndex.exportWindows(cursor, maxBytes, async (flushed) => {
        // The leader may have sent blocks that are purged of a deletion which this node has not applied yet.
        await linearize();
        const { metadata } = this.#options;
        return metadata && toStoredMetadata({ ...metadata.current, early: flushed?.early ?? {} });
      }),
    );
  }

  /** Records that the log was trimmed up to `base`, which this node has already applied. */
  trimTo(base: LogIndex): void {
    this.#traceIndex.trimTo(base);
  }

  /**
   * Handles a newly installed base, at or below which no more entries will be applied. If the base is beyond the
   * applied index, the index is emptied and restarts at the base, and lookups are rejected in the meantime.
   */
  installBase(base: LogPosition): void {
    this.#traceIndex.trimTo(base.index);
    if (base.index <= this.#appliedIndex) return;
    this.#appliedIndex = base.index;
    if (base.index > this.#installedBase.index) this.#installedBase = base;
    if (this.#activeRebuild !== null || this.#isStopped) return;
    this.#options.logger.info({ base: base.index }, 'rebuilding the index because all indexed entries have expired');
    this.#activeRebuild = this.#rebuildWithRetry();
  }

  /** Applies the next committed entry. */
  apply(entry: Entry): void {
    this.#appliedIndex = entry.index;
    if (this.#activeRebuild === null) this.#indexEntry(entry);
  }

  #indexEntry(entry: Entry): void {
    const { codec } = this.#options.platform;
    const block = readIndexedBlock(entry, { codec, summarizer: this.#summarizer });
    this.#traceIndex.apply(entry.index, entry.hash, block, getEntryStats(entry));
  }

  /**
   * Returns the entries that may contain a trace, in ascending order. The result may or may not include entries at or
   * below the base, so the caller must ignore those. Rejects with `not-ready` during a rebuild.
   */
  lookup(fingerprint: Fingerprint, limiter?: Limiter, ranges?: readonly EntryRange[]): Promise<LogIndex[]> {
    return this.#runGuarded(() => this.#traceIndex.lookup(fingerprint, limiter, ranges));
  }

  /** See `IndexScanner.lookupMany`. Rejects with `not-ready` during a rebuild. */
  lookupMany(...args: Parameters<IndexScanner['lookupMany']>): Promise<void> {
    return this.#runGuarded(() => this.#traceIndex.scanner.lookupMany(...args));
  }

  /** See `EdgeTableStore.list`. Throws `not-ready` during a rebuild. */
  listEdgeTables(base: LogIndex, limiter: Limiter): StoredEdgeTable[] {
    if (this.#activeRebuild !== null) throw createRebuildingError();
    const guard = this.#readGuard;
    return this.#traceIndex.edgeTables.list(base, (read) => guard(() => limiter(read)));
  }

  listMissingEdgeTables(): MissingEdgeTable[] {
    return this.#activeRebuild === null ? this.#traceIndex.edgeTables.listMissing(this.#base.index) : [];
  }

  /** Like `lookup`, but the result has an entry at or below the base if the trace is partly expired. */
  lookupWithDropped(fingerprint: Fingerprint, limiter: Limiter = unlimited): Promise<LogIndex[]> {
    return this.#runGuarded(() => this.#traceIndex.lookupWithDropped(fingerprint, limiter));
  }

  /** Returns those of the traces that have a block at or below `base`. Rejects with `not-ready` during a rebuild. */
  findExpired(traces: readonly Fingerprint[], base: LogIndex, limiter: Limiter): Promise<Set<Fingerprint>> {
    return this.#runGuarded(() => this.#traceIndex.findExpired(traces, base, limiter));
  }

  /** Scans all windows for entries with a matching fingerprint. Rejects with `not-ready` during a rebuild. */
  findBlocks(predicate: (fingerprint: Fingerprint) => boolean): Promise<LogIndex[]> {
    const abortablePredicate = (fingerprint: Fingerprint): boolean => {
      if (this.#isStopped) throw createRebuildingError();
      return predicate(fingerprint);
    };
    return this.#runGuarded(() => this.#traceIndex.scanner.findBlocks(abortablePredicate));
  }

  /**
   * Returns all windows, oldest first. The rollups of the window that contains `afterIndex` cover only the later
   * entries. During a rebuild, this method throws `not-ready`, and reads of the returned windows reject with the same
   * error.
   */
  getSearchableWindowsAfter(afterIndex: LogIndex): readonly SearchableWindow[] {
    if (this.#activeRebuild !== null) throw createRebuildingError();
    const lastExcludedIndex = asIndex(Math.max(afterIndex, this.#base.index));
    return this.#traceIndex.getSearchableWindows(this.#readGuard).map((window) => {
      const isFullyIncluded = window.first > lastExcludedIndex;
      const hour = window.hour !== null && window.hour.ref.first > lastExcludedIndex ? window.hour : null;
      // Fast path: nearly all windows need no adjustment.
      if (isFullyIncluded && hour === window.hour) return window;
      const readPartialRollups = (): Promise<WindowRollups | null> =>
        window.last > lastExcludedIndex
          ? this.#partialRollups.getRange(asIndex(lastExcludedIndex + 1), window.last)
          : Promise.resolve(null);
      return {
        ...window,
        rollups: isFullyIncluded ? window.rollups : readPartialRollups,
        totals: isFullyIncluded ? window.totals : async () => (await readPartialRollups())?.totals ?? null,
        hour,
      };
    });
  }

  /** After a reset, a window from the old index would appear to have expired, so the guard rejects its reads. */
  #createReadGuard(): ReadGuard {
    const resetCount = this.#resetCount;
    return (read) => this.#runGuarded(read, resetCount);
  }

  /** See `WindowUpdater.splitFarRanges`. Rejects with `not-ready` during a rebuild. */
  splitFarRanges(range: TimeRange): Promise<boolean> {
    return this.#runGuarded(() => this.#traceIndex.updater.splitFarRanges(range));
  }

  /** Writes the duplicate marks that have become final. Rejects if the write fails, but no data is lost. */
  async writeDuplicateMarks(): Promise<void> {
    if (this.#activeRebuild === null) await this.#traceIndex.updater.writeDuplicateMarks();
  }

  /**
   * Returns the digest of the postings and rollups of the entries in (afterIndex, lastIndex]. Rejects with `not-ready`
   * during a rebuild, or if the trace index starts after `afterIndex + 1`. Omits the windows that overlap
   * `excludedRanges`, which must be in ascending order.
   */
  async digest(
    afterIndex: LogIndex,
    lastIndex: LogIndex,
    excludedRanges: readonly EntryRange[] = [],
  ): Promise<IndexDigest> {
    const isIncluded = ({ first, last }: EntryRange): boolean =>
      (excludedRanges[findFirstEndingAtOrAfter(excludedRanges, first)]?.first ?? Infinity) > last;
    const windows = this.getSearchableWindowsAfter(afterIndex).filter(
      ({ first, last }) => first <= lastIndex && last > afterIndex,
    );
    const digest = await this.#runGuarded(async () => {
      if (afterIndex + 1 < this.#traceIndex.first)
        throw new QuorateError('not-ready', `log entries after ${afterIndex} expired during the request: retry`);
      return this.#traceIndex.scanner.computeDigest(afterIndex, lastIndex, isIncluded);
    });
    for (const { first, last, rollups: readRollups } of windows.filter(isIncluded)) {
      const rollups = await (last <= lastIndex
        ? readRollups(unlimited)
        : this.#partialRollups.getRange(asIndex(Math.max(first, afterIndex + 1)), lastIndex));
      if (rollups === null) digest.markRollupsIncomplete();
      else await this.#options.platform.executor.run(digest.addRollups(rollups.expand()));
    }
    return digest;
  }

  /**
   * Runs an operation on the index, and starts a rebuild if it finds corruption. Rejects with `not-ready` if the index
   * has been reset since `resetCount` was read.
   */
  async #runGuarded<Result>(operation: () => Promise<Result>, resetCount = this.#resetCount): Promise<Result> {
    if (this.#activeRebuild !== null || resetCount !== this.#resetCount) throw createRebuildingError();
    try {
      const result = await operation();
      if (resetCount === this.#resetCount) return result;
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      if (resetCount === this.#resetCount) this.#startRebuild(error.message);
    }
    // The index has been reset in the meantime, so the outcome is not valid for either the old or the new index.
    throw createRebuildingError();
  }

  /**
   * Verifies that the index maps every trace in a block to that block (rule F2). If not, starts a rebuild and returns
   * false. Returns true if the check passes or is currently impossible, for example during a rebuild.
   */
  async verifyBlock(block: LogIndex, fingerprints: Iterable<Fingerprint>): Promise<boolean> {
    if (this.#activeRebuild !== null || block > this.#traceIndex.applied) return true;
    const resetCount = this.#resetCount;
    let reason: string;
    try {
      const unindexedFingerprint = await this.#traceIndex.scanner.findUnindexed(block, fingerprints);
      if (unindexedFingerprint === null) return true;
      reason = `index is missing a trace in entry ${block}`;
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      reason = error.message;
    }
    if (this.#activeRebuild !== null || resetCount !== this.#resetCount) return true;
    this.#startRebuild(reason);
    return false;
  }

  /**
   * Rebuilds the windows that contain these blocks, which have already been purged in the log, so that no index file
   * retains the deleted traces. Resolves with the blocks whose window could not be rebuilt because an entry is
   * unreadable. If it rejects, the caller must retry.
   */
  async purgeTraces(blocks: readonly LogIndex[]): Promise<ReadonlyMap<LogIndex, Error>> {
    const { entries, platform } = this.#options;
    this.#partialRollups.clear();
    if (!this.#canFlush) throw createRebuildingError();
    return this.#runGuarded(async () => {
      const failures = new Map<LogIndex, Error>();
      await this.#traceIndex.flush();
      for (const window of this.#traceIndex.updater.findWindows(blocks)) {
        if (this.#isStopped) throw createRebuildingError();
        const postings = await this.#traceIndex.scanner.readPostings(window);
        if (postings === null) continue;
        const base = this.#base.index;
        const rebuiltWindow = await rebuildWindow(window.info, { platform, entries, base, postings }).catch(toError);
        if (rebuiltWindow instanceof Error) {
          for (const block of blocks)
            if (block >= window.first && block <= window.last) failures.set(block, rebuiltWindow);
          continue;
        }
        if (window.first <= base)
          this.#lastOmittedIndex = asIndex(Math.max(this.#lastOmittedIndex, Math.min(base, window.last)));
        await this.#traceIndex.updater.replace(window, rebuiltWindow);
        this.#backfill.requestScan();
      }
      return failures;
    });
  }

  /** Call this after the last `purgeTraces` of a purge. Until then, the last purged hour has no hourly rollup. */
  endPurge(): void {
    if (this.#traceIndex.updater.endPurge()) this.#backfill.requestScan();
  }

  #startRebuild(reason: string): void {
    if (this.#activeRebuild !== null || this.#isStopped) return;
    this.#options.logger.warn({ reason }, 'rebuilding the index from the log');
    this.#activeRebuild = this.#rebuildWithRetry();
  }

  /**
   * Retries until the rebuild succeeds, and rejects lookups until then. It keeps retrying on a full disk, because space
   * may be freed later (rule A5).
   */
  async #rebuildWithRetry(): Promise<void> {
    let hasLogged = false;
    while (!this.#isStopped) {
      try {
        await this.#replay();
        return;
      } catch (error) {
        if (this.#isStopped) return;
        // The log was trimmed past the entry that was being read.
        if (error instanceof NotInLogError && this.#endsBelowBase) continue;
        if (!hasLogged)
          this.#options.logger.error({ error: toError(error).message }, 'failed to rebuild the index; will retry');
        hasLogged = true;
      }
      await this.#sleeper.sleep(limits.indexRebuildRetryMs);
    }
  }

  async #replay(): Promise<void> {
    const { entries: reader, platform } = this.#options;
    await this.#traceIndex.waitForFlush();
    await this.#resetToBase();
    while (this.#traceIndex.applied < this.#appliedIndex && !this.#isStopped) {
      if (this.#endsBelowBase) {
        await this.#resetToBase();
        continue;
      }
      const entries = await reader.readRange(
        asIndex(this.#traceIndex.applied + 1),
        this.#appliedIndex,
        limits.appendBytesMax,
      );
      for (const entry of entries) this.#indexEntry(entry);
      // If a write fails, the windows or their Bloom filters stay in memory and the rebuild continues.
      const hasFlushed = this.#canFlush && (await this.#traceIndex.maybeFlush().catch(() => false));
      if (hasFlushed) await this.#traceIndex.updater.writeDueSignatures().catch(() => undefined);
      await platform.executor.nextTurn();
    }
    // This must run in the same event loop turn as the last check of the loop condition. Otherwise an entry applied in
    // between would be missing from the index.
    if (!this.#isStopped) this.#activeRebuild = null;
  }

  /** The log's base, or a later installed base that the log does not have yet. */
  get #base(): LogPosition {
    const base = this.#options.log.base?.position ?? emptyLog;
    return base.index > this.#installedBase.index ? base : this.#installedBase;
  }

  get #endsBelowBase(): boolean {
    return this.#traceIndex.applied < this.#base.index;
  }

  async #resetToBase(): Promise<void> {
    const { index, hash } = this.#base;
    this.#resetCount += 1;
    this.#readGuard = this.#createReadGuard();
    this.#traceIndex.trimTo(index);
    await this.#traceIndex.reset({ applied: index, hash });
  }

  /**
   * The index is not flushed until the newest base is durable. Otherwise the flushed index could be past the trim
   * entry, which would then not be reapplied after a crash, and the log would keep its old base.
   */
  get #canFlush(): boolean {
    const { base, durableBase } = this.#options.log;
    return durableBase === (base?.position.index ?? emptyLog.index);
  }

  /** Flushes the index if a flush is due. A failure costs memory, not data: it is logged and retried (rule A5). */
  async maybeFlush(): Promise<void> {
    if (this.#activeRebuild !== null || !this.#canFlush) return;
    this.#backfill.wake();
    try {
      await this.#traceIndex.maybeFlush();
    } catch (error) {
      if (error instanceof CorruptionError) return this.#startRebuild(error.message);
      this.#options.logger.error(
        { error: toError(error).message },
        'failed to flush the index; keeping it in memory and retrying',
      );
    }
  }

  /** The indexer polls and stops these itself. */
  get jobs(): readonly BackgroundJob[] {
    return [this.#backfill.job, this.#traceIndex.gcJob];
  }

  /** Aborts any rebuild or backfill in progress. */
  stop(): void {
    this.#isStopped = true;
    this.#backfill.job.stop();
    this.#sleeper.wake();
  }

  async close(): Promise<void> {
    this.stop();
    await this.#activeRebuild;
    await this.#backfill.job.idle();
    try {
      await this.#traceIndex.close({ shouldFlush: this.#canFlush });
    } catch (error) {
      this.#options.logger.error(
        { error: toError(error).message },
        'failed to flush the index during shutdown; the next start will replay the missing entries from the log',
      );
    }
  }
}

/** Returns the reason why the index does not match this log, or null. The index must not end below the base. */
async function findLogMismatch(log: TraceIndexerOptions['log'], index: TraceIndex): Promise<string | null> {
  const { flushed } = index;
  const baseIndex = log.base?.position.index ?? emptyLog.index;
  // Windows are dropped only after the log has its new base. If that base is later lost, the entries between the old
  // base and the first window are missing from the index.
  if (index.first > baseIndex + 1)
    return `index starts at entry ${index.first}, but the log starts at entry ${baseIndex + 1}`;
  if (flushed === null) return null;
  const position = await log.positionAt(flushed.applied).catch((error: unknown) =>
    // A corrupt log entry does not require a rebuild, because the next entry still records its hash.
    error instanceof CorruptEntryError ? log.getExpectedHash(flushed.applied).catch(() => null) : null,
  );
  return position?.hash === flushed.hash ? null : 'index was built from a different log';
}
