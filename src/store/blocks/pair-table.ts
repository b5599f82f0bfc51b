/**
 * Numbers pairs 0, 1, 2... in the order they come in. A pair is two numbers of 32 bits. A Map would need an object or a text for
 * each.
 */
import { grown } from './columns.ts';

/** Pairs by number. */
export interface Pairs {
  readonly first: Uint32Array;
  readonly second: Uint32Array;
}

export class PairTable {
  #size = 0;
  #first: Uint32Array<ArrayBuffer>;
  #second: Uint32Array<ArrayBuffer>;
  /** The number of a pair + 1, or 0 if the slot is free. At most half of the slots are taken. */
  #slots: Uint32Array<ArrayBuffer>;

  readonly #usualSize: number;

  /**
   * `usualSize` is a power of two, at least 32. Many tables stay nearly empty, so a table starts small. Growing costs as
   * much as filling, so its first growth goes straight to the usual size.
   */
  constructor(usualSize = 256) {
    this.#usualSize = usualSize;
    this.#first = new Uint32Array(usualSize / 32);
    this.#second = new Uint32Array(usualSize / 32);
    this.#slots = new Uint32Array(usualSize / 16);
  }

  get size(): number {
    return this.#size;
  }

  /** All pairs up to now, as views. Pairs that are added later do not change them. */
  get pairs(): Pairs {
    return { first: this.#first.subarray(0, this.#size), second: this.#second.subarray(0, this.#size) };
  }

  /** The number of the pair. A new pair gets the next one. */
  add(first: number, second: number): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let at = hashOf(first, second) & mask;
    for (let known = slots[at] as number; known !== 0; known = slots[at] as number) {
      if (this.#first[known - 1] === first && this.#second[known - 1] === second) return known - 1;
      at = (at + 1) & mask;
    }
    const number = this.#size;
    if (number === this.#first.length) {
      this.#grow();
      return this.add(first, second);
    }
    this.#first[number] = first;
    this.#second[number] = second;
    slots[at] = number + 1;
    this.#size = number + 1;
    return number;
  }

  #grow(): void {
    const capacity = Math.max(this.#usualSize, 2 * this.#size);
    this.#first = grown(this.#first, capacity);
    this.#second = grown(this.#second, capacity);
    const slots = new Uint32Array(2 * capacity);
    for (let number = 0; number < this.#size; number += 1) {
      let at = hashOf(this.#first[number] as number, this.#second[number] as number) & (slots.length - 1);
      while (slots[at] !== 0) at = (at + 1) & (slots.length - 1);
      slots[at] = number + 1;
    }
    this.#slots = slots;
  }
}

function hashOf(first: number, second: number): number {
  const hash = Math.imul(first, 0x9e3779b1) ^ Math.imul(second, 0x85ebca6b);
  return hash ^ (hash >>> 15);
}
