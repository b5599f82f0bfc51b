/**
 * Numbers names 0, 1, 2... in the order they come in. A name is bytes, which are copied once, and a label, which is any 32-bit
 * number. Names are told apart by both halves of their hash, so a known name costs a look at one place in memory.
 */
import type { ByteWriter } from '../varint.ts';
import { toDataView } from '../record.ts';
import { grown } from './columns.ts';
import { none } from './scope-table.ts';

export class NameTable {
  readonly #sizeMax: number;
  #bytes = new Uint8Array(256);
  #size = 0;
  /** Where the name begins. It ends where the next one begins. */
  #at = new Int32Array(16);
  #label = new Int32Array(16);
  /**
   * Four numbers a slot: that of the name + 1, or 0 if the slot is free; both halves of the hash; the label. At most half of the
   * slots are taken.
   */
  #slots = new Int32Array(4 * 32);

  constructor(sizeMax = Infinity) {
    this.#sizeMax = sizeMax;
  }

  get size(): number {
    return this.#size;
  }

  clear(): void {
    this.#slots.fill(0);
    this.#size = 0;
  }

  lengthOf(number: number): number {
    return (this.#at[number + 1] as number) - (this.#at[number] as number);
  }

  labelOf(number: number): number {
    return this.#label[number] as number;
  }

  /** The number of the name in [start, end) of `view`. A new name gets the next number, or `none` if the table is full. */
  add(view: DataView, start: number, end: number, label = 0): number {
    const first = hashOf(view, start, end);
    const second = secondHalf.value;
    const slots = this.#slots;
    let at = this.#slotOf(first, label);
    while (slots[at] !== 0) {
      if (slots[at + 1] === first && slots[at + 2] === second && slots[at + 3] === label)
        return (slots[at] as number) - 1;
      at = (at + 4) & (slots.length - 1);
    }
    if (this.#size >= this.#sizeMax) return none;
    const number = this.#insert(view, start, end, label);
    slots[at] = number + 1;
    slots[at + 1] = first;
    slots[at + 2] = second;
    slots[at + 3] = label;
    if (this.#size + 1 === this.#at.length) this.#grow();
    return number;
  }

  /** The first slot in which a name may be. */
  #slotOf(hash: number, label: number): number {
    return ((hash ^ Math.imul(label, 0x9e3779b1)) << 2) & (this.#slots.length - 1);
  }

  /** Adds name `number` of another table. */
  addFrom(names: NameTable, number: number): number {
    const at = names.#at[number] as number;
    return this.add(toDataView(names.#bytes), at, at + names.lengthOf(number));
  }

  /** Writes all names: their number, their lengths and their bytes. */
  writeTo(writer: ByteWriter): void {
    writer.varint(this.#size);
    for (let number = 0; number < this.#size; number += 1) writer.varint(this.lengthOf(number));
    writer.put(this.#bytes.subarray(0, this.#at[this.#size]));
  }

  #insert(view: DataView, start: number, end: number, label: number): number {
    const number = this.#size;
    const at = this.#at[number] as number;
    const nameEnd = at + end - start;
    if (nameEnd > this.#bytes.length) {
      const larger = new Uint8Array(2 * nameEnd);
      larger.set(this.#bytes);
      this.#bytes = larger;
    }
    const bytes = this.#bytes;
    for (let to = at, from = start; from < end; to += 1, from += 1) bytes[to] = view.getUint8(from);
    this.#at[number + 1] = nameEnd;
    this.#label[number] = label;
    this.#size = number + 1;
    return number;
  }

  #grow(): void {
    this.#at = grown(this.#at);
    this.#label = grown(this.#label);
    const before = this.#slots;
    const slots = new Int32Array(2 * before.length);
    this.#slots = slots;
    for (let from = 0; from < before.length; from += 4) {
      if (before[from] === 0) continue;
      let at = this.#slotOf(before[from + 1] as number, before[from + 3] as number);
      while (slots[at] !== 0) at = (at + 4) & (slots.length - 1);
      slots.set(before.subarray(from, from + 4), at);
    }
  }
}

/** The other half of the last hash, also 32 bits with a sign. */
const secondHalf = { value: 0 };

/** 32 bits with a sign. Sets `secondHalf`, too. */
function hashOf(view: DataView, start: number, end: number): number {
  const last = end - 8;
  let first = 0x3c6ef372 ^ (end - start);
  let second = 0x1b873593;
  for (let at = start; at < last; at += 8) {
    first = Math.imul(first ^ view.getInt32(at, true), 0x9e3779b1);
    second = Math.imul(second ^ view.getInt32(at + 4, true), 0x85ebca6b);
    first ^= second >>> 15;
    second ^= first >>> 13;
  }
  // The last eight bytes, some of them perhaps for the second time.
  if (last >= start) {
    first ^= view.getInt32(last, true);
    second ^= view.getInt32(last + 4, true);
  } else if (end - start >= 4) {
    first ^= view.getInt32(start, true);
    second ^= view.getInt32(end - 4, true);
  } else for (let at = start; at < end; at += 1) first = (first << 8) ^ (first >>> 24) ^ view.getUint8(at);
  first = Math.imul(first, 0x9e3779b1);
  second = Math.imul(second ^ (first >>> 15), 0x85ebca6b);
  first = Math.imul(first ^ (second >>> 13), 0xc2b2ae35);
  secondHalf.value = second ^ (first >>> 16);
  return first ^ (first >>> 15);
}
