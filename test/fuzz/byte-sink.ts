/**
 * An output buffer for generated protobuf. It is reused for every input, because the generator runs millions of times.
 */
const capacityBytes = 1 << 20;

export class ByteSink {
  readonly #bytes = Buffer.alloc(capacityBytes);
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** Returns a copy of the contents, and empties the sink. */
  flush(): Uint8Array {
    const bytes = this.#bytes.subarray(0, this.#length);
    this.#length = 0;
    return new Uint8Array(bytes);
  }

  byte(value: number): void {
    this.#bytes[this.#length] = value;
    this.#length += 1;
  }

  bytes(value: Uint8Array): void {
    this.#bytes.set(value, this.#length);
    this.#length += value.length;
  }

  uint32(value: number): void {
    this.#bytes.writeUInt32LE(value >>> 0, this.#length);
    this.#length += 4;
  }

  double(value: number): void {
    this.#bytes.writeDoubleLE(value, this.#length);
    this.#length += 8;
  }

  /**
   * Writes an integer from 0 to 2^53 as a varint. A nonzero `padding` adds that many bytes, which makes the varint
   * overlong.
   */
  varint(value: number, padding = 0): void {
    let remaining = value;
    for (; remaining >= 0x80; remaining = Math.floor(remaining / 0x80)) this.byte((remaining % 0x80) | 0x80);
    if (padding === 0) return this.byte(remaining);
    this.byte(remaining | 0x80);
    for (let paddingLeft = padding; paddingLeft > 1; paddingLeft -= 1) this.byte(0x80);
    this.byte(0);
  }

  /** Starts a length-delimited field, and returns the offset to pass to `closeField` after writing the value. */
  openField(tag: number): number {
    this.varint(tag);
    this.byte(0);
    return this.#length;
  }

  closeField(valueStart: number, padding = 0): void {
    const length = this.#length - valueStart;
    if (length < 0x80 && padding === 0) this.#bytes[valueStart - 1] = length;
    else {
      const value = Buffer.from(this.#bytes.subarray(valueStart, this.#length));
      this.#length = valueStart - 1;
      this.varint(length, padding);
      this.bytes(value);
    }
  }
}
