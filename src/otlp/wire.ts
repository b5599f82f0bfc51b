/**
 * Primitives of the protobuf wire format: a zero-copy reader, and writers for varints and length-delimited fields.
 *
 * Reader invariant: 0 <= offset <= end <= bytes.length. A read past `end` throws a WireError, so reading one message
 * never reaches into the next.
 */

export const wireTypes = { varint: 0, fixed64: 1, bytes: 2, groupStart: 3, groupEnd: 4, fixed32: 5 } as const;
export type WireType = (typeof wireTypes)[keyof typeof wireTypes];

/** Maximum nesting of groups in an unknown field. This is the default limit of other protobuf implementations. */
const maxGroupDepth = 100;
/**
 * Maximum number of fields in one group, including nested groups, which bounds the time to skip it. Real exporters send
 * no groups.
 */
const maxGroupFields = 65_536;
const maxVarintBytes = 10;
const maxVarint32Bytes = 5;
const maxUint32 = 0xffff_ffff;

/** Thrown when the input is not a well-formed protobuf message of the expected type. */
export class WireError extends Error {
  override readonly name = 'WireError';
  /** Offset of the error in the outermost buffer. */
  readonly offset: number;

  constructor(message: string, offset: number) {
    super(`${message} (at byte ${offset})`);
    this.offset = offset;
  }
}

/** Combines a field number and a wire type into the tag that precedes a value. */
export function makeTag(field: number, type: WireType): number {
  return field * 8 + type;
}

/**
 * A reusable cursor over one message. To enter a nested message, set `end`; to leave it, restore `end`. 64-bit values
 * are returned as two 32-bit halves, so that reading does not allocate.
 */
export class WireReader {
  readonly bytes: Uint8Array;
  offset: number;
  end: number;
  /** The unsigned halves of the last value read by `readVarint64` or `readFixed64`. */
  low = 0;
  high = 0;
  /** The deepest nesting among skipped groups. */
  skippedGroupDepth = 0;
  /** The total number of fields in skipped groups. */
  skippedGroupFields = 0;

  constructor(bytes: Uint8Array, offset = 0, end = bytes.length) {
    if (!(offset >= 0 && offset <= end && end <= bytes.length))
      throw new RangeError(`range ${offset}..${end} is out of bounds for ${bytes.length} bytes`);
    this.bytes = bytes;
    this.offset = offset;
    this.end = end;
  }

  /**
   * Reads a tag (field number * 8 + wire type). Rejects field 0, field numbers above 2^29 - 1 and unknown wire types.
   */
  readTag(): number {
    const start = this.offset;
    const tag = this.#readVarint32();
    if (tag < 8) throw new WireError('invalid field number 0', start);
    if ((tag & 7) > 5) throw new WireError(`invalid wire type ${tag & 7}`, start);
    return tag;
  }

  /** Reads a length prefix and checks that the value fits before `end`. Leaves the cursor at the start of the value. */
  readLength(): number {
    const start = this.offset;
    const length = this.#readVarint32();
    if (length > this.end - this.offset)
      throw new WireError(`length ${length} extends past the end of the message`, start);
    return length;
  }

  /** Reads a length-delimited value, and returns a view of it. */
  readBytes(): Uint8Array {
    const length = this.readLength();
    this.offset += length;
    return this.bytes.subarray(this.offset - length, this.offset);
  }

  /** Reads a varint of at most ten bytes into `low` and `high`. */
  readVarint64(): void {
    this.low = 0;
    this.high = 0;
    const start = this.offset;
    for (let index = 0; ; index += 1) {
      const byte = this.#nextVarintByte(start, index);
      const bits = byte & 0x7f;
      if (index < 4) this.low |= bits << (7 * index);
      else if (index === 4) {
        this.low |= bits << 28;
        this.high = bits >>> 4;
      } else this.high |= bits << (7 * index - 32);
      if (byte < 0x80) break;
    }
    this.low >>>= 0;
    this.high >>>= 0;
  }

  /** Reads a varint and returns its low 32 bits, unsigned. For an int32 or an enum, the caller restores the sign. */
  readUint32(): number {
    this.readVarint64();
    return this.low;
  }

  /** Reads eight little-endian bytes into `low` and `high`. */
  readFixed64(): void {
    this.low = this.readFixed32();
    this.high = this.readFixed32();
  }

  /** Reads an unsigned 32-bit little-endian integer. */
  readFixed32(): number {
    const { bytes, offset } = this;
    this.advance(4);
    return (
      ((bytes[offset] as number) |
        ((bytes[offset + 1] as number) << 8) |
        ((bytes[offset + 2] as number) << 16) |
        ((bytes[offset + 3] as number) << 24)) >>>
      0
    );
  }

  /** Skips `count` bytes. */
  advance(count: number): void {
    if (count > this.end - this.offset)
      throw new WireError(`${count}-byte value extends past the end of the message`, this.offset);
    this.offset += count;
  }

  skipVarint(): void {
    const start = this.offset;
    for (let index = 0; this.#nextVarintByte(start, index) >= 0x80; index += 1);
  }

  /** Skips the value that follows `tag`, for any wire type. */
  skip(tag: number): void {
    switch (tag & 7) {
      case wireTypes.varint:
        return this.skipVarint();
      case wireTypes.fixed64:
        return this.advance(8);
      case wireTypes.bytes:
        return this.advance(this.readLength());
      case wireTypes.fixed32:
        return this.advance(4);
      case wireTypes.groupStart:
        return this.#skipGroup(tag);
      default:
        throw new WireError(`unmatched end of group ${tag >>> 3}`, this.offset);
    }
  }

  /** Like `skip`, but returns the offset at which the value starts, after any length prefix. */
  locateValue(tag: number): number {
    const length = (tag & 7) === wireTypes.bytes ? this.readLength() : null;
    const start = this.offset;
    if (length === null) this.skip(tag);
    else this.offset += length;
    return start;
  }

  #skipGroup(tag: number): void {
    const openGroups = [tag];
    for (let fieldCount = 0; openGroups.length > 0; fieldCount += 1) {
      if (fieldCount === maxGroupFields)
        throw new WireError(`a group has more than ${maxGroupFields} fields`, this.offset);
      this.skippedGroupFields += 1;
      this.skippedGroupDepth = Math.max(this.skippedGroupDepth, openGroups.length);
      const innerTag = this.readTag();
      if ((innerTag & 7) === wireTypes.groupStart) {
        if (openGroups.length === maxGroupDepth)
          throw new WireError(`group nesting exceeds ${maxGroupDepth} levels`, this.offset);
        openGroups.push(innerTag);
      } else if (innerTag - 1 === openGroups.at(-1)) openGroups.pop();
      else this.skip(innerTag);
    }
  }

  /** Reads the varint of a tag or a length. No encoder uses more than five bytes or 32 bits for one. */
  #readVarint32(): number {
    const { bytes, offset: start, end } = this;
    if (start + 1 < end) {
      const firstByte = bytes[start] as number;
      const secondByte = bytes[start + 1] as number;
      if (firstByte < 0x80) {
        this.offset = start + 1;
        return firstByte;
      }
      if (secondByte < 0x80) {
        this.offset = start + 2;
        return (firstByte & 0x7f) | (secondByte << 7);
      }
    }
    let value = 0;
    for (let index = 0, weight = 1; index < maxVarint32Bytes; index += 1, weight *= 0x80) {
      const byte = this.#nextVarintByte(start, index);
      value += (byte & 0x7f) * weight;
      if (byte >= 0x80) continue;
      if (value > maxUint32) break;
      return value;
    }
    throw new WireError('tag or length exceeds 32 bits', start);
  }

  #nextVarintByte(start: number, index: number): number {
    if (this.offset >= this.end) throw new WireError('truncated varint', start);
    const byte = this.bytes[this.offset] as number;
    // The tenth byte holds only bit 63.
    if (index === maxVarintBytes - 1 && byte > 1) throw new WireError('varint exceeds 64 bits', start);
    this.offset += 1;
    return byte;
  }
}

/** Returns the encoded size in bytes of `value`, an integer from 0 to 2^53. */
export function varintSize(value: number): number {
  let size = 1;
  for (let remaining = value; remaining >= 0x80; remaining = Math.floor(remaining / 0x80)) size += 1;
  return size;
}

/** Writes `value`, an integer from 0 to 2^53, as a varint. Returns the offset after it. */
export function putVarint(target: Uint8Array, startOffset: number, value: number): number {
  let remaining = value;
  let offset = startOffset;
  while (remaining >= 0x80) {
    target[offset] = (remaining % 0x80) | 0x80;
    remaining = Math.floor(remaining / 0x80);
    offset += 1;
  }
  target[offset] = remaining;
  return offset + 1;
}

/** Returns the encoded size of a length-delimited field: tag, length prefix and a value of `length` bytes. */
export function bytesFieldSize(field: number, length: number): number {
  return varintSize(makeTag(field, wireTypes.bytes)) + varintSize(length) + length;
}

/** Writes the tag and length prefix of a length-delimited field. Returns the offset of its value. */
export function putFieldHeader(target: Uint8Array, offset: number, field: number, length: number): number {
  return putVarint(target, putVarint(target, offset, makeTag(field, wireTypes.bytes)), length);
}

/** Copies `bytes` into `target`. Returns the offset after them. */
export function putBytes(target: Uint8Array, offset: number, bytes: Uint8Array): number {
  target.set(bytes, offset);
  return offset + bytes.length;
}

/** Encodes a complete length-delimited field. */
export function encodeBytesField(field: number, value: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(bytesFieldSize(field, value.length));
  putBytes(bytes, putFieldHeader(bytes, 0, field, value.length), value);
  return bytes;
}

/** Like `Buffer.concat`, for code that the web UI shares. */
export function concatBytes(pieces: readonly Uint8Array[]): Uint8Array {
  const result = new Uint8Array(pieces.reduce((sum, piece) => sum + piece.length, 0));
  let offset = 0;
  for (const piece of pieces) offset = putBytes(result, offset, piece);
  return result;
}
