/**
 * Assigns dense IDs to pairs of 32-bit integers in insertion order. It uses open addressing, because a `Map` would need
 * an object or a string per key.
 */
import { growArray } from './grow-array.ts';

/** Both columns are indexed by pair ID. */
export interface Pairs {
  readonly first: Uint32Array;
  readonly second: Uint32Array;
}

export class PairTable {
  #size = 0;
  #first: Uint32Array<ArrayBuffer>;
  #second: Uint32Array<ArrayBuffer>;
  /** Each slot holds an ID plus one, or 0 if it is empty. The load factor is at most 0.5. */
  #slots: Uint32Array<ArrayBuffer>;

  readonly #typicalSize: number;

  /**
   * `typicalSize` must be a power of two and at least 32. A table starts small, because many tables stay nearly empty.
   * Rehashing costs as much as inserting, so the first resize goes straight to the typical size.
   */
  constructor(typicalSize = 256) {
    this.#typicalSize = typicalSize;
    this.#first = new Uint32Array(typicalSize / 32);
    this.#second = new Uint32Array(typicalSize / 32);
    this.#slots = new Uint32Array(typicalSize / 16);
  }

  get size(): number {
    return this.#size;
  }

  /** A view of the current pairs, which later additions do not change. */
  get pairs(): Pairs {
    return { first: this.#first.subarray(0, this.#size), second: this.#second.subarray(0, this.#size) };
  }

  /** Returns the ID of the pair, assigning the next one if it is new. */
  add(first: number, second: number): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let slot = hashPair(first, second) & mask;
    for (let slotValue = slots[slot] as number; slotValue !== 0; slotValue = slots[slot] as number) {
      if (this.#first[slotValue - 1] === first && this.#second[slotValue - 1] === second) return slotValue - 1;
      slot = (slot + 1) & mask;
    }
    const id = this.#size;
    if (id === this.#first.length) {
      this.#grow();
      return this.add(first, second);
    }
    this.#first[id] = first;
    this.#second[id] = second;
    slots[slot] = id + 1;
    this.#size = id + 1;
    return id;
  }

  #grow(): void {
    const capacity = Math.max(this.#typicalSize, 2 * this.#size);
    this.#first = growArray(this.#first, capacity);
    this.#second = growArray(this.#second, capacity);
    const slots = new Uint32Array(2 * capacity);
    for (let id = 0; id < this.#size; id += 1) {
      let slot = hashPair(this.#first[id] as number, this.#second[id] as number) & (slots.length - 1);
      while (slots[slot] !== 0) slot = (slot + 1) & (slots.length - 1);
      slots[slot] = id + 1;
    }
    this.#slots = slots;
  }
}

function hashPair(first: number, second: number): number {
  const hash = Math.imul(first, 0x9e3779b1) ^ Math.imul(second, 0x85ebca6b);
  return hash ^ (hash >>> 15);
}
