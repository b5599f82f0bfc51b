/** Capped exponential backoff. It only computes delays; the caller waits, and adds jitter if it needs any. */
export class Backoff {
  readonly #minMs: number;
  readonly #maxMs: number;
  readonly #factor: number;
  #delayMs: number;

  constructor(minMs: number, maxMs: number, factor = 2) {
    this.#minMs = minMs;
    this.#maxMs = maxMs;
    this.#factor = factor;
    this.#delayMs = minMs;
  }

  /** The delay that the next call of `nextDelayMs` returns. */
  get delayMs(): number {
    return this.#delayMs;
  }

  /** Returns the current delay, and increases it for the following attempt. */
  nextDelayMs(): number {
    const delayMs = this.#delayMs;
    this.#delayMs = Math.min(this.#factor * delayMs, this.#maxMs);
    return delayMs;
  }

  reset(): void {
    this.#delayMs = this.#minMs;
  }

  /** Skips to the longest delay, for a failure that a quick retry will not fix. */
  saturate(): void {
    this.#delayMs = this.#maxMs;
  }
}
