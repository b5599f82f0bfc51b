/**
 * Decodes protobuf messages into plain objects with the shape of OTLP JSON: hex IDs, integers for enums, decimal
 * strings for 64-bit integers, and base64 for bytes. Defaults and unknown fields are omitted. As protobuf prescribes,
 * two occurrences of a singular message field are merged, and the last occurrence of a scalar wins.
 */
import { createBugError } from '../common/errors.ts';
import { getWireType, type FieldSchema, type MessageSchema } from './schema.ts';
import { makeTag, WireError, WireReader, wireTypes } from './wire.ts';

export type JsonValue = string | number | boolean | JsonObject | JsonValue[];
export interface JsonObject {
  [name: string]: JsonValue;
}

/**
 * Maximum nesting of messages. It must cover every stored span: `--any-value-depth-max` allows up to 100 levels, and
 * each level of a map takes three messages.
 */
const maxDepth = 320;

interface FieldTable {
  readonly byTag: ReadonlyMap<number, FieldSchema>;
  readonly numbers: ReadonlySet<number>;
}
const fieldTables = new Map<MessageSchema, FieldTable>();

function getFieldTable(message: MessageSchema): FieldTable {
  let table = fieldTables.get(message);
  if (!table) {
    table = {
      byTag: new Map(message.fields.map((field) => [makeTag(field.number, getWireType(field)), field])),
      numbers: new Set(message.fields.map(({ number }) => number)),
    };
    fieldTables.set(message, table);
  }
  return table;
}

/**
 * Decodes the message in the reader's range, omitting fields with the tag `skipTag`.
 *
 * @throws WireError if the bytes do not match the schema.
 */
export function readObject(message: MessageSchema, reader: WireReader, skipTag = 0): JsonObject {
  const object: JsonObject = {};
  readInto(object, message, reader, skipTag, 0);
  return object;
}

function readInto(
  object: JsonObject,
  message: MessageSchema,
  reader: WireReader,
  skipTag: number,
  depth: number,
): void {
  if (depth > maxDepth) throw new WireError(`message nesting exceeds ${maxDepth} levels`, reader.offset);
  const { byTag, numbers } = getFieldTable(message);
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    const field = byTag.get(tag);
    if (tag === skipTag || !field) {
      if (!field && numbers.has(tag >>> 3))
        throw new WireError(`field ${tag >>> 3} has unexpected wire type ${tag & 7}`, reader.offset);
      reader.skip(tag);
    } else if (field.repeated) {
      const list = object[field.name];
      const item = field.message ? readNested({}, field.message, reader, depth) : readScalar(field, reader);
      if (Array.isArray(list)) list.push(item);
      else object[field.name] = [item];
    } else {
      const existing = object[field.name];
      if (message.oneof) for (const name of Object.keys(object)) if (name !== field.name) delete object[name];
      if (field.message) {
        const nested = typeof existing === 'object' && !Array.isArray(existing) ? existing : {};
        object[field.name] = readNested(nested, field.message, reader, depth);
      } else {
        const value = readScalar(field, reader);
        if (message.oneof || !isDefault(value)) object[field.name] = value;
        else delete object[field.name];
      }
    }
  }
}

function readNested(object: JsonObject, message: MessageSchema, reader: WireReader, depth: number): JsonObject {
  const length = reader.readLength();
  const outerEnd = reader.end;
  reader.end = reader.offset + length;
  readInto(object, message, reader, 0, depth + 1);
  reader.end = outerEnd;
  return object;
}

function isDefault(value: JsonValue): boolean {
  return value === '' || value === 0 || value === false;
}

function readScalar(field: FieldSchema, reader: WireReader): JsonValue {
  switch (field.type) {
    case 'string':
      return readBuffer(reader).toString('utf8');
    case 'id':
      return readBuffer(reader).toString('hex');
    case 'bytes':
      return readBuffer(reader).toString('base64');
    case 'bool':
      reader.readVarint64();
      return reader.low !== 0 || reader.high !== 0;
    case 'uint32':
      return reader.readUint32();
    case 'enum':
      return reader.readUint32() | 0;
    case 'fixed32':
      return reader.readFixed32();
    case 'int64':
      reader.readVarint64();
      return formatInt64(reader.high | 0, reader.low);
    case 'fixed64':
      reader.readFixed64();
      // Return zero as a number, so that it is omitted as a default. The string "0" is not a default for string fields.
      return reader.high === 0 && reader.low === 0 ? 0 : formatInt64(reader.high, reader.low);
    case 'double': {
      const offset = reader.offset;
      reader.advance(8);
      return toJsonDouble(Buffer.from(reader.bytes.buffer, reader.bytes.byteOffset + offset, 8).readDoubleLE());
    }
    case 'message':
      break;
  }
  throw createBugError(`field ${field.name} is a message, not a scalar`);
}

function readBuffer(reader: WireReader): Buffer {
  const length = reader.readLength();
  const offset = reader.offset;
  reader.advance(length);
  return Buffer.from(reader.bytes.buffer, reader.bytes.byteOffset + offset, length);
}

/** Formats high * 2^32 + low in decimal. */
function formatInt64(high: number, low: number): string {
  const isSafe = high >= -0x20_0000 && high < 0x20_0000;
  return isSafe ? String(high * 2 ** 32 + low) : String((BigInt(high) << 32n) + BigInt(low));
}

/** NaN and the infinities become strings. So does -0, because JSON.stringify would drop its sign. */
function toJsonDouble(value: number): JsonValue {
  if (Object.is(value, -0)) return '-0';
  return Number.isFinite(value) ? value : String(value);
}

/** Yields a reader for the value of each length-delimited field with `tag` in the reader's range, in order. */
export function* iterateNestedMessages(reader: WireReader, tag: number): Generator<WireReader, void, void> {
  while (reader.offset < reader.end) {
    const currentTag = reader.readTag();
    if (currentTag === tag) {
      const length = reader.readLength();
      yield new WireReader(reader.bytes, reader.offset, reader.offset + length);
      reader.advance(length);
    } else reader.skip(currentTag);
  }
}

/** Lets a message be read twice: once for its own fields, and once for its children. */
export const cloneReader = ({ bytes, offset, end }: WireReader): WireReader => new WireReader(bytes, offset, end);

/** Returns the tag of a field that holds a nested message. */
export function makeMessageTag(number: number): number {
  return makeTag(number, wireTypes.bytes);
}
