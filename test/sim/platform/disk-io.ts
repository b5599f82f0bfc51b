/** Latency and write errors of the simulated disk, as experienced by one boot of a node. */
import { DiskError } from '../../../src/platform/disk-error.ts';
import type { DiskLatency, SimDiskState } from './disk-state.ts';
import type { SimProcess } from './process.ts';
import type { SimRandom } from './random.ts';

export type CrashKind = 'process' | 'power';
type LatencyKind = Exclude<keyof DiskLatency, 'slowChance'>;

export class DiskIo {
  readonly random: SimRandom;
  readonly #state: SimDiskState;
  readonly #process: SimProcess;

  constructor(state: SimDiskState, process: SimProcess, random: SimRandom) {
    this.#state = state;
    this.#process = process;
    this.random = random;
  }

  /** Allocates `bytes` for a write to `name`. Returns the error if the write must fail, or null. */
  admitWrite(name: string, bytes = 0): DiskError | null {
    const injected = this.#state.writeErrors.get(name) ?? this.#state.writeErrors.get('*');
    const errorCode = injected ?? (this.#state.space.tryAllocate(bytes) ? undefined : 'full');
    if (errorCode === undefined) return null;
    if (errorCode === 'full') this.#state.wasFull = true;
    this.#state.hasWriteFailed = true;
    return errorCode === 'full'
      ? new DiskError('full', 'the simulated disk is full')
      : new DiskError('io', 'the simulated disk failed; use an empty --data');
  }

  /** Runs `effect` after a random latency of the given kind, unless the process dies first. */
  schedule(kind: LatencyKind, effect: () => void): void {
    const [low, high] = this.#state.latency[kind];
    const factor = this.random.chance(this.#state.latency.slowChance) ? this.random.between(10, 50) : 1;
    this.#process.scheduler.after(this.random.between(low, high) * factor, () => this.#runAfterStall(effect));
  }

  /** Like `schedule`, but returns a promise for the result of `effect`. */
  after<Result>(kind: LatencyKind, effect: () => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.schedule(kind, () => {
        try {
          resolve(effect());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  sleep(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.#process.after(durationMs, resolve));
  }

  get alive(): boolean {
    return this.#process.alive;
  }

  /** See `SimProcess.crashPoint`. */
  crashPoint(location: string): void {
    this.#process.crashPoint(location);
  }

  #runAfterStall(effect: () => void): void {
    const { scheduler } = this.#process;
    const stallEndMs = this.#state.stalledUntilMs;
    if (stallEndMs === Infinity) this.#state.stalledCompletions.push(() => this.#runAfterStall(effect));
    else if (stallEndMs > scheduler.nowMs) scheduler.at(stallEndMs, () => this.#runAfterStall(effect));
    else this.#process.whenRunning(effect);
  }
}
