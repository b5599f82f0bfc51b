/**
 * An interning table that assigns dense IDs to names in insertion order. A name is a byte string, which is copied once,
 * plus an arbitrary 32-bit label. Similar names can have the same hash, even in different tenants, so a match is
 * confirmed by comparing the bytes.
 */
import type { ByteWriter } from '../varint.ts';
import { toDataView } from '../record.ts';
import { growArray } from './grow-array.ts';
import { noId } from './scope-table.ts';

export class NameTable {
  readonly #maxSize: number;
  #bytes = new Uint8Array(256);
  #size = 0;
  /** The start of each name in `#bytes`. A name ends where the next one starts. */
  #offsets = new Int32Array(16);
  #labels = new Int32Array(16);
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
    return this.#labels[id] as number;
  }

  /**
   * Returns the ID of the name in [start, end) of `view`. A new name gets the next ID, or `noId` if the table is full.
   */
  add(view: DataView, start: number, end: number, label = 0): number {
    const hashLow = computeHash64(view, start, end);
    const hashHigh = lastHashHigh.value;
    const slots = this.#slots;
    let slot = this.#getHomeSlot(hashLow, label);
    while (slots[slot] !== 0) {
      const existingId = (slots[slot] as number) - 1;
      const mayMatch = slots[slot + 1] === hashLow && slots[slot + 2] === hashHigh && slots[slot + 3] === label;
      if (mayMatch && this.#hasBytes(existingId, view, start, end)) return existingId;
      slot = (slot + 4) & (slots.length - 1);
    }
    if (this.#size >= this.#maxSize) return noId;
    const id = this.#insert(view, start, end, label);
    slots[slot] = id + 1;
    slots[slot + 1] = hashLow;
    slots[slot + 2] = hashHigh;
    slots[slot + 3] = label;
    if (this.#size + 1 === this.#offsets.length) this.#grow();
    return id;
  }

  #hasBytes(id: number, view: DataView, start: number, end: number): boolean {
    if (this.getLength(id) !== end - start) return false;
    const bytes = this.#bytes;
    const offset = this.#offsets[id] as number;
    for (let i = 0; i < end - start; i += 1) if (bytes[offset + i] !== view.getUint8(start + i)) return false;
    return true;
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

  /** Writes all names in the layout of `ByteWriter.writeStrings`. */
  writeTo(writer: ByteWriter): void {
    writer.writeVarint(this.#size);
    for (let id = 0; id < this.#size; id += 1) writer.writeVarint(this.getLength(id));
    writer.writeBytes(this.#bytes.subarray(0, this.#offsets[this.#size]));
  }

  #insert(view: DataView, start: number, end: number, label: number): number {
    const id = this.#size;
    const offset = this.#offsets[id] as number;
    const nameEnd = offset + end - start;
    if (nameEnd > this.#bytes.length) this.#bytes = growArray(this.#bytes, 2 * nameEnd);
    const bytes = this.#bytes;
    for (let targetOffset = offset, sourceOffset = start; sourceOffset < end; targetOffset += 1, sourceOffset += 1)
      bytes[targetOffset] = view.getUint8(sourceOffset);
    this.#offsets[id + 1] = nameEnd;
    this.#labels[id] = label;
    this.#size = id + 1;
    return id;
  }

  #grow(): void {
    this.#offsets = growArray(this.#offsets);
    this.#labels = growArray(this.#labels);
    const oldSlots = this.#slots;
    const slots = new Int32Array(2 * oldSlots.length);
    this.#slots = slots;
    for (let oldSlot = 0; oldSlot < oldSlots.length; oldSlot += 4) {
      if (oldSlots[oldSlot] === 0) continue;
      let slot = this.#getHomeSlot(oldSlots[oldSlot + 1] as number, oldSlots[oldSlot + 3] as number);
      while (slots[slot] !== 0) slot = (slot + 4) & (slots.length - 1);
      slots.set(oldSlots.subarray(oldSlot, oldSlot + 4), slot);
    }
  }
}

/** The high half of the most recent `computeHash64` result, as a signed 32-bit integer. */
const lastHashHigh = { value: 0 };

/** Returns the low half of a 64-bit hash as a signed 32-bit integer, and stores the high half in `lastHashHigh`. */
function computeHash64(view: DataView, start: number, end: number): number {
  const lastWordOffset = end - 8;
  let hashLow = 0x3c6ef372 ^ (end - start);
  let hashHigh = 0x1b873593;
  for (let offset = start; offset < lastWordOffset; offset += 8) {
    hashLow = Math.imul(hashLow ^ view.getInt32(offset, true), 0x9e3779b1);
    hashHigh = Math.imul(hashHigh ^ view.getInt32(offset + 4, true), 0x85ebca6b);
    hashLow ^= hashHigh >>> 15;
    hashHigh ^= hashLow >>> 13;
  }
  // Mix in the last eight bytes, which may overlap the previous ones.
  if (lastWordOffset >= start) {
    hashLow ^= view.getInt32(lastWordOffset, true);
    hashHigh ^= view.getInt32(lastWordOffset + 4, true);
  } else if (end - start >= 4) {
    hashLow ^= view.getInt32(start, true);
    hashHigh ^= view.getInt32(end - 4, true);
  } else
    for (let offset = start; offset < end; offset += 1)
      hashLow = (hashLow << 8) ^ (hashLow >>> 24) ^ view.getUint8(offset);
  hashLow = Math.imul(hashLow, 0x9e3779b1);
  hashHigh = Math.imul(hashHigh ^ (hashLow >>> 15), 0x85ebca6b);
  hashLow = Math.imul(hashLow ^ (hashHigh >>> 13), 0xc2b2ae35);
  lastHashHigh.value = hashHigh ^ (hashLow >>> 16);
  return hashLow ^ (hashLow >>> 15);
}
