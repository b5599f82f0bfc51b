/**
 * A set of trace IDs in shared memory, which workers probe (see vector/wasm/traces.ts). It is an open-addressing hash
 * table with linear probing, and numbers the IDs in insertion order. Its capacity is fixed, because rehashing a million
 * IDs would block the event loop. It must not change while a task uses it.
 *
 * The set knows no tenants. A scan applies its visibility as well, so it never selects a hidden tenant's trace.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { hashSeed } from '../../platform/web-assembly.ts';
import { mix32 } from '../../store/blocks/fingerprint.ts';

/** The part of a set that can be sent to a worker. */
export interface SharedTraceIds {
  readonly ids: Uint8Array;
  /** The same memory as `ids`. */
  readonly words: Int32Array;
  /** Each slot holds a row plus one, or 0 if it is empty. The load factor is at most 0.5. */
  readonly slots: Int32Array;
  readonly seed: number;
}

const wordsPerId = 4;

const countSlots = (capacity: number): number => 2 ** Math.ceil(Math.log2(2 * Math.max(1, capacity)));

export class TraceIdSet implements SharedTraceIds {
  readonly ids: Uint8Array;
  readonly words: Int32Array;
  readonly slots: Int32Array;
  readonly seed = hashSeed;
  #size = 0;

  /** Returns the memory that a set of this capacity takes: 24 to 32 bytes per ID. */
  static measureBytes(capacity: number): number {
    return traceIdBytes * capacity + Int32Array.BYTES_PER_ELEMENT * countSlots(capacity);
  }

  constructor(capacity: number) {
    const buffer = new SharedArrayBuffer(TraceIdSet.measureBytes(capacity));
    this.ids = new Uint8Array(buffer, 0, traceIdBytes * capacity);
    this.words = new Int32Array(buffer, 0, wordsPerId * capacity);
    this.slots = new Int32Array(buffer, this.ids.length);
  }

  get size(): number {
    return this.#size;
  }

  /** Returns the row of the ID at `offset`, or -1 if the ID is new and the set is full. */
  add(bytes: Uint8Array, offset = 0): number {
    const { words, slots } = this;
    const slot = findSlot(this, bytes, offset);
    const start = this.#size * wordsPerId;
    if (slots[slot] === 0 && start < words.length) {
      for (let word = 0; word < wordsPerId; word += 1) words[start + word] = readWord(bytes, offset + 4 * word);
      slots[slot] = this.#size += 1;
    }
    return (slots[slot] as number) - 1;
  }

  /** Adds an ID of another set, which must be new and must fit. It compares no IDs, which saves most cache misses. */
  addDistinct({ words: source }: SharedTraceIds, row: number): void {
    const { words, slots, seed } = this;
    const mask = slots.length - 1;
    let hash = seed;
    for (let word = 0; word < wordsPerId; word += 1)
      hash = mix32(hash ^ (words[this.#size * wordsPerId + word] = source[row * wordsPerId + word] as number));
    let slot = hash & mask;
    while (slots[slot] !== 0) slot = (slot + 1) & mask;
    slots[slot] = this.#size += 1;
  }

  getId(row: number): Uint8Array {
    return this.ids.subarray(row * traceIdBytes, (row + 1) * traceIdBytes);
  }
}

/** Returns the row of the ID at `offset`, or -1. */
export const findTraceRow = (set: SharedTraceIds, bytes: Uint8Array, offset = 0): number =>
  (set.slots[findSlot(set, bytes, offset)] as number) - 1;

/** Little-endian, like WebAssembly and all supported processors. */
const readWord = (bytes: Uint8Array, offset: number): number =>
  (bytes[offset] as number) |
  ((bytes[offset + 1] as number) << 8) |
  ((bytes[offset + 2] as number) << 16) |
  ((bytes[offset + 3] as number) << 24);

function findSlot({ words, slots, seed }: SharedTraceIds, bytes: Uint8Array, offset: number): number {
  const a = readWord(bytes, offset);
  const b = readWord(bytes, offset + 4);
  const c = readWord(bytes, offset + 8);
  const d = readWord(bytes, offset + 12);
  const mask = slots.length - 1;
  for (let slot = mix32(mix32(mix32(mix32(seed ^ a) ^ b) ^ c) ^ d) & mask; ; slot = (slot + 1) & mask) {
    const start = ((slots[slot] as number) - 1) * wordsPerId;
    if (start < 0) return slot;
    if (words[start] === a && words[start + 1] === b && words[start + 2] === c && words[start + 3] === d) return slot;
  }
}
