/**
 * Derives the sections of a run index that rule out the whole run. Both cover the attributes of spans, events, links,
 * resources and scopes, including the values in arrays and maps, and have no false negatives.
 *
 * - The *value filter* has all strings and numbers. It omits their keys, so it also serves `*=value`.
 * - The *number ranges* have the minimum and maximum of each key's numbers and numeric strings.
 */
import { KiB } from '../../common/units.ts';
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import {
  arrayTag,
  type AttributeRanges,
  doubleTag,
  elementTag,
  getResourceAttributes,
  getScopeAttributes,
  integerTag,
  keyTag,
  SpanFields,
  textTag,
  valueTag,
} from '../../otlp/span-fields.ts';
import { makeTag, WireReader, wireTypes } from '../../otlp/wire.ts';
import { growArray } from '../blocks/grow-array.ts';
import type { BlockScope } from '../blocks/scope-table.ts';
import { FieldBuffer } from '../packs/field-buffer.ts';
import { mayHoldAttribute, type PackColumn } from '../packs/pack-column.ts';
import type { Pack } from '../packs/pack.ts';
import { toDataView } from '../record.ts';
import { runColumns } from '../segments/run-columns.ts';
import type { SectionSink } from './run-format.ts';
import type { RunSlots } from './run-slots.ts';
import { encodeValueFilter, hashNumber, hashString } from './run-value-filter.ts';

/** A range is the hash of a key (u32), a minimum and a maximum (f64). Keys with equal hashes share a range. */
const rangeBytes = 20;
const mapTag = makeTag(6, wireTypes.bytes);
const valuesPerYield = 256;
const scratch = new DataView(new ArrayBuffer(8));

/** The index does not cover the entries of verbatim spans, so their values are not needed. */
export function* deriveValueSections({ packs, scopes }: RunSlots, add: SectionSink): Generator<void, void, void> {
  const values = new RunValues();
  for (const scope of scopes) {
    values.addScope(scope);
    yield;
  }
  for (const { pack } of packs) yield* values.addPack(pack);
  add({ column: runColumns.numberRanges, part: 0, raw: values.encodeRanges() });
  add({ column: runColumns.valueFilter, part: 0, raw: values.encodeFilter() });
}

/** Inclusive bounds. Integers are rounded to doubles, which preserves their order but can make them equal. */
export interface NumberRange {
  min: number;
  max: number;
}

/** `keyHash` is the `hashString` of a key, or null for any key. */
export function mayHaveNumberIn(ranges: Uint8Array, keyHash: number | null, { min, max }: NumberRange): boolean {
  const view = toDataView(ranges);
  for (let offset = 0; offset + rangeBytes <= ranges.length; offset += rangeBytes) {
    if (keyHash !== null && view.getInt32(offset) !== keyHash) continue;
    if (view.getFloat64(offset + 4) <= max && view.getFloat64(offset + 12) >= min) return true;
  }
  return false;
}

const dot = 0x2e;
const isNumberCharacter = Uint8Array.from({ length: 256 }, (_, byte) =>
  Number(/[\d.eE+-]/.test(String.fromCharCode(byte))),
);

/** Collects attribute values. If protobuf lets a later field override an earlier one, both are kept. */
class RunValues {
  #hashes = new Int32Array(4 * KiB);
  #hashCount = 0;
  readonly #rangesByKeyHash = new Map<number, NumberRange>();
  /** The range of the current attribute. */
  #min = Infinity;
  #max = -Infinity;

  addScope({ resourceBytes, scopeBytes }: BlockScope): void {
    this.#addAttributes(resourceBytes, getResourceAttributes(resourceBytes));
    this.#addAttributes(scopeBytes, getScopeAttributes(scopeBytes));
  }

  *addPack(pack: Pack): Generator<void, void, void> {
    const buffer = new FieldBuffer(KiB);
    const fields = new SpanFields();
    for (const column of pack.columns) {
      if (!mayHoldAttribute(column, null)) continue;
      if (column.key !== null && column.type === textTag) {
        this.#addStrings(column, column.key, buffer);
        yield;
        continue;
      }
      for (let valueNumber = 0; valueNumber < column.valueCount; valueNumber += 1) {
        buffer.length = 0;
        column.writePartialSpan(valueNumber, buffer);
        fields.read(buffer.bytes, 0, buffer.length);
        this.#addAttributes(buffer.bytes, fields.attributes);
        if (valueNumber % valuesPerYield === 0) yield;
      }
    }
  }

  /** The fast path for most values, which skips encoding and parsing their attributes. */
  #addStrings(column: PackColumn, key: Uint8Array, buffer: FieldBuffer): void {
    column.visitValues(buffer, (bytes, start, end) => this.#addString(bytes, start, end));
    this.#finishKey(key, 0, key.length);
  }

  #addAttributes(bytes: Uint8Array, { length, start, end }: AttributeRanges): void {
    for (let index = 0; index < length; index += 1) {
      const reader = new WireReader(bytes, start[index], end[index]);
      let keyStart = 0;
      let keyEnd = 0;
      while (reader.offset < reader.end) {
        const tag = reader.readTag();
        if (tag === valueTag) this.#addValue(enterMessage(reader));
        else if (tag === keyTag) {
          keyStart = reader.locateValue(tag);
          keyEnd = reader.offset;
        } else reader.skip(tag);
      }
      this.#finishKey(bytes, keyStart, keyEnd);
    }
  }

  /** Assigns the numbers since the previous call to the key in bytes[start, end). */
  #finishKey(bytes: Uint8Array, start: number, end: number): void {
    if (this.#min > this.#max) return;
    const keyHash = hashString(bytes, start, end);
    let range = this.#rangesByKeyHash.get(keyHash);
    if (range === undefined) this.#rangesByKeyHash.set(keyHash, (range = { min: Infinity, max: -Infinity }));
    range.min = Math.min(range.min, this.#min);
    range.max = Math.max(range.max, this.#max);
    this.#min = Infinity;
    this.#max = -Infinity;
  }

  /** Adds an AnyValue. Ingest has limited its depth. */
  #addValue(reader: WireReader): void {
    while (reader.offset < reader.end) {
      const tag = reader.readTag();
      if (tag === textTag) this.#addString(reader.bytes, reader.locateValue(tag), reader.offset);
      else if (tag === integerTag || tag === doubleTag) {
        const number = readNumber(reader, tag);
        this.#addHash(hashNumber(number));
        this.#addToRange(number);
      } else if (tag === arrayTag || tag === mapTag) {
        const elements = listMessages(enterMessage(reader), elementTag);
        for (const value of tag === arrayTag ? elements : elements.flatMap((entry) => listMessages(entry, valueTag)))
          this.#addValue(value);
      } else reader.skip(tag);
    }
  }

  #addString(bytes: Uint8Array, start: number, end: number): void {
    this.#addHash(hashString(bytes, start, end));
    for (let offset = start, dotCount = 0; offset < end; offset += 1) {
      const byte = bytes[offset] as number;
      // A second dot rules out IP addresses and versions without decoding them.
      if (isNumberCharacter[byte] === 0 || (byte === dot && (dotCount += 1) > 1)) return;
    }
    if (start < end) this.#addToRange(Number(decodeLatin1(bytes.subarray(start, end))));
  }

  #addHash(hash: number): void {
    if (this.#hashCount === this.#hashes.length) this.#hashes = growArray(this.#hashes);
    this.#hashes[this.#hashCount] = hash;
    this.#hashCount += 1;
  }

  /** Ignores NaN, which meets no comparison. */
  #addToRange(number: number): void {
    if (number < this.#min) this.#min = number;
    if (number > this.#max) this.#max = number;
  }

  encodeFilter(): Uint8Array {
    return encodeValueFilter(this.#hashes.subarray(0, this.#hashCount));
  }

  encodeRanges(): Uint8Array {
    const bytes = new Uint8Array(rangeBytes * this.#rangesByKeyHash.size);
    const view = toDataView(bytes);
    for (const [position, [keyHash, { min, max }]] of [...this.#rangesByKeyHash].entries()) {
      view.setInt32(rangeBytes * position, keyHash);
      view.setFloat64(rangeBytes * position + 4, min);
      view.setFloat64(rangeBytes * position + 12, max);
    }
    return bytes;
  }
}

function readNumber(reader: WireReader, tag: number): number {
  if (tag === integerTag) {
    reader.readVarint64();
    return (reader.high | 0) * 2 ** 32 + reader.low;
  }
  reader.readFixed64();
  scratch.setUint32(0, reader.high);
  scratch.setUint32(4, reader.low);
  return scratch.getFloat64(0);
}

/** Skips the length-delimited value at the reader's position, and returns a reader for it. */
function enterMessage(reader: WireReader): WireReader {
  const length = reader.readLength();
  reader.advance(length);
  return new WireReader(reader.bytes, reader.offset - length, reader.offset);
}

function listMessages(reader: WireReader, wantedTag: number): WireReader[] {
  const messages: WireReader[] = [];
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    if (tag === wantedTag) messages.push(enterMessage(reader));
    else reader.skip(tag);
  }
  return messages;
}
