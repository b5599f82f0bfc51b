/**
 * Computes derived index data in the background. It builds hourly rollups (hourly-rollups.ts), writes trace signatures
 * for old windows (trace-signatures.ts), and converts rollups to the current format. Finally, it loads the series totals
 * (series-totals.ts), so that no list of services or operations has to read the disk.
 */
import { isDeepStrictEqual } from 'node:util';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import { unlimited } from '../../platform/semaphore.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { Platform } from '../../platform/platform.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { StoredWindow } from './index-records.ts';
import type { SearchableWindow } from './searchable-window.ts';
import type { TraceIndex } from './trace-index.ts';
import type { RollupFormat } from './window-rollups.ts';

export interface SummaryBackfillOptions {
  readonly platform: Pick<Platform, 'clock'>;
  readonly index: Pick<TraceIndex, 'flushed' | 'updater'>;
  /** Returns the log's base index. All entries through that index have expired. */
  readonly getBaseIndex: () => LogIndex;
  /** Returns the windows as a query sees them, oldest first, or none during a rebuild. */
  readonly listWindows: () => readonly SearchableWindow[];
  readonly logger: Logger;
}

interface IndexState {
  readonly flushed: TraceIndex['flushed'];
  readonly baseIndex: LogIndex;
  readonly rollupFormat: RollupFormat;
}

/** New windows and hours take precedence over the conversion after this many windows. */
const conversionsPerRound = 32;

export class SummaryBackfill {
  readonly job: BackgroundJob;
  readonly #options: SummaryBackfillOptions;
  readonly #sleeper: Sleeper;
  /**
   * The most recent state in which there was no work. Only a flush, an expiry, a purge or a new rollup format creates
   * work for windows on disk, so remembering it avoids rescanning thousands of windows.
   */
  #idleState: IndexState | null = null;

  constructor(options: SummaryBackfillOptions) {
    this.#options = options;
    this.job = new BackgroundJob({
      name: 'summary-backfill',
      clock: options.platform.clock,
      logger: options.logger,
      failureMessage: 'failed to backfill the index; query results are unaffected and the backfill will be retried',
      cooldownMs: limits.summaryRetryMs,
      onError: () => this.requestScan(),
      onStop: () => this.#sleeper.wake(),
    });
    this.#sleeper = new Sleeper(options.platform.clock);
  }

  /** Starts the backfill if there is work. Safe to call at any time. */
  wake(): void {
    if (this.job.isStopped || this.job.isRunning) return;
    if (isDeepStrictEqual(this.#state, this.#idleState)) return;
    this.job.poll(() => this.#run());
  }

  /** Makes the next `wake` check the windows on disk, even if there has been no flush. */
  requestScan(): void {
    this.#idleState = null;
  }

  get #state(): IndexState {
    const { index, getBaseIndex } = this.#options;
    return { flushed: index.flushed, baseIndex: getBaseIndex(), rollupFormat: index.updater.rollupFormat };
  }

  async #run(): Promise<void> {
    const { index } = this.#options;
    while (!this.job.isStopped) {
      const hour = index.updater.nextHourToRollUp;
      const signatureGroup = index.updater.nextSignatureGroup;
      if (hour !== null) await index.updater.rollUpHour(hour);
      else if (signatureGroup !== null) await index.updater.writeSignatures(signatureGroup);
      else {
        const outdatedWindows = index.updater.listWindowsToConvert();
        if (outdatedWindows.length === 0) {
          this.#idleState = this.#state;
          return this.#loadTotals();
        }
        await this.#convertRollups(outdatedWindows.slice(0, conversionsPerRound));
      }
      this.job.recordSuccess();
    }
  }

  async #convertRollups(windows: readonly StoredWindow[]): Promise<void> {
    for (const window of windows) {
      if (this.job.isStopped) return;
      await this.#options.index.updater.convertRollups(window);
      await this.#sleeper.sleep(limits.summaryPauseMs);
    }
  }

  /** Loads the totals that a list over all time reads, newest first, as far as they fit into the cache. */
  async #loadTotals(): Promise<void> {
    const { index, listWindows, getBaseIndex } = this.#options;
    const flushedIndex = index.flushed?.applied ?? 0;
    const baseIndex = getBaseIndex();
    const storedWindows = listWindows().filter(({ first, last }) => first > baseIndex && last <= flushedIndex);
    const sources = new Set(storedWindows.toReversed().map((window) => window.hour ?? window));
    let loadedBytes = 0;
    try {
      for (const source of sources) {
        // Leave room for the next one. Otherwise, every run would read it again.
        if (this.job.isStopped || loadedBytes > 0.9 * limits.seriesTotalsCacheBytesMax) return;
        loadedBytes += (await source.totals(unlimited))?.memoryBytes ?? 0;
      }
    } catch (error) {
      // The index is being rebuilt, and the flushes of the rebuild start another run.
      if (!(error instanceof QuorateError) || error.code !== 'not-ready') throw error;
    }
  }
}
