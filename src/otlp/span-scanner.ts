/**
 * Validates one encoded span and extracts its IDs and times for the span table, in a single pass. Most of the time
 * spent on an export is spent here, so the common encodings of the common fields are handled inline. All other fields
 * go to the general validator.
 */
import { keyValue, span } from './schema.ts';
import {
  attributesTag,
  endTimeTag,
  eventsTag,
  kindTag,
  linksTag,
  nameTag,
  parentSpanIdTag,
  spanIdTag,
  startTimeTag,
  traceIdTag,
  traceStateTag,
} from './span-tags.ts';
import { isPlainKeyValue, getTagTable, type StructureValidator } from './structure-validator.ts';
import { WireReader } from './wire.ts';

const spanTagTable = getTagTable(span);
const keyValueTagTable = getTagTable(keyValue);

/** The properties describe the last span scanned. The last occurrence of a scalar field wins. Absent times are 0. */
export class SpanScanner {
  attributeCount = 0;
  eventCount = 0;
  linkCount = 0;
  traceIdOffset = 0;
  traceIdLength = 0;
  spanIdOffset = 0;
  spanIdLength = 0;
  startTimeHigh = 0;
  startTimeLow = 0;
  endTimeHigh = 0;
  endTimeLow = 0;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #reader: WireReader;
  readonly #validator: StructureValidator;

  constructor(bytes: Uint8Array, validator: StructureValidator) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#reader = new WireReader(bytes);
    this.#validator = validator;
  }

  /**
   * Scans the span in bytes[start, end).
   *
   * @throws WireError if the data is malformed.
   */
  scan(start: number, end: number): void {
    const bytes = this.#bytes;
    const view = this.#view;
    let offset = start;
    let attributeCount = 0;
    const validator = this.#validator;
    // A local copy of the field budget, which is written back before each call to the validator.
    let { remainingFields } = validator;
    this.attributeCount = 0;
    this.eventCount = 0;
    this.linkCount = 0;
    this.traceIdLength = 0;
    this.spanIdLength = 0;
    this.startTimeHigh = 0;
    this.startTimeLow = 0;
    this.endTimeHigh = 0;
    this.endTimeLow = 0;
    while (offset < end) {
      remainingFields -= 1;
      if (remainingFields < 0) {
        validator.violation = 'fields';
        break;
      }
      const tag = bytes[offset] as number;
      const length = offset + 1 < end ? (bytes[offset + 1] as number) : 0x80;
      const valueOffset = offset + 2;
      const isShort = length < 0x80 && length <= end - valueOffset;
      if (tag === attributesTag && isShort) {
        const valueEnd = valueOffset + length;
        if (!isPlainKeyValue(bytes, valueOffset, valueEnd)) {
          validator.remainingFields = remainingFields;
          validator.validate(keyValueTagTable, valueOffset, valueEnd);
          ({ remainingFields } = validator);
        }
        attributeCount += 1;
        offset = valueEnd;
      } else if (tag === startTimeTag && offset + 9 <= end) {
        this.startTimeLow = view.getUint32(offset + 1, true);
        this.startTimeHigh = view.getUint32(offset + 5, true);
        offset += 9;
      } else if (tag === endTimeTag && offset + 9 <= end) {
        this.endTimeLow = view.getUint32(offset + 1, true);
        this.endTimeHigh = view.getUint32(offset + 5, true);
        offset += 9;
      } else if (tag === kindTag && length < 0x80) offset = valueOffset;
      else if (tag === traceIdTag && isShort) {
        this.traceIdOffset = valueOffset;
        this.traceIdLength = length;
        offset = valueOffset + length;
      } else if (tag === spanIdTag && isShort) {
        this.spanIdOffset = valueOffset;
        this.spanIdLength = length;
        offset = valueOffset + length;
      } else if (isShort && (tag === parentSpanIdTag || tag === nameTag || tag === traceStateTag))
        offset = valueOffset + length;
      else {
        validator.remainingFields = remainingFields;
        offset = this.#scanField(offset, end);
        ({ remainingFields } = validator);
      }
    }
    // `#scanField` has already counted the attributes that it read.
    this.attributeCount += attributeCount;
  }

  /** Slow path for the field at `offset`. Returns the offset after the field. */
  #scanField(offset: number, end: number): number {
    const reader = this.#reader;
    reader.offset = offset;
    reader.end = end;
    const tag = reader.readTag();
    switch (tag) {
      case traceIdTag:
        this.traceIdLength = reader.readLength();
        this.traceIdOffset = reader.offset;
        reader.advance(this.traceIdLength);
        break;
      case spanIdTag:
        this.spanIdLength = reader.readLength();
        this.spanIdOffset = reader.offset;
        reader.advance(this.spanIdLength);
        break;
      case startTimeTag:
        reader.readFixed64();
        this.startTimeHigh = reader.high;
        this.startTimeLow = reader.low;
        break;
      case endTimeTag:
        reader.readFixed64();
        this.endTimeHigh = reader.high;
        this.endTimeLow = reader.low;
        break;
      default:
        if (tag === attributesTag) this.attributeCount += 1;
        else if (tag === eventsTag) this.eventCount += 1;
        else if (tag === linksTag) this.linkCount += 1;
        reader.skip(tag);
        this.#validator.validate(spanTagTable, offset, reader.offset);
    }
    return reader.offset;
  }
}
