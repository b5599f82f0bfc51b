/**
 * Looks for an attribute in the stored bytes of a message. Nearly all attributes have another key than the one that is
 * searched, so the loop passes over these without a call.
 */
import type { AttributeRanges } from '../../otlp/span-fields.ts';
import { iterateNestedMessages } from '../../otlp/read-object.ts';
import { makeTag, WireReader, wireTypes } from '../../otlp/wire.ts';
import type { ValueTest } from '../language/query.ts';
import { isAt } from './text-check.ts';
import { compileValue, type ValueCheck } from './value-check.ts';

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

export class AttributeCheck {
  /** null: any attribute. */
  readonly #key: Uint8Array | null;
  /** null: it is enough that the attribute exists. */
  readonly #value: ValueCheck | null;
  #reader = new WireReader(new Uint8Array(0));

  constructor(key: string | null, value: ValueCheck | null) {
    this.#key = key === null ? null : Buffer.from(key);
    this.#value = value;
  }

  /** Throws a QuorateError if the test has a pattern that is wrong or too large. */
  static of(key: string | null, test: ValueTest): AttributeCheck {
    return new AttributeCheck(key, test.kind === 'exists' ? null : compileValue(test));
  }

  /** Whether one of the attributes passes. */
  passes(bytes: Uint8Array, { length, start, end }: AttributeRanges): boolean {
    const key = this.#key;
    for (let index = 0; index < length; index += 1) {
      const at = start[index] as number;
      const attributeEnd = end[index] as number;
      const keyLength = bytes[at + 1] as number;
      const valueAt = at + 2 + keyLength;
      // A short key and then a short value, each once, is the form of nearly all attributes.
      const isPlain =
        keyLength < 0x80 &&
        bytes[at] === keyTag &&
        bytes[valueAt] === valueTag &&
        valueAt + 2 + (bytes[valueAt + 1] as number) === attributeEnd &&
        attributeEnd - valueAt - 2 < 0x80;
      if (isPlain) {
        if (key !== null && (keyLength !== key.length || !isAt(key, bytes, at + 2))) continue;
        if (this.#value === null || valuePasses(this.#range(bytes, valueAt + 2, attributeEnd), this.#value))
          return true;
      } else if (this.#passesInAnyForm(this.#range(bytes, at, attributeEnd))) return true;
    }
    return false;
  }

  #passesInAnyForm(attribute: WireReader): boolean {
    const start = attribute.offset;
    if (this.#key !== null && !hasKey(attribute, this.#key)) return false;
    attribute.offset = start;
    return this.#value === null || valuePasses(valueOf(attribute), this.#value);
  }

  #range(bytes: Uint8Array, start: number, end: number): WireReader {
    if (this.#reader.bytes !== bytes) this.#reader = new WireReader(bytes);
    this.#reader.offset = start;
    this.#reader.end = end;
    return this.#reader;
  }
}

/** Reads a KeyValue to its end. If the key occurs twice, the last one counts. */
function hasKey(attribute: WireReader, key: Uint8Array): boolean {
  let isKey = key.length === 0;
  while (attribute.offset < attribute.end) {
    const tag = attribute.readTag();
    if (tag === keyTag) {
      const length = attribute.readLength();
      isKey = length === key.length && isAt(key, attribute.bytes, attribute.offset);
      attribute.advance(length);
    } else attribute.skip(tag);
  }
  return isKey;
}

/** The AnyValue of a KeyValue. If it occurs twice, protobuf merges both, which is the same as joining their bytes. */
function valueOf(attribute: WireReader): WireReader {
  const parts = Array.from(iterateNestedMessages(attribute, valueTag), ({ bytes, offset, end }) =>
    bytes.subarray(offset, end),
  );
  return new WireReader(Buffer.concat(parts));
}

/**
 * Whether the AnyValue in the reader's range passes. If it has several values, the last one counts. Only lists that
 * follow one another are merged.
 */
function valuePasses(reader: WireReader, check: ValueCheck): boolean {
  let passes = false;
  let before = 0;
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    switch (tag) {
      case stringValueTag: {
        const length = reader.readLength();
        passes = check.text(reader.bytes, reader.offset, reader.offset + length);
        reader.advance(length);
        break;
      }
      case boolValueTag:
        reader.readVarint64();
        passes = check.bool(reader.low !== 0 || reader.high !== 0);
        break;
      case intValueTag:
        reader.readVarint64();
        passes = check.integer(reader.high | 0, reader.low);
        break;
      case doubleValueTag:
        reader.readFixed64();
        passes = check.double(doubleOf(reader));
        break;
      case arrayValueTag:
        passes = elementPasses(reader, check) || (before === arrayValueTag && passes);
        break;
      case kvlistValueTag:
        passes = elementPasses(reader, check, entryPasses) || (before === kvlistValueTag && passes);
        break;
      case bytesValueTag:
        passes = false;
        reader.skip(tag);
        break;
      default:
        reader.skip(tag);
        continue;
    }
    before = tag;
  }
  return passes;
}

/** Whether the value of an entry of a map passes. */
function entryPasses(entry: WireReader, check: ValueCheck): boolean {
  return valuePasses(valueOf(entry), check);
}

/** Whether an element of the ArrayValue, or of the KeyValueList, at the reader's cursor passes. The cursor moves to its end. */
function elementPasses(reader: WireReader, check: ValueCheck, passesSo = valuePasses): boolean {
  const outerEnd = reader.end;
  const listEnd = reader.readLength() + reader.offset;
  let passes = false;
  while (!passes && reader.offset < listEnd) {
    reader.end = listEnd;
    const tag = reader.readTag();
    if (tag === elementTag) {
      reader.end = reader.readLength() + reader.offset;
      passes = passesSo(reader, check);
    } else reader.skip(tag);
  }
  reader.offset = listEnd;
  reader.end = outerEnd;
  return passes;
}

const scratch = new DataView(new ArrayBuffer(8));

/** The double that the reader took last by readFixed64. */
function doubleOf({ high, low }: WireReader): number {
  scratch.setUint32(0, high);
  scratch.setUint32(4, low);
  return scratch.getFloat64(0);
}
