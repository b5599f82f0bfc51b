/**
 * Decodes stored spans into columns, and records the form of each: a short string that describes the layout of its
 * protobuf encoding (span-form.ts). If a field occurs twice, the last occurrence wins, as usual in protobuf.
 */
import { decodeAttributeValue } from '../../../otlp/read-trace.ts';
import {
  attributesTag,
  boolTag,
  doubleTag,
  endTimeTag,
  eventAttributesTag,
  eventsTag,
  integerTag,
  keyTag,
  kindTag,
  linkAttributesTag,
  linksTag,
  nameTag,
  parentSpanIdTag,
  spanIdTag,
  startTimeTag,
  statusCodeTag,
  statusTag,
  textTag,
  traceIdTag,
  traceStateTag,
  valueTag,
} from '../../../otlp/span-tags.ts';
import { formatAttributeValue } from '../../../otlp/format-value.ts';
import { makeTag, WireReader, wireTypes } from '../../../otlp/wire.ts';
import { kindNames, statusNames } from '../../span-sql.ts';
import type { SpanColumns } from './span-columns.ts';
import { statusLetters, typeLetters, valueFirstLetterShift } from './span-form.ts';
import type { AttributeColumn, ArrowStringColumn } from './string-column.ts';

const flagsTag = makeTag(16, wireTypes.fixed32);
const droppedCountTags = new Set([10, 12, 14].map((field) => makeTag(field, wireTypes.varint)));
/**
 * The tags of Span.Event's `time_unix_nano` and `name`, Span.Link's `trace_id`, `span_id` and `trace_state`, and
 * Status's `message`.
 */
const [eventTimeTag, eventNameTag, linkTraceIdTag, linkSpanIdTag, linkStateTag, statusMessageTag] = [
  9, 18, 10, 18, 26, 18,
];

/** The position of a field's value. `copyTo` and `copyHexTo` reset the range to empty. */
class ByteRange {
  start = 0;
  end = 0;

  /** Records the position of a length-delimited value, and advances past it. */
  capture(reader: WireReader): void {
    const length = reader.readLength();
    this.start = reader.offset;
    reader.advance(length);
    this.end = reader.offset;
  }

  copyTo(column: ArrowStringColumn, bytes: Uint8Array): void {
    column.addBytes(bytes, this.start, this.end);
    this.end = this.start;
  }

  copyHexTo(column: ArrowStringColumn, bytes: Uint8Array): void {
    column.addHex(bytes, this.start, this.end);
    this.end = this.start;
  }
}

const maxFormBytes = 4096;

export class SpanColumnDecoder {
  readonly #columns: SpanColumns;
  #reader = new WireReader(new Uint8Array(0));
  readonly #traceId = new ByteRange();
  readonly #spanId = new ByteRange();
  readonly #parentSpanId = new ByteRange();
  readonly #traceState = new ByteRange();
  readonly #name = new ByteRange();
  readonly #statusMessage = new ByteRange();
  readonly #key = new ByteRange();
  readonly #value = new ByteRange();
  readonly #formBuffer = Buffer.alloc(maxFormBytes + 64);
  #formLength = 0;
  /** False once the current span is known to be impossible to rebuild from the columns. */
  #canRebuild = true;

  constructor(columns: SpanColumns) {
    this.#columns = columns;
  }

  /**
   * Adds the span in bytes[start, end) to the columns. Returns its form, or null if the span contains data that a form
   * cannot describe.
   */
  decode(bytes: Uint8Array, start: number, end: number): string | null {
    if (this.#reader.bytes !== bytes) this.#reader = new WireReader(bytes);
    const [reader, columns] = [this.#reader, this.#columns];
    reader.offset = start;
    reader.end = end;
    this.#formLength = 0;
    this.#canRebuild = true;
    let [kind, statusCode, startNs, endNs, isAfterAttribute] = [0, 0, 0n, 0n, false];
    while (reader.offset < end) {
      const tag = reader.readTag();
      if (tag === attributesTag) {
        if (!isAfterAttribute) this.#appendFormField(9);
        isAfterAttribute = true;
        this.#appendFormLetter(this.#readAttribute(columns.attributes));
        continue;
      }
      isAfterAttribute = false;
      this.#appendFormField(tag >>> 3);
      if (tag === traceIdTag) this.#traceId.capture(reader);
      else if (tag === spanIdTag) this.#spanId.capture(reader);
      else if (tag === parentSpanIdTag) this.#parentSpanId.capture(reader);
      else if (tag === traceStateTag) this.#traceState.capture(reader);
      else if (tag === nameTag) this.#name.capture(reader);
      else if (tag === kindTag) kind = reader.readUint32();
      else if (tag === startTimeTag) startNs = this.#readTime();
      else if (tag === endTimeTag) endNs = this.#readTime();
      else if (tag === statusTag) statusCode = this.#readStatus(statusCode);
      else if (tag === flagsTag) this.#appendFormValue(reader.readFixed32());
      else if (droppedCountTags.has(tag)) this.#appendFormValue(reader.readUint32());
      else {
        this.#canRebuild = false;
        if (tag === eventsTag) this.#readEvent();
        else if (tag === linksTag) this.#readLink();
        else reader.skip(tag);
      }
    }
    this.#traceId.copyHexTo(columns.traceId, bytes);
    this.#spanId.copyHexTo(columns.spanId, bytes);
    this.#parentSpanId.copyHexTo(columns.parentSpanId, bytes);
    this.#traceState.copyTo(columns.traceState, bytes);
    this.#name.copyTo(columns.name, bytes);
    this.#statusMessage.copyTo(columns.statusMessage, bytes);
    columns.kind.addString(kindNames[kind] ?? 'Unspecified');
    columns.statusCode.addString(statusNames[statusCode] ?? 'Unset');
    columns.addTimes(startNs, endNs);
    columns.attributes.endRow();
    columns.events.endList(columns.eventName.length);
    columns.links.endList(columns.linkTraceId.length);
    return this.#canRebuild ? this.#formBuffer.toString('latin1', 0, this.#formLength) : null;
  }

  #readTime(): bigint {
    this.#reader.readFixed64();
    return (BigInt(this.#reader.high) << 32n) | BigInt(this.#reader.low);
  }

  /** Reads an embedded message, calling `readField` for each of its tags. */
  #readMessage(readField: (tag: number) => void): void {
    const reader = this.#reader;
    const { end } = reader;
    const length = reader.readLength();
    reader.end = reader.offset + length;
    while (reader.offset < reader.end) readField(reader.readTag());
    reader.end = end;
  }

  #readStatus(previousStatusCode: number): number {
    const reader = this.#reader;
    let statusCode = previousStatusCode;
    this.#readMessage((tag) => {
      if (tag === statusMessageTag) {
        this.#appendFormLetter(statusLetters.message);
        this.#statusMessage.capture(reader);
      } else if (tag === statusCodeTag) {
        this.#appendFormLetter(statusLetters.code);
        statusCode = reader.readUint32();
      } else {
        this.#canRebuild = false;
        reader.skip(tag);
      }
    });
    return statusCode;
  }

  #readEvent(): void {
    const [reader, columns, name] = [this.#reader, this.#columns, new ByteRange()];
    let timeNs = 0n;
    this.#readMessage((tag) => {
      if (tag === eventTimeTag) timeNs = this.#readTime();
      else if (tag === eventNameTag) name.capture(reader);
      else if (tag === eventAttributesTag) this.#readAttribute(columns.eventAttributes);
      else reader.skip(tag);
    });
    columns.eventTime.add(timeNs);
    name.copyTo(columns.eventName, reader.bytes);
    columns.eventAttributes.endRow();
  }

  #readLink(): void {
    const [reader, columns] = [this.#reader, this.#columns];
    const [traceId, spanId, state] = [new ByteRange(), new ByteRange(), new ByteRange()];
    this.#readMessage((tag) => {
      if (tag === linkTraceIdTag) traceId.capture(reader);
      else if (tag === linkSpanIdTag) spanId.capture(reader);
      else if (tag === linkStateTag) state.capture(reader);
      else if (tag === linkAttributesTag) this.#readAttribute(columns.linkAttributes);
      else reader.skip(tag);
    });
    traceId.copyHexTo(columns.linkTraceId, reader.bytes);
    spanId.copyHexTo(columns.linkSpanId, reader.bytes);
    state.copyTo(columns.linkTraceState, reader.bytes);
    columns.linkAttributes.endRow();
  }

  /** Reads a KeyValue message into the column. Returns its form letter, or 0 if no letter describes it. */
  #readAttribute({ keys, values }: AttributeColumn): number {
    const [reader, key, value] = [this.#reader, this.#key, this.#value];
    const { bytes, end } = reader;
    const length = reader.readLength();
    const start = reader.offset;
    reader.end = start + length;
    let [fieldCount, isKeyFirst] = [0, false];
    while (reader.offset < reader.end) {
      const tag = reader.readTag();
      if (tag === keyTag) {
        isKeyFirst ||= fieldCount === 0;
        key.capture(reader);
      } else if (tag === valueTag) value.capture(reader);
      else reader.skip(tag);
      fieldCount += 1;
    }
    const messageEnd = reader.offset;
    key.copyTo(keys, bytes);
    reader.offset = value.start;
    reader.end = value.end;
    value.end = value.start;
    let letter = this.#readScalarValue(values);
    if (letter === 0) values.addString(formatAttributeValue(decodeAttributeValue(bytes, start, messageEnd)));
    if (fieldCount !== 2) letter = 0;
    reader.offset = messageEnd;
    reader.end = end;
    return letter === 0 || isKeyFirst ? letter : letter + valueFirstLetterShift;
  }

  /**
   * Adds the AnyValue message in the reader's current range if it consists of one scalar field. Returns its type
   * letter, or else 0.
   */
  #readScalarValue(values: ArrowStringColumn): number {
    const reader = this.#reader;
    if (reader.offset === reader.end) return 0;
    const tag = reader.readTag();
    if (tag === textTag) {
      const length = reader.readLength();
      if (reader.offset + length !== reader.end) return 0;
      values.addBytes(reader.bytes, reader.offset, reader.end);
      return typeLetters.string;
    }
    if (tag === integerTag) {
      reader.readVarint64();
      // Integers from 2^53 on are not exact as doubles.
      if (reader.offset !== reader.end || reader.high >= 0x20_0000) return 0;
      values.addString(String(reader.high * 2 ** 32 + reader.low));
      return typeLetters.integer;
    }
    if (tag === boolTag) {
      reader.readVarint64();
      if (reader.offset !== reader.end || reader.high !== 0 || reader.low > 1) return 0;
      values.addString(reader.low === 1 ? 'true' : 'false');
      return typeLetters.bool;
    }
    if (tag !== doubleTag || reader.end - reader.offset !== 8) return 0;
    const { buffer, byteOffset } = reader.bytes;
    values.addString(String(new DataView(buffer, byteOffset + reader.offset, 8).getFloat64(0, true)));
    return typeLetters.double;
  }

  /** Starts a token of the form: a space, and the field number in decimal. */
  #appendFormField(field: number): void {
    if (this.#formLength >= maxFormBytes) this.#canRebuild = false;
    if (!this.#canRebuild) return;
    if (this.#formLength > 0) this.#appendFormByte(0x20);
    if (field >= 10) this.#appendFormByte(0x30 + Math.floor(field / 10));
    this.#appendFormByte(0x30 + (field % 10));
  }

  #appendFormLetter(letter: number): void {
    if (letter === 0 || this.#formLength >= maxFormBytes) this.#canRebuild = false;
    if (this.#canRebuild) this.#appendFormByte(letter);
  }

  #appendFormValue(value: number): void {
    if (this.#canRebuild) this.#formLength += this.#formBuffer.write(`=${value}`, this.#formLength, 'latin1');
  }

  #appendFormByte(character: number): void {
    this.#formBuffer[this.#formLength] = character;
    this.#formLength += 1;
  }
}
