/**
 * A growable buffer for assembling protobuf fields. Spans are assembled from many short pieces, for which a loop over
 * words is several times faster than `TypedArray.set`. Such a copy may read and write up to seven bytes too many, so
 * both buffers need that much padding.
 */
import { toDataView } from '../record.ts';
import { measureVarint, writeVarint } from '../varint.ts';

const paddingBytes = 8;
const maxWordCopyBytes = 160;

export class FieldBuffer {
  bytes: Buffer;
  view: DataView;
  length = 0;

  constructor(capacity: number) {
    this.bytes = Buffer.allocUnsafeSlow(capacity + paddingBytes);
    this.view = toDataView(this.bytes);
  }

  /** Makes room for this many more bytes. Replaces `this.bytes` and `this.view` if the buffer grows. */
  reserve(bytes: number): void {
    if (this.length + bytes + paddingBytes <= this.bytes.length) return;
    const grown = Buffer.allocUnsafeSlow(2 * (this.length + bytes) + paddingBytes);
    this.bytes.copy(grown, 0, 0, this.length);
    this.bytes = grown;
    this.view = toDataView(grown);
  }

  /** Like the other `put` methods, this requires a preceding `reserve`. */
  putByte(value: number): void {
    this.bytes[this.length] = value;
    this.length += 1;
  }

  putVarint(value: number): void {
    this.length = writeVarint(this.bytes, this.length, value);
  }

  putInt32(value: number): void {
    this.view.setInt32(this.length, value, true);
    this.length += 4;
  }

  putBytes(source: Uint8Array, start: number, length: number): void {
    const { bytes, length: offset } = this;
    if (length > 32) bytes.set(source.subarray(start, start + length), offset);
    else for (let byte = 0; byte < length; byte += 1) bytes[offset + byte] = source[start + byte] as number;
    this.length = offset + length;
  }

  /** Appends part of another buffer, growing this one if necessary. */
  append(source: FieldBuffer, start: number, length: number): void {
    this.reserve(length);
    const { view, length: offset } = this;
    const sourceView = source.view;
    if (length > maxWordCopyBytes) this.bytes.set(source.bytes.subarray(start, start + length), offset);
    else
      for (let byte = 0; byte < length; byte += 8) {
        view.setInt32(offset + byte, sourceView.getInt32(start + byte, true), true);
        view.setInt32(offset + byte + 4, sourceView.getInt32(start + byte + 4, true), true);
      }
    this.length = offset + length;
  }

  /** Reserves the varint length prefix of a message, and returns the offset of its content. */
  beginMessage(expectedLengthBytes: number): number {
    this.reserve(expectedLengthBytes);
    this.length += expectedLengthBytes;
    return this.length;
  }

  /** Writes the length prefix of the message at `start`, moving its content if the reserved size was wrong. */
  endMessage(start: number, expectedLengthBytes: number): void {
    const length = this.length - start;
    const shift = measureVarint(length) - expectedLengthBytes;
    if (shift !== 0) {
      this.reserve(Math.max(0, shift));
      this.bytes.copyWithin(start + shift, start, this.length);
      this.length += shift;
    }
    writeVarint(this.bytes, start - expectedLengthBytes, length);
  }
}
