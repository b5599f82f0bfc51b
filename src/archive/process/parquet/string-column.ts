/**
 * Growable string columns in the memory layout of Apache Arrow: one buffer with all bytes, plus an array of offsets.
 * This avoids allocating an object or string per value.
 *
 * Invariant: offsets[0] = 0, and value n is data[offsets[n], offsets[n + 1]).
 */
import { isUtf8 } from 'node:buffer';

const hexDigits = Buffer.from('0123456789abcdef');
/** Below this length, a loop is faster than calling `set`. */
const shortCopyBytes = 48;
/** Up to this number of keys in a row, comparing all pairs is faster than building a set. */
const maxPairwiseKeys = 32;

function doubleCapacity(array: Int32Array): Int32Array<ArrayBuffer> {
  const grown = new Int32Array(2 * array.length);
  grown.set(array);
  return grown;
}

/** The offsets of a list column, where list n ends at offsets[n + 1]. */
export class ListOffsets {
  offsets = new Int32Array(256);
  length = 0;

  endList(offset: number): void {
    this.length += 1;
    if (this.length === this.offsets.length) this.offsets = doubleCapacity(this.offsets);
    this.offsets[this.length] = offset;
  }

  /** Removes all lists, but keeps the allocated memory. */
  clear(): void {
    this.length = 0;
  }
}

export class ArrowStringColumn {
  data: Buffer = Buffer.allocUnsafeSlow(4096);
  offsets = new Int32Array(256);
  length = 0;

  /** Wraps the buffers of an Arrow column without copying them. No values may be added afterward. */
  wrap(data: Uint8Array, offsets: Int32Array, length: number): void {
    this.data = Buffer.from(data.buffer, data.byteOffset, data.length);
    this.offsets = offsets as Int32Array<ArrayBuffer>;
    this.length = length;
  }

  add(value: Uint8Array): void {
    this.addBytes(value, 0, value.length);
  }

  addBytes(source: Uint8Array, start: number, end: number): void {
    const offset = this.#reserve(end - start);
    const { data } = this;
    if (end - start < shortCopyBytes)
      for (let n = start; n < end; n += 1) data[offset + n - start] = source[n] as number;
    else data.set(source.subarray(start, end), offset);
    this.#endValue(offset + end - start);
  }

  addString(value: string): void {
    const offset = this.#reserve(3 * value.length);
    this.#endValue(offset + this.data.write(value, offset));
  }

  addHex(source: Uint8Array, start: number, end: number): void {
    let offset = this.#reserve(2 * (end - start));
    for (let n = start; n < end; n += 1) {
      const byte = source[n] as number;
      this.data[offset] = hexDigits[byte >>> 4] as number;
      this.data[offset + 1] = hexDigits[byte & 15] as number;
      offset += 2;
    }
    this.#endValue(offset);
  }

  addEmpty(): void {
    this.#endValue(this.offsets[this.length] as number);
  }

  /** Returns a view of the value in `row`. */
  at(row: number): Buffer {
    return this.data.subarray(this.offsets[row], this.offsets[row + 1]);
  }

  clear(): void {
    this.length = 0;
  }

  /** Replaces invalid UTF-8, which would make query engines reject the whole file. */
  sanitizeUtf8(): void {
    if (this.#isUtf8()) return;
    const values = Array.from({ length: this.length }, (_, row) => this.at(row).toString('utf8'));
    this.clear();
    for (const value of values) this.addString(value);
  }

  /**
   * Whether every value is valid UTF-8. Even if the whole buffer is valid, a character can be split across two values.
   * The second value then starts with a continuation byte.
   */
  #isUtf8(): boolean {
    if (!isUtf8(this.data.subarray(0, this.offsets[this.length]))) return false;
    for (let row = 0; row < this.length; row += 1) {
      const start = this.offsets[row] as number;
      if (start < (this.offsets[row + 1] as number) && ((this.data[start] as number) & 0xc0) === 0x80) return false;
    }
    return true;
  }

  /** Ensures capacity for `bytes` more bytes, and returns the offset at which to write them. */
  #reserve(bytes: number): number {
    const offset = this.offsets[this.length] as number;
    if (offset + bytes > this.data.length) {
      const grown = Buffer.allocUnsafeSlow(Math.max(2 * this.data.length, offset + bytes));
      this.data.copy(grown, 0, 0, offset);
      this.data = grown;
    }
    return offset;
  }

  #endValue(offset: number): void {
    this.length += 1;
    if (this.length === this.offsets.length) this.offsets = doubleCapacity(this.offsets);
    this.offsets[this.length] = offset;
  }
}

/** A column with a list of key-value pairs in each row. */
export class AttributeColumn {
  readonly lists = new ListOffsets();
  readonly keys = new ArrowStringColumn();
  readonly values = new ArrowStringColumn();

  add(key: Uint8Array, value: Uint8Array): void {
    this.keys.add(key);
    this.values.add(value);
  }

  endRow(): void {
    this.lists.endList(this.keys.length);
  }

  clear(): void {
    for (const column of [this.lists, this.keys, this.values]) column.clear();
  }

  sanitizeUtf8(): void {
    this.keys.sanitizeUtf8();
    this.values.sanitizeUtf8();
  }

  /**
   * Renames the repeated keys of a row to `KEY#2`, `KEY#3` and so on, because query engines reject a map with
   * duplicates. Dropping them would hide their values from searches and deletions; span-sql.ts matches the new names.
   */
  makeKeysUnique(): void {
    if (!this.#hasRepeatedKey()) return;
    const { keys, lists } = this;
    const names = Array.from({ length: keys.length }, (_, i) => keys.at(i).toString());
    keys.clear();
    for (let row = 0; row < lists.length; row += 1) {
      const rowKeys = names.slice(lists.offsets[row], lists.offsets[row + 1]);
      const usedKeys = new Set(rowKeys);
      const lastSuffixes = new Map<string, number>();
      for (const name of rowKeys) {
        let suffix = (lastSuffixes.get(name) ?? 0) + 1;
        while (suffix > 1 && usedKeys.has(`${name}#${suffix}`)) suffix += 1;
        lastSuffixes.set(name, suffix);
        keys.addString(suffix === 1 ? name : `${name}#${suffix}`);
      }
    }
  }

  #hasRepeatedKey(): boolean {
    const { data, offsets } = this.keys;
    const getKeyEnd = (i: number): number => offsets[i + 1] as number;
    for (let row = 0; row < this.lists.length; row += 1) {
      const [first, end] = [this.lists.offsets[row] as number, this.lists.offsets[row + 1] as number];
      if (end - first > maxPairwiseKeys) {
        const rowKeys = new Set<string>();
        for (let i = first; i < end; i += 1) rowKeys.add(data.toString('latin1', offsets[i], getKeyEnd(i)));
        if (rowKeys.size < end - first) return true;
        continue;
      }
      for (let a = first + 1; a < end; a += 1)
        for (let b = first; b < a; b += 1) {
          const length = getKeyEnd(a) - getKeyEnd(a - 1);
          // Keys often share a prefix, so compare their lengths and last bytes first. This avoids calling `compare` for
          // nearly all pairs.
          if (
            length !== getKeyEnd(b) - getKeyEnd(b - 1) ||
            (length > 0 && data[getKeyEnd(a) - 1] !== data[getKeyEnd(b) - 1])
          )
            continue;
          if (data.compare(data, getKeyEnd(a - 1), getKeyEnd(a), getKeyEnd(b - 1), getKeyEnd(b)) === 0) return true;
        }
    }
    return false;
  }
}
