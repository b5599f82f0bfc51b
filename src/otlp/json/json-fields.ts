/**
 * The names of the schema as bytes, so that the keys of OTLP JSON can be looked up without making a string for each.
 * Most writers always put keys in the same order. So each field remembers which field came after it the last time, and
 * one comparison confirms this guess.
 */
import { bug } from '../../common/errors.ts';
import { type FieldSchema, type MessageSchema, getWireType } from '../schema.ts';
import { makeTag } from '../wire.ts';

export interface JsonField {
  readonly schema: FieldSchema;
  readonly number: number;
  /** One bit, which no other field of the message has. */
  readonly bit: number;
  readonly tag: number;
  /** The name in its quotes. */
  readonly quotedName: Buffer;
  /** The message that the field holds; null for other types. */
  readonly message: JsonMessage | null;
  /** The field that came after this one the last time. */
  follower: JsonField | null;
}

export interface JsonMessage {
  readonly schema: MessageSchema;
  readonly fields: readonly JsonField[];
  /** The field that came first in the last message of this type. */
  first: JsonField | null;
}

/** No name in the schema is longer, in lowerCamelCase or snake_case. So a longer key needs no comparison. */
export const nameBytesMax = 30;

const messages = new Map<MessageSchema, JsonMessage>();

/** The table of `schema`, made once. */
export function jsonMessageOf(schema: MessageSchema): JsonMessage {
  const known = messages.get(schema);
  if (known) return known;
  const fields: JsonField[] = [];
  const message: JsonMessage = { schema, fields, first: null };
  messages.set(schema, message);
  for (const field of [...schema.fields, ...schema.legacyFields]) {
    const entry = jsonFieldOf(field);
    fields.push(entry);
    // C++ wrote trace_id for traceId until 2023, and so do programs that use the protobuf schema. The Collector reads both.
    const snakeName = field.name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    if (snakeName.length > nameBytesMax) throw bug(`The field ${field.name} does not fit into the table of JSON names`);
    if (snakeName !== field.name) fields.push({ ...entry, quotedName: Buffer.from(`"${snakeName}"`) });
  }
  return message;
}

function jsonFieldOf(field: FieldSchema): JsonField {
  return {
    schema: field,
    number: field.number,
    // Field numbers of one message differ in their last five bits: most are below 32, and the old 1000 becomes 8.
    bit: 1 << (field.number & 31),
    tag: makeTag(field.number, getWireType(field)),
    quotedName: Buffer.from(`"${field.name}"`),
    message: field.message && jsonMessageOf(field.message),
    follower: null,
  };
}

/** The field of the name text[start, end), or null. */
export function fieldNamed({ fields }: JsonMessage, text: Buffer, start: number, end: number): JsonField | null {
  for (const field of fields) if (isQuoted(field.quotedName, text, start, end)) return field;
  return null;
}

function isQuoted(quoted: Buffer, text: Buffer, start: number, end: number): boolean {
  if (quoted.length - 2 !== end - start) return false;
  // Compares backwards: names of the same length differ at the end as often as at the beginning.
  for (let index = quoted.length - 2; index > 0; index -= 1)
    if (quoted[index] !== text[start + index - 1]) return false;
  return true;
}
