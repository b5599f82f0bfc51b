/** Reads fields of messages that have passed validation (structure-validator.ts). */
import { WireReader } from './wire.ts';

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
    const start = reader.locateValue(tag);
    fields.push({ tag, fieldOffset, value: message.subarray(start, reader.offset) });
  }
  return fields;
}

/** Returns the value of a singular field. As in protobuf, its last occurrence wins. */
export const findFieldValue = (fields: readonly EncodedField[], tag: number): Uint8Array | undefined =>
  fields.findLast((field) => field.tag === tag)?.value;

/** Returns the value of every field with this tag. */
export const readFieldValues = (message: Uint8Array, tag: number): Uint8Array[] =>
  readFields(message)
    .filter((field) => field.tag === tag)
    .map(({ value }) => value);

/** Decodes one character per byte, which is enough to match ASCII patterns and cannot fail. */
export const decodeLatin1 = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
