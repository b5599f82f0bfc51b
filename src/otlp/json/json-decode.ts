/**
 * Transcodes OTLP JSON to protobuf, so that the rest of the node handles only protobuf, and the identity of a span is a
 * hash of canonical bytes (rule C4 in docs/protocol.md). The mapping is proto3 JSON with OTLP's deviations: hex IDs,
 * integer enums, and unknown fields ignored. Protobuf field names such as trace_id are also accepted. The decoder
 * writes as it reads, in a single pass, so it needs no more memory than its output.
 *
 * Invariants:
 *
 * - A document produces the same bytes regardless of the order of its keys. Fields are written in ascending order.
 * - Defaults are omitted, except inside an AnyValue, where the field identifies the type of the value.
 * - If a key occurs twice, the last occurrence wins, and the bytes and errors of the others are discarded.
 * - 64-bit integers never lose precision by passing through a Number.
 */
import { createBugError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Signal } from '../constants.ts';
import { logRecord, logsData, resourceLogs, scopeLogs, severityNames } from '../logs/log-schema.ts';
import { FieldSegments } from './field-segments.ts';
import { WireWriter } from '../wire-writer.ts';
import { findJsonField, type JsonField, type JsonMessage, getJsonMessage, maxFieldNameBytes } from './json-fields.ts';
import { DecimalInteger, parseDouble, findNumberEnd } from './json-number.ts';
import { ascii, hexValues, JsonError, JsonReader, invalidDigit } from './json-reader.ts';
import { anyValue, keyValue, type MessageSchema, resourceSpans, scopeSpans, span, tracesData } from '../schema.ts';
import { textTag } from '../span-tags.ts';
import { makeTag, wireTypes } from '../wire.ts';

export { JsonError } from './json-reader.ts';

export interface DecodedExport {
  /** The bytes of an ExportTraceServiceRequest or ExportLogsServiceRequest. */
  readonly request: Uint8Array;
  /**
   * Describes, with its path, the first recoverable problem that loses spans or values. Null if there is none. The
   * export walker (../walk.ts) rejects the affected spans later, but cannot explain why their IDs are missing.
   */
  readonly hint: string | null;
  /**
   * The first unknown key in the messages that enclose the spans, or null. It is the likely cause if no spans were
   * found.
   */
  readonly ignoredKey: string | null;
}

/**
 * Converts UTF-8 OTLP JSON to the encoded export request of `signal`. Log records are treated like spans.
 *
 * An invalid value discards as little as possible. An invalid attribute becomes an empty one, and an invalid span
 * becomes a span without IDs, which the walker rejects individually. Checking ID lengths and nesting depth is also left
 * to the walker. A log record loses only its invalid field: OTLP treats an invalid ID as absent, and a gateway also
 * forwards the result to a log backend.
 *
 * @throws JsonError if the input is not JSON, or if the messages that enclose the spans are invalid.
 */
export function decodeJsonExport(
  json: Uint8Array,
  { anyValueDepthMax }: { readonly anyValueDepthMax: number } = limits,
  signal: Signal = 'traces',
): DecodedExport {
  return new JsonExportDecoder(json, anyValueDepthMax).decode(signal === 'logs' ? logsData : tracesData);
}

/**
 * A problem with a value. It propagates to the enclosing messages, each of which extends its path. If the same key
 * occurs again, the diagnostic is discarded with the old value.
 */
interface Diagnostic {
  /** An error rejects the document. Any other diagnostic is only a hint. */
  readonly isError: boolean;
  readonly description: string;
  /** Field names and list positions, innermost first. */
  readonly path: (string | number)[];
}

/** The messages that enclose the spans. */
const envelopeSchemas: ReadonlySet<MessageSchema> = new Set([
  tracesData,
  resourceSpans,
  scopeSpans,
  logsData,
  resourceLogs,
  scopeLogs,
]);
/**
 * The messages that are emptied if they are invalid, each with the consequence to report to the client.
 */
const recoverableSchemas: ReadonlyMap<MessageSchema, string> = new Map([
  [anyValue, 'an empty value is stored'],
  [keyValue, 'an empty attribute is stored'],
  [span, 'the span is rejected'],
  [logRecord, 'the log record is rejected'],
]);
/** Enums are integers in OTLP JSON, but generic protobuf JSON encoders write their names. */
export const enumValuesByName: ReadonlyMap<string, number> = new Map(
  [
    ['UNSPECIFIED', 'INTERNAL', 'SERVER', 'CLIENT', 'PRODUCER', 'CONSUMER'].map((name) => `SPAN_KIND_${name}`),
    ['UNSET', 'OK', 'ERROR'].map((name) => `STATUS_CODE_${name}`),
    severityNames,
  ].flatMap((names) => names.map((name, value) => [name, value] as const)),
);
/** The tag of `AnyValue.double_value`. */
const doubleTag = makeTag(4, wireTypes.fixed64);
/** An unknown key is truncated to this size in the message to the client. */
const maxIgnoredKeyBytes = 40;

const twoPow31 = 2 ** 31;
const twoPow32 = 2 ** 32;

class JsonExportDecoder {
  readonly #reader: JsonReader;
  readonly #writer = new WireWriter();
  readonly #segments = new FieldSegments(this.#writer);
  readonly #integer = new DecimalInteger();
  readonly #anyValueDepthMax: number;
  /** The diagnostic for the value that was just read. */
  #diagnostic: Diagnostic | null = null;
  #ignoredKey: string | null = null;
  #isLogs = false;

  constructor(json: Uint8Array, anyValueDepthMax: number) {
    this.#reader = new JsonReader(json);
    this.#anyValueDepthMax = anyValueDepthMax;
  }

  decode(schema: MessageSchema): DecodedExport {
    this.#isLogs = schema === logsData;
    this.#decodeMessage(getJsonMessage(schema), 0);
    this.#reader.finish();
    const diagnostic = this.#diagnostic;
    if (diagnostic?.isError) throw new JsonError(formatDiagnostic(diagnostic), formatPath(diagnostic));
    return {
      request: this.#writer.finish(),
      hint: diagnostic && formatDiagnostic(diagnostic),
      ignoredKey: this.#ignoredKey,
    };
  }

  /** `depth` is the number of enclosing AnyValues. */
  #decodeMessage(message: JsonMessage, depth: number): void {
    const reader = this.#reader;
    if (reader.peek() !== ascii.openBrace) return this.#rejectValue('must be an object');
    // The walker rejects the span at this depth, so deeper values need not be converted.
    if (message.schema === anyValue && depth > this.#anyValueDepthMax) {
      // A log backend receives the record nevertheless, so the loss must be reported.
      if (this.#isLogs) this.#reportHint('is nested too deeply, so it is ignored');
      return reader.skipValue();
    }
    const segments = this.#segments;
    const mark = segments.count;
    let presenceMask = 0;
    let isOrdered = true;
    let lastFieldNumber = 0;
    let previousField: JsonField | null = null;
    let ignoredKey: string | null = null;
    let hasNullDouble = false;
    /** Keyed by field number. */
    let diagnostics: Map<number, Diagnostic> | null = null;
    for (
      let hasMore = reader.enterContainer(ascii.closeBrace);
      hasMore;
      hasMore = reader.consumeSeparator(ascii.closeBrace)
    ) {
      const field = this.#readKey(message, previousField);
      if (field === null) {
        if (envelopeSchemas.has(message.schema)) ignoredKey ??= this.#formatIgnoredKey();
        reader.expectColon();
        reader.skipValue();
        continue;
      }
      reader.expectColon();
      previousField = field;
      if ((presenceMask & field.bit) !== 0) {
        segments.remove(mark, field.number);
        presenceMask &= ~field.bit;
        diagnostics?.delete(field.number);
      }
      if (reader.consumeNull()) {
        hasNullDouble ||= field.schema.type === 'double';
        continue;
      }
      presenceMask |= field.bit;
      isOrdered &&= field.number > lastFieldNumber;
      lastFieldNumber = field.number;
      segments.start(field.number);
      if (message.schema === logRecord) this.#decodeRecordField(message, field);
      else if (field.schema.repeated) this.#decodeList(field, depth);
      else if (field.message) this.#decodeNested(field.tag, field.message, depth);
      else this.#decodeScalar(message, field);
      if (this.#diagnostic !== null) {
        this.#diagnostic.path.push(field.schema.name);
        diagnostics ??= new Map();
        diagnostics.set(field.number, this.#diagnostic);
        this.#diagnostic = null;
      }
    }
    if (!isOrdered) segments.sort(mark);
    if (diagnostics !== null) for (const diagnostic of diagnostics.values()) this.#report(diagnostic);
    if (hasNullDouble && segments.count === mark) this.#reportNullDouble();
    this.#ignoredKey ??= ignoredKey;
    if (message.schema.oneof && segments.count > mark + 1) this.#reportOneofConflict(message, presenceMask);
    segments.count = mark;
  }

  #decodeRecordField(message: JsonMessage, field: JsonField): void {
    const [reader, writer] = [this.#reader, this.#writer];
    const start = writer.length;
    if (field.schema.repeated) this.#decodeList(field, 0);
    else if (!field.message) this.#decodeScalar(message, field);
    else if (reader.peek() === ascii.quote) {
      // Handwritten senders omit the AnyValue around the text of the body.
      reader.readString();
      const contentStart = writer.open(field.tag);
      writer.putBytes(textTag, reader.text, reader.textStart, reader.textEnd);
      writer.close(contentStart);
    } else this.#decodeNested(field.tag, field.message, 0);
    if (!this.#diagnostic?.isError) return;
    const { description, path } = this.#diagnostic;
    this.#diagnostic = { isError: false, description: `${description}, so it is ignored`, path };
    writer.length = start;
  }

  /**
   * Reads a key and returns its field. Returns null for an unknown key, which is then available as the reader's `text`.
   */
  #readKey(message: JsonMessage, previousField: JsonField | null): JsonField | null {
    const reader = this.#reader;
    const predictedField = previousField === null ? message.predictedFirst : previousField.predictedNext;
    reader.peek();
    if (predictedField !== null && reader.consume(predictedField.quotedName)) return predictedField;
    reader.readKey(maxFieldNameBytes);
    const field = findJsonField(message, reader.text, reader.textStart, reader.textEnd);
    if (field === null) return null;
    if (previousField === null) message.predictedFirst = field;
    else previousField.predictedNext = field;
    return field;
  }

  #formatIgnoredKey(): string {
    const { text, textStart, textEnd } = this.#reader;
    return text.toString('utf8', textStart, Math.min(textEnd, textStart + maxIgnoredKeyBytes));
  }

  #decodeList(field: JsonField, depth: number): void {
    const reader = this.#reader;
    if (reader.peek() !== ascii.openBracket) return this.#rejectValue('must be an array');
    let worstDiagnostic: Diagnostic | null = null;
    let index = 0;
    for (
      let hasMore = reader.enterContainer(ascii.closeBracket);
      hasMore;
      hasMore = reader.consumeSeparator(ascii.closeBracket), index += 1
    ) {
      // An invalid element makes the whole list invalid, so the remaining elements are skipped.
      if (worstDiagnostic?.isError) {
        reader.skipValue();
        continue;
      }
      if (field.message) this.#decodeNested(field.tag, field.message, depth);
      else this.#decodeString(field, true);
      if (this.#diagnostic === null) continue;
      this.#diagnostic.path.push(index);
      worstDiagnostic = pickMoreSevere(worstDiagnostic, this.#diagnostic);
      this.#diagnostic = null;
    }
    this.#diagnostic = worstDiagnostic;
  }

  #decodeNested(tag: number, message: JsonMessage, depth: number): void {
    const contentStart = this.#writer.open(tag);
    this.#decodeMessage(message, message.schema === anyValue ? depth + 1 : depth);
    const consequence = this.#diagnostic?.isError && recoverableSchemas.get(message.schema);
    if (this.#diagnostic && consequence) {
      this.#diagnostic = {
        ...this.#diagnostic,
        isError: false,
        description: `${this.#diagnostic.description}, so ${consequence}`,
      };
      this.#writer.length = contentStart;
    }
    this.#writer.close(contentStart);
  }

  #decodeScalar(message: JsonMessage, field: JsonField): void {
    const keepDefault = message.schema.oneof;
    switch (field.schema.type) {
      case 'string':
        return this.#decodeString(field, keepDefault);
      case 'id':
        return this.#decodeId(message, field);
      case 'bytes':
        return this.#decodeBase64(field, keepDefault);
      case 'bool':
        return this.#decodeBoolean(field, keepDefault);
      case 'uint32':
        if (this.#readUint32()) this.#writeVarint(field, keepDefault);
        return;
      case 'fixed32':
        if (this.#readUint32() && this.#integer.low !== 0) this.#writer.putFixed32(field.tag, this.#integer.low);
        return;
      case 'enum':
        if (this.#readEnum()) this.#writeVarint(field, keepDefault);
        return;
      case 'int64':
        return this.#decodeInt64(field, keepDefault);
      case 'fixed64':
        return this.#decodeFixed64(field);
      case 'double':
        return this.#decodeDouble(field, keepDefault);
      case 'message':
        throw createBugError(`JSON field ${field.schema.name} is a message, not a scalar`);
    }
  }

  /**
   * Coerces other types to strings, because the JavaScript SDK sends any value that the application supplied as a name
   * or message, such as a number or an Error.
   */
  #decodeString({ tag }: JsonField, keepDefault: boolean): void {
    const reader = this.#reader;
    const byte = reader.peek();
    if (byte === ascii.t || byte === ascii.f) {
      const text = Buffer.from(String(reader.readBoolean()));
      return this.#writer.putBytes(tag, text, 0, text.length);
    }
    if (isNumberStart(byte)) reader.readNumber();
    else if (byte === ascii.quote) reader.readString();
    else {
      reader.skipValue();
      this.#reportHint('must be a string, so it is ignored');
      if (keepDefault) this.#writer.putBytes(tag, reader.text, 0, 0);
      return;
    }
    if (reader.textEnd === reader.textStart && !keepDefault) return;
    this.#writer.putBytes(tag, reader.text, reader.textStart, reader.textEnd);
  }

  #decodeBoolean({ tag }: JsonField, keepDefault: boolean): void {
    const byte = this.#reader.peek();
    if (byte !== ascii.t && byte !== ascii.f) return this.#rejectValue('must be true or false');
    const value = this.#reader.readBoolean();
    if (value || keepDefault) this.#writer.putVarint64(tag, 0, value ? 1 : 0);
  }

  #decodeId(message: JsonMessage, field: JsonField): void {
    const reader = this.#reader;
    if (reader.peek() !== ascii.quote) return this.#rejectValue('must be a hex string');
    reader.readString();
    const { text, textStart, textEnd } = reader;
    if (!isHex(text, textStart, textEnd)) return this.#reportInvalidHex(message, field);
    if (textEnd === textStart) return;
    const contentStart = this.#writer.open(field.tag);
    for (let offset = textStart; offset < textEnd; offset += 2)
      this.#writer.putByte((lookUpDigit(hexValues, text, offset) << 4) | lookUpDigit(hexValues, text, offset + 1));
    this.#writer.close(contentStart);
  }

  #reportInvalidHex(message: JsonMessage, { schema: { name } }: JsonField): void {
    // The walker rejects a span that lacks its own IDs. A parent or link ID, however, must not vanish silently from an
    // accepted span.
    if (message.schema !== span || name === 'parentSpanId') return this.#reportError('must be a hex string');
    this.#reportHint(`must be ${name === 'traceId' ? 32 : 16} hex digits; OTLP JSON encodes IDs as hex, not base64`);
  }

  #decodeBase64({ tag }: JsonField, keepDefault: boolean): void {
    const reader = this.#reader;
    const description = 'must be a base64 string';
    if (reader.peek() !== ascii.quote) return this.#rejectValue(description);
    reader.readString();
    const { text, textStart } = reader;
    let end = reader.textEnd;
    for (let padding = 0; padding < 2 && end > textStart && text[end - 1] === ascii.equals; padding += 1) end -= 1;
    if (!isBase64(text, textStart, end)) return this.#reportError(description);
    if (end === textStart && !keepDefault) return;
    const contentStart = this.#writer.open(tag);
    let bits = 0;
    for (let offset = textStart; offset < end; offset += 1) {
      bits = (bits << 6) | lookUpDigit(base64Values, text, offset);
      // The first of four characters completes no byte; each of the others completes one.
      const groupIndex = (offset - textStart) & 3;
      if (groupIndex > 0) this.#writer.putByte((bits >>> (6 - 2 * groupIndex)) & 0xff);
    }
    this.#writer.close(contentStart);
  }

  #writeVarint({ tag }: JsonField, keepDefault: boolean): void {
    const { high, low } = this.#integer;
    if (high !== 0 || low !== 0 || keepDefault) this.#writer.putVarint64(tag, high, low);
  }

  #decodeFixed64({ tag }: JsonField): void {
    const integer = this.#integer;
    const isInRange = this.#readInteger() && integer.high < twoPow32 && !(integer.isNegative && !integer.isZero);
    if (!isInRange)
      return this.#reportError('must be an integer from 0 to 18446744073709551615, as a string or a number');
    if (!integer.isZero) this.#writer.putFixed64(tag, integer.high, integer.low);
  }

  /** Reads an unsigned 32-bit integer into `#integer`. Returns false if the value is not one. */
  #readUint32(): boolean {
    const integer = this.#integer;
    if (this.#readInteger() && integer.high === 0 && !(integer.isNegative && !integer.isZero)) return true;
    this.#reportHint('must be an integer from 0 to 4294967295, so it is ignored');
    return false;
  }

  /**
   * Reads a signed 32-bit integer or an enum name into `#integer`, as 64-bit two's complement. Returns false if the
   * value is neither.
   */
  #readEnum(): boolean {
    const reader = this.#reader;
    const integer = this.#integer;
    if (reader.peek() === ascii.quote) {
      reader.readString();
      const value = enumValuesByName.get(reader.text.toString('latin1', reader.textStart, reader.textEnd));
      if (value !== undefined) {
        integer.high = 0;
        integer.low = value;
        return true;
      }
    } else if (this.#readInteger() && integer.high === 0 && integer.low < twoPow31 + (integer.isNegative ? 1 : 0)) {
      integer.toTwosComplement();
      return true;
    }
    this.#reportHint('must be an integer from -2147483648 to 2147483647, so it is ignored');
    return false;
  }

  /**
   * The JavaScript exporter writes every whole number as an integer. A value that overflows int64 was originally a
   * double, so it is stored as a double.
   */
  #decodeInt64({ tag }: JsonField, keepDefault: boolean): void {
    const byte = this.#reader.peek();
    const integer = this.#integer;
    if (this.#readInteger()) {
      const { isNegative, high, low } = integer;
      if (high < twoPow31 || (isNegative && high === twoPow31 && low === 0)) {
        integer.toTwosComplement();
        if (high !== 0 || low !== 0 || keepDefault) this.#writer.putVarint64(tag, integer.high, integer.low);
        return;
      }
    }
    const value = byte === ascii.quote || isNumberStart(byte) ? this.#parseTokenAsDouble() : null;
    if (value === null) this.#reportError('must be a number');
    else this.#writer.putDouble(doubleTag, value);
  }

  /**
   * Consumes the value at the cursor, of any type, and parses it into `#integer`. Returns false if it is not an
   * integer.
   */
  #readInteger(): boolean {
    const reader = this.#reader;
    const byte = reader.peek();
    if (byte === ascii.quote) {
      reader.readString();
      return this.#integer.readDigits(reader.text, reader.textStart, reader.textEnd);
    }
    if (isNumberStart(byte)) {
      reader.readNumber();
      return this.#integer.readNumber(reader.text, reader.textStart, reader.textEnd);
    }
    reader.skipValue();
    return false;
  }

  #decodeDouble({ tag }: JsonField, keepDefault: boolean): void {
    const value = this.#readDouble();
    if (value === null) return this.#reportError('must be a number, "NaN", "Infinity" or "-Infinity"');
    if (!Object.is(value, 0) || keepDefault) this.#writer.putDouble(tag, value);
  }

  /** Consumes the value at the cursor, of any type. Returns null if it is not a number. */
  #readDouble(): number | null {
    const reader = this.#reader;
    const byte = reader.peek();
    if (byte === ascii.quote) reader.readString();
    else if (isNumberStart(byte)) reader.readNumber();
    else {
      reader.skipValue();
      return null;
    }
    return this.#parseTokenAsDouble();
  }

  /**
   * Parses the reader's last token. Returns null if it is not a number or overflows a double, rather than rounding to
   * infinity.
   */
  #parseTokenAsDouble(): number | null {
    const { text, textStart, textEnd } = this.#reader;
    if (findNumberEnd(text, textStart, textEnd) !== textEnd) return parseSpecialDouble(text, textStart, textEnd);
    const value = parseDouble(text, textStart, textEnd);
    return Number.isFinite(value) ? value : null;
  }

  /** Skips the value at the cursor, which has the wrong type, and reports an error. */
  #rejectValue(description: string): void {
    this.#reader.skipValue();
    this.#reportError(description);
  }

  #reportError(description: string): void {
    this.#report({ isError: true, description, path: [] });
  }

  #reportOneofConflict({ fields }: JsonMessage, presenceMask: number): void {
    const names = new Set(fields.filter(({ bit }) => (presenceMask & bit) !== 0).map(({ schema }) => schema.name));
    const [first, second] = names;
    this.#reportError(`must contain exactly one value, not both ${first} and ${second}`);
  }

  #reportHint(description: string): void {
    this.#report({ isError: false, description, path: [] });
  }

  /** Some exporters, for example Rust's, write null for NaN and the infinities, so the original value is lost. */
  #reportNullDouble(): void {
    const description =
      'null is not a number, so an empty value is stored: use "NaN", "Infinity" or "-Infinity" for non-finite values';
    this.#report({ isError: false, description, path: ['doubleValue'] });
  }

  #report(diagnostic: Diagnostic): void {
    this.#diagnostic = pickMoreSevere(this.#diagnostic, diagnostic);
  }
}

/** Chooses which of two diagnostics to report: an error over a hint, and otherwise the first. */
function pickMoreSevere(first: Diagnostic | null, second: Diagnostic): Diagnostic {
  return first === null || (second.isError && !first.isError) ? second : first;
}

function formatDiagnostic(diagnostic: Diagnostic): string {
  return `${formatPath(diagnostic) ?? 'the request body'}: ${diagnostic.description}`;
}

function formatPath({ path }: Diagnostic): string | null {
  const names = path.toReversed().map((part) => (typeof part === 'number' ? `[${part}]` : `.${part}`));
  return names.join('').slice(1) || null;
}

function isNumberStart(byte: number): boolean {
  return (byte >= ascii.zero && byte <= ascii.nine) || byte === ascii.minus;
}

function parseSpecialDouble(text: Buffer, start: number, end: number): number | null {
  if (end - start > '-Infinity'.length) return null;
  const name = text.toString('latin1', start, end);
  return name === 'NaN' || name === 'Infinity' || name === '-Infinity' ? Number(name) : null;
}

/** Maps each standard or URL-safe base64 character to its value, and every other byte to `invalidDigit`. */
const base64Values = new Uint8Array(256).fill(invalidDigit);
for (const [value, letters] of [
  ...'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789',
  '+-',
  '/_',
].entries())
  for (const letter of letters) base64Values[letter.charCodeAt(0)] = value;

function lookUpDigit(values: Uint8Array, text: Buffer, offset: number): number {
  return values[text[offset] as number] as number;
}

function isHex(text: Buffer, start: number, end: number): boolean {
  return (end - start) % 2 === 0 && hasOnlyDigits(hexValues, text, start, end);
}

/** Validates base64 without padding. Three bytes take four characters, so a single trailing character is invalid. */
function isBase64(text: Buffer, start: number, end: number): boolean {
  return (end - start) % 4 !== 1 && hasOnlyDigits(base64Values, text, start, end);
}

function hasOnlyDigits(values: Uint8Array, text: Buffer, start: number, end: number): boolean {
  for (let offset = start; offset < end; offset += 1)
    if (lookUpDigit(values, text, offset) === invalidDigit) return false;
  return true;
}
