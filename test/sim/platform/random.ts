/**
 * A seeded random number generator: sfc32 (Chris Doty-Humphrey's Small Fast Counter), initialized from a hash of the
 * seed.
 */
import type { Random } from '../../../src/platform/random.ts';

export class SimRandom implements Random {
  readonly #seed: string;
  #a: number;
  #b: number;
  #c: number;
  #counter = 1;

  constructor(seed: number | string) {
    this.#seed = String(seed);
    this.#a = hashString(this.#seed, 0x9e3779b9);
    this.#b = hashString(this.#seed, 0x243f6a88);
    this.#c = hashString(this.#seed, 0xb7e15162);
    for (let n = 0; n < 12; n++) this.next();
  }

  /**
   * Returns an independent stream that depends only on this stream's seed and `name`. Draws from one stream do not
   * affect any other, and the same name always yields the same stream.
   */
  fork(name: string): SimRandom {
    return new SimRandom(`${this.#seed}/${name}`);
  }

  /** A uniform integer in [0, 2^32). */
  next(): number {
    const sum = (this.#a + this.#b + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + sum) | 0;
    return sum >>> 0;
  }

  below(bound: number): number {
    if (!(bound >= 1 && bound <= 2 ** 32)) throw new RangeError(`not a bound: ${bound}`);
    return Math.floor((this.next() / 2 ** 32) * bound);
  }

  bytes(length: number): Uint8Array {
    const result = new Uint8Array(length);
    for (let index = 0; index < length; index++) result[index] = this.next() >>> 24;
    return result;
  }

  /** A uniform number in [0, 1). */
  nextFloat(): number {
    return this.next() / 2 ** 32;
  }

  /** A uniform number in [low, high). */
  between(low: number, high: number): number {
    return low + this.nextFloat() * (high - low);
  }

  /** True with the given probability. */
  chance(probability: number): boolean {
    return this.nextFloat() < probability;
  }

  pick<Item>(items: readonly Item[]): Item {
    const item = items[this.below(items.length)];
    if (item === undefined) throw new RangeError('nothing to pick from');
    return item;
  }

  /** Flips one random bit in place. */
  flipBit(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    const index = this.below(bytes.length);
    bytes[index] = (bytes[index] ?? 0) ^ (1 << this.below(8));
  }

  /** Returns a shuffled copy. */
  shuffle<Item>(items: readonly Item[]): Item[] {
    const remaining = [...items];
    const shuffled: Item[] = [];
    while (remaining.length > 0) shuffled.push(...remaining.splice(this.below(remaining.length), 1));
    return shuffled;
  }
}

/** FNV-1a with a final mix. */
function hashString(text: string, basis: number): number {
  let hash = basis;
  for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
