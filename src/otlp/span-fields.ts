/**
 * Zero-copy access to the fields of stored spans, for queries. Spans are validated on ingest, so they are assumed to be
 * well-formed. One `SpanFields` object is reused for many spans and describes the last one read.
 */
import {
  attributesTag,
  boolTag,
  endTimeTag,
  envelopeTag,
  eventAttributesTag,
  eventsTag,
  integerTag,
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
import { makeTag, WireReader, wireTypes } from './wire.ts';

/** Re-exported for the store, which reads stored spans only through this file. */
export * from './span-tags.ts';

/** The two-byte tag of `flags`. */
const flagsTagBytes = [(makeTag(16, wireTypes.fixed32) & 0x7f) | 0x80, makeTag(16, wireTypes.fixed32) >>> 7] as const;

/** Byte ranges of KeyValue messages, without tag and length. Offsets are relative to the start of the buffer. */
export class AttributeRanges {
  length = 0;
  /** Only the first `length` elements are valid. */
  readonly start: number[] = [];
  readonly end: number[] = [];

  add(start: number, end: number): void {
    this.start[this.length] = start;
    this.end[this.length] = end;
    this.length += 1;
  }
}

/**
 * The fields of one span. If a scalar field occurs twice, the last one wins. Absent numbers are 0, and absent strings
 * and IDs have length 0.
 */
export class SpanFields {
  /** The span message is bytes[start, end). */
  start = 0;
  end = 0;
  traceIdOffset = 0;
  spanIdOffset = 0;
  parentSpanIdOffset = 0;
  parentSpanIdLength = 0;
  nameOffset = 0;
  nameLength = 0;
  /** May be negative, because protobuf enums are signed. */
  kind = 0;
  /** The start and end times in nanoseconds, each as high * 2^32 + low. */
  startHigh = 0;
  startLow = 0;
  endHigh = 0;
  endLow = 0;
  statusCode = 0;
  /** The attributes of the span, its events and its links. */
  readonly attributes = new AttributeRanges();
  /**
   * The number of leading `attributes` that belong to the span itself. Null if they are interleaved with those of
   * events or links.
   */
  spanAttributeCount: number | null = 0;
  /** The number of `attributes` that belong to events and links. */
  #nestedAttributeCount = 0;
  #reader = new WireReader(new Uint8Array(0));

  /** Nanoseconds since the Unix epoch. */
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

  /** Whether the parent span ID is absent, empty or all zeros. */
  isRoot(bytes: Uint8Array): boolean {
    const end = this.parentSpanIdOffset + this.parentSpanIdLength;
    for (let offset = this.parentSpanIdOffset; offset < end; offset += 1) if (bytes[offset] !== 0) return false;
    return true;
  }

  /** Reads the span message in bytes[start, end). Throws WireError if it is malformed. */
  read(bytes: Uint8Array, start: number, end: number): void {
    if (this.#reader.bytes !== bytes) this.#reader = new WireReader(bytes);
    this.start = start;
    this.end = end;
    this.parentSpanIdLength = 0;
    this.nameOffset = start;
    this.nameLength = 0;
    this.kind = 0;
    this.startHigh = 0;
    this.startLow = 0;
    this.endHigh = 0;
    this.endLow = 0;
    this.statusCode = 0;
    const { attributes } = this;
    attributes.length = 0;
    this.#nestedAttributeCount = 0;
    this.spanAttributeCount = -1;
    let offset = start;
    while (offset < end) {
      const tag = bytes[offset] as number;
      // Depending on the tag, this byte is a length, a small varint, or the second byte of the tag.
      const length = offset + 1 < end ? (bytes[offset + 1] as number) : 0x80;
      const valueOffset = offset + 2;
      if (tag === attributesTag && length < 0x80) {
        attributes.add(valueOffset, valueOffset + length);
        offset = valueOffset + length;
      } else if (tag === startTimeTag && offset + 9 <= end) {
        this.startLow = readUint32(bytes, offset + 1);
        this.startHigh = readUint32(bytes, offset + 5);
        offset += 9;
      } else if (tag === endTimeTag && offset + 9 <= end) {
        this.endLow = readUint32(bytes, offset + 1);
        this.endHigh = readUint32(bytes, offset + 5);
        offset += 9;
      } else if (length >= 0x80) offset = this.#readField(offset, end);
      else if (tag === kindTag) {
        this.kind = length;
        offset = valueOffset;
      } else if (tag === traceIdTag) {
        this.traceIdOffset = valueOffset;
        offset = valueOffset + length;
      } else if (tag === spanIdTag) {
        this.spanIdOffset = valueOffset;
        offset = valueOffset + length;
      } else if (tag === parentSpanIdTag) {
        this.parentSpanIdOffset = valueOffset;
        this.parentSpanIdLength = length;
        offset = valueOffset + length;
      } else if (tag === nameTag) {
        this.nameOffset = valueOffset;
        this.nameLength = length;
        offset = valueOffset + length;
      } else if (tag === flagsTagBytes[0] && length === flagsTagBytes[1]) offset = valueOffset + 4;
      else offset = this.#readField(offset, end);
    }
    if (this.spanAttributeCount < 0) this.spanAttributeCount = attributes.length;
    else if (this.spanAttributeCount + this.#nestedAttributeCount < attributes.length) this.spanAttributeCount = null;
  }

  /** Slow path for the field at `offset`. Returns the offset after the field. */
  #readField(offset: number, end: number): number {
    const reader = this.#reader;
    reader.offset = offset;
    reader.end = end;
    const tag = reader.readTag();
    switch (tag) {
      case traceIdTag:
        this.traceIdOffset = this.#enterValue();
        break;
      case spanIdTag:
        this.spanIdOffset = this.#enterValue();
        break;
      case parentSpanIdTag:
        this.parentSpanIdOffset = this.#enterValue();
        this.parentSpanIdLength = reader.end - reader.offset;
        break;
      case nameTag:
        this.nameOffset = this.#enterValue();
        this.nameLength = reader.end - reader.offset;
        break;
      case kindTag:
        this.kind = reader.readUint32() | 0;
        return reader.offset;
      case startTimeTag:
        this.startLow = reader.readFixed32();
        this.startHigh = reader.readFixed32();
        return reader.offset;
      case endTimeTag:
        this.endLow = reader.readFixed32();
        this.endHigh = reader.readFixed32();
        return reader.offset;
      case attributesTag:
        this.#enterValue();
        this.attributes.add(reader.offset, reader.end);
        break;
      case eventsTag:
        this.#enterValue();
        this.#collectNestedAttributes(eventAttributesTag);
        break;
      case linksTag:
        this.#enterValue();
        this.#collectNestedAttributes(linkAttributesTag);
        break;
      case statusTag:
        this.#enterValue();
        this.#readStatus();
        break;
      default:
        reader.skip(tag);
        return reader.offset;
    }
    return reader.end;
  }

  #collectNestedAttributes(tag: number): void {
    const countBefore = this.attributes.length;
    if (this.#nestedAttributeCount === 0) this.spanAttributeCount = countBefore;
    collectFieldRanges(this.#reader, tag, this.attributes);
    this.#nestedAttributeCount += this.attributes.length - countBefore;
  }

  /** Narrows the reader to the length-delimited value at the cursor, and returns its offset. */
  #enterValue(): number {
    const reader = this.#reader;
    const length = reader.readLength();
    reader.end = reader.offset + length;
    return reader.offset;
  }

  #readStatus(): void {
    const reader = this.#reader;
    while (reader.offset < reader.end) {
      const tag = reader.readTag();
      if (tag === statusCodeTag) this.statusCode = reader.readUint32() | 0;
      else reader.skip(tag);
    }
  }
}

/** `resourceBytes` holds the fields of a ResourceSpans message without its scopes. */
export function getResourceAttributes(resourceBytes: Uint8Array): AttributeRanges {
  return getEnvelopeAttributes(resourceBytes, resourceAttributesTag);
}

/** Returns the UTF-8 bytes of the resource's `service.name`. Empty if it is absent or not a string. */
export const readServiceName = (
  resourceBytes: Uint8Array,
  attributes = getResourceAttributes(resourceBytes),
): Uint8Array => findStringAttribute(resourceBytes, attributes, serviceNameKey);

/** Returns the values of all `service.name` attributes of a resource, with '' for those that are not strings. */
export function listServiceNames(resourceBytes: Uint8Array): string[] {
  const { length, start, end } = getResourceAttributes(resourceBytes);
  return Array.from({ length }, (_, index) =>
    readStringAttribute(resourceBytes, start[index] as number, end[index] as number),
  ).flatMap(({ key, text }) => (serviceNameKey.equals(key) ? [Buffer.from(text).toString()] : []));
}

/** Like `readServiceName`, for `service.version`. */
export const readServiceVersion = (
  resourceBytes: Uint8Array,
  attributes = getResourceAttributes(resourceBytes),
): Uint8Array => findStringAttribute(resourceBytes, attributes, serviceVersionKey);

function findStringAttribute(
  bytes: Uint8Array,
  { length, start, end }: AttributeRanges,
  targetKey: Buffer,
): Uint8Array {
  for (let index = length - 1; index >= 0; index -= 1) {
    const offset = start[index] as number;
    // The key length rules out nearly all other attributes.
    const keyLength = peekKeyLength(bytes, offset, end[index] as number);
    if (keyLength >= 0 && keyLength !== targetKey.length) continue;
    const { key, text } = readStringAttribute(bytes, offset, end[index] as number);
    // The search runs backward because the last occurrence of a key wins.
    if (targetKey.equals(key)) return text;
  }
  return noBytes;
}

/**
 * Returns the key length of the KeyValue in bytes[start, end) if it is one short key followed by one value. Returns -1
 * for any other encoding, in which a second key may replace the first.
 */
export function peekKeyLength(bytes: Uint8Array, start: number, end: number): number {
  const keyLength = bytes[start + 1] as number;
  const valueOffset = start + 2 + keyLength;
  if (bytes[start] !== keyTag || keyLength >= 0x80 || valueOffset >= end || bytes[valueOffset] !== valueTag) return -1;
  const firstByte = bytes[valueOffset + 1] as number;
  if (firstByte < 0x80) return valueOffset + 2 + firstByte === end ? keyLength : -1;
  const reader = new WireReader(bytes, valueOffset + 1, end);
  return reader.readLength() === end - reader.offset ? keyLength : -1;
}

/**
 * Returns views of the key and value of the KeyValue in bytes[start, end). `text` is empty if the value is not a
 * string.
 */
export function readStringAttribute(
  bytes: Uint8Array,
  start: number,
  end: number,
): { readonly key: Uint8Array; readonly text: Uint8Array } {
  const reader = new WireReader(bytes, start, end);
  return { key: findLastField(reader, keyTag), text: readStringValue(new WireReader(findLastField(reader, valueTag))) };
}

/** Like `readStringAttribute`, but `readText` also formats a boolean, and an integer from 0 to 2^32 - 1. */
export function readScalarAttribute(
  bytes: Uint8Array,
  start: number,
  end: number,
): { readonly key: Uint8Array; readonly readText: () => string } {
  const reader = new WireReader(bytes, start, end);
  const readText = (): string => {
    const value = new WireReader(findLastField(reader, valueTag));
    const tag = value.bytes[0];
    if (tag !== integerTag && tag !== boolTag) return Buffer.from(readStringValue(value)).toString();
    value.readTag();
    value.readVarint64();
    if (tag === boolTag) return String(value.low !== 0);
    return value.high === 0 ? String(value.low >>> 0) : '';
  };
  return { key: findLastField(reader, keyTag), readText };
}

/**
 * Returns the attributes of the span itself, without those of its events and links. `fields` must have been read from
 * `bytes`.
 */
export function getSpanAttributes(
  bytes: Uint8Array,
  fields: SpanFields,
): Pick<AttributeRanges, 'length' | 'start' | 'end'> {
  const { attributes, spanAttributeCount: length, start, end } = fields;
  if (length !== null) return { length, start: attributes.start, end: attributes.end };
  const ranges = new AttributeRanges();
  collectFieldRanges(new WireReader(bytes, start, end), attributesTag, ranges);
  return ranges;
}

const noBytes: Uint8Array = new Uint8Array(0);
const serviceNameKey = Buffer.from('service.name', 'utf8');
const serviceVersionKey = Buffer.from('service.version', 'utf8');

/** Returns a view of the last field with this tag. Does not move the reader. */
function findLastField(reader: WireReader, targetTag: number): Uint8Array {
  const start = reader.offset;
  let value = noBytes;
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    if (tag === targetTag) value = reader.readBytes();
    else reader.skip(tag);
  }
  reader.offset = start;
  return value;
}

/** Returns a view of the string in an AnyValue message. If it has several values, the last one wins. */
function readStringValue(reader: WireReader): Uint8Array {
  let text = noBytes;
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    const start = reader.locateValue(tag);
    if (tag === textTag) text = reader.bytes.subarray(start, reader.offset);
    else if (tag >>> 3 <= lastValueField) text = noBytes;
  }
  return text;
}
/** The oneof of AnyValue consists of fields 1 to 7. */
const lastValueField = 7;

/** `scopeBytes` holds the fields of a ScopeSpans message without its spans. */
export function getScopeAttributes(scopeBytes: Uint8Array): AttributeRanges {
  return getEnvelopeAttributes(scopeBytes, scopeAttributesTag);
}

function getEnvelopeAttributes(bytes: Uint8Array, attributeTag: number): AttributeRanges {
  const ranges = new AttributeRanges();
  const reader = new WireReader(bytes);
  while (reader.offset < bytes.length) {
    const tag = reader.readTag();
    if (tag !== envelopeTag) {
      reader.skip(tag);
      continue;
    }
    const length = reader.readLength();
    reader.end = reader.offset + length;
    collectFieldRanges(reader, attributeTag, ranges);
    reader.end = bytes.length;
  }
  return ranges;
}

/** Adds the range of every field with `childTag` to `ranges`, and leaves the reader at its end. */
function collectFieldRanges(reader: WireReader, childTag: number, ranges: AttributeRanges): void {
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    if (tag === childTag) {
      const length = reader.readLength();
      ranges.add(reader.offset, reader.offset + length);
      reader.advance(length);
    } else reader.skip(tag);
  }
}

const uint64View = new DataView(new ArrayBuffer(8));

/** Allocates one BigInt, whereas shifting and combining the halves would allocate four. */
function toUint64(high: number, low: number): bigint {
  uint64View.setUint32(0, high);
  uint64View.setUint32(4, low);
  return uint64View.getBigUint64(0);
}

function readUint32(bytes: Uint8Array, offset: number): number {
  return (
    ((bytes[offset] as number) |
      ((bytes[offset + 1] as number) << 8) |
      ((bytes[offset + 2] as number) << 16) |
      ((bytes[offset + 3] as number) << 24)) >>>
    0
  );
}
