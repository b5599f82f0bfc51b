/**
 * Reads the fields of stored spans in place, for search. The spans were checked when they came in, so any protobuf reader
 * can read them. One object serves many spans: its fields hold the last one read.
 */
import {
  attributesTag,
  endTimeTag,
  envelopeTag,
  eventAttributesTag,
  eventsTag,
  keyTag,
  kindTag,
  linkAttributesTag,
  linksTag,
  nameTag,
  parentSpanIdTag,
  resourceAttributesTag,
  scopeAttributesTag,
  spanIdTag,
  startTimeTag,
  statusCodeTag,
  statusTag,
  textTag,
  traceIdTag,
  valueTag,
} from './span-tags.ts';
import { tagOf, WireReader, wireTypes } from './wire.ts';

/** For the store, which reads stored spans through this file alone. */
export * from './span-tags.ts';

/** The tag of `flags`, which takes two bytes. */
const flagsTag = [(tagOf(16, wireTypes.fixed32) & 0x7f) | 0x80, tagOf(16, wireTypes.fixed32) >>> 7] as const;

/** Ranges of KeyValue messages, without tag and length. Offsets count from the start of the buffer. */
export class AttributeRanges {
  length = 0;
  /** Only the first `length` numbers count. */
  readonly start: number[] = [];
  readonly end: number[] = [];

  add(start: number, end: number): void {
    this.start[this.length] = start;
    this.end[this.length] = end;
    this.length += 1;
  }
}

/** If a scalar field occurs twice, the last one counts. Absent numbers are 0, absent texts and ids have length 0. */
export class SpanFields {
  /** The span message is bytes[start, end). */
  start = 0;
  end = 0;
  traceIdAt = 0;
  spanIdAt = 0;
  parentSpanIdAt = 0;
  parentSpanIdLength = 0;
  nameAt = 0;
  nameLength = 0;
  /** Enums are signed. */
  kind = 0;
  startHigh = 0;
  startLow = 0;
  endHigh = 0;
  endLow = 0;
  statusCode = 0;
  /** Those of the span, its events and its links. */
  readonly attributes = new AttributeRanges();
  /** How many of `attributes`, from the first on, are those of the span itself; null: they are mixed with others. */
  ownAttributes: number | null = 0;
  /** How many of them are those of events and links. */
  #nested = 0;
  #reader = new WireReader(new Uint8Array(0));

  /** ns since the Unix epoch. */
  get startNs(): bigint {
    return toUint64(this.startHigh, this.startLow);
  }
  get endNs(): bigint {
    return toUint64(this.endHigh, this.endLow);
  }
  /** 0 if the span ends before it starts. Exact below 2^53 ns, which is 104 days. */
  get durationNs(): number {
    return Math.max(0, (this.endHigh - this.startHigh) * 2 ** 32 + this.endLow - this.startLow);
  }

  /** Whether the span has no parent: its parent's id is absent, empty or all zero. */
  isRoot(bytes: Uint8Array): boolean {
    const end = this.parentSpanIdAt + this.parentSpanIdLength;
    for (let at = this.parentSpanIdAt; at < end; at += 1) if (bytes[at] !== 0) return false;
    return true;
  }

  /** Reads the span message in bytes[start, end). Throws WireError if it is damaged. */
  read(bytes: Uint8Array, start: number, end: number): void {
    if (this.#reader.bytes !== bytes) this.#reader = new WireReader(bytes);
    this.start = start;
    this.end = end;
    this.parentSpanIdLength = 0;
    this.nameAt = start;
    this.nameLength = 0;
    this.kind = 0;
    this.startHigh = 0;
    this.startLow = 0;
    this.endHigh = 0;
    this.endLow = 0;
    this.statusCode = 0;
    const { attributes } = this;
    attributes.length = 0;
    this.#nested = 0;
    this.ownAttributes = -1;
    let at = start;
    while (at < end) {
      const tag = bytes[at] as number;
      const length = at + 1 < end ? (bytes[at + 1] as number) : 0x80;
      const value = at + 2;
      if (tag === attributesTag && length < 0x80) {
        attributes.add(value, value + length);
        at = value + length;
      } else if (tag === startTimeTag && at + 9 <= end) {
        this.startLow = uint32At(bytes, at + 1);
        this.startHigh = uint32At(bytes, at + 5);
        at += 9;
      } else if (tag === endTimeTag && at + 9 <= end) {
        this.endLow = uint32At(bytes, at + 1);
        this.endHigh = uint32At(bytes, at + 5);
        at += 9;
      } else if (length >= 0x80) at = this.#readField(at, end);
      else if (tag === kindTag) {
        this.kind = length;
        at = value;
      } else if (tag === traceIdTag) {
        this.traceIdAt = value;
        at = value + length;
      } else if (tag === spanIdTag) {
        this.spanIdAt = value;
        at = value + length;
      } else if (tag === parentSpanIdTag) {
        this.parentSpanIdAt = value;
        this.parentSpanIdLength = length;
        at = value + length;
      } else if (tag === nameTag) {
        this.nameAt = value;
        this.nameLength = length;
        at = value + length;
      } else if (tag === flagsTag[0] && length === flagsTag[1]) at = value + 4;
      else at = this.#readField(at, end);
    }
    if (this.ownAttributes < 0) this.ownAttributes = attributes.length;
    else if (this.ownAttributes + this.#nested < attributes.length) this.ownAttributes = null;
  }

  /** Reads the field at `at`, of any kind and form, and returns where it ends. */
  #readField(at: number, end: number): number {
    const reader = this.#reader;
    reader.at = at;
    reader.end = end;
    const tag = reader.readTag();
    switch (tag) {
      case traceIdTag:
        this.traceIdAt = this.#enter();
        break;
      case spanIdTag:
        this.spanIdAt = this.#enter();
        break;
      case parentSpanIdTag:
        this.parentSpanIdAt = this.#enter();
        this.parentSpanIdLength = reader.end - reader.at;
        break;
      case nameTag:
        this.nameAt = this.#enter();
        this.nameLength = reader.end - reader.at;
        break;
      case kindTag:
        this.kind = reader.readUint32() | 0;
        return reader.at;
      case attributesTag:
        this.#enter();
        this.attributes.add(reader.at, reader.end);
        break;
      case eventsTag:
        this.#enter();
        this.#findNested(eventAttributesTag);
        break;
      case linksTag:
        this.#enter();
        this.#findNested(linkAttributesTag);
        break;
      case statusTag:
        this.#enter();
        this.#readStatus();
        break;
      default:
        reader.skip(tag);
        return reader.at;
    }
    return reader.end;
  }

  #findNested(tag: number): void {
    const before = this.attributes.length;
    if (this.#nested === 0) this.ownAttributes = before;
    findChildren(this.#reader, tag, this.attributes);
    this.#nested += this.attributes.length - before;
  }

  /** Makes the length-delimited value the range of the reader, and returns where it begins. */
  #enter(): number {
    const reader = this.#reader;
    const length = reader.readLength();
    reader.end = reader.at + length;
    return reader.at;
  }

  #readStatus(): void {
    const reader = this.#reader;
    while (reader.at < reader.end) {
      const tag = reader.readTag();
      if (tag === statusCodeTag) this.statusCode = reader.readUint32() | 0;
      else reader.skip(tag);
    }
  }
}

/** The attributes of a resource; `resourceBytes` holds the fields of a ResourceSpans message without its scopes. */
export function resourceAttributes(resourceBytes: Uint8Array): AttributeRanges {
  return envelopeAttributes(resourceBytes, resourceAttributesTag);
}

/** The UTF-8 text of `service.name` in the attributes of a resource; empty if there is none, or if it is no string. */
export const serviceName = (resourceBytes: Uint8Array, attributes = resourceAttributes(resourceBytes)): Uint8Array =>
  textOf(resourceBytes, attributes, serviceNameKey);

/** The same of `service.version`. */
export const serviceVersion = (resourceBytes: Uint8Array, attributes = resourceAttributes(resourceBytes)): Uint8Array =>
  textOf(resourceBytes, attributes, serviceVersionKey);

function textOf(bytes: Uint8Array, { length, start, end }: AttributeRanges, wanted: Buffer): Uint8Array {
  for (let at = length - 1; at >= 0; at -= 1) {
    const from = start[at] as number;
    // Nearly all other attributes are told by the length of their key.
    if (bytes[from] === keyTag && bytes[from + 1] !== wanted.length) continue;
    const { key, text } = textAttribute(bytes, from, end[at] as number);
    // The last one counts, as for every repeated field.
    if (wanted.equals(key)) return text;
  }
  return noBytes;
}

/** The KeyValue in bytes[start, end), as views. The text is empty if the value is no string. */
export function textAttribute(
  bytes: Uint8Array,
  start: number,
  end: number,
): { readonly key: Uint8Array; readonly text: Uint8Array } {
  const reader = new WireReader(bytes, start, end);
  return { key: fieldIn(reader, keyTag), text: textIn(new WireReader(fieldIn(reader, valueTag))) };
}

/** The attributes of the span itself, without those of its events and links. `fields` has read it in `bytes`. */
export function ownAttributes(
  bytes: Uint8Array,
  fields: SpanFields,
): Pick<AttributeRanges, 'length' | 'start' | 'end'> {
  const { attributes, ownAttributes: length, start, end } = fields;
  if (length !== null) return { length, start: attributes.start, end: attributes.end };
  const found = new AttributeRanges();
  findChildren(new WireReader(bytes, start, end), attributesTag, found);
  return found;
}

const noBytes: Uint8Array = new Uint8Array(0);
const serviceNameKey = Buffer.from('service.name', 'utf8');
const serviceVersionKey = Buffer.from('service.version', 'utf8');

/** The value of the last field of the message with this tag, as a view. Leaves the reader where it was. */
function fieldIn(reader: WireReader, wanted: number): Uint8Array {
  const start = reader.at;
  let found = noBytes;
  while (reader.at < reader.end) {
    const tag = reader.readTag();
    if (tag === wanted) {
      const length = reader.readLength();
      found = reader.bytes.subarray(reader.at, reader.at + length);
      reader.advance(length);
    } else reader.skip(tag);
  }
  reader.at = start;
  return found;
}

/** The string in an AnyValue message, as a view. Of several values, the last one counts. */
function textIn(reader: WireReader): Uint8Array {
  let text = noBytes;
  while (reader.at < reader.end) {
    const tag = reader.readTag();
    const { at } = reader;
    reader.skip(tag);
    if (tag === textTag) text = fieldIn(new WireReader(reader.bytes, at - 1, reader.at), textTag);
    else if (tag >>> 3 <= lastValueField) text = noBytes;
  }
  return text;
}
/** The fields of AnyValue that exclude one another are 1 to 7. */
const lastValueField = 7;

/** The attributes of a scope; `scopeBytes` holds the fields of a ScopeSpans message without its spans. */
export function scopeAttributes(scopeBytes: Uint8Array): AttributeRanges {
  return envelopeAttributes(scopeBytes, scopeAttributesTag);
}

function envelopeAttributes(bytes: Uint8Array, attributesOf: number): AttributeRanges {
  const found = new AttributeRanges();
  const reader = new WireReader(bytes);
  while (reader.at < bytes.length) {
    const tag = reader.readTag();
    if (tag !== envelopeTag) {
      reader.skip(tag);
      continue;
    }
    const length = reader.readLength();
    reader.end = reader.at + length;
    findChildren(reader, attributesOf, found);
    reader.end = bytes.length;
  }
  return found;
}

/** Adds the ranges of all fields with `childTag` in the range of the reader, and leaves the reader at its end. */
function findChildren(reader: WireReader, childTag: number, found: AttributeRanges): void {
  while (reader.at < reader.end) {
    const tag = reader.readTag();
    if (tag === childTag) {
      const length = reader.readLength();
      found.add(reader.at, reader.at + length);
      reader.advance(length);
    } else reader.skip(tag);
  }
}

const uint64View = new DataView(new ArrayBuffer(8));

/** Allocates one BigInt, where shifting and combining the halves allocates four. */
function toUint64(high: number, low: number): bigint {
  uint64View.setUint32(0, high);
  uint64View.setUint32(4, low);
  return uint64View.getBigUint64(0);
}

function uint32At(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] as number) |
      ((bytes[at + 1] as number) << 8) |
      ((bytes[at + 2] as number) << 16) |
      ((bytes[at + 3] as number) << 24)) >>>
    0
  );
}
