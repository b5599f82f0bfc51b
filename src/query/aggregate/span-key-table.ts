/**
 * An open-addressing hash table that assigns dense IDs to span keys (see `computeSpanKey`). Nearly every lookup is for
 * a key that is absent, so a bitmap that fits into the CPU cache rules most of them out. Keys are passed as two 32-bit
 * integers, which V8 does not box on the heap.
 */
import { mix32 } from '../../store/blocks/fingerprint.ts';

/** The high and low word of the key, and its ID plus one. An empty slot has zeros. */
const wordsPerSlot = 3;

export class SpanKeyTable {
  size = 0;
  #slotCount = 256;
  #slots = new Int32Array(wordsPerSlot * this.#slotCount);
  /** A Bloom filter with one hash function: each key sets one of the eight bits in the byte of its home slot. */
  #bitmap = new Uint8Array(this.#slotCount);

  /** Returns the ID of the key, or -1. */
  find(high: number, low: number): number {
    const hash = hashKey(high, low);
    if (((this.#bitmap[hash & (this.#slotCount - 1)] as number) & getBit(hash)) === 0) return -1;
    const slots = this.#slots;
    for (let slot = hash & (this.#slotCount - 1); ; slot = (slot + 1) & (this.#slotCount - 1)) {
      const offset = wordsPerSlot * slot;
      if (slots[offset + 2] === 0 || (slots[offset] === high && slots[offset + 1] === low))
        return (slots[offset + 2] as number) - 1;
    }
  }

  /** Adds a key that `find` did not find. Its ID is the previous `size`. */
  add(high: number, low: number): void {
    if (2 * this.size >= this.#slotCount) this.#grow();
    this.size += 1;
    this.#insert(high, low, this.size);
  }

  #insert(high: number, low: number, idPlusOne: number): void {
    const hash = hashKey(high, low);
    const slots = this.#slots;
    let slot = hash & (this.#slotCount - 1);
    this.#bitmap[slot] = (this.#bitmap[slot] as number) | getBit(hash);
    while (slots[wordsPerSlot * slot + 2] !== 0) slot = (slot + 1) & (this.#slotCount - 1);
    slots[wordsPerSlot * slot] = high;
    slots[wordsPerSlot * slot + 1] = low;
    slots[wordsPerSlot * slot + 2] = idPlusOne;
  }

  #grow(): void {
    const oldSlots = this.#slots;
    this.#slotCount *= 4;
    this.#slots = new Int32Array(wordsPerSlot * this.#slotCount);
    this.#bitmap = new Uint8Array(this.#slotCount);
    for (let offset = 0; offset < oldSlots.length; offset += wordsPerSlot)
      if (oldSlots[offset + 2] !== 0)
        this.#insert(oldSlots[offset] as number, oldSlots[offset + 1] as number, oldSlots[offset + 2] as number);
  }
}

/** Trace and span IDs can be sequential, so all bits of a key must affect the slot. */
const hashKey = (high: number, low: number): number => mix32(low ^ Math.imul(high, 0x9e3779b1)) | 0;

const getBit = (hash: number): number => 1 << (hash >>> 29);
