/** What the jobs that build scan indexes and run indexes have in common. */
import type { Logger } from '../../common/logger.ts';
import { KiB, MiB } from '../../common/units.ts';
import type { Clock } from '../../platform/clock.ts';
import { WorkerCrashError } from '../../platform/compute.ts';
import { minFormatLevelForIndexing } from '../../raft/format-level.ts';
import { BackgroundRunner } from './background-runner.ts';
import type { DiskSpaceMonitor } from './disk-space-monitor.ts';
import type { PackerOptions } from './packer.ts';

export interface IndexerOptions extends Pick<
  PackerOptions,
  'platform' | 'limits' | 'log' | 'packs' | 'hardState' | 'isLearner' | 'recordCommitAndFormatLevel'
> {
  readonly logger: Logger;
  readonly diskMonitor: Pick<DiskSpaceMonitor, 'status'>;
  /** Returns the format level that this node knows to be committed. */
  readonly getFormatLevel: () => number;
}

export const maxRetryDelayMs = 60_000;

export const createIndexingRunner = ({ platform, log }: IndexerOptions): BackgroundRunner =>
  new BackgroundRunner({
    platform,
    getLastLogIndex: () => log.last.index,
    isCpuContended: () => platform.isCpuContended?.() === true,
    isUrgent: () => false,
  });

/** Indexing would delay a learner's promotion, and must not take a disk to the mark at which it rejects spans. */
export function canBuildIndexes({ diskMonitor, isLearner, getFormatLevel }: IndexerOptions): boolean {
  const { totalBytes, freeBytes, lowMarkBytes } = diskMonitor.status;
  const isLowOnSpace = totalBytes > 0 && freeBytes < 2 * lowMarkBytes;
  return !isLowOnSpace && !isLearner() && getFormatLevel() >= minFormatLevelForIndexing;
}

/** Must precede the write of an index, because an older binary would leave it behind when it erases a pack. */
export async function recordIndexFormatLevel({ hardState, recordCommitAndFormatLevel }: IndexerOptions): Promise<void> {
  if ((hardState.state?.formatLevelWritten ?? 0) < minFormatLevelForIndexing)
    await recordCommitAndFormatLevel(minFormatLevelForIndexing);
}

const bytesPerMs = (128 * KiB) / 1_000;
const burstBytes = 2 * MiB;

/**
 * Recomputing an index costs as much as building it, so this token bucket of pack bytes limits that to 1 or 2% of a
 * core. For the other packs of a pass, the scrub verifies only the checksums of the index.
 */
export class VerificationBudget {
  readonly #clock: Clock;
  #emptyAtMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  take(bytes: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#emptyAtMs > nowMs) return false;
    this.#emptyAtMs = Math.max(this.#emptyAtMs, nowMs - burstBytes / bytesPerMs) + bytes / bytesPerMs;
    return true;
  }
}

/** After a crash of its worker, the index is one of those whose checksums alone are verified in this pass. */
export function passIfCrashed(error: unknown): boolean {
  if (error instanceof WorkerCrashError) return true;
  throw error;
}
