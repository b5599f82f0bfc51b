/**
 * The canonical protobuf encoding of attributes. A block's Bloom filter stores hashes of this encoding, so that a
 * search for `key = value` can skip blocks without that attribute. SDKs already send the canonical encoding, so the
 * bytes of a stored span can usually be hashed in place.
 */
import {
  arrayTag,
  boolTag,
  doubleTag,
  elementTag,
  integerTag,
  keyTag,
  textTag,
  valueTag,
} from '../../otlp/span-fields.ts';
import { putVarint, varintSize, WireReader } from '../../otlp/wire.ts';
import { toDataView } from '../record.ts';
import { boolType, doubleType, integerType, stringType } from './summary-constants.ts';

/**
 * Value types as bit flags. An array has the types of its elements. `other` covers maps, bytes and missing
 * values. The keys appear in API responses.
 */
export const valueTypes = {
  text: stringType,
  integer: integerType,
  double: doubleType,
  bool: boolType,
  other: 16,
} as const;

/**
 * Fast path: returns the value type of the KeyValue message in bytes[start, end) if it is already canonical and its
 * strings are shorter than 128 bytes. Otherwise returns 0, and the caller must use `canonicalizeAttribute`.
 */
export function getCanonicalType(bytes: Uint8Array, start: number, end: number): number {
  if (end - start < 6 || bytes[start] !== keyTag) return 0;
  const keyLength = bytes[start + 1] as number;
  const valueOffset = start + 2 + keyLength;
  if (keyLength >= 0x80 || valueOffset + 4 > end || bytes[valueOffset] !== valueTag) return 0;
  if (valueOffset + 2 + (bytes[valueOffset + 1] as number) !== end || end - valueOffset >= 0x82) return 0;
  const firstByte = bytes[valueOffset + 3] as number;
  const lastByte = bytes[end - 1] as number;
  switch (bytes[valueOffset + 2]) {
    case textTag:
      return firstByte < 0x80 && valueOffset + 4 + firstByte === end ? valueTypes.text : 0;
    case integerTag:
      if (valueOffset + 4 === end) return firstByte < 0x80 ? valueTypes.integer : 0;
      // A varint that ends with a zero byte is not minimal.
      if (lastByte === 0 || lastByte >= 0x80 || end - valueOffset > 13) return 0;
      for (let offset = valueOffset + 3; offset < end - 1; offset += 1) if ((bytes[offset] as number) < 0x80) return 0;
      return valueTypes.integer;
    case boolTag:
      return valueOffset + 4 === end && firstByte <= 1 ? valueTypes.bool : 0;
    case doubleTag:
      return valueOffset + 11 === end ? valueTypes.double : 0;
    default:
      return 0;
  }
}

export interface CanonicalValues {
  readonly key: Uint8Array;
  /** The union of the value's `valueTypes` bits. */
  readonly types: number;
  /** One canonical KeyValue message per scalar value. An array yields one per element. */
  readonly messages: readonly { readonly type: number; readonly message: Uint8Array }[];
}

/**
 * Re-encodes an arbitrary KeyValue message into canonical copies. `collapseDoubles` keeps only the first of consecutive
 * doubles.
 */
export function canonicalizeAttribute(
  bytes: Uint8Array,
  start: number,
  end: number,
  { collapseDoubles = false }: { readonly collapseDoubles?: boolean } = {},
): CanonicalValues {
  const reader = new WireReader(bytes, start, end);
  let key = new Uint8Array(0);
  const values: TypedValue[] = [];
  while (reader.offset < end) {
    const tag = reader.readTag();
    if (tag !== keyTag && tag !== valueTag) {
      reader.skip(tag);
      continue;
    }
    const length = reader.readLength();
    const fieldStart = reader.offset;
    reader.advance(length);
    if (tag === keyTag) key = bytes.slice(fieldStart, fieldStart + length);
    else {
      // Protobuf merges repeated occurrences of a message field, so collect the values of every occurrence. An extra
      // hash in the Bloom filter can cause only a false positive.
      collectValues(new WireReader(bytes, fieldStart, fieldStart + length), values, collapseDoubles);
    }
  }
  const types = values.reduce((sum, { type }) => sum | type, 0) || valueTypes.other;
  const messages = values
    .filter(({ type }) => type !== valueTypes.other)
    .map(({ type, value }) => ({ type, message: encodeCanonicalKeyValue(key, value) }));
  return { key, types, messages };
}

interface TypedValue {
  readonly type: number;
  readonly value: Uint8Array;
}

/** Collects the scalar values of an AnyValue message in canonical encoding. */
function collectValues(reader: WireReader, values: TypedValue[], collapseDoubles: boolean): void {
  if (reader.offset === reader.end) values.push(noValue);
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    if (tag === textTag) {
      const length = reader.readLength();
      values.push({
        type: valueTypes.text,
        value: encodeCanonicalString(reader.bytes.subarray(reader.offset, reader.offset + length)),
      });
      reader.advance(length);
    } else if (tag === boolTag) {
      reader.readVarint64();
      values.push({ type: valueTypes.bool, value: encodeCanonicalBool(reader.low !== 0 || reader.high !== 0) });
    } else if (tag === integerTag) {
      reader.readVarint64();
      values.push({
        type: valueTypes.integer,
        value: encodeCanonicalInteger((BigInt(reader.high) << 32n) | BigInt(reader.low)),
      });
    } else if (tag === doubleTag) {
      const { offset } = reader;
      reader.advance(8);
      if (collapseDoubles && values.at(-1)?.type === valueTypes.double) continue;
      values.push({
        type: valueTypes.double,
        value: encodeCanonicalDouble(toDataView(reader.bytes).getFloat64(offset, true)),
      });
    } else if (tag === arrayTag) {
      const length = reader.readLength();
      const elements = new WireReader(reader.bytes, reader.offset, reader.offset + length);
      if (collectElements(elements, values, collapseDoubles) === 0) values.push(noValue);
      reader.advance(length);
    } else {
      reader.skip(tag);
      values.push(noValue);
    }
  }
}

const noValue = { type: valueTypes.other, value: new Uint8Array(0) };

/** Returns the number of elements in the array. */
function collectElements(reader: WireReader, values: TypedValue[], collapseDoubles: boolean): number {
  let count = 0;
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    if (tag !== elementTag) {
      reader.skip(tag);
      continue;
    }
    const length = reader.readLength();
    collectValues(new WireReader(reader.bytes, reader.offset, reader.offset + length), values, collapseDoubles);
    reader.advance(length);
    count += 1;
  }
  return count;
}

/** Returns the canonical AnyValue message for a UTF-8 string. */
export function encodeCanonicalString(text: Uint8Array): Uint8Array {
  const value = new Uint8Array(1 + varintSize(text.length) + text.length);
  value[0] = textTag;
  value.set(text, putVarint(value, 1, text.length));
  return value;
}

export const encodeCanonicalBool = (value: boolean): Uint8Array => Uint8Array.of(boolTag, value ? 1 : 0);

/** Accepts any 64-bit integer. A negative value may also be passed in its unsigned two's complement form. */
export function encodeCanonicalInteger(value: bigint): Uint8Array {
  const bytes = [integerTag];
  let remainingBits = BigInt.asUintN(64, value);
  for (; remainingBits >= 0x80n; remainingBits >>= 7n) bytes.push(Number(remainingBits & 0x7fn) | 0x80);
  return Uint8Array.of(...bytes, Number(remainingBits));
}

export function encodeCanonicalDouble(value: number): Uint8Array {
  const bytes = new Uint8Array(9);
  bytes[0] = doubleTag;
  // Adding zero turns negative zero into zero.
  toDataView(bytes).setFloat64(1, value + 0, true);
  return bytes;
}

export function encodeCanonicalKeyValue(key: Uint8Array, value: Uint8Array): Uint8Array {
  const message = new Uint8Array(2 + varintSize(key.length) + key.length + varintSize(value.length) + value.length);
  message[0] = keyTag;
  let offset = putVarint(message, 1, key.length);
  message.set(key, offset);
  offset += key.length;
  message[offset] = valueTag;
  message.set(value, putVarint(message, offset + 1, value.length));
  return message;
}
