/**
 * Matches an attribute directly in the protobuf bytes of a message. Nearly all attributes have a different key, so the
 * hot loop skips them without decoding.
 */
import { eventNameKey } from '../../otlp/constants.ts';
import { readFieldValues } from '../../otlp/encoded-fields.ts';
import { findEncodedBodyEntries } from '../../otlp/logs/body-entries.ts';
import { bodyKey } from '../../otlp/logs/stored-record.ts';
import {
  type AttributeRanges,
  eventNameTag,
  eventsTag,
  getSpanAttributes,
  type SpanFields,
} from '../../otlp/span-fields.ts';
import { iterateNestedMessages } from '../../otlp/read-object.ts';
import { makeTag, WireReader, wireTypes } from '../../otlp/wire.ts';
import { getJoinedRecords } from '../records/joined-records.ts';
import type { ValueTest } from '../language/query.ts';
import { type AttributeList, findEntries, relateKey } from './attribute-name.ts';
import { hasBytesAt } from './string-predicates.ts';
import { compileValueTest, type ValuePredicate } from './value-predicates.ts';

const keyTag = makeTag(1, wireTypes.bytes);
const valueTag = makeTag(2, wireTypes.bytes);
const stringValueTag = makeTag(1, wireTypes.bytes);
const boolValueTag = makeTag(2, wireTypes.varint);
const intValueTag = makeTag(3, wireTypes.varint);
const doubleValueTag = makeTag(4, wireTypes.fixed64);
const arrayValueTag = makeTag(5, wireTypes.bytes);
const kvlistValueTag = makeTag(6, wireTypes.bytes);
const bytesValueTag = makeTag(7, wireTypes.bytes);
const elementTag = makeTag(1, wireTypes.bytes);
const dot = 0x2e;
const bodyKeyBytes = Buffer.from(bodyKey);

export class AttributeMatcher {
  /** Null matches any key. */
  readonly #key: Uint8Array | null;
  /** Null tests only that the attribute exists. */
  readonly #predicate: ValuePredicate | null;
  readonly #readsEventNames: boolean;
  /** The key, if it has a dot and so can name the entry of a map. */
  readonly #dottedKey: Uint8Array | null;
  /** Whether the last call of `#matchesKey` passed an attribute that may be such a map. */
  #mayHaveMap = false;
  /** The offset of the first joined record in `#spanBytes`, or -1. Cached, because most buffers hold many spans. */
  #recordsOffset = -1;
  #spanBytes: Uint8Array | null = null;
  #reader = new WireReader(new Uint8Array(0));

  constructor(key: string | null, predicate: ValuePredicate | null) {
    this.#key = key === null ? null : Buffer.from(key);
    this.#predicate = predicate;
    this.#readsEventNames = key === eventNameKey;
    this.#dottedKey = key?.includes('.') === true ? this.#key : null;
  }

  /** Throws a PatternError if the test has an invalid or oversized pattern. */
  static compile(key: string | null, test: ValueTest): AttributeMatcher {
    return new AttributeMatcher(key, test.kind === 'exists' ? null : compileValueTest(test));
  }

  /** Like `matches`, but also tests the names of events, and the entries in the bodies of joined log records. */
  matchesSpan(bytes: Uint8Array, fields: SpanFields): boolean {
    if (this.#matchesKey(bytes, fields.attributes)) return true;
    if (this.#mayHaveMap && this.#matchesSpanMaps(bytes, fields)) return true;
    if (this.#readsEventNames && this.#matchesEventName(bytes.subarray(fields.start, fields.end))) return true;
    if (bytes !== this.#spanBytes) {
      this.#spanBytes = bytes;
      this.#recordsOffset = this.#key === null ? -1 : (getJoinedRecords(bytes)?.[0]?.start ?? -1);
    }
    return this.#recordsOffset >= 0 && this.matchesBodyEntry(bytes, fields.attributes, this.#recordsOffset);
  }

  /** An exact name hides only the maps of the span itself, so that joining a log record never undoes a match. */
  #matchesSpanMaps(bytes: Uint8Array, fields: SpanFields): boolean {
    const own = getSpanAttributes(bytes, fields);
    if (this.#matchesEntries(bytes, own)) return true;
    const ownStarts = new Set(own.start.slice(0, own.length));
    const { length, start, end } = fields.attributes;
    for (let index = 0; index < length; index += 1) {
      const nested = { length: 1, start: [start[index] as number], end: [end[index] as number] };
      if (!ownStarts.has(start[index] as number) && this.#matchesEntries(bytes, nested)) return true;
    }
    return false;
  }

  /** Skips the attributes with the exact name, which `#matchesKey` has already tested. */
  #matchesEntries(bytes: Uint8Array, attributes: AttributeList): boolean {
    const key = this.#dottedKey as Uint8Array;
    return findEntries(key, bytes, attributes, 'all')
      .filter((entry) => !hasKey(new WireReader(entry), key))
      .some((entry) => this.#predicate === null || matchesEntry(new WireReader(entry), this.#predicate));
  }

  #matchesEventName(span: Uint8Array): boolean {
    return readFieldValues(span, eventsTag).some((event) =>
      readFieldValues(event, eventNameTag).some(
        (name) => name.length > 0 && (this.#predicate?.string(name, 0, name.length) ?? true),
      ),
    );
  }

  /** Whether the key names a matching entry in one of the bodies from `fromOffset` on. */
  matchesBodyEntry(bytes: Uint8Array, { length, start, end }: AttributeRanges, fromOffset = 0): boolean {
    for (let index = 0; index < length; index += 1) {
      const [offset, attributeEnd] = [start[index] as number, end[index] as number];
      if (offset < fromOffset || !hasKey(this.#positionReader(bytes, offset, attributeEnd), bodyKeyBytes)) continue;
      for (const entry of findEncodedBodyEntries(bytes.subarray(offset, attributeEnd), this.#key))
        if (this.#predicate === null || matchesEntry(new WireReader(entry), this.#predicate)) return true;
    }
    return false;
  }

  /** Whether any attribute of a resource or scope matches or, if none has the exact name, the entry of a map does. */
  matches(bytes: Uint8Array, attributes: AttributeRanges): boolean {
    return this.#matchesKey(bytes, attributes) || (this.#mayHaveMap && this.#matchesEntries(bytes, attributes));
  }

  #matchesKey(bytes: Uint8Array, { length, start, end }: AttributeRanges): boolean {
    const key = this.#key;
    const dottedKey = this.#dottedKey;
    this.#mayHaveMap = false;
    for (let index = 0; index < length; index += 1) {
      const offset = start[index] as number;
      const attributeEnd = end[index] as number;
      const keyLength = bytes[offset + 1] as number;
      const valueOffset = offset + 2 + keyLength;
      // Fast path: nearly all attributes are encoded as one short key followed by one short value.
      const isShortEncoding =
        keyLength < 0x80 &&
        bytes[offset] === keyTag &&
        bytes[valueOffset] === valueTag &&
        valueOffset + 2 + (bytes[valueOffset + 1] as number) === attributeEnd &&
        attributeEnd - valueOffset - 2 < 0x80;
      if (dottedKey !== null && (!isShortEncoding || (keyLength < dottedKey.length && dottedKey[keyLength] === dot)))
        this.#mayHaveMap ||= relateKey(dottedKey, bytes, offset, attributeEnd) === 'indirect';
      if (isShortEncoding) {
        if (key !== null && (keyLength !== key.length || !hasBytesAt(key, bytes, offset + 2))) continue;
        if (
          this.#predicate === null ||
          matchesValue(this.#positionReader(bytes, valueOffset + 2, attributeEnd), this.#predicate)
        )
          return true;
      } else if (this.#matchesAnyEncoding(this.#positionReader(bytes, offset, attributeEnd))) return true;
    }
    return false;
  }

  #matchesAnyEncoding(attribute: WireReader): boolean {
    const start = attribute.offset;
    if (this.#key !== null && !hasKey(attribute, this.#key)) return false;
    attribute.offset = start;
    return this.#predicate === null || matchesValue(readMergedValue(attribute), this.#predicate);
  }

  #positionReader(bytes: Uint8Array, start: number, end: number): WireReader {
    if (this.#reader.bytes !== bytes) this.#reader = new WireReader(bytes);
    this.#reader.offset = start;
    this.#reader.end = end;
    return this.#reader;
  }
}

/** Consumes a KeyValue message. If the key field occurs twice, the last one wins. */
function hasKey(attribute: WireReader, key: Uint8Array): boolean {
  let isKey = key.length === 0;
  while (attribute.offset < attribute.end) {
    const tag = attribute.readTag();
    if (tag === keyTag) {
      const length = attribute.readLength();
      isKey = length === key.length && hasBytesAt(key, attribute.bytes, attribute.offset);
      attribute.advance(length);
    } else attribute.skip(tag);
  }
  return isKey;
}

/** Returns the AnyValue of a KeyValue. Protobuf merges repeated occurrences, as if they were concatenated. */
function readMergedValue(attribute: WireReader): WireReader {
  const parts = Array.from(iterateNestedMessages(attribute, valueTag), ({ bytes, offset, end }) =>
    bytes.subarray(offset, end),
  );
  return new WireReader(Buffer.concat(parts));
}

/**
 * Whether the AnyValue in the reader's range matches. As in any protobuf oneof, the last field wins, except that
 * consecutive arrays or maps are merged.
 */
function matchesValue(reader: WireReader, predicate: ValuePredicate): boolean {
  let isMatch = false;
  let previousTag = 0;
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    switch (tag) {
      case stringValueTag: {
        const length = reader.readLength();
        isMatch = predicate.string(reader.bytes, reader.offset, reader.offset + length);
        reader.advance(length);
        break;
      }
      case boolValueTag:
        reader.readVarint64();
        isMatch = predicate.bool(reader.low !== 0 || reader.high !== 0);
        break;
      case intValueTag:
        reader.readVarint64();
        isMatch = predicate.integer(reader.high | 0, reader.low);
        break;
      case doubleValueTag:
        reader.readFixed64();
        isMatch = predicate.double(toDouble(reader));
        break;
      case arrayValueTag:
        isMatch = matchesAnyElement(reader, predicate) || (previousTag === arrayValueTag && isMatch);
        break;
      case kvlistValueTag:
        isMatch = matchesAnyElement(reader, predicate, matchesEntry) || (previousTag === kvlistValueTag && isMatch);
        break;
      case bytesValueTag:
        isMatch = false;
        reader.skip(tag);
        break;
      default:
        reader.skip(tag);
        continue;
    }
    previousTag = tag;
  }
  return isMatch;
}

function matchesEntry(entry: WireReader, predicate: ValuePredicate): boolean {
  return matchesValue(readMergedValue(entry), predicate);
}

/** Whether any element of the ArrayValue or KeyValueList at the reader's position matches. Consumes the whole list. */
function matchesAnyElement(reader: WireReader, predicate: ValuePredicate, matchesElement = matchesValue): boolean {
  const outerEnd = reader.end;
  const listEnd = reader.readLength() + reader.offset;
  let isMatch = false;
  while (!isMatch && reader.offset < listEnd) {
    reader.end = listEnd;
    const tag = reader.readTag();
    if (tag === elementTag) {
      reader.end = reader.readLength() + reader.offset;
      isMatch = matchesElement(reader, predicate);
    } else reader.skip(tag);
  }
  reader.offset = listEnd;
  reader.end = outerEnd;
  return isMatch;
}

const scratch = new DataView(new ArrayBuffer(8));

/** Reinterprets the result of the reader's last `readFixed64` as a double. */
export function toDouble({ high, low }: WireReader): number {
  scratch.setUint32(0, high);
  scratch.setUint32(4, low);
  return scratch.getFloat64(0);
}
