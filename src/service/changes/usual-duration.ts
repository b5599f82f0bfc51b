/**
 * The duration that 95 % of the calls of an operation usually do not exceed: the median of that limit over parts of the time, so
 * that some slow minutes do not change it.
 */
const share = 0.95;
const partMinutes = 5;
/** A part has at least as many calls, or lasts longer. */
const callsMin = 20;
/** Of a part, the first ones count. */
const callsMax = 512;
/** Three hours. */
const partsKept = 36;

export class UsualDuration {
  /** Until there have been enough calls, none is slow. */
  limitMs = Infinity;
  readonly #limits: number[] = [];
  #open: number[] = [];
  #part = 0;

  add(tookMs: number, minute: number): void {
    const part = Math.floor(minute / partMinutes);
    if (this.#open.length >= callsMin && (part !== this.#part || this.#limits.length === 0)) this.#close();
    this.#part = part;
    if (this.#open.length < callsMax) this.#open.push(tookMs);
  }

  #close(): void {
    const calls = this.#open.sort((a, b) => a - b);
    this.#limits.push(calls[Math.floor(share * calls.length)] as number);
    if (this.#limits.length > partsKept) this.#limits.shift();
    this.#open = [];
    const limits = this.#limits.toSorted((a, b) => a - b);
    this.limitMs = limits[Math.floor((limits.length - 1) / 2)] as number;
  }
}
