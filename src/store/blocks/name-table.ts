/**
 * An interning table that assigns dense IDs to names in insertion order. A name is a byte string, which is copied once,
 * plus an arbitrary 32-bit label. Names are compared only by their label and 64-bit hash, so looking up an existing
 * name touches a single location in memory.
 */
import type { ByteWriter } from '../varint.ts';
import { toDataView } from '../record.ts';
import { growArray } from './columns.ts';
import { none } from './scope-table.ts';

export class NameTable {
  readonly #maxSize: number;
  #bytes = new Uint8Array(256);
  #size = 0;
  /** The start of each name in `#bytes`. A name ends where the next one starts. */
  #offsets = new Int32Array(16);
  #label = new Int32Array(16);
  /**
   * Each slot has four integers: the ID plus one (0 if the slot is empty), both halves of the hash, and the label. The
   * load factor is at most 0.5.
   */
  #slots = new Int32Array(4 * 32);

  constructor(maxSize = Infinity) {
    this.#maxSize = maxSize;
  }

  get size(): number {
    return this.#size;
  }

  clear(): void {
    this.#slots.fill(0);
    this.#size = 0;
  }

  getLength(id: number): number {
    return (this.#offsets[id + 1] as number) - (this.#offsets[id] as number);
  }

  getLabel(id: number): number {
    return this.#label[id] as number;
  }

  /**
   * Returns the ID of the name in [start, end) of `view`. A new name gets the next ID, or `none` if the table is full.
   */
  add(view: DataView, start: number, end: number, label = 0): number {
    const first = hashBytes(view, start, end);
    const second = secondHalf.value;
    const slots = this.#slots;
    let slot = this.#getHomeSlot(first, label);
    while (slots[slot] !== 0) {
      if (slots[slot + 1] === first && slots[slot + 2] === second && slots[slot + 3] === label)
        return (slots[slot] as number) - 1;
      slot = (slot + 4) & (slots.length - 1);
    }
    if (this.#size >= this.#maxSize) return none;
    const id = this.#insert(view, start, end, label);
    slots[slot] = id + 1;
    slots[slot + 1] = first;
    slots[slot + 2] = second;
    slots[slot + 3] = label;
    if (this.#size + 1 === this.#offsets.length) this.#grow();
    return id;
  }

  /** Returns the slot at which linear probing starts. */
  #getHomeSlot(hash: number, label: number): number {
    return ((hash ^ Math.imul(label, 0x9e3779b1)) << 2) & (this.#slots.length - 1);
  }

  /** Adds a name from another table. */
  addFrom(names: NameTable, id: number): number {
    const offset = names.#offsets[id] as number;
    return this.add(toDataView(names.#bytes), offset, offset + names.getLength(id));
  }

  /** Writes all names in the layout of `ByteWriter.strings`. */
  writeTo(writer: ByteWriter): void {
    writer.varint(this.#size);
    for (let id = 0; id < this.#size; id += 1) writer.varint(this.getLength(id));
    writer.put(this.#bytes.subarray(0, this.#offsets[this.#size]));
  }

  #insert(view: DataView, start: number, end: number, label: number): number {
    const id = this.#size;
    const offset = this.#offsets[id] as number;
    const nameEnd = offset + end - start;
    if (nameEnd > this.#bytes.length) {
      const larger = new Uint8Array(2 * nameEnd);
      larger.set(this.#bytes);
      this.#bytes = larger;
    }
    const bytes = this.#bytes;
    for (let to = offset, from = start; from < end; to += 1, from += 1) bytes[to] = view.getUint8(from);
    this.#offsets[id + 1] = nameEnd;
    this.#label[id] = label;
    this.#size = id + 1;
    return id;
  }

  #grow(): void {
    this.#offsets = growArray(this.#offsets);
    this.#label = growArray(this.#label);
    const oldSlots = this.#slots;
    const slots = new Int32Array(2 * oldSlots.length);
    this.#slots = slots;
    for (let from = 0; from < oldSlots.length; from += 4) {
      if (oldSlots[from] === 0) continue;
      let slot = this.#getHomeSlot(oldSlots[from + 1] as number, oldSlots[from + 3] as number);
      while (slots[slot] !== 0) slot = (slot + 4) & (slots.length - 1);
      slots.set(oldSlots.subarray(from, from + 4), slot);
    }
  }
}

/** The second half of the most recent `hashBytes` result, as a signed 32-bit integer. */
const secondHalf = { value: 0 };

/** Returns the first half of a 64-bit hash as a signed 32-bit integer, and stores the other half in `secondHalf`. */
function hashBytes(view: DataView, start: number, end: number): number {
  const last = end - 8;
  let first = 0x3c6ef372 ^ (end - start);
  let second = 0x1b873593;
  for (let offset = start; offset < last; offset += 8) {
    first = Math.imul(first ^ view.getInt32(offset, true), 0x9e3779b1);
    second = Math.imul(second ^ view.getInt32(offset + 4, true), 0x85ebca6b);
    first ^= second >>> 15;
    second ^= first >>> 13;
  }
  // Mix in the last eight bytes, which may overlap the previous ones.
  if (last >= start) {
    first ^= view.getInt32(last, true);
    second ^= view.getInt32(last + 4, true);
  } else if (end - start >= 4) {
    first ^= view.getInt32(start, true);
    second ^= view.getInt32(end - 4, true);
  } else
    for (let offset = start; offset < end; offset += 1) first = (first << 8) ^ (first >>> 24) ^ view.getUint8(offset);
  first = Math.imul(first, 0x9e3779b1);
  second = Math.imul(second ^ (first >>> 15), 0x85ebca6b);
  first = Math.imul(first ^ (second >>> 13), 0xc2b2ae35);
  secondHalf.value = second ^ (first >>> 16);
  return first ^ (first >>> 15);
}
