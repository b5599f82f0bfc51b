/**
 * 48-bit fingerprints of trace IDs, used in block directories and postings (rules C5 and F2 in docs/protocol.md). Two
 * traces can share a fingerprint. A collision only costs a reader an extra slice, because it then compares the full IDs
 * in the spans. All 16 bytes of an ID are hashed, because 64-bit IDs are padded with zeros.
 *
 * A fingerprint is a plain number: it is exact as a double, fast as a map key, and well mixed in its low bits.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { toDataView } from '../record.ts';
import { growArray } from './grow-array.ts';

declare const brand: unique symbol;
export type Fingerprint = number & { readonly [brand]: 'Fingerprint' };

/** The stored size of a fingerprint. */
export const fingerprintBytes = 6;

/** Returns the fingerprint of the 16-byte ID at `offset`. */
export function computeFingerprint(bytes: Uint8Array, offset = 0): Fingerprint {
  return computeFingerprintAt(toDataView(bytes), offset);
}

/** Like `computeFingerprint`, but reuses one view for the many IDs in a buffer. */
export function computeFingerprintAt(view: DataView, offset: number): Fingerprint {
  let low = 0x2545f491;
  let high = 0x6c078965;
  for (let wordOffset = offset; wordOffset < offset + traceIdBytes; wordOffset += 4) {
    const word = view.getInt32(wordOffset);
    low = Math.imul(low ^ Math.imul(word, 0xcc9e2d51), 0x1b873593);
    low ^= low >>> 15;
    high = Math.imul(high ^ Math.imul(word ^ (word >>> 16), 0x85ebca6b), 0xc2b2ae35);
    high ^= high >>> 13;
  }
  return ((mix32(high) >>> 16) * 0x1_0000_0000 + mix32(low)) as Fingerprint;
}

/** Returns the fingerprint of each of the concatenated IDs. */
export function listFingerprints(traceIds: Uint8Array): Float64Array {
  const view = toDataView(traceIds);
  const fingerprints = new Float64Array(traceIds.length / traceIdBytes);
  for (let trace = 0; trace < fingerprints.length; trace += 1)
    fingerprints[trace] = computeFingerprintAt(view, traceIdBytes * trace);
  return fingerprints;
}

/** The 32-bit finalizer of MurmurHash3. */
export function mix32(value: number): number {
  let bits = value;
  bits = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b);
  bits = Math.imul(bits ^ (bits >>> 13), 0xc2b2ae35);
  return (bits ^ (bits >>> 16)) >>> 0;
}

export function writeFingerprint(target: DataView, offset: number, fingerprint: Fingerprint): void {
  target.setUint16(offset, fingerprint / 0x1_0000_0000);
  target.setUint32(offset + 2, fingerprint % 0x1_0000_0000);
}

export function readFingerprint(source: DataView, offset: number): Fingerprint {
  return (source.getUint16(offset) * 0x1_0000_0000 + source.getUint32(offset + 2)) as Fingerprint;
}

/**
 * Assigns dense IDs to fingerprints in insertion order. An open-addressing hash table with linear probing and no object
 * per key.
 */
export class FingerprintTable {
  #fingerprints = new Float64Array(64);
  /** Each slot holds an ID plus one, or 0 if it is empty. The load factor is at most 0.5. */
  #slots = new Int32Array(128);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Removes all fingerprints and keeps the allocated memory. */
  clear(): void {
    this.#slots.fill(0);
    this.#size = 0;
  }

  /**
   * Removes all but the first `size` fingerprints. Removing the newest first keeps the probe sequences of older ones
   * intact.
   */
  truncate(size: number): void {
    for (; this.#size > size; this.#size -= 1) this.#slots[this.#findSlot(this.at(this.#size - 1))] = 0;
  }

  /** Returns the fingerprint with this ID. */
  at(id: number): Fingerprint {
    if (id >= this.#size) throw new RangeError(`fingerprint ID ${id} is out of range`);
    return this.#fingerprints[id] as Fingerprint;
  }

  /** Returns the ID of the fingerprint, or -1. */
  find(fingerprint: Fingerprint): number {
    return (this.#slots[this.#findSlot(fingerprint)] as number) - 1;
  }

  /** Returns the ID of the fingerprint, assigning the next one if it is new. */
  add(fingerprint: Fingerprint): number {
    const slot = this.#findSlot(fingerprint);
    const slotValue = this.#slots[slot] as number;
    if (slotValue !== 0) return slotValue - 1;
    const id = this.#size;
    this.#fingerprints[id] = fingerprint;
    this.#slots[slot] = id + 1;
    this.#size = id + 1;
    if (this.#size === this.#fingerprints.length) this.#grow();
    return id;
  }

  #findSlot(fingerprint: Fingerprint): number {
    const mask = this.#slots.length - 1;
    let slot = fingerprint & mask;
    for (;;) {
      const id = this.#slots[slot] as number;
      if (id === 0 || this.#fingerprints[id - 1] === fingerprint) return slot;
      slot = (slot + 1) & mask;
    }
  }

  #grow(): void {
    this.#fingerprints = growArray(this.#fingerprints);
    this.#slots = new Int32Array(2 * this.#fingerprints.length);
    for (let id = 0; id < this.#size; id += 1) this.#slots[this.#findSlot(this.at(id))] = id + 1;
  }
}
