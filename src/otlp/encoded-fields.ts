/** Reads fields of messages that have passed validation (structure-validator.ts). */
import { WireReader, wireTypes } from './wire.ts';

export interface EncodedField {
  readonly tag: number;
  /** The offset of the tag in the message. */
  readonly fieldOffset: number;
  /** The value, without its tag and length. */
  readonly value: Uint8Array;
}

/** Returns all fields in wire order, including repeated occurrences of a singular field. */
export function readFields(message: Uint8Array): EncodedField[] {
  const fields: EncodedField[] = [];
  const reader = new WireReader(message);
  while (reader.offset < message.length) {
    const fieldOffset = reader.offset;
    const tag = reader.readTag();
    const length = (tag & 7) === wireTypes.bytes ? reader.readLength() : null;
    const start = reader.offset;
    if (length === null) reader.skip(tag);
    else reader.advance(length);
    fields.push({ tag, fieldOffset, value: message.subarray(start, reader.offset) });
  }
  return fields;
}

/** Returns the value of every field with this tag. */
export const readFieldValues = (message: Uint8Array, tag: number): Uint8Array[] =>
  readFields(message)
    .filter((field) => field.tag === tag)
    .map(({ value }) => value);

/** Decodes one character per byte, which is enough to match ASCII patterns and cannot fail. */
export const decodeLatin1 = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
