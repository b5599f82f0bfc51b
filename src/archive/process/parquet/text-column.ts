/**
 * Columns of text that grow while they are filled, in the memory layout of Apache Arrow: all bytes in one buffer, and where
 * each value begins. So a span needs no object and no string for its values. Always holds: offsets[0] = 0, and value n is
 * data[offsets[n], offsets[n + 1]).
 */
import { isUtf8 } from 'node:buffer';

const hexDigits = Buffer.from('0123456789abcdef');
/** Below this length, a loop is quicker than a call. */
const shortBytes = 48;

/** The same numbers with room for twice as many. */
function grown(array: Int32Array): Int32Array<ArrayBuffer> {
  const next = new Int32Array(2 * array.length);
  next.set(array);
  return next;
}

/** Where each list of a column ends. */
export class ListOffsets {
  offsets = new Int32Array(256);
  length = 0;

  end(at: number): void {
    this.length += 1;
    if (this.length === this.offsets.length) this.offsets = grown(this.offsets);
    this.offsets[this.length] = at;
  }

  /** Forgets all, and keeps its memory. */
  clear(): void {
    this.length = 0;
  }
}

export class TextColumn {
  data: Buffer = Buffer.allocUnsafeSlow(4096);
  offsets = new Int32Array(256);
  length = 0;

  /** Takes the values of a column of Arrow, without a copy. Nothing can be added then. */
  view(data: Uint8Array, offsets: Int32Array, length: number): void {
    this.data = Buffer.from(data.buffer, data.byteOffset, data.length);
    this.offsets = offsets as Int32Array<ArrayBuffer>;
    this.length = length;
  }

  copy(from: Uint8Array, start: number, end: number): void {
    const at = this.#room(end - start);
    const { data } = this;
    if (end - start < shortBytes) for (let n = start; n < end; n += 1) data[at + n - start] = from[n] as number;
    else data.set(from.subarray(start, end), at);
    this.#end(at + end - start);
  }

  text(text: string): void {
    const at = this.#room(3 * text.length);
    this.#end(at + this.data.write(text, at));
  }

  hex(from: Uint8Array, start: number, end: number): void {
    let at = this.#room(2 * (end - start));
    for (let n = start; n < end; n += 1) {
      const byte = from[n] as number;
      this.data[at] = hexDigits[byte >>> 4] as number;
      this.data[at + 1] = hexDigits[byte & 15] as number;
      at += 2;
    }
    this.#end(at);
  }

  empty(): void {
    this.#end(this.offsets[this.length] as number);
  }

  /** A view of value `row`. */
  at(row: number): Buffer {
    return this.data.subarray(this.offsets[row], this.offsets[row + 1]);
  }

  clear(): void {
    this.length = 0;
  }

  /** Replaces what is not UTF-8, because query engines refuse a whole file for it. */
  makeUtf8(): void {
    if (this.#isUtf8()) return;
    const values = Array.from({ length: this.length }, (_, row) => this.at(row).toString('utf8'));
    this.clear();
    for (const value of values) this.text(value);
  }

  /** Values can be wrong although all bytes together are right: then one begins with the rest of a character. */
  #isUtf8(): boolean {
    if (!isUtf8(this.data.subarray(0, this.offsets[this.length]))) return false;
    for (let row = 0; row < this.length; row += 1) {
      const start = this.offsets[row] as number;
      if (start < (this.offsets[row + 1] as number) && ((this.data[start] as number) & 0xc0) === 0x80) return false;
    }
    return true;
  }

  /** Makes room for `bytes` more bytes, and returns their offset. */
  #room(bytes: number): number {
    const at = this.offsets[this.length] as number;
    if (at + bytes > this.data.length) {
      const next = Buffer.allocUnsafeSlow(Math.max(2 * this.data.length, at + bytes));
      this.data.copy(next, 0, 0, at);
      this.data = next;
    }
    return at;
  }

  #end(at: number): void {
    this.length += 1;
    if (this.length === this.offsets.length) this.offsets = grown(this.offsets);
    this.offsets[this.length] = at;
  }
}

/** Attributes: a list of keys and values for each row. */
export class AttributeColumn {
  readonly lists = new ListOffsets();
  readonly keys = new TextColumn();
  readonly values = new TextColumn();

  /** Ends the attributes of a row. */
  end(): void {
    this.lists.end(this.keys.length);
  }

  clear(): void {
    for (const column of [this.lists, this.keys, this.values]) column.clear();
  }

  makeUtf8(): void {
    this.keys.makeUtf8();
    this.values.makeUtf8();
  }

  /**
   * Renames the repeated keys of a row to `KEY#2`, `KEY#3` and so on, because query engines reject a map with duplicates. Dropping them
   * would hide their values from searches and deletions; span-sql.ts matches the new names.
   */
  makeKeysUnique(): void {
    if (!this.#hasRepeatedKey()) return;
    const { keys, lists } = this;
    const names = Array.from({ length: keys.length }, (_, at) => keys.at(at).toString());
    keys.clear();
    for (let row = 0; row < lists.length; row += 1) {
      const given = names.slice(lists.offsets[row], lists.offsets[row + 1]);
      const taken = new Set(given);
      const lastNumbers = new Map<string, number>();
      for (const name of given) {
        let number = (lastNumbers.get(name) ?? 0) + 1;
        while (number > 1 && taken.has(`${name}#${number}`)) number += 1;
        lastNumbers.set(name, number);
        keys.text(number === 1 ? name : `${name}#${number}`);
      }
    }
  }

  #hasRepeatedKey(): boolean {
    const { data, offsets } = this.keys;
    const endOf = (at: number): number => offsets[at + 1] as number;
    for (let row = 0; row < this.lists.length; row += 1) {
      const [first, end] = [this.lists.offsets[row] as number, this.lists.offsets[row + 1] as number];
      for (let a = first + 1; a < end; a += 1)
        for (let b = first; b < a; b += 1) {
          const length = endOf(a) - endOf(a - 1);
          // Keys share prefixes, so the length and the last byte rule out nearly all pairs without a call.
          if (length !== endOf(b) - endOf(b - 1) || (length > 0 && data[endOf(a) - 1] !== data[endOf(b) - 1])) continue;
          if (data.compare(data, endOf(a - 1), endOf(a), endOf(b - 1), endOf(b)) === 0) return true;
        }
    }
    return false;
  }
}
