/**
 * Keeps the index in step with the log (rule F1). The index is a cache. If it is damaged, or was made from another log,
 * the node empties it and rebuilds it from the log. Until the rebuild is complete, the node answers no lookup from it
 * (rule D6).
 *
 * The index need not cover entries at or below the log's base, because they have expired. So an index that ends below
 * the base is simply emptied, and begins again at the base.
 *
 *   index.applied <= applied,  index.first - 1 <= log.base
 */
import { toError, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { DiskError } from '../../platform/disk-error.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { Disk, Platform } from '../../platform/platform.ts';
import { asIndex, emptyLog, type Entry, type LogIndex, type LogPosition } from '../../raft/types.ts';
import { Summarizer } from '../blocks/summarizer.ts';
import { type BlockLog, NotInLogError } from '../log/block-log.ts';
import { CorruptEntryError, CorruptionError } from '../storage-errors.ts';
import { type Limiter, unlimited } from '../../platform/semaphore.ts';
import { getEntryStats } from '../log/entry.ts';
import { type LogMetadataTracker, toStoredMetadata } from '../log/log-metadata.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import { readIndexedBlock } from '../blocks/indexed-block.ts';
import { PartialRows } from './partial-rows.ts';
import { remadeWindow } from './remade-window.ts';
import { SummaryBackfill } from './summary-backfill.ts';
import type { IndexDigest } from './index-digest.ts';
import type { RecentExports } from './recent-exports.ts';
import type { SearchableWindow } from './searchable-window.ts';
import type { WindowRollups } from './window-rows.ts';
import { TraceIndex, type TraceIndexOptions } from './trace-index.ts';
import type { WindowSeen } from './window-list.ts';

export interface TraceIndexerOptions extends Partial<
  Pick<
    TraceIndexOptions,
    'flushEntries' | 'flushWindows' | 'windowMs' | 'windowBytes' | 'expiredWindows' | 'filterBytesMax'
  >
> {
  readonly platform: Platform;
  /** The store of the index; absent: `index`. */
  readonly store?: string;
  readonly log: Pick<BlockLog, 'base' | 'durableBase' | 'positionAt' | 'getExpectedHash'>;
  /** Reads the log for a rebuild. The read of a damaged entry waits until the entry is repaired. */
  readonly entries: Pick<BlockLog, 'readRange'>;
  readonly logger: Logger;
  readonly incarnation: string;
  /** The facts of the log (rule H3). The index keeps them, and adds here those that it had kept before this start. */
  readonly facts?: LogMetadataTracker;
}

/** A `LogConsumer`. */
export class TraceIndexer {
  readonly name = 'index';
  readonly #options: TraceIndexerOptions;
  readonly #index: TraceIndex;
  readonly #pause: Sleeper;
  readonly #summariser = new Summarizer();
  readonly #backfill: SummaryBackfill;
  readonly #partialRows: PartialRows;
  /** All committed entries up to this one were applied or have expired. During a rebuild, the index may lack some. */
  #applied: LogIndex;
  /** An installed base that is past the last applied entry. The log may not have it yet. */
  #installed: LogPosition = emptyLog;
  #rebuilding: Promise<void> | null = null;
  #resets = 0;
  #stopped = false;

  private constructor(options: TraceIndexerOptions, index: TraceIndex, applied: LogIndex) {
    this.#options = options;
    options.facts?.merge(index.factsFound);
    this.#index = index;
    this.#pause = new Sleeper(options.platform.clock);
    this.#applied = applied;
    this.#partialRows = new PartialRows(options);
    this.#backfill = new SummaryBackfill({ ...options, index, base: () => this.#base.index });
  }

  /**
   * Opens the index of this log. The index is empty if the one on disk is damaged or belongs to another log. The caller
   * then applies the entries that the index lacks.
   */
  static async open(options: TraceIndexerOptions): Promise<TraceIndexer> {
    const { platform, log, logger, store = 'index', facts } = options;
    if (log.base === null) throw new Error('the index opens after the log is founded');
    const { position } = log.base;
    const index = await TraceIndex.open({
      ...options,
      facts: (upTo) => facts && toStoredMetadata(facts.snapshotAt(upTo)),
      openStore: () => openIndexStore(platform.disk, store, (message) => logger.warn({}, message)),
      destroyStore: () => platform.disk.destroyKeyValue(store),
      clock: platform.clock,
      codec: platform.codec,
      executor: platform.executor,
      clusterId: log.base.clusterId,
    });
    index.trimTo(position.index);
    // Usually after a crash that followed a trim. All that this index held has expired; what it lacks is replayed.
    const endsBelow = index.damaged === null && index.applied < position.index;
    const fault = endsBelow ? null : (index.damaged ?? (await faultOf(log, index)));
    if (fault === null && !endsBelow) return new TraceIndexer(options, index, index.applied);
    try {
      await index.reset({ applied: position.index, hash: position.hash });
      if (fault !== null) logger.warn({}, `the index is rebuilt from the log, because ${fault}; no action is needed`);
      return new TraceIndexer(options, index, index.applied);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      const indexer = new TraceIndexer(options, index, position.index);
      indexer.#rebuild(fault ?? 'it ends before the first entry of the log');
      return indexer;
    }
  }

  /** The last committed entry that was applied. */
  get applied(): LogIndex {
    return this.#applied;
  }

  /** See `TraceIndex.first`. */
  get first(): LogIndex {
    return this.#index.first;
  }

  /** See `TraceIndex.hasForgotten`. */
  hasForgotten(index: LogIndex): boolean {
    return this.#rebuilding === null && this.#index.hasForgotten(index);
  }

  /** See `TraceIndex.forgetDropped`. Rejects as `lookup` does, too. */
  forgetDropped(): Promise<boolean> {
    return this.#ask(() => this.#index.forgetDropped());
  }

  get rebuilding(): boolean {
    return this.#rebuilding !== null;
  }

  /** See `TraceIndex.windows`; empty while the index is being rebuilt. */
  get windows(): readonly WindowSeen[] {
    return this.#rebuilding === null ? this.#index.windows : [];
  }

  /** The log was trimmed up to `base`, which this node had applied. */
  trimTo(base: LogIndex): void {
    this.#index.trimTo(base);
  }

  /**
   * A base was installed: no entry at or below it will be applied any more. If the base is past the last applied entry,
   * the index is emptied and begins again at the base. Until that is done, no lookup is answered.
   */
  installBase(base: LogPosition): void {
    this.#index.trimTo(base.index);
    if (base.index <= this.#applied) return;
    this.#applied = base.index;
    if (base.index > this.#installed.index) this.#installed = base;
    if (this.#rebuilding !== null || this.#stopped) return;
    this.#options.logger.info(
      { base: base.index },
      'the index is rebuilt, because all that it covered has expired; no action is needed',
    );
    this.#rebuilding = this.#rebuildInTheEnd();
  }

  /** Takes in the next committed entry. */
  apply(entry: Entry): void {
    this.#applied = entry.index;
    if (this.#rebuilding === null) this.#add(entry);
  }

  #add(entry: Entry): void {
    const { codec } = this.#options.platform;
    const block = readIndexedBlock(entry, { codec, summarizer: this.#summariser });
    this.#index.apply(entry.index, entry.hash, block, getEntryStats(entry));
  }

  /**
   * Returns the entries that may hold a trace, in ascending order. Entries at or below the base may be among them or
   * missing, so the caller must leave them out. Rejects with `not-ready` while the index is being rebuilt.
   */
  lookup(fingerprint: Fingerprint, limiter?: Limiter): Promise<LogIndex[]> {
    return this.#ask(() => this.#index.lookup(fingerprint, limiter));
  }

  /** See `IndexScanner.blocksWith`. Rejects as `lookup` does. */
  blocksWith(isMeant: (fingerprint: Fingerprint) => boolean): Promise<LogIndex[]> {
    const isMeantUntilStop = (fingerprint: Fingerprint): boolean => {
      if (this.#stopped) throw this.#notReady();
      return isMeant(fingerprint);
    };
    return this.#ask(() => this.#index.scanner.blocksWith(isMeantUntilStop));
  }

  /**
   * See `TraceIndex.searchable`. Of the window that `above` is in, only the spans of later entries are in its rows. Throws and
   * rejects with `not-ready` while the index is being rebuilt.
   */
  searchableAbove(above: LogIndex): readonly SearchableWindow[] {
    if (this.#rebuilding !== null) throw this.#notReady();
    // After a reset of the index, an older window would look as if it had expired.
    const resets = this.#resets;
    const end = asIndex(Math.max(above, this.#base.index));
    return this.#index
      .searchableBy((look) => this.#ask(look, resets))
      .map((window) => {
        const isWhole = window.first > end;
        const hour = window.hour !== null && window.hour.sum.first > end ? window.hour : null;
        // Nearly all are as they should be.
        if (isWhole && hour === window.hour && window.repeated.length === 0) return window;
        const partOf = (): Promise<WindowRollups | null> =>
          window.last > end ? this.#partialRows.between(asIndex(end + 1), window.last) : Promise.resolve(null);
        return {
          ...window,
          rows: isWhole ? window.rows : partOf,
          hasAllRows: window.hasAllRows || !isWhole,
          hour,
          // Spans whose first copy has expired are there once.
          repeated: window.repeated.filter(({ before }) => before > end),
        };
      });
  }

  /** The exports of the last minutes. */
  get exports(): RecentExports {
    return this.#index.exports;
  }

  /** See `IndexScanner.digest`. Rejects with `not-ready` during a rebuild, or if the index begins after `above + 1`. */
  async digest(above: LogIndex, to: LogIndex): Promise<IndexDigest> {
    const windows = this.searchableAbove(above).filter(({ first, last }) => first <= to && last > above);
    const digest = await this.#ask(async () => {
      if (above + 1 < this.#index.first)
        throw new QuorateError('not-ready', `log entries after ${above} expired in the meantime: retry`);
      return this.#index.scanner.digest(above, to);
    });
    for (const { first, last, rows } of windows) {
      const counted = await (last <= to
        ? rows(unlimited)
        : this.#partialRows.between(asIndex(Math.max(first, above + 1)), to));
      if (counted === null) digest.lacksRows();
      else await this.#options.platform.executor.run(digest.addingRows(counted));
    }
    return digest;
  }

  /** `resets`: how often the index had been emptied when the question arose. */
  async #ask<Answer>(ask: () => Promise<Answer>, resets = this.#resets): Promise<Answer> {
    if (this.#rebuilding !== null || resets !== this.#resets) throw this.#notReady();
    try {
      const answer = await ask();
      if (resets === this.#resets) return answer;
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      if (resets === this.#resets) this.#rebuild(error.message);
    }
    // The index was emptied in the meantime, so the answer or the damage belongs to neither the old nor the new index.
    throw this.#notReady();
  }

  /**
   * Checks that the index finds a block through every trace in it. If not, the index is rebuilt (rule F2). Also returns
   * true if the check is impossible now, for example during a rebuild.
   */
  async finds(block: LogIndex, fingerprints: Iterable<Fingerprint>): Promise<boolean> {
    if (this.#rebuilding !== null || block > this.#index.applied) return true;
    const resets = this.#resets;
    let fault: string;
    try {
      const unfound = await this.#index.scanner.unfound(block, fingerprints);
      if (unfound === null) return true;
      fault = `entry ${block} is not found through a trace in it`;
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      fault = error.message;
    }
    if (this.#rebuilding !== null || resets !== this.#resets) return true;
    this.#rebuild(fault);
    return false;
  }

  /**
   * Makes the windows with these blocks again, whose deleted traces are no longer in the log. Afterwards no file of the index has anything
   * of these traces, but for the blocks that it resolves with: the log cannot read an entry of their windows now. Rejects if nothing is
   * possible now: call it again.
   */
  async forgetTraces(
    blocks: readonly LogIndex[],
    isDeleted: (fingerprint: Fingerprint) => boolean,
  ): Promise<ReadonlyMap<LogIndex, Error>> {
    const { entries, platform } = this.#options;
    if (!this.#mayFlush) throw this.#notReady();
    return this.#ask(async () => {
      const left = new Map<LogIndex, Error>();
      await this.#index.flush();
      for (const window of this.#index.updater.windowsWith(blocks)) {
        if (this.#stopped) throw this.#notReady();
        const postings = await this.#index.scanner.postingsOf(window);
        const base = this.#base.index;
        const seen = { first: window.first, last: window.last, ...window.weight };
        const remade = await remadeWindow(seen, { platform, entries, base, postings, isDeleted }).catch(toError);
        if (!(remade instanceof Error)) await this.#index.updater.replace(window, remade);
        else for (const block of blocks) if (block >= window.first && block <= window.last) left.set(block, remade);
      }
      return left;
    });
  }

  #notReady(): QuorateError {
    return new QuorateError('not-ready', 'this node is rebuilding its index: ask another node, or retry later');
  }

  #rebuild(fault: string): void {
    if (this.#rebuilding !== null || this.#stopped) return;
    this.#options.logger.warn({}, `the index is rebuilt from the log, because ${fault}; no action is needed`);
    this.#rebuilding = this.#rebuildInTheEnd();
  }

  /**
   * Retries until the rebuild succeeds. Until then, no lookup is answered. A full disk is no reason to give up, because
   * space may be freed later (rule A5).
   */
  async #rebuildInTheEnd(): Promise<void> {
    let told = false;
    while (!this.#stopped) {
      try {
        await this.#replay();
        return;
      } catch (error) {
        if (this.#stopped) return;
        // The log was trimmed past the entry that was being read.
        if (error instanceof NotInLogError && this.#isBelowBase) continue;
        if (!told)
          this.#options.logger.error(
            { error: toError(error).message },
            'the index could not be rebuilt. This node tries again by itself; check its disk',
          );
        told = true;
      }
      await this.#pause.sleep(limits.indexRebuildRetryMs);
    }
  }

  async #replay(): Promise<void> {
    const { entries: reader, platform } = this.#options;
    await this.#index.whenFlushEnded();
    await this.#beginAtBase();
    while (this.#index.applied < this.#applied && !this.#stopped) {
      if (this.#isBelowBase) {
        await this.#beginAtBase();
        continue;
      }
      const entries = await reader.readRange(asIndex(this.#index.applied + 1), this.#applied, limits.appendBytesMax);
      for (const entry of entries) this.#add(entry);
      // If the flush fails, the index stays in memory and the rebuild goes on.
      if (this.#mayFlush) await this.#index.maybeFlush().catch(() => false);
      await platform.executor.nextTurn();
    }
    // This must happen in the same turn as the last check of the loop condition. Otherwise an entry that is applied in
    // between would be missing from the index.
    if (!this.#stopped) this.#rebuilding = null;
  }

  /** The base of the log, or a later one that was installed and that the log does not have yet. */
  get #base(): LogPosition {
    const base = this.#options.log.base?.position ?? emptyLog;
    return base.index > this.#installed.index ? base : this.#installed;
  }

  get #isBelowBase(): boolean {
    return this.#index.applied < this.#base.index;
  }

  async #beginAtBase(): Promise<void> {
    const { index, hash } = this.#base;
    this.#resets += 1;
    this.#index.trimTo(index);
    await this.#index.reset({ applied: index, hash });
  }

  /**
   * The index is not flushed while the newest base is not on disk yet. Otherwise the flushed index could be past the
   * trim entry: after a crash, that entry would not be applied again, and the log would keep its old base.
   */
  get #mayFlush(): boolean {
    const { base, durableBase } = this.#options.log;
    return durableBase === (base?.position.index ?? emptyLog.index);
  }

  /** Flushes the index if a flush is due. A failure costs memory, not data: it is logged and retried (rule A5). */
  async maybeFlush(): Promise<void> {
    if (this.#rebuilding !== null || !this.#mayFlush) return;
    this.#backfill.wake();
    try {
      await this.#index.maybeFlush();
    } catch (error) {
      this.#options.logger.error(
        { error: toError(error).message },
        'the index could not be written to disk. It stays in memory, and this node tries again by itself; check its disk',
      );
    }
  }

  /** Ends a rebuild that is under way. */
  stop(): void {
    this.#stopped = true;
    this.#backfill.stop();
    this.#pause.wake();
  }

  async close(): Promise<void> {
    this.stop();
    await this.#rebuilding;
    await this.#backfill.idle();
    try {
      await this.#index.close({ flushes: this.#mayFlush });
    } catch (error) {
      this.#options.logger.error(
        { error: toError(error).message },
        'the index could not be written to disk before this node stopped. The next start reads the rest from the log; no action is needed',
      );
    }
  }
}

/**
 * Opens the store of the index. If its files are damaged, they are deleted and the store begins empty: the index is a
 * cache, so this must not stop the node from starting.
 */
export async function openIndexStore(
  disk: Disk,
  name: string,
  told?: (message: string) => void,
): Promise<KeyValueStore> {
  try {
    return await disk.openKeyValue(name);
  } catch (error) {
    if (!(error instanceof DiskError) || (error.code !== 'damaged' && error.code !== 'io')) throw error;
    told?.(
      `the index is rebuilt from the log, because its files cannot be opened (${error.message}); no action is needed`,
    );
    await disk.destroyKeyValue(name);
    return disk.openKeyValue(name);
  }
}

/** Why the index cannot belong to this log, or null. The caller knows that it does not end below the base. */
async function faultOf(log: TraceIndexerOptions['log'], index: TraceIndex): Promise<string | null> {
  const { flushed } = index;
  const begin = log.base?.position.index ?? emptyLog.index;
  // A trim drops windows of the index only after the log has its new base. If the new base is then lost, entries
  // between the log's base and the first window are missing from the index.
  if (index.first > begin + 1) return `it begins with entry ${index.first}, the log with entry ${begin + 1}`;
  if (flushed === null) return null;
  const position = await log.positionAt(flushed.applied).catch((error: unknown) =>
    // A hole in the log is no reason to rebuild the index: the hash of the damaged entry is still known.
    error instanceof CorruptEntryError ? log.getExpectedHash(flushed.applied).catch(() => null) : null,
  );
  return position?.hash === flushed.hash ? null : 'it was made from another log';
}
