/** Encodes plain objects as protobuf messages: the inverse of `readObject`. */
import { WireWriter } from './wire-writer.ts';
import { type FieldSchema, type MessageSchema, getWireType } from './schema.ts';
import type { JsonObject, JsonValue } from './read-object.ts';
import { makeTag } from './wire.ts';

/** Omits properties that are not in the schema. Throws a SyntaxError if an integer field holds a non-numeric string. */
export function writeObject(message: MessageSchema, object: JsonObject): Uint8Array {
  const writer = new WireWriter();
  writeInto(writer, message, object);
  return writer.finish();
}

function writeInto(writer: WireWriter, message: MessageSchema, object: JsonObject): void {
  for (const field of message.fields) {
    const value = object[field.name];
    if (value === undefined) continue;
    for (const item of field.repeated && Array.isArray(value) ? value : [value]) writeField(writer, field, item);
  }
}

function writeField(writer: WireWriter, field: FieldSchema, value: JsonValue): void {
  const tag = makeTag(field.number, getWireType(field));
  switch (field.type) {
    case 'message': {
      const start = writer.open(tag);
      if (field.message !== null) writeInto(writer, field.message, value as JsonObject);
      writer.close(start);
      break;
    }
    case 'string':
      putBytes(writer, tag, Buffer.from(value as string));
      break;
    case 'id':
      putBytes(writer, tag, Buffer.from(value as string, 'hex'));
      break;
    case 'bytes':
      putBytes(writer, tag, Buffer.from(value as string, 'base64'));
      break;
    case 'double':
      writer.putDouble(tag, Number(value));
      break;
    case 'fixed32':
      writer.putFixed32(tag, Number(value));
      break;
    default: {
      // Negative numbers are encoded as 64-bit two's complement.
      const bits = BigInt.asUintN(64, BigInt(value as string | number | boolean));
      const halves = [Number(bits >> 32n), Number(bits & 0xffff_ffffn)] as const;
      if (field.type === 'fixed64') writer.putFixed64(tag, ...halves);
      else writer.putVarint64(tag, ...halves);
    }
  }
}

const putBytes = (writer: WireWriter, tag: number, bytes: Buffer): void => writer.putBytes(tag, bytes, 0, bytes.length);
