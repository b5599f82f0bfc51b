/**
 * Deletes trimmed log entries in the background and reclaims their space (rule E2 in docs/protocol.md). To leave disk
 * bandwidth for writes, it works in steps and sleeps after each for a multiple of the step's duration, unless space is
 * low. After a crash, deletion resumes at the next start.
 */
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import type { Clock } from '../../platform/clock.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { LogCompactor } from '../../store/log/log-compactor.ts';
import type { PackCatalog } from '../../store/packs/pack-catalog.ts';

export interface TrimmedEntryDeleterOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly compactor: Pick<LogCompactor, 'deleteTrimmedEntries'>;
  readonly isLowOnSpace: () => boolean;
  /** Stops the node after a failed write (rule A5). */
  readonly fatal: (error: Error) => void;
}

/** Caps the delay, because a step can take minutes on a hung disk. */
const maxDelayMs = 5_000;

/** Expired packs are erased once they reach this share of all packs, or `trimStepBytes`. */
const erasureBatchShare = 1 / 1_024;

/**
 * Whether enough packs have expired to erase them. That rewrites the table of the oldest remaining pack, which in a large
 * store is many times as large as one trim. The delay is at most about 0.1% of the retention period.
 */
export function isErasureDue(catalog: Pick<PackCatalog, 'list' | 'totals'>, baseIndex: number): boolean {
  const expiredBytes = catalog.list(0, baseIndex).reduce((sum, { bytes }) => sum + bytes, 0);
  return expiredBytes === 0 || expiredBytes >= Math.min(limits.trimStepBytes, erasureBatchShare * catalog.totals.bytes);
}

export class TrimmedEntryDeleter {
  readonly job: BackgroundJob;
  readonly #options: TrimmedEntryDeleterOptions;
  readonly #sleeper: Sleeper;
  #hasPendingWork = false;

  constructor(options: TrimmedEntryDeleterOptions) {
    this.#options = options;
    this.job = new BackgroundJob({
      name: 'log-gc',
      clock: options.clock,
      logger: options.logger,
      failureMessage: 'failed to delete expired log entries',
      isPermanent: () => true,
      onError: (error) => (error instanceof DiskError ? this.#disable(error) : options.fatal(error)),
      onIdle: () => {
        if (this.#hasPendingWork) this.wake();
      },
      onStop: () => this.#sleeper.wake(),
    });
    this.#sleeper = new Sleeper(options.clock);
  }

  /** Call this when there may be entries to delete, because the log was trimmed or a reader has finished. */
  wake(): void {
    this.#hasPendingWork = true;
    this.job.poll(() => this.#run());
  }

  async #run(): Promise<void> {
    const { clock, compactor, isLowOnSpace } = this.#options;
    while (this.#hasPendingWork && !this.job.isStopped) {
      this.#hasPendingWork = false;
      const startMs = clock.monotonicMs();
      const deletedCount = await compactor.deleteTrimmedEntries();
      if (deletedCount === 0) continue;
      this.#hasPendingWork = true;
      if (this.job.isStopped || isLowOnSpace()) continue;
      const elapsedMs = Math.max(1, clock.monotonicMs() - startMs);
      await this.#sleeper.sleep(Math.min(maxDelayMs, limits.trimPauseRatio * elapsedMs));
    }
  }

  /** Disables deletion until the next start, because compacting the unreadable entries would stop the node. */
  #disable(error: DiskError): void {
    this.job.stop();
    this.#options.logger.error(
      { error: error.message },
      'failed to delete expired log entries because of a disk read error; see docs/retention.md for how to reclaim their space',
    );
  }
}
