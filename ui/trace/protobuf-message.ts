/** Decodes protobuf messages into objects with OTLP/JSON field names. Used to show and to find spans. */
import { type FieldSchema, type MessageSchema, getWireType } from '../../src/otlp/schema.ts';
import { makeTag, WireReader } from '../../src/otlp/wire.ts';

export type FieldValue = string | number | boolean | bigint | Uint8Array | DecodedMessage | readonly FieldValue[];
export interface DecodedMessage {
  readonly [name: string]: FieldValue;
}

/** Returns the messages of a repeated field. */
export const getMessages = (message: DecodedMessage, name: string): readonly DecodedMessage[] =>
  (message[name] as readonly DecodedMessage[] | undefined) ?? [];
export const getString = (message: DecodedMessage, name: string): string => (message[name] as string | undefined) ?? '';

/** A leading U+FEFF is part of the value. */
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** Skips fields that are not in the schema. Throws `WireError` if the message is malformed. */
export function readMessage(schema: MessageSchema, reader: WireReader): DecodedMessage {
  const message: Record<string, FieldValue> = {};
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    const field = schema.fields.find(({ number }) => number === tag >>> 3);
    if (field === undefined || makeTag(field.number, getWireType(field)) !== tag) {
      reader.skip(tag);
      continue;
    }
    const value = readValue(field, reader);
    const existingValue = message[field.name];
    if (field.repeated && Array.isArray(existingValue)) (existingValue as FieldValue[]).push(value);
    else message[field.name] = field.repeated ? [value] : value;
  }
  return message;
}

function readValue(field: FieldSchema, reader: WireReader): FieldValue {
  switch (field.type) {
    case 'bool':
      return reader.readUint32() !== 0;
    case 'uint32':
      return reader.readUint32();
    case 'enum':
      return reader.readUint32() | 0;
    case 'fixed32':
      return reader.readFixed32();
    case 'int64':
      reader.readVarint64();
      return BigInt.asIntN(64, (BigInt(reader.high) << 32n) | BigInt(reader.low));
    case 'fixed64':
      reader.readFixed64();
      return (BigInt(reader.high) << 32n) | BigInt(reader.low);
    case 'double': {
      const { offset, bytes } = reader;
      reader.advance(8);
      return new DataView(bytes.buffer, bytes.byteOffset + offset, 8).getFloat64(0, true);
    }
    default:
      break;
  }
  const length = reader.readLength();
  const start = reader.offset;
  reader.advance(length);
  if (field.message !== null) return readMessage(field.message, new WireReader(reader.bytes, start, start + length));
  const bytes = reader.bytes.subarray(start, start + length);
  if (field.type === 'string') return decoder.decode(bytes);
  if (field.type === 'id') return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
  return bytes;
}
