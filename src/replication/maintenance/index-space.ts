/**
 * Decides how much of the disk run indexes may take (rule P18 in docs/protocol.md). They are about as large as their
 * packs, and `--retention-bytes` does not count them, so they must give way to spans. Both thresholds are multiples of
 * the low watermark, below which a node rejects exports. The gap between them keeps a node from rebuilding the index
 * that it has just evicted.
 */
import type { Logger } from '../../common/logger.ts';
import type { DiskSpaceMonitor, SpaceStatus } from './disk-space-monitor.ts';

const buildFactor = 2;
const evictionFactor = 1.5;

export class IndexSpace {
  readonly #diskMonitor: Pick<DiskSpaceMonitor, 'status'>;
  readonly #logger: Logger;
  #isPaused = false;

  constructor(diskMonitor: Pick<DiskSpaceMonitor, 'status'>, logger: Logger) {
    this.#diskMonitor = diskMonitor;
    this.#logger = logger;
  }

  /** Whether an index of this size may be written. Logs each change of the answer. */
  hasRoom(bytes: number): boolean {
    const { status } = this.#diskMonitor;
    const neededBytes = buildFactor * status.lowMarkBytes + bytes;
    const isPaused = isBelow(status, neededBytes);
    if (isPaused && !this.#isPaused)
      this.#logger.warn(
        { freeBytes: status.freeBytes, neededBytes },
        'not enough disk space to build run indexes; keeping the existing ones. Queries are slower until space is freed',
      );
    else if (!isPaused && this.#isPaused) this.#logger.info({}, 'disk space suffices again; building run indexes');
    this.#isPaused = isPaused;
    return !isPaused;
  }

  get needsEviction(): boolean {
    const { status } = this.#diskMonitor;
    return isBelow(status, evictionFactor * status.lowMarkBytes);
  }
}

/** A disk of unknown size has no limit. */
const isBelow = ({ totalBytes, freeBytes }: SpaceStatus, bytes: number): boolean => totalBytes > 0 && freeBytes < bytes;
