/** The start times and durations of a batch of spans, read from the rows of a pack. */
import type { PackRows } from '../../store/packs/pack-rows.ts';

// 2^32 ns are 4,294 ms and 967,296 ns. Splitting it keeps the conversion below 2^53, where doubles are exact.
const msPerHighWord = 4_294;
const remainingNsPerHighWord = 967_296;

export class SpanBatchTimes {
  readonly length: number;
  readonly #startTimes: Uint32Array;
  readonly #endTimes: Uint32Array;
  readonly #rows: Int32Array;

  constructor({ startTimes, endTimes }: Pick<PackRows, 'startTimes' | 'endTimes'>, rows: Int32Array) {
    this.length = rows.length;
    this.#startTimes = startTimes;
    this.#endTimes = endTimes;
    this.#rows = rows;
  }

  /** Rounded down. */
  getStartMs(index: number): number {
    const word = 2 * (this.#rows[index] as number);
    const high = this.#startTimes[word + 1] as number;
    return (
      high * msPerHighWord + Math.floor((high * remainingNsPerHighWord + (this.#startTimes[word] as number)) / 1e6)
    );
  }

  getStartNs(index: number): bigint {
    const word = 2 * (this.#rows[index] as number);
    return (BigInt(this.#startTimes[word + 1] as number) << 32n) | BigInt(this.#startTimes[word] as number);
  }

  /** Returns 0 if the span ends before it starts, like `SpanFields.durationNs`. */
  getDurationNs(index: number): number {
    const word = 2 * (this.#rows[index] as number);
    const high = (this.#endTimes[word + 1] as number) - (this.#startTimes[word + 1] as number);
    return Math.max(0, high * 2 ** 32 + (this.#endTimes[word] as number) - (this.#startTimes[word] as number));
  }
}
