/**
 * Monitors the free space of the data directory (rule A5 in docs/protocol.md). Before the directory is opened, it frees
 * space or waits for some. It then polls the disk and, while there is enough space, maintains the ballast: a file that
 * reserves space for emergencies. A full disk does not exit the process, because a supervisor would restart it into the
 * same failure. A write that may be partly complete is never retried.
 */
import { toError, QuorateError } from '../../common/errors.ts';
import { type FreeSpaceThreshold, limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import type { DiskSpace, SpaceLevel, DiskUsage } from '../../platform/disk-space.ts';
import type { AppendOutline } from '../../raft/message.ts';
import { getBallastBytes, getLowWatermark, getMinStartupBytes, computeSpaceLevel } from './disk-watermarks.ts';

export interface DiskSpaceMonitorOptions {
  readonly diskSpace: DiskSpace;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Defaults to the values in `limits`. */
  readonly freeSpaceMin?: FreeSpaceThreshold | undefined;
  /** Aborts the wait for space when the node is asked to stop. */
  readonly signal?: AbortSignal | undefined;
}

export interface SpaceStatus extends DiskUsage {
  readonly level: SpaceLevel;
  /** The free space below which the node accepts no data. */
  readonly lowMarkBytes: number;
}

const logIntervalMs = 60_000;
/** The delay before retrying after the ballast could not be written or read. */
const retryDelayMs = 10_000;

export class DiskSpaceMonitor {
  readonly #options: DiskSpaceMonitorOptions;
  #usage: DiskUsage;
  #level: SpaceLevel;
  #ballastDueMs: number;
  #activePoll: Promise<void> | null = null;
  #cancelTimer: () => void = () => undefined;
  #isStopped = false;

  private constructor(options: DiskSpaceMonitorOptions, usage: DiskUsage) {
    this.#options = options;
    this.#usage = usage;
    this.#level = computeSpaceLevel(usage, 'ample', options.freeSpaceMin);
    this.#ballastDueMs = options.clock.monotonicMs() + limits.ballastDelayMs;
    if (this.#level !== 'ample') this.#logLevel();
    this.#schedulePoll();
  }

  /** Waits for enough space to open the data directory. Rejects with a `DiskError`, or if `signal` is aborted. */
  static async start(options: DiskSpaceMonitorOptions): Promise<DiskSpaceMonitor> {
    return new DiskSpaceMonitor(options, await waitForStartupSpace(options));
  }

  get level(): SpaceLevel {
    return this.#level;
  }

  get status(): SpaceStatus {
    return { ...this.#usage, level: this.#level, lowMarkBytes: this.#lowWatermarkBytes };
  }

  /** The error with which this node rejects data, or null if it has enough space. */
  get noSpaceError(): QuorateError | null {
    if (this.#level === 'ample') return null;
    return new QuorateError(
      'no-space',
      `${this.#usageDescription}: free up space, lower --free-space-min, or export to another node`,
      { limit: 'spaceLowPercent' },
    );
  }

  /** Whether an append carries blocks that this node has no space for. The leader resends a dropped append. */
  shouldDrop({ entries }: AppendOutline): boolean {
    return this.#level === 'reserve' && entries.some(({ kind }) => kind === 'block');
  }

  get #lowWatermarkBytes(): number {
    return getLowWatermark(this.#usage.totalBytes, this.#options.freeSpaceMin);
  }

  get #usageDescription(): string {
    const { freeBytes, totalBytes } = this.#usage;
    const percent = ((100 * freeBytes) / totalBytes).toFixed(1);
    return `this node is low on disk space (${formatSize(freeBytes)} free, ${percent}%) and rejects exports below ${formatSize(this.#lowWatermarkBytes)}`;
  }

  #schedulePoll(): void {
    this.#cancelTimer = this.#options.clock.after(limits.spacePollMs, () => {
      // Poll sequentially, or a hung disk would eventually occupy every thread in the pool.
      this.#activePoll = this.#poll().finally(() => {
        this.#activePoll = null;
        if (!this.#isStopped) this.#schedulePoll();
      });
    });
  }

  async #poll(): Promise<void> {
    const { diskSpace, clock, logger } = this.#options;
    try {
      this.#usage = await diskSpace.getUsage();
      const previousLevel = this.#level;
      this.#level = computeSpaceLevel(this.#usage, previousLevel, this.#options.freeSpaceMin);
      if (this.#level !== previousLevel) this.#logLevel();
      if (this.#level === 'ample' && clock.monotonicMs() >= this.#ballastDueMs) await this.#addBallast();
    } catch (error) {
      if (clock.monotonicMs() >= this.#ballastDueMs)
        logger.warn(
          { error: toError(error).message },
          'failed to read free disk space or write the ballast file; will retry',
        );
      this.#ballastDueMs = clock.monotonicMs() + retryDelayMs;
    }
  }

  /** Adds only one chunk per poll, because log writes queue behind it. */
  async #addBallast(): Promise<void> {
    const { totalBytes, ballastBytes } = this.#usage;
    const missingBytes = getBallastBytes(totalBytes) - ballastBytes;
    if (missingBytes <= 0 || this.#isStopped) return;
    await this.#options.diskSpace.addBallast(Math.min(missingBytes, limits.ballastPieceBytes));
  }

  #logLevel(): void {
    const { logger } = this.#options;
    const { freeBytes, totalBytes } = this.#usage;
    const fields = { level: this.#level, freeBytes, totalBytes, lowMarkBytes: this.#lowWatermarkBytes };
    if (this.#level === 'ample') logger.info(fields, 'disk space recovered; accepting exports again');
    else if (this.#level === 'low') logger.warn(fields, 'disk space is low; rejecting exports until space is freed');
    else
      logger.error(fields, 'disk space is critically low; rejecting exports and replicated spans until space is freed');
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer();
  }

  /** Resolves once no poll is in progress. None starts after `stop`. */
  async idle(): Promise<void> {
    await this.#activePoll;
  }
}

/** Deletes the ballast if necessary, and resolves with the disk usage once there is enough space. */
async function waitForStartupSpace({ diskSpace, clock, logger, signal }: DiskSpaceMonitorOptions): Promise<DiskUsage> {
  let lastLoggedMs = -Infinity;
  for (;;) {
    const usage = await diskSpace.getUsage();
    const { freeBytes, totalBytes, ballastBytes } = usage;
    const neededBytes = getMinStartupBytes(totalBytes);
    if (freeBytes >= neededBytes) return usage;
    if (ballastBytes > 0) {
      logger.warn({ freeBytes, ballastBytes }, 'disk is full; deleting the ballast file to make room for startup');
      await diskSpace.releaseBallast();
      continue;
    }
    if (clock.monotonicMs() - lastLoggedMs >= logIntervalMs) {
      lastLoggedMs = clock.monotonicMs();
      logger.error({ freeBytes, totalBytes, neededBytes }, 'disk is full; waiting for free space before starting');
    }
    await new Promise<void>((resolve) => clock.after(limits.spacePollMs, resolve));
    signal?.throwIfAborted();
  }
}

function formatSize(bytes: number): string {
  const mebibytes = bytes / 2 ** 20;
  return mebibytes < 1_024
    ? `${mebibytes.toFixed(mebibytes < 10 ? 1 : 0)} MiB`
    : `${(mebibytes / 1_024).toFixed(1)} GiB`;
}
