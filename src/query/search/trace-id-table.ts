/**
 * Assigns dense row numbers to trace IDs in insertion order. An open-addressing hash table with linear probing, which
 * takes 24 to 32 bytes per ID. Its capacity is fixed, because rehashing a million IDs would block the event loop.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { mix32 } from '../../store/blocks/fingerprint.ts';
import { getUint32 } from '../../store/record.ts';

export class TraceIdTable {
  readonly #capacity: number;
  readonly #ids: Buffer;
  /** Each slot holds a row plus one, or 0 if it is empty. The load factor is at most 0.5. */
  readonly #slots: Int32Array;
  #size = 0;
  #hasOverflowed = false;
  /** The spans of a trace are adjacent, so most calls repeat the previous ID. */
  #lastRow = -1;

  constructor(capacity: number) {
    this.#capacity = capacity;
    this.#ids = Buffer.alloc(capacity * traceIdBytes);
    this.#slots = new Int32Array(2 ** Math.ceil(Math.log2(2 * capacity)));
  }

  get size(): number {
    return this.#size;
  }

  /** Whether an ID was dropped because the table was full. */
  get hasOverflowed(): boolean {
    return this.#hasOverflowed;
  }

  /** Copies the ID at `offset` into the next row, unless the table already has it. */
  add(bytes: Uint8Array, offset = 0): void {
    if (this.#lastRow >= 0 && this.#hasIdAt(this.#lastRow, bytes, offset)) return;
    const slot = this.#findSlot(bytes, offset);
    if (this.#slots[slot] === 0) {
      if (this.#size === this.#capacity) {
        this.#hasOverflowed = true;
        return;
      }
      const start = this.#size * traceIdBytes;
      for (let byte = 0; byte < traceIdBytes; byte += 1) this.#ids[start + byte] = bytes[offset + byte] as number;
      this.#size += 1;
      this.#slots[slot] = this.#size;
    }
    this.#lastRow = (this.#slots[slot] as number) - 1;
  }

  /** Returns the row of the ID at `offset`, or -1. */
  find(bytes: Uint8Array, offset: number): number {
    if (this.#lastRow < 0 || !this.#hasIdAt(this.#lastRow, bytes, offset))
      this.#lastRow = (this.#slots[this.#findSlot(bytes, offset)] as number) - 1;
    return this.#lastRow;
  }

  getId(row: number): Buffer {
    return this.#ids.subarray(row * traceIdBytes, (row + 1) * traceIdBytes);
  }

  #findSlot(bytes: Uint8Array, offset: number): number {
    const mask = this.#slots.length - 1;
    let hash = 0;
    for (let wordOffset = 0; wordOffset < traceIdBytes; wordOffset += 4)
      hash = mix32(hash ^ getUint32(bytes, offset + wordOffset));
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const row = (this.#slots[slot] as number) - 1;
      if (row < 0 || this.#hasIdAt(row, bytes, offset)) return slot;
    }
  }

  #hasIdAt(row: number, bytes: Uint8Array, offset: number): boolean {
    const start = row * traceIdBytes;
    for (let byte = 0; byte < traceIdBytes; byte += 1)
      if (this.#ids[start + byte] !== bytes[offset + byte]) return false;
    return true;
  }
}
