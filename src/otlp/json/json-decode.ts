/**
 * Converts OTLP JSON to protobuf, so that the rest of the node handles only protobuf (rule C4: the identity of a span
 * is a hash of canonical bytes). The mapping is proto3 JSON with the deviations of OTLP: ids in hex, enums as integers,
 * unknown fields ignored. The names of protobuf, such as trace_id, are read, too. The decoder reads the text once, and writes while it reads. So
 * decoding takes no more memory than the protobuf bytes that come out of it.
 *
 * Always holds: the same document gives the same bytes, whatever the order of its keys. Fields are in ascending order,
 * and defaults are left out. Only inside an AnyValue is a default kept, because it says which kind the value is. If a
 * key occurs twice, only the last occurrence counts: the bytes and the errors of the others are dropped. No 64-bit
 * integer passes through a Number that cannot hold it.
 */
import { bug } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { FieldSegments } from './field-segments.ts';
import { WireWriter } from '../wire-writer.ts';
import { fieldNamed, type JsonField, type JsonMessage, jsonMessageOf, nameBytesMax } from './json-fields.ts';
import { DecimalInteger, doubleOf, numberEnd } from './json-number.ts';
import { ascii, hexValues, JsonError, JsonReader, noValue } from './json-reader.ts';
import { anyValue, keyValue, type MessageSchema, resourceSpans, scopeSpans, span, tracesData } from '../schema.ts';

import { makeTag, wireTypes } from '../wire.ts';

export { JsonError } from './json-reader.ts';

export interface DecodedExport {
  /** The bytes of an ExportTraceServiceRequest. */
  readonly request: Uint8Array;
  /**
   * One sentence, with the path, about the first mistake in the text that loses spans or values but is not an error;
   * null if there is none. The walk rejects such spans, too, but it cannot say why their ids are missing.
   */
  readonly hint: string | null;
  /** The first unknown name around the spans, or null. If no span was found, this name is probably the mistake. */
  readonly ignored: string | null;
}

/**
 * Converts OTLP JSON text (UTF-8) to the bytes of an ExportTraceServiceRequest.
 *
 * One odd value costs as little as possible. An attribute that cannot be read becomes an empty one, and a span becomes a span
 * without ids, which the walk rejects alone. The walk also sees ids of a wrong length, and values that are nested too deep.
 *
 * @throws JsonError if the text is not JSON, or if what is around the spans has another form.
 */
export function exportFromJson(
  text: Uint8Array,
  { anyValueDepthMax }: { readonly anyValueDepthMax: number } = limits,
): DecodedExport {
  return new JsonExport(text, anyValueDepthMax).decode();
}

/**
 * A problem with a value. The decoder passes it on from each message to the one around it, and adds to its path. If the
 * same key occurs again, the finding is dropped with the old value.
 */
interface Finding {
  /** The document must be refused; otherwise it is a hint. */
  readonly isFault: boolean;
  readonly what: string;
  /** Field names and list positions, innermost first. */
  readonly path: (string | number)[];
}

/** The messages around the spans. */
const aroundSpans: ReadonlySet<MessageSchema> = new Set([tracesData, resourceSpans, scopeSpans]);
/** Messages that become empty if they cannot be read, and what the client is told. */
const forgiven: ReadonlyMap<MessageSchema, string> = new Map([
  [anyValue, 'an empty value is stored'],
  [keyValue, 'an empty attribute is stored'],
  [span, 'the span is rejected'],
]);
/** Enums are integers in OTLP JSON. Programs that use the protobuf schema write names. */
export const enumNames: ReadonlyMap<string, number> = new Map(
  [
    ['UNSPECIFIED', 'INTERNAL', 'SERVER', 'CLIENT', 'PRODUCER', 'CONSUMER'].map((name) => `SPAN_KIND_${name}`),
    ['UNSET', 'OK', 'ERROR'].map((name) => `STATUS_CODE_${name}`),
  ].flatMap((names) => names.map((name, value) => [name, value] as const)),
);
const doubleTag = makeTag(4, wireTypes.fixed64);
/** The client is told at most this many bytes of an unknown name. */
const ignoredBytesMax = 40;

const twoTo31 = 2 ** 31;
const twoTo32 = 2 ** 32;

class JsonExport {
  readonly #reader: JsonReader;
  readonly #writer = new WireWriter();
  readonly #segments = new FieldSegments(this.#writer);
  readonly #integer = new DecimalInteger();
  readonly #anyValueDepthMax: number;
  /** The finding in the value that was just read. */
  #finding: Finding | null = null;
  #ignored: string | null = null;

  constructor(text: Uint8Array, anyValueDepthMax: number) {
    this.#reader = new JsonReader(text);
    this.#anyValueDepthMax = anyValueDepthMax;
  }

  decode(): DecodedExport {
    this.#message(jsonMessageOf(tracesData), 0);
    this.#reader.finish();
    const finding = this.#finding;
    if (finding?.isFault) throw new JsonError(sentenceOf(finding), pathOf(finding));
    return { request: this.#writer.finish(), hint: finding && sentenceOf(finding), ignored: this.#ignored };
  }

  /** Converts one message. `depth` is the number of AnyValues around it. */
  #message(message: JsonMessage, depth: number): void {
    const reader = this.#reader;
    if (reader.peek() !== ascii.openBrace) return this.#refuse('must be an object');
    // The walk rejects the span because of this depth, so deeper values are not converted.
    if (message.schema === anyValue && depth > this.#anyValueDepthMax) return reader.skipValue();
    const segments = this.#segments;
    const mark = segments.count;
    let present = 0;
    let isOrdered = true;
    let lastNumber = 0;
    let before: JsonField | null = null;
    let ignored: string | null = null;
    let nullDouble = false;
    /** Findings by the number of their field. */
    let findings: Map<number, Finding> | null = null;
    for (let more = reader.open(ascii.closeBrace); more; more = reader.next(ascii.closeBrace)) {
      const field = this.#key(message, before);
      if (field === null) {
        if (aroundSpans.has(message.schema)) ignored ??= this.#ignoredName();
        reader.takeColon();
        reader.skipValue();
        continue;
      }
      reader.takeColon();
      before = field;
      if ((present & field.bit) !== 0) {
        segments.remove(mark, field.number);
        present &= ~field.bit;
        findings?.delete(field.number);
      }
      if (reader.takeNull()) {
        nullDouble ||= field.schema.type === 'double';
        continue;
      }
      present |= field.bit;
      isOrdered &&= field.number > lastNumber;
      lastNumber = field.number;
      segments.begin(field.number);
      if (field.schema.repeated) this.#list(field, depth);
      else if (field.message) this.#nested(field.tag, field.message, depth);
      else this.#scalar(message, field);
      if (this.#finding !== null) {
        this.#finding.path.push(field.schema.name);
        findings ??= new Map();
        findings.set(field.number, this.#finding);
        this.#finding = null;
      }
    }
    if (!isOrdered) segments.sort(mark);
    if (findings !== null) for (const finding of findings.values()) this.#find(finding);
    if (nullDouble && segments.count === mark) this.#hintAtNull();
    this.#ignored ??= ignored;
    if (message.schema.oneof && segments.count > mark + 1) this.#faultOfTwo(message, present);
    segments.count = mark;
  }

  /** Reads a key and returns its field. Returns null for an unknown key, which the reader then holds as `text`. */
  #key(message: JsonMessage, before: JsonField | null): JsonField | null {
    const reader = this.#reader;
    const guess = before === null ? message.first : before.follower;
    reader.peek();
    if (guess !== null && reader.take(guess.quotedName)) return guess;
    reader.readKey(nameBytesMax);
    const field = fieldNamed(message, reader.text, reader.textStart, reader.textEnd);
    if (field === null) return null;
    if (before === null) message.first = field;
    else before.follower = field;
    return field;
  }

  #ignoredName(): string {
    const { text, textStart, textEnd } = this.#reader;
    return text.toString('utf8', textStart, Math.min(textEnd, textStart + ignoredBytesMax));
  }

  #list(field: JsonField, depth: number): void {
    const reader = this.#reader;
    if (reader.peek() !== ascii.openBracket) return this.#refuse('must be an array');
    let first: Finding | null = null;
    let index = 0;
    for (let more = reader.open(ascii.closeBracket); more; more = reader.next(ascii.closeBracket), index += 1) {
      // No later key can replace a faulty element of this list, so the other elements are skipped.
      if (first?.isFault) {
        reader.skipValue();
        continue;
      }
      if (field.message) this.#nested(field.tag, field.message, depth);
      else this.#text(field, true);
      if (this.#finding === null) continue;
      this.#finding.path.push(index);
      first = graver(first, this.#finding);
      this.#finding = null;
    }
    this.#finding = first;
  }

  #nested(tag: number, message: JsonMessage, depth: number): void {
    const contentStart = this.#writer.open(tag);
    this.#message(message, message.schema === anyValue ? depth + 1 : depth);
    const outcome = this.#finding?.isFault && forgiven.get(message.schema);
    if (this.#finding && outcome) {
      this.#finding = { ...this.#finding, isFault: false, what: `${this.#finding.what}, so ${outcome}` };
      this.#writer.length = contentStart;
    }
    this.#writer.close(contentStart);
  }

  #scalar(message: JsonMessage, field: JsonField): void {
    const keepDefault = message.schema.oneof;
    switch (field.schema.type) {
      case 'string':
        return this.#text(field, keepDefault);
      case 'id':
        return this.#id(message, field);
      case 'bytes':
        return this.#base64(field, keepDefault);
      case 'bool':
        return this.#boolean(field, keepDefault);
      case 'uint32':
        if (this.#unsigned32()) this.#varint(field, keepDefault);
        return;
      case 'fixed32':
        if (this.#unsigned32() && this.#integer.low !== 0) this.#writer.putFixed32(field.tag, this.#integer.low);
        return;
      case 'enum':
        if (this.#enum()) this.#varint(field, keepDefault);
        return;
      case 'int64':
        return this.#int64(field, keepDefault);
      case 'fixed64':
        return this.#fixed64(field);
      case 'double':
        return this.#double(field, keepDefault);
      case 'message':
        throw bug(`The JSON field ${field.schema.name} is a message, not a single value`);
    }
  }

  /** JavaScript writes what the application gave as a name or a message, for example a number or an Error. */
  #text({ tag }: JsonField, keepDefault: boolean): void {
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
      this.#hint('must be a string, so it is left out');
      if (keepDefault) this.#writer.putBytes(tag, reader.text, 0, 0);
      return;
    }
    if (reader.textEnd === reader.textStart && !keepDefault) return;
    this.#writer.putBytes(tag, reader.text, reader.textStart, reader.textEnd);
  }

  #boolean({ tag }: JsonField, keepDefault: boolean): void {
    const byte = this.#reader.peek();
    if (byte !== ascii.t && byte !== ascii.f) return this.#refuse('must be true or false');
    const value = this.#reader.readBoolean();
    if (value || keepDefault) this.#writer.putVarint64(tag, 0, value ? 1 : 0);
  }

  #id(message: JsonMessage, field: JsonField): void {
    const reader = this.#reader;
    if (reader.peek() !== ascii.quote) return this.#refuse('must be a string of hex digits');
    reader.readString();
    const { text, textStart, textEnd } = reader;
    if (!isHex(text, textStart, textEnd)) return this.#notHex(message, field);
    if (textEnd === textStart) return;
    const contentStart = this.#writer.open(field.tag);
    for (let at = textStart; at < textEnd; at += 2)
      this.#writer.putByte((valueAt(hexValues, text, at) << 4) | valueAt(hexValues, text, at + 1));
    this.#writer.close(contentStart);
  }

  #notHex(message: JsonMessage, { schema: { name } }: JsonField): void {
    // The walk rejects a span without its own id. But a reference must not vanish silently from a span that is kept.
    if (message.schema !== span || name === 'parentSpanId') return this.#fault('must be a string of hex digits');
    this.#hint(`must be ${name === 'traceId' ? 32 : 16} hex digits; ids are not base64 in OTLP JSON`);
  }

  #base64({ tag }: JsonField, keepDefault: boolean): void {
    const reader = this.#reader;
    const what = 'must be a string in base64';
    if (reader.peek() !== ascii.quote) return this.#refuse(what);
    reader.readString();
    const { text, textStart } = reader;
    let end = reader.textEnd;
    for (let padding = 0; padding < 2 && end > textStart && text[end - 1] === ascii.equals; padding += 1) end -= 1;
    if (!isBase64(text, textStart, end)) return this.#fault(what);
    if (end === textStart && !keepDefault) return;
    const contentStart = this.#writer.open(tag);
    let bits = 0;
    for (let at = textStart; at < end; at += 1) {
      bits = (bits << 6) | valueAt(base64Values, text, at);
      // The first of four characters completes no byte; each of the others completes one.
      const place = (at - textStart) & 3;
      if (place > 0) this.#writer.putByte((bits >>> (6 - 2 * place)) & 0xff);
    }
    this.#writer.close(contentStart);
  }

  #varint({ tag }: JsonField, keepDefault: boolean): void {
    const { high, low } = this.#integer;
    if (high !== 0 || low !== 0 || keepDefault) this.#writer.putVarint64(tag, high, low);
  }

  #fixed64({ tag }: JsonField): void {
    const integer = this.#integer;
    const isInRange = this.#readInteger() && integer.high < twoTo32 && !(integer.isNegative && !integer.isZero);
    if (!isInRange) return this.#fault('must be an integer from 0 to 18446744073709551615, as a string or a number');
    if (!integer.isZero) this.#writer.putFixed64(tag, integer.high, integer.low);
  }

  /** Reads an unsigned integer of 32 bits into `#integer`. Returns false if it is none. */
  #unsigned32(): boolean {
    const integer = this.#integer;
    if (this.#readInteger() && integer.high === 0 && !(integer.isNegative && !integer.isZero)) return true;
    this.#hint('must be an integer from 0 to 4294967295, so it is left out');
    return false;
  }

  /** Reads a signed integer of 32 bits, or a name, into `#integer`, as two's complement of 64. Returns false if it is none. */
  #enum(): boolean {
    const reader = this.#reader;
    const integer = this.#integer;
    if (reader.peek() === ascii.quote) {
      reader.readString();
      const value = enumNames.get(reader.text.toString('latin1', reader.textStart, reader.textEnd));
      if (value !== undefined) {
        integer.high = 0;
        integer.low = value;
        return true;
      }
    } else if (this.#readInteger() && integer.high === 0 && integer.low < twoTo31 + (integer.isNegative ? 1 : 0)) {
      integer.toTwosComplement();
      return true;
    }
    this.#hint('must be an integer from -2147483648 to 2147483647, so it is left out');
    return false;
  }

  /** JavaScript's exporter writes every whole number as an integer. One that does not fit was a double, and is stored as one. */
  #int64({ tag }: JsonField, keepDefault: boolean): void {
    const byte = this.#reader.peek();
    const integer = this.#integer;
    if (this.#readInteger()) {
      const { isNegative, high, low } = integer;
      if (high < twoTo31 || (isNegative && high === twoTo31 && low === 0)) {
        integer.toTwosComplement();
        if (high !== 0 || low !== 0 || keepDefault) this.#writer.putVarint64(tag, integer.high, integer.low);
        return;
      }
    }
    const value = byte === ascii.quote || isNumberStart(byte) ? this.#doubleInText() : null;
    if (value === null) this.#fault('must be a number');
    else this.#writer.putDouble(doubleTag, value);
  }

  /** Reads the value at the cursor, whatever its kind, into `#integer`. Returns false if it is not an integer. */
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

  #double({ tag }: JsonField, keepDefault: boolean): void {
    const value = this.#readDouble();
    if (value === null) return this.#fault('must be a number, "NaN", "Infinity" or "-Infinity"');
    if (!Object.is(value, 0) || keepDefault) this.#writer.putDouble(tag, value);
  }

  /** Reads the value at the cursor, whatever its kind. Returns null if it is not a number. */
  #readDouble(): number | null {
    const reader = this.#reader;
    const byte = reader.peek();
    if (byte === ascii.quote) reader.readString();
    else if (isNumberStart(byte)) reader.readNumber();
    else {
      reader.skipValue();
      return null;
    }
    return this.#doubleInText();
  }

  /** The number in the text of the reader; null if it is none, or too large for a double: it is not rounded to infinity. */
  #doubleInText(): number | null {
    const { text, textStart, textEnd } = this.#reader;
    if (numberEnd(text, textStart, textEnd) !== textEnd) return specialDouble(text, textStart, textEnd);
    const value = doubleOf(text, textStart, textEnd);
    return Number.isFinite(value) ? value : null;
  }

  /** Skips the value at the cursor, because it has the wrong kind, and reports the fault. */
  #refuse(what: string): void {
    this.#reader.skipValue();
    this.#fault(what);
  }

  #fault(what: string): void {
    this.#find({ isFault: true, what, path: [] });
  }

  #faultOfTwo({ fields }: JsonMessage, present: number): void {
    const names = new Set(fields.filter(({ bit }) => (present & bit) !== 0).map(({ schema }) => schema.name));
    const [first, second] = names;
    this.#fault(`must hold one value, not both ${first} and ${second}`);
  }

  #hint(what: string): void {
    this.#find({ isFault: false, what, path: [] });
  }

  /** Some exporters, for example Rust's, write null for NaN and the infinities, so the original value is lost. */
  #hintAtNull(): void {
    const what = 'null is not a number, so an empty value is stored: OTLP JSON has "NaN", "Infinity" and "-Infinity"';
    this.#find({ isFault: false, what, path: ['doubleValue'] });
  }

  #find(finding: Finding): void {
    this.#finding = graver(this.#finding, finding);
  }
}

/** Of two findings in one value, chooses the one to report: a fault before a hint, otherwise the first. */
function graver(first: Finding | null, second: Finding): Finding {
  return first === null || (second.isFault && !first.isFault) ? second : first;
}

function sentenceOf(finding: Finding): string {
  return `${pathOf(finding) ?? 'the request body'}: ${finding.what}`;
}

function pathOf({ path }: Finding): string | null {
  const names = path.toReversed().map((part) => (typeof part === 'number' ? `[${part}]` : `.${part}`));
  return names.join('').slice(1) || null;
}

function isNumberStart(byte: number): boolean {
  return (byte >= ascii.zero && byte <= ascii.nine) || byte === ascii.minus;
}

function specialDouble(text: Buffer, start: number, end: number): number | null {
  if (end - start > '-Infinity'.length) return null;
  switch (text.toString('latin1', start, end)) {
    case 'NaN':
      return Number.NaN;
    case 'Infinity':
      return Number.POSITIVE_INFINITY;
    case '-Infinity':
      return Number.NEGATIVE_INFINITY;
    default:
      return null;
  }
}

/** The value of each base64 character, standard or URL-safe; `noValue` for every other byte. */
const base64Values = new Uint8Array(256).fill(noValue);
for (const [value, letters] of [
  ...'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789',
  '+-',
  '/_',
].entries())
  for (const letter of letters) base64Values[letter.charCodeAt(0)] = value;

function valueAt(values: Uint8Array, text: Buffer, at: number): number {
  return values[text[at] as number] as number;
}

function isHex(text: Buffer, start: number, end: number): boolean {
  return (end - start) % 2 === 0 && haveValues(hexValues, text, start, end);
}

/** Checks base64 without its padding. Three bytes take four characters, so a single one at the end is an error. */
function isBase64(text: Buffer, start: number, end: number): boolean {
  return (end - start) % 4 !== 1 && haveValues(base64Values, text, start, end);
}

function haveValues(values: Uint8Array, text: Buffer, start: number, end: number): boolean {
  for (let at = start; at < end; at += 1) if (valueAt(values, text, at) === noValue) return false;
  return true;
}
