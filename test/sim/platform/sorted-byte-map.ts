/**
 * An ordered map from bytes to bytes. Keys are stored as strings with one character per byte, which sort like the
 * bytes. Most keys are inserted in ascending order, so a sorted array with a fast path for appends is sufficient.
 */

import { allocateBytes } from './copy-bytes.ts';

export type ByteKey = string;

/** Avoids `key.buffer`, which makes V8 move a small typed array off the heap. */
export function toByteKey(key: Uint8Array): ByteKey {
  const codes: number[] = [];
  for (let index = 0; index < key.length; index++) codes.push(key[index] ?? 0);
  return String.fromCharCode(...codes);
}

export function fromByteKey(key: ByteKey): Uint8Array {
  const bytes = allocateBytes(key.length);
  for (let index = 0; index < key.length; index++) bytes[index] = key.charCodeAt(index);
  return bytes;
}

export class SortedByteMap {
  readonly #values = new Map<ByteKey, Uint8Array>();
  /** Every key of `#values`, sorted. Deleted keys are removed lazily. */
  #keys: ByteKey[] = [];

  get size(): number {
    return this.#values.size;
  }

  get(key: ByteKey): Uint8Array | undefined {
    return this.#values.get(key);
  }

  /** Stores `value`, or deletes the key if `value` is undefined. Returns the previous value. */
  set(key: ByteKey, value: Uint8Array | undefined): Uint8Array | undefined {
    const previous = this.#values.get(key);
    if (value === undefined) {
      this.#values.delete(key);
      if (this.#keys.length > 64 && this.#keys.length > 2 * this.#values.size) {
        this.#keys = this.#keys.filter((candidate) => this.#values.has(candidate));
      }
      return previous;
    }
    this.#values.set(key, value);
    if (previous === undefined) {
      const index = this.#lowerBound(key);
      if (this.#keys[index] !== key) this.#keys.splice(index, 0, key);
    }
    return previous;
  }

  /** Returns up to `limit` keys in [gte, lt), ascending unless `reverse`. */
  keys(gte: ByteKey, lt: ByteKey, reverse = false, limit = Infinity): ByteKey[] {
    const from = this.#lowerBound(gte);
    const to = this.#lowerBound(lt);
    const result: ByteKey[] = [];
    for (let n = 0; n < to - from && result.length < limit; n++) {
      const key = this.#keys[reverse ? to - 1 - n : from + n];
      if (key !== undefined && this.#values.has(key)) result.push(key);
    }
    return result;
  }

  /** Returns all keys in ascending order. */
  all(): ByteKey[] {
    return this.#keys.filter((key) => this.#values.has(key));
  }

  /** Returns the index of the first key that is not less than `key`. */
  #lowerBound(key: ByteKey): number {
    const last = this.#keys.at(-1);
    if (last === undefined || last < key) return this.#keys.length;
    let low = 0;
    let high = this.#keys.length - 1;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#keys[middle] ?? '') < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
