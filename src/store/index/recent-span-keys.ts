/**
 * Maps the keys of the most recent spans to the newest block that has each key. There are two generations, and the
 * older one is dropped when the newer one is full.
 */
import type { LogIndex } from '../../raft/types.ts';

/** A slot stores its block as a 16-bit distance from the generation's first entry, plus one. */
const maxGenerationEntries = 2 ** 16 - 1;

/** An open-addressing hash table. A slot is two words: the low 32 bits of the key; its high 16 bits and the block. */
class Generation {
  readonly first: LogIndex;
  size = 0;
  #slots: Int32Array;

  /** Takes over the memory of `retired` if it has the same size. */
  constructor(first: LogIndex, slotCount: number, retired: Generation | null = null) {
    this.first = first;
    this.#slots = retired?.slotCount === slotCount ? retired.#slots.fill(0) : new Int32Array(2 * slotCount);
  }

  get slotCount(): number {
    return this.#slots.length / 2;
  }

  /** Returns the block of the key, or 0. */
  get(low: number, high: number): number {
    const distance = (this.#slots[this.#findSlot(low, high) + 1] as number) & 0xffff;
    return distance === 0 ? 0 : this.first + distance - 1;
  }

  /** Returns the previous block of the key, or 0. */
  set(low: number, high: number, block: LogIndex): number {
    if (4 * this.size >= this.#slots.length) this.#grow();
    const slot = this.#findSlot(low, high);
    const distance = (this.#slots[slot + 1] as number) & 0xffff;
    this.#slots[slot] = low;
    this.#slots[slot + 1] = (high << 16) | (block - this.first + 1);
    if (distance !== 0) return this.first + distance - 1;
    this.size += 1;
    return 0;
  }

  #findSlot(low: number, high: number): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let slot = (low << 1) & mask;
    while (slots[slot + 1] !== 0 && (slots[slot] !== low || (slots[slot + 1] as number) >>> 16 !== high))
      slot = (slot + 2) & mask;
    return slot;
  }

  #grow(): void {
    const oldSlots = this.#slots;
    this.#slots = new Int32Array(2 * oldSlots.length);
    for (let oldSlot = 0; oldSlot < oldSlots.length; oldSlot += 2) {
      const word = oldSlots[oldSlot + 1] as number;
      if (word === 0) continue;
      const slot = this.#findSlot(oldSlots[oldSlot] as number, word >>> 16);
      this.#slots[slot] = oldSlots[oldSlot] as number;
      this.#slots[slot + 1] = word;
    }
  }
}

const initialSlotCount = 256;

export class RecentSpanKeys {
  readonly #generationSpans: number;
  #current: Generation;
  #previous: Generation | null = null;

  /** Holds at least the keys of the last `generationSpans` spans or 65,535 entries, starting at entry `first`. */
  constructor(first: LogIndex, generationSpans: number) {
    this.#generationSpans = generationSpans;
    this.#current = new Generation(first, initialSlotCount);
  }

  /** The table has the keys of all blocks from this entry on. */
  get first(): LogIndex {
    return (this.#previous ?? this.#current).first;
  }

  /** Must precede the `add` calls for a block. */
  beginBlock(block: LogIndex, spanCount: number): void {
    const current = this.#current;
    const isFull = current.size > 0 && current.size + spanCount > this.#generationSpans;
    if (!isFull && block - current.first < maxGenerationEntries) return;
    this.#current = new Generation(block, isFull ? current.slotCount : initialSlotCount, this.#previous);
    this.#previous = current;
  }

  /** Returns the newest block that already had the key, which can be `block` itself, or 0. */
  add(key: number, block: LogIndex): number {
    const low = key | 0;
    const high = (key / 2 ** 32) | 0;
    return this.#current.set(low, high, block) || (this.#previous?.get(low, high) ?? 0);
  }
}
