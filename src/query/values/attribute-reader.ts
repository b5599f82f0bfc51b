/**
 * Reads the value that an attribute has as a measure, a grouping key or a column. Unlike a search, which tests every
 * occurrence, it takes the last one of each *owner*: the span, an event, a link, a log record, the scope or the resource.
 */
import { eventNameKey } from '../../otlp/constants.ts';
import { readFields, readFieldValues } from '../../otlp/encoded-fields.ts';
import { findEncodedBodyEntries } from '../../otlp/logs/body-entries.ts';
import { bodyKey } from '../../otlp/logs/stored-record.ts';
import { mapTag } from '../../otlp/map-entries.ts';
import {
  arrayTag,
  boolTag,
  doubleTag,
  elementTag,
  eventNameTag,
  eventsTag,
  getResourceAttributes,
  getScopeAttributes,
  getSpanAttributes,
  integerTag,
  keyTag,
  linksTag,
  SpanFields,
  textTag,
  valueTag,
} from '../../otlp/span-fields.ts';
import { WireReader } from '../../otlp/wire.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { toDouble } from '../filter/attribute-matcher.ts';
import { type AttributeList, findEntries, relateKey } from '../filter/attribute-name.ts';
import { decodeUtf8, decodeUtf8Range } from '../filter/string-predicates.ts';
import { joinInt64 } from '../filter/value-predicates.ts';
import { getJoinedRecords } from '../records/joined-records.ts';

/** A bigint is an integer that a double would round. */
export type Scalar = string | boolean | number | bigint;

/** One scalar, or the elements of an array. Maps and bytes have none. */
export type OwnerValues = readonly Scalar[] & ValueShape;

/** What the scalars of a value do not show. */
export interface ValueShape {
  readonly isArray?: boolean;
  /** Whether the value or one of its elements is a map or bytes. */
  readonly hasOpaque?: boolean;
}

/** An event, link or log record that has the attribute. bytes[start, end) is its field of the span. */
export interface NestedOwner {
  readonly start: number;
  readonly end: number;
  readonly values: OwnerValues;
}

type DecodedValues = Scalar[] & { isArray?: boolean; hasOpaque?: boolean };

const noOwners: readonly NestedOwner[] = [];
const bodyKeyBytes = Buffer.from(bodyKey);
const bytesValueTag = 0x3a;

/** Its methods return null if the owner lacks the attribute. */
export class AttributeReader {
  readonly name: string;
  readonly #key: Uint8Array;
  readonly #valuesByScope = new WeakMap<BlockScope, OwnerValues | null>();
  readonly #ownerFields = new SpanFields();
  #reader = new WireReader(new Uint8Array(0));

  constructor(name: string) {
    this.name = name;
    this.#key = Buffer.from(name);
  }

  readOwn(bytes: Uint8Array, fields: SpanFields): OwnerValues | null {
    return fields.attributes.length === 0 ? null : this.#readList(bytes, getSpanAttributes(bytes, fields));
  }

  /** Returns the value of the scope, or else that of the resource. */
  readInherited(scope: BlockScope): OwnerValues | null {
    let values = this.#valuesByScope.get(scope);
    if (values !== undefined) return values;
    const { scopeBytes, resourceBytes } = scope;
    values =
      this.#readList(scopeBytes, getScopeAttributes(scopeBytes)) ??
      this.#readList(resourceBytes, getResourceAttributes(resourceBytes));
    this.#valuesByScope.set(scope, values);
    return values;
  }

  /**
   * Maps count only if no owner has the exact name. A partial span does not show which of them share an event, so any
   * other rule would depend on how the span is stored.
   */
  readNested(bytes: Uint8Array, fields: SpanFields): readonly NestedOwner[] {
    if (fields.spanAttributeCount === fields.attributes.length && this.name !== eventNameKey) return noOwners;
    const recordsOffset = getJoinedRecords(bytes)?.[0]?.start ?? Infinity;
    const [owners, ownersByMap]: [NestedOwner[], NestedOwner[]] = [[], []];
    for (const reader = new WireReader(bytes, fields.start, fields.end); reader.offset < fields.end;) {
      const [start, tag] = [reader.offset, reader.readTag()];
      const [valueStart, end] = [reader.locateValue(tag), reader.offset];
      if (tag !== eventsTag && tag !== linksTag) continue;
      this.#ownerFields.read(bytes, start, end);
      const { attributes } = this.#ownerFields;
      const entries = findEntries(this.#key, bytes, attributes, 'last');
      if (entries.length > 0) {
        const values = decodeEntries(entries);
        (this.#isAttribute(entries[0] as Uint8Array) ? owners : ownersByMap).push({ start, end, values });
        continue;
      }
      const values =
        (tag === eventsTag ? this.#readEventName(bytes.subarray(valueStart, end)) : null) ??
        (start >= recordsOffset ? this.#readBody(bytes, attributes) : null);
      if (values !== null) owners.push({ start, end, values });
    }
    return owners.length > 0 ? owners : ownersByMap;
  }

  #isAttribute(entry: Uint8Array): boolean {
    return Buffer.compare(readFieldValues(entry, keyTag).at(-1) ?? new Uint8Array(0), this.#key) === 0;
  }

  #readEventName(event: Uint8Array): OwnerValues | null {
    const name = this.name === eventNameKey ? readFieldValues(event, eventNameTag).at(-1) : undefined;
    return name === undefined || name.length === 0 ? null : [decodeUtf8(name)];
  }

  #readBody(bytes: Uint8Array, attributes: AttributeList): OwnerValues | null {
    const [body] = findEntries(bodyKeyBytes, bytes, attributes, 'last');
    const entries = body === undefined ? [] : findEncodedBodyEntries(body, this.#key);
    return entries.length === 0 ? null : decodeEntries(entries);
  }

  #readList(bytes: Uint8Array, attributes: AttributeList): OwnerValues | null {
    for (let index = attributes.length - 1; index >= 0; index -= 1) {
      const [start, end] = [attributes.start[index] as number, attributes.end[index] as number];
      const relation = relateKey(this.#key, bytes, start, end);
      if (relation === 'unrelated') continue;
      if (relation === 'indirect') {
        const entries = findEntries(this.#key, bytes, attributes, 'last');
        return entries.length === 0 ? null : decodeEntries(entries);
      }
      if (this.#reader.bytes !== bytes) this.#reader = new WireReader(bytes);
      // The key, the value's tag, and the value's length precede it.
      this.#reader.offset = start + this.#key.length + 3;
      this.#reader.end = end;
      this.#reader.readLength();
      return decodeValue(this.#reader);
    }
    return null;
  }
}

/** Protobuf merges repeated occurrences of the value, as if they were concatenated. */
const decodeEntry = (entry: Uint8Array): DecodedValues =>
  decodeValue(new WireReader(Buffer.concat(readFieldValues(entry, valueTag))));

/** There are several entries if the name reaches into an array of maps. */
function decodeEntries(entries: readonly Uint8Array[]): OwnerValues {
  const parts = entries.map(decodeEntry);
  if (parts.length === 1) return parts[0] as OwnerValues;
  return Object.assign(parts.flat(), { isArray: true, hasOpaque: parts.some(({ hasOpaque }) => hasOpaque) });
}

/** Consumes an AnyValue. As in any protobuf oneof, the last field wins, except that consecutive arrays are merged. */
function decodeValue(reader: WireReader): DecodedValues {
  let values: DecodedValues | null = null;
  for (let previousTag = 0; reader.offset < reader.end;) {
    const tag = reader.readTag();
    if (tag === integerTag || tag === boolTag) {
      reader.readVarint64();
      values = [tag === integerTag ? joinInt64(reader.high | 0, reader.low) : reader.low !== 0 || reader.high !== 0];
    } else if (tag === doubleTag) {
      reader.readFixed64();
      values = [toDouble(reader)];
    } else {
      const start = reader.locateValue(tag);
      if (tag === textTag) values = [decodeUtf8Range(reader.bytes, start, reader.offset)];
      else if (tag === arrayTag) {
        if (values === null || previousTag !== arrayTag) values = [];
        values.isArray = true;
        for (const element of readFields(reader.bytes.subarray(start, reader.offset))) {
          if (element.tag !== elementTag) continue;
          const scalars = decodeValue(new WireReader(element.value));
          if (scalars.hasOpaque === true) values.hasOpaque = true;
          for (const value of scalars) values.push(value);
        }
      } else if (tag === mapTag || tag === bytesValueTag) values = Object.assign([], { hasOpaque: true });
      else continue;
    }
    previousTag = tag;
  }
  return values ?? [];
}
