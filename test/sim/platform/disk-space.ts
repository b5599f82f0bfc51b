/**
 * Space accounting for one simulated disk: the node's data, the ballast file with which it reserves space, and an
 * external file that the simulator grows and shrinks. The hard-state file is preallocated, so writing it takes no
 * additional space.
 */
import { DiskError } from '../../../src/platform/disk-error.ts';
import type { DiskSpace, DiskUsage } from '../../../src/platform/disk-space.ts';
import type { SimProcess } from './process.ts';

export class DiskSpaceState {
  /** At this size, all free-space thresholds are fixed byte counts, rather than fractions of the disk. */
  readonly totalBytes = 1024 * 1024 * 1024;
  externalBytes = 0;
  ballastBytes = 0;
  #dataBytes = 0;

  get freeBytes(): number {
    return Math.max(0, this.totalBytes - this.externalBytes - this.ballastBytes - this.#dataBytes);
  }

  /** Grows the external file until only `freeBytes` are free. */
  fillTo(freeBytes: number): void {
    this.externalBytes += this.freeBytes - freeBytes;
  }

  /** Allocates space for the node's data. Returns false if there is not enough. */
  tryAllocate(bytes: number): boolean {
    if (bytes > this.freeBytes) return false;
    this.#dataBytes += bytes;
    return true;
  }

  wipe(): void {
    this.#dataBytes = 0;
    this.ballastBytes = 0;
  }
}

/**
 * The DiskSpace of one process. Its operations have no random latency, so they do not affect the run's random draws.
 */
export class SimDiskSpace implements DiskSpace {
  readonly #state: DiskSpaceState;
  readonly #process: SimProcess;

  constructor(state: DiskSpaceState, process: SimProcess) {
    this.#state = state;
    this.#process = process;
  }

  async getUsage(): Promise<DiskUsage> {
    await this.#hangIfDead();
    const { freeBytes, totalBytes, ballastBytes } = this.#state;
    return { freeBytes, totalBytes, ballastBytes };
  }

  async addBallast(bytes: number): Promise<void> {
    await this.#hangIfDead();
    const isFull = bytes > this.#state.freeBytes;
    this.#state.ballastBytes = isFull ? 0 : this.#state.ballastBytes + bytes;
    if (isFull) throw new DiskError('full', 'the simulated disk is full');
  }

  async releaseBallast(): Promise<void> {
    await this.#hangIfDead();
    this.#state.ballastBytes = 0;
  }

  /** Operations of a dead process never complete. */
  #hangIfDead(): Promise<void> {
    return this.#process.alive ? Promise.resolve() : new Promise(() => undefined);
  }
}
