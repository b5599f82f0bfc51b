/**
 * The sections of a scan index that rule out a whole pack. Both cover the attributes of spans, events, links, resources
 * and scopes, including the values in arrays and maps, and have no false negatives.
 *
 * - The *value filter* is a Bloom filter over all strings and numbers. It omits their keys, so it also serves `*=value`.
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
import { crc32 } from '../../platform/digest.ts';
import { mix32 } from '../blocks/fingerprint.ts';
import { FieldBuffer } from '../packs/field-buffer.ts';
import { mayHoldAttribute, type PackColumn } from '../packs/pack-column.ts';
import { verbatimLevel } from '../packs/pack-constants.ts';
import type { Pack } from '../packs/pack.ts';
import { toDataView } from '../record.ts';
import { filterSections, type SectionId } from './scan-index-format.ts';

/** These give 0.3% false positives. */
const bitsPerValue = 12;
const probeCount = 8;
const minShardBytes = 8;
/** A range is the hash of a key (u32), a minimum and a maximum (f64). Keys with equal hashes share a range. */
const rangeBytes = 20;
const mapTag = makeTag(6, wireTypes.bytes);
const valuesPerYield = 256;
/** Beyond this length, a call to native code is faster than a loop. */
const maxLoopBytes = 96;
const scratch = new DataView(new ArrayBuffer(8));

/** FNV-1a for short strings, and CRC-32 for long ones. */
export function hashString(bytes: Uint8Array, start = 0, end = bytes.length): number {
  if (end - start > maxLoopBytes) return mix32(crc32(bytes.subarray(start, end))) | 0;
  let hash = 0x811c_9dc5 | 0;
  for (let offset = start; offset < end; offset += 1) hash = Math.imul(hash ^ (bytes[offset] as number), 0x0100_0193);
  return mix32(hash) | 0;
}

/** An integer is hashed as the nearest double. */
export function hashNumber(value: number): number {
  // Adding zero turns negative zero into zero.
  scratch.setFloat64(0, value + 0);
  return mix32(mix32(scratch.getInt32(0)) ^ scratch.getInt32(4)) | 0;
}

export const getFilterSection = (hash: number): SectionId => filterSections[hash >>> 30] as SectionId;

function getProbeBit(hash: number, probe: number, { length }: Uint8Array): number {
  const mixed = Math.imul(hash + Math.imul(probe, 0x9e37_79b1), 0x85eb_ca6b);
  // Scale 30 bits to the size of the shard, which avoids a division.
  return ((Math.imul(mixed ^ (mixed >>> 15), 0xc2b2_ae35) >>> 2) * length * 2 ** -27) | 0;
}

export function mayContainHash(shard: Uint8Array, hash: number): boolean {
  for (let probe = 0; probe < probeCount; probe += 1) {
    const bit = getProbeBit(hash, probe, shard);
    if (((shard[bit >>> 3] as number) & (1 << (bit & 7))) === 0) return false;
  }
  return true;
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

/** Collects the attribute values of a pack. If protobuf lets a later field override an earlier one, both are kept. */
export class PackValues {
  /** Indexed by shard. */
  readonly #hashes = filterSections.map((): number[] => []);
  readonly #rangesByKeyHash = new Map<number, NumberRange>();
  /** The range of the current attribute. */
  #min = Infinity;
  #max = -Infinity;

  static *collect(pack: Pack): Generator<void, PackValues, void> {
    const values = new PackValues();
    for (const { resourceBytes, scopeBytes } of pack.scopes) {
      values.#addAttributes(resourceBytes, getResourceAttributes(resourceBytes));
      values.#addAttributes(scopeBytes, getScopeAttributes(scopeBytes));
      yield;
    }
    const [buffer, fields] = [new FieldBuffer(KiB), new SpanFields()];
    for (const column of pack.columns) {
      if (column.level !== verbatimLevel && !mayHoldAttribute(column, null)) continue;
      if (column.key !== null && column.type === textTag) {
        values.#addStrings(column, column.key, buffer);
        yield;
        continue;
      }
      for (let valueNumber = 0; valueNumber < column.valueCount; valueNumber += 1) {
        buffer.length = 0;
        column.writePartialSpan(valueNumber, buffer);
        fields.read(buffer.bytes, 0, buffer.length);
        values.#addAttributes(buffer.bytes, fields.attributes);
        if (valueNumber % valuesPerYield === 0) yield;
      }
    }
    return values;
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
    this.#hashes[hash >>> 30]?.push(hash);
  }

  /** Ignores NaN, which meets no comparison. */
  #addToRange(number: number): void {
    if (number < this.#min) this.#min = number;
    if (number > this.#max) this.#max = number;
  }

  /** Encodes one shard. If `maxBytes` limits its size, it has more false positives. */
  encodeFilter(section: SectionId, maxBytes: number): Uint8Array {
    const hashes = new Set(this.#hashes[filterSections.indexOf(section)]);
    const shard = new Uint8Array(minShardBytes + Math.ceil(Math.min(maxBytes, (hashes.size * bitsPerValue) / 8)));
    for (const hash of hashes)
      for (let probe = 0; probe < probeCount; probe += 1) {
        const bit = getProbeBit(hash, probe, shard);
        shard[bit >>> 3] = (shard[bit >>> 3] as number) | (1 << (bit & 7));
      }
    return shard;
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
