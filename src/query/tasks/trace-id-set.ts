/**
 * A set of trace IDs in shared memory, which workers probe without a copy per task. It is an open-addressing hash table
 * with linear probing, and numbers the IDs in insertion order. Its capacity is fixed, because rehashing a million IDs
 * would block the event loop. It must not change while a task uses it.
 *
 * The set knows no tenants. A scan applies its visibility as well, so it never selects a hidden tenant's trace.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { mix32 } from '../../store/blocks/fingerprint.ts';
import { getUint32 } from '../../store/record.ts';

/** The part of a set that can be sent to a worker. */
export interface SharedTraceIds {
  readonly ids: Uint8Array;
  /** Each slot holds a row plus one, or 0 if it is empty. The load factor is at most 0.5. */
  readonly slots: Int32Array;
}

const countSlots = (capacity: number): number => 2 ** Math.ceil(Math.log2(2 * Math.max(1, capacity)));

export class TraceIdSet implements SharedTraceIds {
  readonly ids: Uint8Array;
  readonly slots: Int32Array;
  #size = 0;

  /** Returns the memory that a set of this capacity takes: 24 to 32 bytes per ID. */
  static measureBytes(capacity: number): number {
    return traceIdBytes * capacity + Int32Array.BYTES_PER_ELEMENT * countSlots(capacity);
  }

  constructor(capacity: number) {
    const buffer = new SharedArrayBuffer(TraceIdSet.measureBytes(capacity));
    this.ids = new Uint8Array(buffer, 0, traceIdBytes * capacity);
    this.slots = new Int32Array(buffer, this.ids.length);
  }

  get size(): number {
    return this.#size;
  }

  /** Returns the row of the ID at `offset`, or -1 if the ID is new and the set is full. */
  add(bytes: Uint8Array, offset = 0): number {
    const { ids, slots } = this;
    const slot = findSlot(this, bytes, offset);
    const start = this.#size * traceIdBytes;
    if (slots[slot] === 0 && start < ids.length) {
      for (let byte = 0; byte < traceIdBytes; byte += 1) ids[start + byte] = bytes[offset + byte] as number;
      slots[slot] = this.#size += 1;
    }
    return (slots[slot] as number) - 1;
  }

  getId(row: number): Uint8Array {
    return this.ids.subarray(row * traceIdBytes, (row + 1) * traceIdBytes);
  }
}

/** Returns the row of the ID at `offset`, or -1. */
export const findTraceRow = (set: SharedTraceIds, bytes: Uint8Array, offset = 0): number =>
  (set.slots[findSlot(set, bytes, offset)] as number) - 1;

function findSlot({ ids, slots }: SharedTraceIds, bytes: Uint8Array, offset: number): number {
  const mask = slots.length - 1;
  let hash = 0;
  for (let word = 0; word < traceIdBytes; word += 4) hash = mix32(hash ^ getUint32(bytes, offset + word));
  for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
    const start = ((slots[slot] as number) - 1) * traceIdBytes;
    if (start < 0) return slot;
    let byte = 0;
    while (byte < traceIdBytes && ids[start + byte] === bytes[offset + byte]) byte += 1;
    if (byte === traceIdBytes) return slot;
  }
}
