/**
 * The canonical encoding of attributes. The filters that say which blocks may hold `key = value` keep hashes of it. SDKs send
 * this encoding, so the bytes of a stored span are hashed where they stand.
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
import { boolType, doubleType, integerType, textType } from './summary-numbers.ts';

/** The types of a value, as bits. An array has the types of its elements; `other`: maps, bytes, and no value. */
export const valueTypes = {
  text: textType,
  integer: integerType,
  double: doubleType,
  bool: boolType,
  other: 16,
} as const;

/**
 * The type of the KeyValue message in bytes[start, end), if it is canonical as it stands and its texts are shorter than 128
 * bytes. Otherwise 0: then `canonicalValues` decides.
 */
export function canonicalType(bytes: Uint8Array, start: number, end: number): number {
  if (end - start < 6 || bytes[start] !== keyTag) return 0;
  const keyLength = bytes[start + 1] as number;
  const value = start + 2 + keyLength;
  if (keyLength >= 0x80 || value + 4 > end || bytes[value] !== valueTag) return 0;
  if (value + 2 + (bytes[value + 1] as number) !== end || end - value >= 0x82) return 0;
  const first = bytes[value + 3] as number;
  const last = bytes[end - 1] as number;
  switch (bytes[value + 2]) {
    case textTag:
      return first < 0x80 && value + 4 + first === end ? valueTypes.text : 0;
    case integerTag:
      if (value + 4 === end) return first < 0x80 ? valueTypes.integer : 0;
      // A last byte of 0 adds nothing to a varint.
      if (last === 0 || last >= 0x80 || end - value > 13) return 0;
      for (let at = value + 3; at < end - 1; at += 1) if ((bytes[at] as number) < 0x80) return 0;
      return valueTypes.integer;
    case boolTag:
      return value + 4 === end && first <= 1 ? valueTypes.bool : 0;
    case doubleTag:
      return value + 11 === end ? valueTypes.double : 0;
    default:
      return 0;
  }
}

export interface CanonicalValues {
  readonly key: Uint8Array;
  /** All bits of `valueTypes` that the value has. */
  readonly types: number;
  /** One message for each single value: an array has one for each element. */
  readonly messages: readonly { readonly type: number; readonly message: Uint8Array }[];
}

/** The same for a KeyValue message of any kind and form, with copies. */
export function canonicalValues(bytes: Uint8Array, start: number, end: number): CanonicalValues {
  const reader = new WireReader(bytes, start, end);
  let key = new Uint8Array(0);
  const values: { type: number; value: Uint8Array }[] = [];
  while (reader.offset < end) {
    const tag = reader.readTag();
    if (tag !== keyTag && tag !== valueTag) {
      reader.skip(tag);
      continue;
    }
    const length = reader.readLength();
    const inner = reader.offset;
    reader.advance(length);
    if (tag === keyTag) key = bytes.slice(inner, inner + length);
    else {
      // Protobuf merges repeated messages, and all values of both may then count. Too many hashes do no harm.
      collect(new WireReader(bytes, inner, inner + length), values);
    }
  }
  const types = values.reduce((sum, { type }) => sum | type, 0) || valueTypes.other;
  const messages = values
    .filter(({ type }) => type !== valueTypes.other)
    .map(({ type, value }) => ({ type, message: keyValueMessage(key, value) }));
  return { key, types, messages };
}

/** Collects the single values of an AnyValue message, each in its canonical encoding. */
function collect(reader: WireReader, values: { type: number; value: Uint8Array }[]): void {
  if (reader.offset === reader.end) values.push(noValue);
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    if (tag === textTag) {
      const length = reader.readLength();
      values.push({
        type: valueTypes.text,
        value: textValue(reader.bytes.subarray(reader.offset, reader.offset + length)),
      });
      reader.advance(length);
    } else if (tag === boolTag) {
      reader.readVarint64();
      values.push({ type: valueTypes.bool, value: boolValue(reader.low !== 0 || reader.high !== 0) });
    } else if (tag === integerTag) {
      reader.readVarint64();
      values.push({ type: valueTypes.integer, value: integerValue((BigInt(reader.high) << 32n) | BigInt(reader.low)) });
    } else if (tag === doubleTag) {
      const { offset } = reader;
      reader.advance(8);
      values.push({ type: valueTypes.double, value: doubleValue(toDataView(reader.bytes).getFloat64(offset, true)) });
    } else if (tag === arrayTag) {
      const length = reader.readLength();
      const before = values.length;
      collectElements(new WireReader(reader.bytes, reader.offset, reader.offset + length), values);
      if (values.length === before) values.push(noValue);
      reader.advance(length);
    } else {
      reader.skip(tag);
      values.push(noValue);
    }
  }
}

const noValue = { type: valueTypes.other, value: new Uint8Array(0) };

function collectElements(reader: WireReader, values: { type: number; value: Uint8Array }[]): void {
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    if (tag !== elementTag) {
      reader.skip(tag);
      continue;
    }
    const length = reader.readLength();
    collect(new WireReader(reader.bytes, reader.offset, reader.offset + length), values);
    reader.advance(length);
  }
}

/** A single value as search compares it, in its canonical encoding as an AnyValue message. */
export function textValue(text: Uint8Array): Uint8Array {
  const value = new Uint8Array(1 + varintSize(text.length) + text.length);
  value[0] = textTag;
  value.set(text, putVarint(value, 1, text.length));
  return value;
}

export const boolValue = (value: boolean): Uint8Array => Uint8Array.of(boolTag, value ? 1 : 0);

/** `value`: any integer of 64 bits; a negative one may also be given as its unsigned twin. */
export function integerValue(value: bigint): Uint8Array {
  const bytes = [integerTag];
  let rest = BigInt.asUintN(64, value);
  for (; rest >= 0x80n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  return Uint8Array.of(...bytes, Number(rest));
}

export function doubleValue(value: number): Uint8Array {
  const bytes = new Uint8Array(9);
  bytes[0] = doubleTag;
  // Adding zero turns negative zero into zero.
  toDataView(bytes).setFloat64(1, value + 0, true);
  return bytes;
}

/** The canonical KeyValue message of an attribute. */
export function keyValueMessage(key: Uint8Array, value: Uint8Array): Uint8Array {
  const message = new Uint8Array(2 + varintSize(key.length) + key.length + varintSize(value.length) + value.length);
  message[0] = keyTag;
  let at = putVarint(message, 1, key.length);
  message.set(key, at);
  at += key.length;
  message[at] = valueTag;
  message.set(value, putVarint(message, at + 1, value.length));
  return message;
}
