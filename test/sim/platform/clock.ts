/**
 * A node's clock, driven by virtual time. Both the wall clock and the monotonic clock can drift, but only the wall
 * clock can jump.
 */
import type { Clock } from '../../../src/platform/clock.ts';
import type { SimProcess } from './process.ts';

/** A machine's hardware clock. It outlives the machine's processes, and the simulator controls its offset and drift. */
export class ClockSkew {
  /** Offset of the wall clock. */
  offsetMs = 0;
  #rate = 1;
  #rateChangedAtMs = 0;
  #localMsAtChange = 0;

  /** Local milliseconds per virtual millisecond. */
  get rate(): number {
    return this.#rate;
  }

  /** Changes the clock's rate from the virtual time `nowMs` on. */
  drift(rate: number, nowMs: number): void {
    this.#localMsAtChange = this.toLocalMs(nowMs);
    this.#rateChangedAtMs = nowMs;
    this.#rate = rate;
  }

  /** Removes the drift and the offset at the virtual time `nowMs`. */
  resync(nowMs: number): void {
    this.drift(1, nowMs);
    this.offsetMs = nowMs - this.toLocalMs(nowMs);
  }

  /** Converts a virtual time to this clock's reading, without the wall clock offset. */
  toLocalMs(nowMs: number): number {
    return this.#localMsAtChange + (nowMs - this.#rateChangedAtMs) * this.#rate;
  }
}

/** 2026-01-01T00:00:00Z, the start time of every run. */
export const epochMs = 1_767_225_600_000;

export class SimClock implements Clock {
  readonly #process: SimProcess;
  readonly #skew: ClockSkew;
  readonly #bootLocalMs: number;

  constructor(process: SimProcess, skew = new ClockSkew()) {
    this.#process = process;
    this.#skew = skew;
    this.#bootLocalMs = skew.toLocalMs(process.bootMs);
  }

  nowMs(): number {
    return Math.floor(epochMs + this.#skew.toLocalMs(this.#process.scheduler.nowMs) + this.#skew.offsetMs);
  }

  monotonicMs(): number {
    return this.#skew.toLocalMs(this.#process.scheduler.nowMs) - this.#bootLocalMs;
  }

  after(delayMs: number, fire: () => void): () => void {
    return this.#process.after(Math.max(0, delayMs) / this.#skew.rate, fire);
  }
}
