/**
 * Senders that were answered together usually send again at once. This class says how long it is worth to wait for them, so
 * that what they send shares one block, or one write of the log. Each of those costs CPU time on all nodes, whatever is in
 * it. A single sender never waits: nobody else was answered. And nobody waits for senders that lately took too long.
 */
import { limits } from '../common/limits.ts';
import type { Clock } from './clock.ts';

/** Senders that come at random are sometimes back in time, but seldom so many times in a row. */
const returnsKept = 4;

export class ReturningSenders {
  readonly #clock: Clock;
  /** Answered, and not back yet. */
  #away = 0;
  #answeredMs = 0;
  /** How long all senders took to return, ms: the last times. */
  readonly #returnsMs: number[] = Array.from({ length: returnsKept }, () => 0);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Says that this number of senders was answered just now. */
  answered(count: number): void {
    if (this.#away > 0) this.#keepReturn();
    this.#away = count;
    this.#answeredMs = this.#clock.monotonicMs();
  }

  /** One sender has sent. */
  arrived(): void {
    this.#away -= 1;
    if (this.#away === 0) this.#keepReturn();
  }

  #keepReturn(): void {
    this.#returnsMs.shift();
    this.#returnsMs.push(this.#sinceMs);
  }

  get #sinceMs(): number {
    return this.#clock.monotonicMs() - this.#answeredMs;
  }

  /** How long senders have to return: twice as long as they lately took, and 0 if that was too long. */
  get timeoutMs(): number {
    const longestMs = Math.max(...this.#returnsMs);
    if (longestMs > limits.returnMsMax) return 0;
    return Math.min(Math.max(2 * longestMs, limits.returnMsMin), limits.returnMsMax);
  }

  /** How long to wait for the rest, in ms; 0: not at all. */
  get waitMs(): number {
    return this.#away > 0 ? Math.max(0, this.timeoutMs - this.#sinceMs) : 0;
  }
}
