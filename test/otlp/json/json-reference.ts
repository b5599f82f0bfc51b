/**
 * Reference decoder for OTLP JSON, optimized only for correctness. It parses the whole text with JSON.parse, preserving
 * number literals, and then encodes the object tree. It shares only the schema with the production decoder.
 */
import { isDeepStrictEqual } from 'node:util';
import { limits } from '../../../src/common/limits.ts';
import { decodeJsonExport, JsonError } from '../../../src/otlp/json/json-decode.ts';
import {
  anyValue,
  type FieldSchema,
  keyValue,
  type MessageSchema,
  span,
  tracesData,
} from '../../../src/otlp/schema.ts';
import { bytesField, doubleField, fixed32Field, fixed64Field } from '../../support/protobuf-writer.ts';

/** The outcome on which the two decoders agreed. */
export type Agreement = 'accepted' | 'rejected' | 'not compared';

/** Throws unless both decoders return the same bytes for `text`, or both reject it with a JsonError. */
export function compareJsonDecoders(text: Uint8Array): Agreement {
  const actual = tryDecode(() => decodeJsonExport(text).request);
  let expected: Buffer | null;
  try {
    expected = tryDecode(() => decodeJsonWithReference(text));
  } catch (error) {
    // JSON.parse with a reviver is recursive, so it overflows the stack on input that the production decoder handles.
    if (error instanceof RangeError) return 'not compared';
    throw error;
  }
  if (!isDeepStrictEqual(actual, expected)) {
    const formatOutcome = (outcome: Buffer | null): string => outcome?.toString('hex') ?? 'rejected';
    throw new Error(
      `${formatOutcome(actual)}, not ${formatOutcome(expected)}, from ${Buffer.from(text).toString('latin1')}`,
    );
  }
  return expected === null ? 'rejected' : 'accepted';
}

function tryDecode(decode: () => Uint8Array): Buffer | null {
  try {
    return Buffer.from(decode());
  } catch (error) {
    if (error instanceof JsonError) return null;
    throw error;
  }
}

/**
 * Returns an encoded ExportTraceServiceRequest. Throws a JsonError for invalid input, and a RangeError if the nesting
 * is too deep for JSON.parse.
 */
export function decodeJsonWithReference(text: Uint8Array): Uint8Array {
  let document: unknown;
  try {
    document = JSON.parse(
      camelCaseKeys(new TextDecoder('utf-8', { fatal: true }).decode(text)),
      keepLiteral as JsonParseParameters[1],
    );
  } catch (error) {
    if (error instanceof RangeError) throw error;
    throw new JsonError('not JSON in UTF-8');
  }
  return encodeMessage(tracesData, document, 0);
}

/** Converts protobuf field names in keys, such as `trace_id`, to their JSON names. */
function camelCaseKeys(text: string): string {
  return text.replaceAll(/"((?:[^"\\]|\\.)*)"(\s*:)?/gs, (match: string, key: string, colon?: string) => {
    if (colon === undefined) return match;
    try {
      const name = JSON.parse(`"${key}"`) as string;
      const isSnakeCase = /^[a-z]+(?:_[a-z]+)+$/.test(name);
      return isSnakeCase
        ? `"${name.replaceAll(/_./g, (underscoreAndLetter) => underscoreAndLetter.slice(1).toUpperCase())}"${colon}`
        : match;
    } catch {
      return match;
    }
  });
}

type JsonParseParameters = Parameters<typeof JSON.parse>;

/** A number, as written in the source text. */
class NumberLiteral {
  readonly source: string;
  constructor(source: string) {
    this.source = source;
  }
}

function keepLiteral(_key: string, value: unknown, { source }: { readonly source?: string }): unknown {
  return typeof value === 'number' && source !== undefined ? new NumberLiteral(source) : value;
}

/** Encodes a message. `depth` is the number of enclosing AnyValues. */
function encodeMessage(message: MessageSchema, value: unknown, depth: number): Buffer {
  if (typeof value !== 'object' || value === null || Array.isArray(value) || value instanceof NumberLiteral)
    throw new JsonError('must be an object');
  if (message === anyValue && depth > limits.anyValueDepthMax) return Buffer.alloc(0);
  const object = value as Readonly<Record<string, unknown>>;
  const presentFields = message.fields.filter(({ name }) => (object[name] ?? null) !== null);
  if (message.oneof && presentFields.length > 1) throw new JsonError('must contain exactly one value');
  return Buffer.concat(presentFields.map((field) => encodeField(message, field, object[field.name], depth)));
}

function encodeField(message: MessageSchema, field: FieldSchema, content: unknown, depth: number): Buffer {
  if (!field.repeated) return encodeValue(message, field, content, depth, message.oneof);
  if (!Array.isArray(content)) throw new JsonError('must be an array');
  return Buffer.concat(content.map((item) => encodeValue(message, field, item, depth, true)));
}

/** Encodes a nested message. An invalid value, attribute or span becomes empty instead of failing the request. */
function encodeNestedMessage(message: MessageSchema, content: unknown, depth: number): Buffer {
  try {
    return encodeMessage(message, content, depth);
  } catch (error) {
    if (error instanceof JsonError && [anyValue, keyValue, span].includes(message)) return Buffer.alloc(0);
    throw error;
  }
}

const enums = {
  ...Object.fromEntries(
    'UNSPECIFIED INTERNAL SERVER CLIENT PRODUCER CONSUMER'
      .split(' ')
      .map((name, value) => [`SPAN_KIND_${name}`, value]),
  ),
  ...Object.fromEntries('UNSET OK ERROR'.split(' ').map((name, value) => [`STATUS_CODE_${name}`, value])),
} as Readonly<Record<string, number>>;

function encodeValue(
  message: MessageSchema,
  { number, name, type, message: nestedSchema }: FieldSchema,
  content: unknown,
  depth: number,
  keepDefault: boolean,
): Buffer {
  if (nestedSchema)
    return bytesField(
      number,
      encodeNestedMessage(nestedSchema, content, nestedSchema === anyValue ? depth + 1 : depth),
    );
  const omitIfDefault = (isDefault: boolean, field: Buffer): Buffer =>
    isDefault && !keepDefault ? Buffer.alloc(0) : field;
  const encodeVarintField = (value: bigint): Buffer =>
    omitIfDefault(value === 0n, Buffer.concat([encodeVarintTag(number), encodeVarint64(value)]));
  switch (type) {
    case 'string': {
      const isPlain = typeof content === 'string' || typeof content === 'boolean';
      const text = content instanceof NumberLiteral ? content.source : isPlain ? String(content) : '';
      return omitIfDefault(text === '', bytesField(number, text));
    }
    case 'id': {
      const isTraceOrSpanId = message === span && name !== 'parentSpanId';
      if (typeof content !== 'string') throw new JsonError('must be a string');
      const isHex = /^(?:[0-9a-fA-F]{2})*$/.test(content);
      if (!isHex && !isTraceOrSpanId) throw new JsonError('must be hex');
      return omitIfDefault(!isHex || content === '', bytesField(number, Buffer.from(isHex ? content : '', 'hex')));
    }
    case 'bytes':
      if (typeof content !== 'string' || !/^[\w+/-]*={0,2}$/.test(content) || /^[^=]{1}(?:[^=]{4})*=*$/.test(content))
        throw new JsonError('must be base64');
      return omitIfDefault(content.replaceAll('=', '') === '', bytesField(number, Buffer.from(content, 'base64')));
    case 'bool':
      if (typeof content !== 'boolean') throw new JsonError('must be a boolean');
      return encodeVarintField(content ? 1n : 0n);
    case 'uint32':
      return encodeVarintField(readOrZero(() => readInteger(content, 0n, 2n ** 32n - 1n)));
    case 'enum':
      if (typeof content === 'string')
        return encodeVarintField(BigInt(Object.hasOwn(enums, content) ? (enums[content] ?? 0) : 0));
      return encodeVarintField(readOrZero(() => readInteger(content, -(2n ** 31n), 2n ** 31n - 1n)));
    case 'int64':
      try {
        return encodeVarintField(readInteger(content, -(2n ** 63n), 2n ** 63n - 1n));
      } catch {
        return doubleField(4, readDouble(content));
      }
    case 'fixed32': {
      const value = Number(readOrZero(() => readInteger(content, 0n, 2n ** 32n - 1n)));
      return omitIfDefault(value === 0, fixed32Field(number, value));
    }
    case 'fixed64': {
      const value = readInteger(content, 0n, 2n ** 64n - 1n);
      return omitIfDefault(value === 0n, fixed64Field(number, value));
    }
    case 'double': {
      const value = readDouble(content);
      return omitIfDefault(Object.is(value, 0), doubleField(number, value));
    }
    case 'message':
      break;
  }
  throw new Error('a message, not a scalar');
}

function readOrZero(read: () => bigint): bigint {
  try {
    return read();
  } catch {
    return 0n;
  }
}

function encodeVarintTag(number: number): Buffer {
  return encodeVarint64(BigInt(number * 8));
}

function encodeVarint64(value: bigint): Buffer {
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, value);
  for (; rest > 0x7fn; rest >>= 7n) bytes.push(Number(rest & 0x7fn) + 0x80);
  return Buffer.from([...bytes, Number(rest)]);
}

function readInteger(content: unknown, min: bigint, max: bigint): bigint {
  const value = content instanceof NumberLiteral ? parseIntegerLiteral(content.source) : parseIntegerString(content);
  if (value === null || value < min || value > max) throw new JsonError(`must be from ${min} to ${max}`);
  return value;
}

function parseIntegerString(content: unknown): bigint | null {
  return typeof content === 'string' && /^-?\d{1,20}$/.test(content) ? BigInt(content) : null;
}

/** Returns the value of a JSON number, or null if it is not an integer or its exponent is huge. */
function parseIntegerLiteral(source: string): bigint | null {
  const [, sign = '', integerPart = '', fraction = '', power = '0'] =
    /^(-?)(\d+)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/.exec(source) ?? [];
  const digits = BigInt(integerPart + fraction);
  const exponent = Number(power) - fraction.length;
  if (digits === 0n) return 0n;
  // With a larger exponent, any literal that the tests generate is either fractional or far out of range.
  if (Math.abs(exponent) > 10_000) return null;
  const scale = 10n ** BigInt(Math.abs(exponent));
  if (exponent < 0 && digits % scale !== 0n) return null;
  const value = exponent < 0 ? digits / scale : digits * scale;
  return sign === '-' ? -value : value;
}

function readDouble(content: unknown): number {
  if (content === 'NaN') return Number.NaN;
  if (content === 'Infinity') return Infinity;
  if (content === '-Infinity') return -Infinity;
  const source = content instanceof NumberLiteral ? content.source : content;
  if (typeof source !== 'string' || !/^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/.test(source))
    throw new JsonError('must be a number');
  const value = Number(source);
  if (!Number.isFinite(value)) throw new JsonError('must be within the range of a double');
  return value;
}
