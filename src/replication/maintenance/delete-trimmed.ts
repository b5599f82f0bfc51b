/**
 * Deletes trimmed log entries in the background, and gives their space back (rule E2). To leave the disk to the writes,
 * it works in steps, and rests after each for a multiple of the step's duration. It does not rest while space is short.
 * After a crash, deletion resumes at the next start.
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { LogCompactor } from '../../store/log/log-compactor.ts';

export interface LogTrimmingOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly compactor: Pick<LogCompactor, 'deleteTrimmed'>;
  /** Whether space is short. */
  readonly isUrgent: () => boolean;
  /** The node must stop: a write failed (rule A5). */
  readonly fatal: (error: Error) => void;
}

/** A step may take minutes, on a disk that hangs. That is no reason to rest for longer. */
const restMsMax = 5_000;

export class LogTrimming {
  readonly #options: LogTrimmingOptions;
  readonly #rest: Sleeper;
  #working: Promise<void> | null = null;
  #asked = false;
  #isBlocked = false;
  #stopped = false;

  constructor(options: LogTrimmingOptions) {
    this.#options = options;
    this.#rest = new Sleeper(options.clock);
  }

  /** Call it when there may be entries to delete: the log was trimmed, or a reader has finished. */
  wake(): void {
    if (this.#stopped || this.#isBlocked) return;
    this.#asked = true;
    this.#working ??= this.#work()
      .catch((error: unknown) => {
        if (this.#stopped) return;
        if (error instanceof DiskError) this.#block(error);
        else this.#options.fatal(toError(error));
      })
      .finally(() => {
        this.#working = null;
        if (this.#asked) this.wake();
      });
  }

  async #work(): Promise<void> {
    const { clock, compactor, isUrgent } = this.#options;
    while (this.#asked && !this.#stopped) {
      this.#asked = false;
      const beganMs = clock.monotonicMs();
      const deleted = await compactor.deleteTrimmed();
      if (deleted === 0) continue;
      this.#asked = true;
      if (this.#stopped || isUrgent()) continue;
      const tookMs = Math.max(1, clock.monotonicMs() - beganMs);
      await this.#rest.sleep(Math.min(restMsMax, limits.trimRestRatio * tookMs));
    }
  }

  /** Nothing is deleted until the next start: compacting the unreadable entries would stop the node. */
  #block(error: DiskError): void {
    this.#isBlocked = true;
    this.#asked = false;
    this.#options.logger.error(
      { error: error.message },
      'expired log entries cannot be deleted, because this disk fails to read them. To get their space back, start this node with an empty --data, or replace the disk',
    );
  }

  stop(): void {
    this.#stopped = true;
    this.#rest.wake();
  }

  /** Resolves when nothing is deleted any more; after `stop`. */
  async idle(): Promise<void> {
    await this.#working;
  }
}
