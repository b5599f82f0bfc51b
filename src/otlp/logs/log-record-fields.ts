/** Locates the fields of LogRecord messages in a request, without copying them or allocating per record. */
import { keyTag, textTag, valueTag } from '../span-tags.ts';
import { WireError, WireReader } from '../wire.ts';
import { logRecord, logRecordTags, repeatNumberTag } from './log-schema.ts';
import { bodyKey, severityKey } from './stored-record.ts';
import { spanIdBytes } from '../constants.ts';

/** The encoded value of a singular field. It is empty if the field is absent. */
class FieldValue {
  start = 0;
  end = 0;
  readonly #bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get length(): number {
    return this.end - this.start;
  }

  /** True if the field is absent or all zeros, which OTLP treats alike for IDs and numbers. */
  get isUnset(): boolean {
    for (let offset = this.start; offset < this.end; offset += 1) if (this.#bytes[offset] !== 0) return false;
    return true;
  }

  set(start: number, end: number): void {
    this.start = start;
    this.end = end;
  }
}

const knownFieldNumbers: ReadonlySet<number> = new Set(logRecord.fields.map(({ number }) => number));

type KeyRole = 'event-name' | 'exception' | 'body' | 'severity';
const keyRoles: readonly (readonly [key: Buffer, role: KeyRole])[] = [
  [Buffer.from('event.name'), 'event-name'],
  [Buffer.from('exception.type'), 'exception'],
  [Buffer.from('exception.message'), 'exception'],
  [Buffer.from('exception.stacktrace'), 'exception'],
  [Buffer.from(bodyKey), 'body'],
  [Buffer.from(severityKey), 'severity'],
];

export class LogRecordFields {
  readonly time: FieldValue;
  readonly observedTime: FieldValue;
  readonly severityNumber: FieldValue;
  readonly severityText: FieldValue;
  readonly droppedAttributesCount: FieldValue;
  readonly flags: FieldValue;
  readonly traceId: FieldValue;
  /** Empty if the ID has the wrong length, because OTLP treats an invalid ID as absent. */
  readonly spanId: FieldValue;
  readonly eventName: FieldValue;
  /** The string value of the legacy `event.name` attribute, which the `event_name` field superseded. */
  readonly eventNameAttribute: FieldValue;
  readonly repeatNumber: FieldValue;
  // Flattened [start, end) offset pairs. Repeated occurrences of `body` merge into one message, as protobuf specifies.
  readonly body: number[] = [];
  readonly attributes: number[] = [];
  /** These ranges include the tags. */
  readonly unknownFields: number[] = [];
  /** Whether an attribute describes an exception. */
  isException = false;
  hasBodyAttribute = false;
  hasSeverityAttribute = false;
  readonly #bytes: Buffer;
  readonly #reader: WireReader;
  readonly #attributeReader: WireReader;
  /** Indexed by tag. */
  readonly #valuesByTag: (FieldValue | undefined)[] = [];

  constructor(bytes: Buffer) {
    this.repeatNumber = new FieldValue(bytes);
    this.#bytes = bytes;
    this.#reader = new WireReader(bytes);
    this.#attributeReader = new WireReader(bytes);
    const createValue = (tag: number): FieldValue => (this.#valuesByTag[tag] = new FieldValue(bytes));
    this.time = createValue(logRecordTags.time);
    this.observedTime = createValue(logRecordTags.observedTime);
    this.severityNumber = createValue(logRecordTags.severityNumber);
    this.severityText = createValue(logRecordTags.severityText);
    this.droppedAttributesCount = createValue(logRecordTags.droppedAttributesCount);
    this.flags = createValue(logRecordTags.flags);
    this.traceId = createValue(logRecordTags.traceId);
    this.spanId = createValue(logRecordTags.spanId);
    this.eventName = createValue(logRecordTags.eventName);
    this.eventNameAttribute = new FieldValue(bytes);
  }

  /**
   * Reads the record in [start, end). Returns false as soon as it has more than `fieldsMax` fields of its own. Throws
   * WireError if one of those fields or an attribute is malformed.
   */
  read(start: number, end: number, fieldsMax: number): boolean {
    this.#reset();
    const reader = this.#reader;
    [reader.offset, reader.end] = [start, end];
    reader.skippedGroupFields = 0;
    for (let fieldCount = 1; reader.offset < end; fieldCount += 1) {
      const fieldStart = reader.offset;
      const tag = reader.readTag();
      const valueStart = reader.locateValue(tag);
      if (fieldCount + reader.skippedGroupFields > fieldsMax) return false;
      const value = tag <= logRecordTags.eventName ? this.#valuesByTag[tag] : undefined;
      if (value !== undefined) value.set(valueStart, reader.offset);
      else if (tag === logRecordTags.attributes) this.#readAttribute(valueStart, reader.offset);
      else if (tag === logRecordTags.body) {
        if (reader.offset > valueStart || this.body.length === 0) this.body.push(valueStart, reader.offset);
      } else if (tag === repeatNumberTag) this.repeatNumber.set(valueStart, reader.offset);
      else if (knownFieldNumbers.has(tag >>> 3))
        throw new WireError(`field ${tag >>> 3} of a log record has unexpected wire type ${tag & 7}`, fieldStart);
      else if (this.unknownFields.at(-1) === fieldStart)
        this.unknownFields[this.unknownFields.length - 1] = reader.offset;
      else this.unknownFields.push(fieldStart, reader.offset);
    }
    if (this.spanId.length !== spanIdBytes) this.spanId.set(0, 0);
    return true;
  }

  #reset(): void {
    for (const tag of knownTags) this.#valuesByTag[tag]?.set(0, 0);
    this.eventNameAttribute.set(0, 0);
    this.repeatNumber.set(0, 0);
    this.body.length = 0;
    this.attributes.length = 0;
    this.unknownFields.length = 0;
    this.isException = false;
    this.hasBodyAttribute = false;
    this.hasSeverityAttribute = false;
  }

  #readAttribute(start: number, end: number): void {
    this.attributes.push(start, end);
    const reader = this.#attributeReader;
    [reader.offset, reader.end] = [start, end];
    let role: KeyRole | null = null;
    let [valueStart, valueEnd] = [end, end];
    while (reader.offset < end) {
      const tag = reader.readTag();
      const fieldValueStart = reader.locateValue(tag);
      if (tag === keyTag) role = this.#findRole(fieldValueStart, reader.offset);
      else if (tag === valueTag) [valueStart, valueEnd] = [fieldValueStart, reader.offset];
    }
    this.isException ||= role === 'exception';
    this.hasBodyAttribute ||= role === 'body';
    this.hasSeverityAttribute ||= role === 'severity';
    if (role !== 'event-name') return;
    [reader.offset, reader.end] = [valueStart, valueEnd];
    while (reader.offset < valueEnd) {
      const tag = reader.readTag();
      const textStart = reader.locateValue(tag);
      if (tag === textTag) this.eventNameAttribute.set(textStart, reader.offset);
    }
  }

  #findRole(start: number, end: number): KeyRole | null {
    for (const [key, role] of keyRoles)
      if (key.length === end - start && key[0] === this.#bytes[start] && key.compare(this.#bytes, start, end) === 0)
        return role;
    return null;
  }
}

const knownTags: readonly number[] = Object.values(logRecordTags);
