/**
 * Writes protobuf into a growable buffer in a single forward pass. Opening a nested message reserves one byte for its
 * length. If the length needs more bytes, closing the message shifts its content.
 */
import { putVarint, varintSize } from './wire.ts';

const initialBytes = 1024;
/** Up to this size, a loop is faster than `Buffer.copy`. */
const shortCopyBytes = 48;
/** A tag and a length take at most five bytes each. */
const maxHeaderBytes = 10;
const maxVarint64Bytes = 10;

export class WireWriter {
  #buffer = Buffer.allocUnsafe(initialBytes);
  /** Holds a copy of the bytes that `rearrange` is reordering. */
  #scratch = Buffer.alloc(0);
  /** Bytes written so far. */
  length = 0;

  /** Returns a view of the output, which is valid until the next write. */
  finish(): Uint8Array {
    return this.#buffer.subarray(0, this.length);
  }

  /** Starts a nested message. Returns the offset of its content, which must be passed to `close`. */
  open(tag: number): number {
    this.#reserve(maxHeaderBytes);
    this.length = putVarint(this.#buffer, this.length, tag) + 1;
    return this.length;
  }

  close(contentStart: number): void {
    const size = this.length - contentStart;
    const lengthOffset = contentStart - 1;
    if (size >= 0x80) {
      const shift = varintSize(size) - 1;
      this.#reserve(shift);
      this.#buffer.copyWithin(contentStart + shift, contentStart, this.length);
      this.length += shift;
    }
    putVarint(this.#buffer, lengthOffset, size);
  }

  /** Writes source[start, end) as a length-delimited field. */
  putBytes(tag: number, source: Buffer, start: number, end: number): void {
    const size = end - start;
    this.#reserve(maxHeaderBytes + size);
    const buffer = this.#buffer;
    let offset = putVarint(buffer, putVarint(buffer, this.length, tag), size);
    if (size > shortCopyBytes) {
      source.copy(buffer, offset, start, end);
      offset += size;
    } else {
      for (let index = start; index < end; index += 1, offset += 1) buffer[offset] = source[index] as number;
    }
    this.length = offset;
  }

  /** Appends source[start, end) without a tag or length. */
  putRaw(source: Buffer, start: number, end: number): void {
    this.#reserve(end - start);
    if (end - start > shortCopyBytes) this.length += source.copy(this.#buffer, this.length, start, end);
    else
      for (let index = start; index < end; index += 1, this.length += 1)
        this.#buffer[this.length] = source[index] as number;
  }

  /** Writes a varint or fixed-size field whose encoded value is source[start, end). */
  putScalar(tag: number, source: Buffer, start: number, end: number): void {
    this.#reserve(maxHeaderBytes + end - start);
    const buffer = this.#buffer;
    let offset = putVarint(buffer, this.length, tag);
    for (let index = start; index < end; index += 1, offset += 1) buffer[offset] = source[index] as number;
    this.length = offset;
  }

  /** Appends one raw byte to the content of the open field. */
  putByte(byte: number): void {
    this.#reserve(1);
    this.#buffer[this.length] = byte;
    this.length += 1;
  }

  /** Writes a 64-bit varint field from two unsigned halves. */
  putVarint64(tag: number, high: number, low: number): void {
    this.#reserve(maxHeaderBytes + maxVarint64Bytes);
    const buffer = this.#buffer;
    let offset = putVarint(buffer, this.length, tag);
    let remainingHigh = high;
    let remainingLow = low;
    while (remainingHigh > 0 || remainingLow >= 0x80) {
      buffer[offset] = (remainingLow & 0x7f) | 0x80;
      remainingLow = ((remainingLow >>> 7) | (remainingHigh << 25)) >>> 0;
      remainingHigh >>>= 7;
      offset += 1;
    }
    buffer[offset] = remainingLow;
    this.length = offset + 1;
  }

  putFixed32(tag: number, value: number): void {
    this.#reserve(maxHeaderBytes);
    const offset = putVarint(this.#buffer, this.length, tag);
    this.length = putUint32(this.#buffer, offset, value);
  }

  /** Writes a fixed64 field from two unsigned halves. */
  putFixed64(tag: number, high: number, low: number): void {
    this.#reserve(maxHeaderBytes + 8);
    const offset = putVarint(this.#buffer, this.length, tag);
    this.length = putUint32(this.#buffer, putUint32(this.#buffer, offset, low), high);
  }

  putDouble(tag: number, value: number): void {
    this.#reserve(maxHeaderBytes + 8);
    const offset = putVarint(this.#buffer, this.length, tag);
    this.length = this.#buffer.writeDoubleLE(value, offset);
  }

  /** Removes the bytes in [start, end). */
  remove(start: number, end: number): void {
    this.#buffer.copyWithin(start, end, this.length);
    this.length -= end - start;
  }

  /**
   * Reorders the bytes in [startOffset, length). `pieces` holds the start and end of each piece, in the new order, and
   * must cover the whole range.
   */
  rearrange(startOffset: number, pieces: readonly number[]): void {
    const size = this.length - startOffset;
    if (this.#scratch.length < size) this.#scratch = Buffer.allocUnsafe(Math.max(size, 2 * this.#scratch.length));
    this.#buffer.copy(this.#scratch, 0, startOffset, this.length);
    let offset = startOffset;
    for (let index = 0; index < pieces.length; index += 2) {
      const start = (pieces[index] as number) - startOffset;
      const end = (pieces[index + 1] as number) - startOffset;
      this.#scratch.copy(this.#buffer, offset, start, end);
      offset += end - start;
    }
  }

  #reserve(size: number): void {
    const requiredBytes = this.length + size;
    if (requiredBytes <= this.#buffer.length) return;
    const newBuffer = Buffer.allocUnsafe(Math.max(2 * this.#buffer.length, requiredBytes));
    this.#buffer.copy(newBuffer, 0, 0, this.length);
    this.#buffer = newBuffer;
  }
}

function putUint32(target: Uint8Array, offset: number, value: number): number {
  target[offset] = value;
  target[offset + 1] = value >>> 8;
  target[offset + 2] = value >>> 16;
  target[offset + 3] = value >>> 24;
  return offset + 4;
}
