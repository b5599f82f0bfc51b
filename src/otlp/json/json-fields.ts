/**
 * The field names of the schema as bytes, so that OTLP JSON keys can be matched without allocating strings. Most
 * encoders write keys in a fixed order, so each field remembers its last successor, and a single comparison confirms
 * the prediction.
 */
import { createBugError } from '../../common/errors.ts';
import { resourceLogs } from '../logs/log-schema.ts';
import { stampField } from '../provenance.ts';
import { type FieldSchema, type MessageSchema, getWireType, resourceSpans, scalarField } from '../schema.ts';
import { makeTag } from '../wire.ts';

export interface JsonField {
  readonly schema: FieldSchema;
  readonly number: number;
  /** The field's bit in a presence mask. Unique within the message. */
  readonly bit: number;
  readonly tag: number;
  /** The name, including its double quotes. */
  readonly quotedName: Buffer;
  /** The nested message. Null for scalar fields. */
  readonly message: JsonMessage | null;
  /** The field that followed this one most recently. */
  predictedNext: JsonField | null;
}

export interface JsonMessage {
  readonly schema: MessageSchema;
  readonly fields: readonly JsonField[];
  /** The field that came first in the most recent message of this type. */
  predictedFirst: JsonField | null;
}

/** No name in the schema is longer, in lowerCamelCase or snake_case, so a longer key is unknown. */
export const maxFieldNameBytes = 30;

/** Carries the redaction stamp of a resource through JSON (rule C10 in docs/protocol.md). It is not part of OTLP. */
export const jsonStampField = scalarField(stampField, 'quorateRedaction', 'string');

const messagesBySchema = new Map<MessageSchema, JsonMessage>();

/** Returns the field table of `schema`, which is built on first use. */
export function getJsonMessage(schema: MessageSchema): JsonMessage {
  const cached = messagesBySchema.get(schema);
  if (cached) return cached;
  const fields: JsonField[] = [];
  const message: JsonMessage = { schema, fields, predictedFirst: null };
  messagesBySchema.set(schema, message);
  for (const field of [...schema.fields, ...schema.legacyFields]) {
    const entry = createJsonField(field);
    fields.push(entry);
    // The C++ SDK wrote trace_id for traceId until 2023, as generic protobuf encoders still do. The Collector accepts
    // both.
    const snakeName = field.name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    if (snakeName.length > maxFieldNameBytes)
      throw createBugError(`field name ${field.name} is too long for the JSON name table`);
    if (snakeName !== field.name) fields.push({ ...entry, quotedName: Buffer.from(`"${snakeName}"`) });
  }
  // A stamp is recognized only in front of the resource, so it sorts as field 0.
  if (schema === resourceSpans || schema === resourceLogs)
    fields.push({ ...createJsonField(jsonStampField), number: 0, bit: 1 });
  return message;
}

function createJsonField(field: FieldSchema): JsonField {
  return {
    schema: field,
    number: field.number,
    // The field numbers of a message differ in their low five bits: most are below 32, and the legacy field 1000 maps
    // to 8.
    bit: 1 << (field.number & 31),
    tag: makeTag(field.number, getWireType(field)),
    quotedName: Buffer.from(`"${field.name}"`),
    message: field.message && getJsonMessage(field.message),
    predictedNext: null,
  };
}

/** Returns the field named by text[start, end), or null. */
export function findJsonField({ fields }: JsonMessage, text: Buffer, start: number, end: number): JsonField | null {
  for (const field of fields) if (matchesName(field.quotedName, text, start, end)) return field;
  return null;
}

function matchesName(quotedName: Buffer, text: Buffer, start: number, end: number): boolean {
  if (quotedName.length - 2 !== end - start) return false;
  // Compare backward: names of the same length differ at the end as often as at the start.
  for (let index = quotedName.length - 2; index > 0; index -= 1)
    if (quotedName[index] !== text[start + index - 1]) return false;
  return true;
}
