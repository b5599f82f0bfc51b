/**
 * Marks the duplicate spans of the Raft log in the background (rule S7 in docs/protocol.md). It follows the applied
 * entries, and yields to other work unless a query is waiting for it or it has fallen far behind.
 *
 * After an upgrade or an index rebuild, the newest windows come first, and the older ones are backfilled.
 */
import type { Limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import type { SpaceLevel } from '../../platform/disk-space.ts';
import type { Platform } from '../../platform/platform.ts';
import { unlimited } from '../../platform/semaphore.ts';
import { Sleeper } from '../../platform/timers.ts';
import { runWaitingJob, type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import { asIndex, emptyLog, type Entry, type LogIndex } from '../../raft/types.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import { isEmptyRange, type TimeRange } from '../../store/blocks/block-summary.ts';
import { DuplicateFinder, type DuplicateSource } from '../../store/index/duplicate-finder.ts';
import { linkCompletions } from '../../store/index/duplicate-marks.ts';
import type { SearchableWindow } from '../../store/index/searchable-window.ts';
import type { TraceIndexer } from '../../store/index/trace-indexer.ts';
import { type BlockLog, NotInLogError } from '../../store/log/block-log.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import { PackedBlock } from '../../store/packs/packed-block.ts';
import type { PackedLogStore } from '../../store/packs/packed-log-store.ts';
import { readEntryKeys, readPackedKeys } from '../../store/segments/span-keys.ts';
import { isCorruption } from '../../store/storage-errors.ts';
import { BackgroundRunner } from './background-runner.ts';

export interface DuplicateMarkerOptions {
  readonly platform: Pick<Platform, 'clock' | 'codec' | 'executor' | 'compute' | 'isCpuContended'>;
  readonly logger: Logger;
  readonly limits: Pick<Limits, 'recentSpanKeysMin' | 'unmarkedBytesMax'>;
  readonly log: Pick<BlockLog, 'base' | 'last'>;
  readonly logReader: Pick<LogReader, 'tryReadRange'>;
  readonly packs: Pick<PackedLogStore, 'catalog' | 'openPack'>;
  readonly index: Pick<
    TraceIndexer,
    'applied' | 'isRebuilding' | 'getSearchableWindowsAfter' | 'lookup' | 'splitFarRanges' | 'writeDuplicateMarks'
  >;
  readonly diskMonitor: { readonly level: SpaceLevel };
  /** Whether writes are queued. */
  readonly isBusy: () => boolean;
}

type MarkedRange = Pick<SearchableWindow, 'last' | 'duplicates'>;

interface Waiter {
  readonly window: MarkedRange;
  readonly awaitsBackfill: boolean;
  readonly release: () => void;
}

/** Short queries wait for this many windows, and not for a longer backfill. */
export const maxAwaitedWindows = 16;
/** The backfill takes the newest run of windows first. A finder is efficient only within a run, in log order. */
const backfillRunWindows = 64;
/** A corrupt entry is read this many times, so that a peer can repair it, before its spans count as uncertain. */
const maxReadAttempts = 5;
const retryDelayMs = 1_000;

const isUnmarked = ({ last, duplicates }: MarkedRange): boolean => duplicates.markedThrough < last;

export class DuplicateMarker {
  readonly job: BackgroundJob;
  readonly #options: DuplicateMarkerOptions;
  readonly #runner: BackgroundRunner;
  readonly #sleeper: Sleeper;
  readonly #source: DuplicateSource;
  readonly #waiters = new Set<Waiter>();
  readonly #unreadableEntries = new Set<LogIndex>();
  /** One finder follows the log, and one works through the older windows. */
  #tailFinder: DuplicateFinder | null = null;
  #backfillFinder: DuplicateFinder | null = null;
  /** Short queries do not wait for the entries up to this one. */
  #unawaitedThrough = emptyLog.index;
  /** The applied index when all windows were last found to be marked. Null if some may not be. */
  #finishedAt: LogIndex | null = null;
  #tailBytes = 0;
  #wasTailLast = false;

  constructor(options: DuplicateMarkerOptions) {
    const { platform, logger, limits, log, index, isBusy } = options;
    this.#options = options;
    this.job = new BackgroundJob({
      name: 'duplicate-marking',
      clock: platform.clock,
      logger,
      failureMessage: 'failed to mark duplicates; will retry',
      cooldownMs: retryDelayMs,
      onError: () => {
        [this.#tailFinder, this.#backfillFinder, this.#finishedAt] = [null, null, null];
        for (const { release } of this.#waiters) release();
      },
      onIdle: () => {
        // A query may have arrived while the marks were being written.
        if (this.#waiters.size > 0) this.poll();
      },
      onStop: () => {
        this.#runner.stop();
        this.#sleeper.wake();
        this.#releaseWaiters();
      },
    });
    this.#sleeper = new Sleeper(platform.clock);
    this.#runner = new BackgroundRunner({
      platform,
      getLastLogIndex: () => log.last.index,
      isCpuContended: () => platform.isCpuContended?.() === true,
      isBusy,
      isUrgent: () => this.#waiters.size > 0 || this.#tailBytes > limits.unmarkedBytesMax,
    });
    this.#source = {
      listWindows: () => this.#listWindows(),
      lookup: (trace, windows) => index.lookup(trace, unlimited, windows),
      readKeys: (entry) => this.#readKeys(entry),
    };
  }

  /** Called several times per second. */
  poll(): void {
    const { index } = this.#options;
    if (index.isRebuilding) this.#finishedAt = null;
    else if (this.#finishedAt !== index.applied) this.job.poll(() => this.#run());
  }

  /** Resolves once the window is marked, or when that is not worth waiting for, or at the monotonic `deadlineMs`. */
  waitUntilMarked(window: MarkedRange, deadlineMs: number, awaitsBackfill = false): Promise<void> {
    const { clock } = this.#options.platform;
    const nowMs = clock.monotonicMs();
    if (!this.#isAwaited({ window, awaitsBackfill }) || nowMs >= deadlineMs || this.job.isCoolingDown)
      return Promise.resolve();
    return new Promise((resolve) => {
      const release = (): void => {
        cancelTimer();
        this.#waiters.delete(waiter);
        resolve();
      };
      const [waiter, cancelTimer] = [{ window, awaitsBackfill, release }, clock.after(deadlineMs - nowMs, release)];
      this.#waiters.add(waiter);
      this.#finishedAt = null;
      this.#runner.wake();
      this.poll();
    });
  }

  #isAwaited({ window, awaitsBackfill }: Omit<Waiter, 'release'>): boolean {
    const unawaitedThrough = awaitsBackfill ? emptyLog.index : this.#unawaitedThrough;
    return !this.job.isStopped && isUnmarked(window) && window.last > Math.max(unawaitedThrough, this.#baseIndex);
  }

  #releaseWaiters(): void {
    for (const waiter of this.#waiters) if (!this.#isAwaited(waiter)) waiter.release();
  }

  get #baseIndex(): LogIndex {
    return this.#options.log.base?.position.index ?? emptyLog.index;
  }

  #listWindows(): SearchableWindow[] {
    const baseIndex = this.#baseIndex;
    return this.#options.index.getSearchableWindowsAfter(baseIndex).filter(({ last }) => last > baseIndex);
  }

  #findNextEntry({ duplicates }: MarkedRange): LogIndex {
    return asIndex(Math.max(duplicates.markedThrough, this.#baseIndex) + 1);
  }

  /** Marks the entries that are applied now. Later ones wait for the next poll, which batches them. */
  async #run(): Promise<void> {
    const { index, diskMonitor } = this.#options;
    const { applied } = index;
    for (let step = this.#plan(applied); step !== null; step = this.#plan(applied)) {
      const { near, far } = step.window.times;
      for (let hasMore = true; hasMore;) hasMore = await this.#splitFarRanges(isEmptyRange(near) ? far : near);
      await runWaitingJob(this.#runner, this.#mark(step.window, step.finder));
      if (diskMonitor.level !== 'reserve') await index.writeDuplicateMarks();
      this.job.recordSuccess();
    }
    // The other ranges matter only to the speed of queries, so they take one batch per poll.
    this.#finishedAt = (await this.#splitFarRanges({ min: 0, max: Infinity })) ? null : applied;
    // The index may have been reset, in which case the windows of earlier views are never marked.
    for (const { window, release } of this.#waiters) if (window.last <= applied) release();
  }

  /** Resolves with whether another batch may remain. */
  async #splitFarRanges(range: TimeRange): Promise<boolean> {
    if (this.job.isStopped || !(await this.#options.index.splitFarRanges(range))) return false;
    for (const finder of [this.#tailFinder, this.#backfillFinder]) finder?.reloadWindows();
    return true;
  }

  /** Returns the window to mark next, or null if all entries up to `applied` are marked. */
  #plan(applied: LogIndex): { readonly window: SearchableWindow; readonly finder: DuplicateFinder } | null {
    const windows = this.#listWindows();
    const unmarked = windows.filter(isUnmarked);
    const findContinuation = (finder: DuplicateFinder | null): SearchableWindow | undefined =>
      unmarked.find((window) => this.#findNextEntry(window) === finder?.next);
    const createFinder = (window: SearchableWindow): DuplicateFinder =>
      new DuplicateFinder(this.#source, this.#findNextEntry(window), this.#options.limits.recentSpanKeysMin);
    const tailWindow = findContinuation(this.#tailFinder) ?? windows.slice(-maxAwaitedWindows).find(isUnmarked);
    const olderWindows = unmarked.filter(({ first }) => first < (tailWindow?.first ?? Infinity));
    this.#tailBytes = unmarked.slice(olderWindows.length).reduce((sum, { stats }) => sum + stats.bytes, 0);
    this.#unawaitedThrough =
      (olderWindows.length > maxAwaitedWindows ? olderWindows.at(-1)?.last : null) ?? emptyLog.index;
    this.#releaseWaiters();
    const [oldestWindow] = olderWindows;
    if (oldestWindow === undefined) this.#backfillFinder = null;
    // Under constant ingest the tail is never finished, so it alternates with the backfill.
    const isBackfillTurn = oldestWindow !== undefined && (tailWindow === undefined || this.#wasTailLast);
    this.#wasTailLast = !isBackfillTurn;
    if (isBackfillTurn) {
      const window = findContinuation(this.#backfillFinder) ?? olderWindows.at(-backfillRunWindows) ?? oldestWindow;
      if (this.#backfillFinder?.next !== this.#findNextEntry(window)) this.#backfillFinder = createFinder(window);
      return { window, finder: this.#backfillFinder };
    }
    if (tailWindow === undefined || (oldestWindow === undefined && this.#findNextEntry(tailWindow) > applied))
      return null;
    if (this.#tailFinder?.next !== this.#findNextEntry(tailWindow)) this.#tailFinder = createFinder(tailWindow);
    return { window: tailWindow, finder: this.#tailFinder };
  }

  *#mark({ last, duplicates }: SearchableWindow, finder: DuplicateFinder): WaitingJob<void> {
    let windows: readonly SearchableWindow[] | undefined;
    while (finder.next <= last) {
      const blockMarks = yield* finder.mark();
      duplicates.add(blockMarks);
      if (blockMarks.completedSpans.length > 0) linkCompletions((windows ??= this.#listWindows()), blockMarks);
      this.#releaseWaiters();
      if (blockMarks.uncertainCount === Infinity) {
        // The finders lack the keys of this block. New ones search it through the index.
        [this.#tailFinder, this.#backfillFinder] = [null, null];
        return;
      }
      yield;
    }
  }

  *#readKeys(index: LogIndex): ReturnType<DuplicateSource['readKeys']> {
    const { platform, packs } = this.#options;
    for (let attempt = 1; index > this.#baseIndex; attempt += 1) {
      try {
        const pack = packs.catalog.find(index) === null ? null : yield* waitFor(packs.openPack(index));
        if (pack !== null) {
          const block = PackedBlock.open(pack, index);
          return block && readPackedKeys(block);
        }
        const [entry] = (yield* waitFor(this.#options.logReader.tryReadRange(index, index, 0))) as [Entry];
        return entry.kind === 'block' ? yield* readEntryKeys(new BlockReader(entry.payload, platform.codec)) : null;
      } catch (error) {
        if (error instanceof NotInLogError && index <= this.#baseIndex) break;
        if (!isCorruption(error) || this.job.isStopped) throw error;
        if (attempt === maxReadAttempts) this.#unreadableEntries.add(index);
        if (this.#unreadableEntries.has(index)) return 'unreadable';
        yield* waitFor(this.#sleeper.sleep(retryDelayMs));
      }
    }
    return null;
  }
}
