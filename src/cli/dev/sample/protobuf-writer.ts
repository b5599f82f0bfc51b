/** A minimal protobuf encoder, sufficient to build OTLP exports without a schema or a library. */

const VARINT = 0;
const FIXED64 = 1;
const BYTES = 2;
const FIXED32 = 5;

/** An encoded field or message. Concatenate the fields of a message in field number order, as standard encoders do. */
export type EncodedProtobuf = Buffer;

export function varintField(fieldNumber: number, value: number): EncodedProtobuf {
  return Buffer.from([...encodeVarint(fieldNumber * 8 + VARINT), ...encodeVarint(value)]);
}

export function fixed32Field(fieldNumber: number, value: number): EncodedProtobuf {
  const tag = encodeVarint(fieldNumber * 8 + FIXED32);
  const out = Buffer.alloc(tag.length + 4);
  out.set(tag);
  out.writeUInt32LE(value, tag.length);
  return out;
}

export function fixed64Field(fieldNumber: number, value: bigint): EncodedProtobuf {
  const out = Buffer.alloc(9);
  out[0] = fieldNumber * 8 + FIXED64;
  out.writeBigUInt64LE(value, 1);
  return out;
}

export function doubleField(fieldNumber: number, value: number): EncodedProtobuf {
  const out = Buffer.alloc(9);
  out[0] = fieldNumber * 8 + FIXED64;
  out.writeDoubleLE(value, 1);
  return out;
}

/** Encodes a string, bytes, or an already encoded message. */
export function bytesField(fieldNumber: number, value: string | Uint8Array): EncodedProtobuf {
  const content = typeof value === 'string' ? Buffer.from(value) : value;
  return Buffer.concat([bytesHeader(fieldNumber, content.length), content]);
}

export function messageField(fieldNumber: number, parts: readonly EncodedProtobuf[]): EncodedProtobuf {
  return bytesField(fieldNumber, Buffer.concat(parts));
}

/** Encodes the tag and the length that precede the content of a bytes field. */
export function bytesHeader(fieldNumber: number, contentLength: number): EncodedProtobuf {
  return Buffer.from([...encodeVarint(fieldNumber * 8 + BYTES), ...encodeVarint(contentLength)]);
}

function encodeVarint(value: number): number[] {
  if (!Number.isSafeInteger(value) || value < 0)
    throw new RangeError(`a varint must be a non-negative safe integer, got ${value}`);
  const out: number[] = [];
  let remaining = value;
  for (; remaining > 127; remaining = Math.floor(remaining / 128)) out.push((remaining % 128) + 128);
  out.push(remaining);
  return out;
}
