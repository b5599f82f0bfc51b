/**
 * Deletes trimmed log entries in the background and reclaims their space (rule E2 in docs/protocol.md). To leave disk
 * bandwidth for writes, it works in steps and sleeps after each for a multiple of the step's duration, unless space is
 * low. After a crash, deletion resumes at the next start.
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { LogCompactor } from '../../store/log/log-compactor.ts';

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

export class TrimmedEntryDeleter {
  readonly #options: TrimmedEntryDeleterOptions;
  readonly #sleeper: Sleeper;
  #activeRun: Promise<void> | null = null;
  #hasPendingWork = false;
  #isDisabled = false;
  #isStopped = false;

  constructor(options: TrimmedEntryDeleterOptions) {
    this.#options = options;
    this.#sleeper = new Sleeper(options.clock);
  }

  /** Call this when there may be entries to delete, because the log was trimmed or a reader has finished. */
  wake(): void {
    if (this.#isStopped || this.#isDisabled) return;
    this.#hasPendingWork = true;
    this.#activeRun ??= this.#run()
      .catch((error: unknown) => {
        if (this.#isStopped) return;
        if (error instanceof DiskError) this.#disable(error);
        else this.#options.fatal(toError(error));
      })
      .finally(() => {
        this.#activeRun = null;
        if (this.#hasPendingWork) this.wake();
      });
  }

  async #run(): Promise<void> {
    const { clock, compactor, isLowOnSpace } = this.#options;
    while (this.#hasPendingWork && !this.#isStopped) {
      this.#hasPendingWork = false;
      const startMs = clock.monotonicMs();
      const deletedCount = await compactor.deleteTrimmedEntries();
      if (deletedCount === 0) continue;
      this.#hasPendingWork = true;
      if (this.#isStopped || isLowOnSpace()) continue;
      const elapsedMs = Math.max(1, clock.monotonicMs() - startMs);
      await this.#sleeper.sleep(Math.min(maxDelayMs, limits.trimPauseRatio * elapsedMs));
    }
  }

  /** Disables deletion until the next start, because compacting the unreadable entries would stop the node. */
  #disable(error: DiskError): void {
    this.#isDisabled = true;
    this.#hasPendingWork = false;
    this.#options.logger.error(
      { error: error.message },
      'failed to delete expired log entries because of a disk read error; see docs/retention.md for how to reclaim their space',
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#sleeper.wake();
  }

  /** After `stop`, resolves once no deletion is in progress. */
  async idle(): Promise<void> {
    await this.#activeRun;
  }
}
