/**
 * Watches the space under the data directory (rule A5). Before the directory is opened, it makes room, or waits until
 * there is some. Then it looks regularly, and keeps the ballast whole while there is enough space. A full disk does not
 * end the process: the supervisor would restart it into the same failure. A write that may be half done is never tried
 * again.
 */
import { toError, QuorateError } from '../../common/errors.ts';
import { type FreeSpaceMin, limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import type { DiskSpace, SpaceLevel, DiskUsage } from '../../platform/disk-space.ts';
import type { Message } from '../../raft/message.ts';
import { ballastBytesFor, lowMarkOf, openBytesFor, spaceLevelOf } from './space-marks.ts';

export interface SpaceWatchOptions {
  readonly space: DiskSpace;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Absent: the default of `limits`. */
  readonly freeSpaceMin?: FreeSpaceMin | undefined;
  /** Aborted when the node is told to stop while it waits for room. */
  readonly signal?: AbortSignal | undefined;
}

export interface SpaceStatus extends DiskUsage {
  readonly level: SpaceLevel;
  /** Below this many free bytes the node takes no data. */
  readonly lowMarkBytes: number;
}

const tellEveryMs = 60_000;
/** A ballast that could not be made, or read, is not tried again before this long. */
const retryMs = 10_000;

export class SpaceWatch {
  readonly #options: SpaceWatchOptions;
  #seen: DiskUsage;
  #level: SpaceLevel;
  #ballastDueMs: number;
  #looking: Promise<void> | null = null;
  #cancel: () => void = () => undefined;
  #stopped = false;

  private constructor(options: SpaceWatchOptions, seen: DiskUsage) {
    this.#options = options;
    this.#seen = seen;
    this.#level = spaceLevelOf(seen, 'ample', options.freeSpaceMin);
    this.#ballastDueMs = options.clock.monotonicMs() + limits.ballastDelayMs;
    if (this.#level !== 'ample') this.#tell();
    this.#lookLater();
  }

  /** Resolves once there is room to open the data directory. Rejects when `signal` is aborted, or at a `DiskError`. */
  static async start(options: SpaceWatchOptions): Promise<SpaceWatch> {
    return new SpaceWatch(options, await roomToOpen(options));
  }

  get level(): SpaceLevel {
    return this.#level;
  }

  get status(): SpaceStatus {
    return { ...this.#seen, level: this.#level, lowMarkBytes: this.#lowMark };
  }

  /** Why this node takes no data; null when it does. */
  get refusal(): QuorateError | null {
    if (this.#level === 'ample') return null;
    return new QuorateError(
      'no-space',
      `${this.#sentence}: free disk space, lower --free-space-min, or send the spans to another node`,
      { limit: 'spaceLowPercent' },
    );
  }

  /** Whether a message brings blocks that this node must not append. It is dropped, and the leader sends it again. */
  refuses(message: Message): boolean {
    return (
      this.#level === 'reserve' && message.type === 'append' && message.entries.some(({ kind }) => kind === 'block')
    );
  }

  get #lowMark(): number {
    return lowMarkOf(this.#seen.totalBytes, this.#options.freeSpaceMin);
  }

  get #sentence(): string {
    const { freeBytes, totalBytes } = this.#seen;
    const percent = ((100 * freeBytes) / totalBytes).toFixed(1);
    return `the disk of this node has ${mebibytes(freeBytes)} free (${percent} %), and the node refuses exports below ${mebibytes(this.#lowMark)}`;
  }

  #lookLater(): void {
    this.#cancel = this.#options.clock.after(limits.spaceLookMs, () => {
      // One look at a time: otherwise a disk that hangs would occupy one thread after the other.
      this.#looking = this.#look().finally(() => {
        this.#looking = null;
        if (!this.#stopped) this.#lookLater();
      });
    });
  }

  async #look(): Promise<void> {
    const { space, clock, logger } = this.#options;
    try {
      this.#seen = await space.getUsage();
      const before = this.#level;
      this.#level = spaceLevelOf(this.#seen, before, this.#options.freeSpaceMin);
      if (this.#level !== before) this.#tell();
      if (this.#level === 'ample' && clock.monotonicMs() >= this.#ballastDueMs) await this.#addBallast();
    } catch (error) {
      if (clock.monotonicMs() >= this.#ballastDueMs)
        logger.warn(
          { error: toError(error).message },
          'this node cannot read how much disk space is free, or cannot write its ballast file. It tries again by itself; check the disk',
        );
      this.#ballastDueMs = clock.monotonicMs() + retryMs;
    }
  }

  /** Adds one piece at each look: the log's writes wait behind it. */
  async #addBallast(): Promise<void> {
    const { totalBytes, ballastBytes } = this.#seen;
    const lacks = ballastBytesFor(totalBytes) - ballastBytes;
    if (lacks <= 0 || this.#stopped) return;
    await this.#options.space.addBallast(Math.min(lacks, limits.ballastPieceBytes));
  }

  #tell(): void {
    const { logger } = this.#options;
    const { freeBytes, totalBytes } = this.#seen;
    const fields = { level: this.#level, freeBytes, totalBytes };
    if (this.#level === 'ample')
      logger.info(fields, 'the disk has enough free space again, so this node takes exports again');
    else if (this.#level === 'low') logger.warn(fields, `${this.#sentence}: free disk space. No restart is needed`);
    else
      logger.error(
        fields,
        `${this.#sentence}. It also stores no spans from other nodes now: free disk space. No restart is needed`,
      );
  }

  stop(): void {
    this.#stopped = true;
    this.#cancel();
  }

  /** Resolves when nothing is under way; after `stop`, for good. */
  async idle(): Promise<void> {
    await this.#looking;
  }
}

/** Deletes the ballast if that is needed, and waits until there is room. Resolves with the space there is then. */
async function roomToOpen({ space, clock, logger, signal }: SpaceWatchOptions): Promise<DiskUsage> {
  let toldMs = -Infinity;
  for (;;) {
    const seen = await space.getUsage();
    const { freeBytes, totalBytes, ballastBytes } = seen;
    const needed = openBytesFor(totalBytes);
    if (freeBytes >= needed) return seen;
    if (ballastBytes > 0) {
      logger.warn(
        { freeBytes, ballastBytes },
        'the disk is full, so this node deletes its ballast file to have room to start',
      );
      await space.releaseBallast();
      continue;
    }
    if (clock.monotonicMs() - toldMs >= tellEveryMs) {
      toldMs = clock.monotonicMs();
      logger.error(
        { freeBytes, totalBytes },
        `the disk is full: free disk space. This node goes on by itself once ${mebibytes(needed)} are free`,
      );
    }
    await new Promise<void>((resolve) => clock.after(limits.spaceLookMs, resolve));
    signal?.throwIfAborted();
  }
}

function mebibytes(bytes: number): string {
  const mebi = bytes / 2 ** 20;
  return mebi < 1_024 ? `${mebi.toFixed(mebi < 10 ? 1 : 0)} MiB` : `${(mebi / 1_024).toFixed(1)} GiB`;
}
