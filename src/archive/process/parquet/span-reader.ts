/**
 * Reads the bytes of stored spans into columns, and notes the form of each (span-form.ts). If a field occurs twice, the last
 * one counts, as everywhere.
 */
import { readAttribute } from '../../../otlp/read-trace.ts';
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
import { kindNames, type SpanColumns, statusNames } from './span-columns.ts';
import { letters, valueFirst } from './span-form.ts';
import type { AttributeColumn, TextColumn } from './text-column.ts';

const flagsTag = makeTag(16, wireTypes.fixed32);
const droppedTags = new Set([10, 12, 14].map((field) => makeTag(field, wireTypes.varint)));
/** `time_unix_nano`, `name` of Span.Event; `trace_id`, `span_id`, `trace_state` of Span.Link; `message` of Status. */
const [timeTag, eventNameTag, linkTraceTag, linkSpanTag, linkStateTag, messageTag] = [9, 18, 10, 18, 26, 18];

/** A value of a message: where it stands. */
class Place {
  start = 0;
  end = 0;

  /** Notes the value of a length-delimited field, and goes behind it. */
  note(reader: WireReader): void {
    const length = reader.readLength();
    this.start = reader.offset;
    reader.advance(length);
    this.end = reader.offset;
  }

  copyTo(column: TextColumn, bytes: Uint8Array): void {
    column.copy(bytes, this.start, this.end);
    this.end = this.start;
  }

  hexTo(column: TextColumn, bytes: Uint8Array): void {
    column.hex(bytes, this.start, this.end);
    this.end = this.start;
  }
}

const formBytesMax = 4096;

export class SpanReader {
  readonly #columns: SpanColumns;
  #reader = new WireReader(new Uint8Array(0));
  readonly #traceId = new Place();
  readonly #spanId = new Place();
  readonly #parentSpanId = new Place();
  readonly #text = new Place();
  readonly #name = new Place();
  readonly #message = new Place();
  readonly #key = new Place();
  readonly #value = new Place();
  readonly #form = Buffer.alloc(formBytesMax + 64);
  #formLength = 0;
  /** Whether the columns may give the bytes back. */
  #hasForm = true;

  constructor(columns: SpanColumns) {
    this.#columns = columns;
  }

  /** Adds the span in bytes[start, end) to the columns. Returns its form; null if it has something that the columns lack. */
  read(bytes: Uint8Array, start: number, end: number): string | null {
    if (this.#reader.bytes !== bytes) this.#reader = new WireReader(bytes);
    const [reader, columns] = [this.#reader, this.#columns];
    reader.offset = start;
    reader.end = end;
    this.#formLength = 0;
    this.#hasForm = true;
    let [kind, code, startNs, endNs, wasAttribute] = [0, 0, 0n, 0n, false];
    while (reader.offset < end) {
      const tag = reader.readTag();
      if (tag === attributesTag) {
        if (!wasAttribute) this.#noteField(9);
        wasAttribute = true;
        this.#noteLetter(this.#attribute(columns.attributes));
        continue;
      }
      wasAttribute = false;
      this.#noteField(tag >>> 3);
      if (tag === traceIdTag) this.#traceId.note(reader);
      else if (tag === spanIdTag) this.#spanId.note(reader);
      else if (tag === parentSpanIdTag) this.#parentSpanId.note(reader);
      else if (tag === traceStateTag) this.#text.note(reader);
      else if (tag === nameTag) this.#name.note(reader);
      else if (tag === kindTag) kind = reader.readUint32();
      else if (tag === startTimeTag) startNs = this.#time();
      else if (tag === endTimeTag) endNs = this.#time();
      else if (tag === statusTag) code = this.#status(code);
      else if (tag === flagsTag) this.#noteValue(reader.readFixed32());
      else if (droppedTags.has(tag)) this.#noteValue(reader.readUint32());
      else {
        this.#hasForm = false;
        if (tag === eventsTag) this.#event();
        else if (tag === linksTag) this.#link();
        else reader.skip(tag);
      }
    }
    this.#traceId.hexTo(columns.traceId, bytes);
    this.#spanId.hexTo(columns.spanId, bytes);
    this.#parentSpanId.hexTo(columns.parentSpanId, bytes);
    this.#text.copyTo(columns.traceState, bytes);
    this.#name.copyTo(columns.name, bytes);
    this.#message.copyTo(columns.statusMessage, bytes);
    columns.kind.text(kindNames[kind] ?? 'Unspecified');
    columns.statusCode.text(statusNames[code] ?? 'Unset');
    columns.addTimes(startNs, endNs);
    columns.attributes.end();
    columns.events.end(columns.eventName.length);
    columns.links.end(columns.linkTraceId.length);
    return this.#hasForm ? this.#form.toString('latin1', 0, this.#formLength) : null;
  }

  #time(): bigint {
    this.#reader.readFixed64();
    return (BigInt(this.#reader.high) << 32n) | BigInt(this.#reader.low);
  }

  /** Goes into the message that follows, runs `field` for each of its tags, and goes behind it. */
  #enter(field: (tag: number) => void): void {
    const reader = this.#reader;
    const { end } = reader;
    const length = reader.readLength();
    reader.end = reader.offset + length;
    while (reader.offset < reader.end) field(reader.readTag());
    reader.end = end;
  }

  #status(before: number): number {
    const reader = this.#reader;
    let code = before;
    this.#enter((tag) => {
      if (tag === messageTag) {
        this.#noteLetter(0x6d);
        this.#message.note(reader);
      } else if (tag === statusCodeTag) {
        this.#noteLetter(0x63);
        code = reader.readUint32();
      } else {
        this.#hasForm = false;
        reader.skip(tag);
      }
    });
    return code;
  }

  #event(): void {
    const [reader, columns, name] = [this.#reader, this.#columns, new Place()];
    let time = 0n;
    this.#enter((tag) => {
      if (tag === timeTag) time = this.#time();
      else if (tag === eventNameTag) name.note(reader);
      else if (tag === eventAttributesTag) this.#attribute(columns.eventAttributes);
      else reader.skip(tag);
    });
    columns.eventTime.add(time);
    name.copyTo(columns.eventName, reader.bytes);
    columns.eventAttributes.end();
  }

  #link(): void {
    const [reader, columns] = [this.#reader, this.#columns];
    const [traceId, spanId, state] = [new Place(), new Place(), new Place()];
    this.#enter((tag) => {
      if (tag === linkTraceTag) traceId.note(reader);
      else if (tag === linkSpanTag) spanId.note(reader);
      else if (tag === linkStateTag) state.note(reader);
      else if (tag === linkAttributesTag) this.#attribute(columns.linkAttributes);
      else reader.skip(tag);
    });
    traceId.hexTo(columns.linkTraceId, reader.bytes);
    spanId.hexTo(columns.linkSpanId, reader.bytes);
    state.copyTo(columns.linkTraceState, reader.bytes);
    columns.linkAttributes.end();
  }

  /** Adds the KeyValue message that follows. Returns the letter of its type; 0 if it has none. */
  #attribute({ keys, values }: AttributeColumn): number {
    const [reader, key, value] = [this.#reader, this.#key, this.#value];
    const { bytes, end } = reader;
    const length = reader.readLength();
    const start = reader.offset;
    reader.end = start + length;
    let [fields, isKeyFirst] = [0, false];
    while (reader.offset < reader.end) {
      const tag = reader.readTag();
      if (tag === keyTag) {
        isKeyFirst ||= fields === 0;
        key.note(reader);
      } else if (tag === valueTag) value.note(reader);
      else reader.skip(tag);
      fields += 1;
    }
    const behind = reader.offset;
    key.copyTo(keys, bytes);
    reader.offset = value.start;
    reader.end = value.end;
    value.end = value.start;
    let letter = this.#simpleValue(values);
    if (letter === 0) values.text(formatAttributeValue(readAttribute(bytes, start, behind)));
    if (fields !== 2) letter = 0;
    reader.offset = behind;
    reader.end = end;
    return letter === 0 || isKeyFirst ? letter : letter + valueFirst;
  }

  /** Adds the AnyValue message between `at` and `end` if it has one field of a simple type. */
  #simpleValue(values: TextColumn): number {
    const reader = this.#reader;
    if (reader.offset === reader.end) return 0;
    const tag = reader.readTag();
    if (tag === textTag) {
      const length = reader.readLength();
      if (reader.offset + length !== reader.end) return 0;
      values.copy(reader.bytes, reader.offset, reader.end);
      return letters.text;
    }
    if (tag === integerTag) {
      reader.readVarint64();
      // Above 2^53, doubles are not exact.
      if (reader.offset !== reader.end || reader.high >= 0x20_0000) return 0;
      values.text(String(reader.high * 2 ** 32 + reader.low));
      return letters.integer;
    }
    if (tag === boolTag) {
      reader.readVarint64();
      if (reader.offset !== reader.end || reader.high !== 0 || reader.low > 1) return 0;
      values.text(reader.low === 1 ? 'true' : 'false');
      return letters.bool;
    }
    if (tag !== doubleTag || reader.end - reader.offset !== 8) return 0;
    const { buffer, byteOffset } = reader.bytes;
    values.text(String(new DataView(buffer, byteOffset + reader.offset, 8).getFloat64(0, true)));
    return letters.double;
  }

  #noteField(field: number): void {
    if (this.#formLength >= formBytesMax) this.#hasForm = false;
    if (!this.#hasForm) return;
    if (this.#formLength > 0) this.#push(0x20);
    if (field >= 10) this.#push(0x30 + Math.floor(field / 10));
    this.#push(0x30 + (field % 10));
  }

  #noteLetter(letter: number): void {
    if (letter === 0 || this.#formLength >= formBytesMax) this.#hasForm = false;
    if (this.#hasForm) this.#push(letter);
  }

  #noteValue(value: number): void {
    if (this.#hasForm) this.#formLength += this.#form.write(`=${value}`, this.#formLength, 'latin1');
  }

  #push(character: number): void {
    this.#form[this.#formLength] = character;
    this.#formLength += 1;
  }
}
