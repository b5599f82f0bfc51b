/**
 * A span's *form* describes its protobuf encoding: the order in which the client wrote the fields, and the types of its
 * attributes. Given the form, the exact bytes that the client sent can be rebuilt from the queryable columns. A client
 * uses only a few forms, so they take almost no space.
 *
 *   1 2 4 5 6 7 8 9sssi 15mc 16=257
 *
 * Each token is a field number of the OTLP `Span` message. Field 9 is followed by one letter per attribute for its
 * type: string (s), integer (i), double (d) or boolean (b). An uppercase letter means that the value precedes the key,
 * as the Collector writes it. Field 15 is followed by letters for the status message (m) and code (c). A value that has
 * no column follows `=`.
 */
import { putFieldHeader, putVarint, bytesFieldSize, varintSize } from '../../../otlp/wire.ts';
import { kindNames, statusNames } from '../../span-sql.ts';
import type { SpanColumns } from './span-columns.ts';
import type { ArrowStringColumn } from './string-column.ts';

/** The character codes of the letters for attribute types. */
export const typeLetters = { string: 0x73, integer: 0x69, double: 0x64, bool: 0x62 } as const;
/** The character codes of the letters for the fields of a status. */
export const statusLetters = { message: 0x6d, code: 0x63 } as const;
/** Added to a letter, making it uppercase, if the value precedes the key. */
export const valueFirstLetterShift = -0x20;

interface FormField {
  readonly field: number;
  /** The character codes of the letters after the field number. */
  readonly letters: Uint8Array;
  /** The number after `=`, or 0 if there is none. */
  readonly value: number;
}

const parsedForms = new Map<string, readonly FormField[]>();
/** The cache is bounded, because clients can send any number of distinct forms. */
const maxCachedForms = 10_000;

function parseForm(form: string): readonly FormField[] {
  const cachedFields = parsedForms.get(form);
  if (cachedFields !== undefined) return cachedFields;
  const fields = form.split(' ').map((token) => {
    const [, fieldNumber, types = '', value] = /^(\d+)([a-zA-Z]*)(?:=(\d+))?$/.exec(token) ?? [];
    return { field: Number(fieldNumber), letters: Buffer.from(types, 'latin1'), value: Number(value ?? 0) };
  });
  if (parsedForms.size >= maxCachedForms) parsedForms.clear();
  parsedForms.set(form, fields);
  return fields;
}

/** Encodes spans from their columns, into a buffer that is reused for each span. */
export class SpanRebuilder {
  #buffer = Buffer.allocUnsafeSlow(65_536);
  #view = new DataView(this.#buffer.buffer);
  #offset = 0;

  /** Returns the encoded span in `row`. The result is valid only until the next call. */
  rebuild(form: string, columns: SpanColumns, row: number): Buffer {
    const span = this.tryRebuild(form, columns, row);
    if (span !== null) return span;
    this.#ensureCapacity(this.#offset);
    return this.rebuild(form, columns, row);
  }

  /**
   * Like `rebuild`, but returns null if the span does not fit in the buffer. Use this for an unverified form, which can
   * repeat a large field thousands of times. Writes beyond the buffer only advance `#offset`.
   */
  tryRebuild(form: string, columns: SpanColumns, row: number): Buffer | null {
    this.#reserve(columns, row);
    this.#offset = 0;
    let attributeIndex = columns.attributes.lists.offsets[row] as number;
    for (const formField of parseForm(form)) {
      if (formField.field === 9) {
        for (const letter of formField.letters) {
          this.#writeAttribute(columns, attributeIndex, letter);
          attributeIndex += 1;
        }
      } else this.#writeField(formField, columns, row);
    }
    return this.#hasRoom(0) ? this.#buffer.subarray(0, this.#offset) : null;
  }

  #hasRoom(bytes: number): boolean {
    return this.#offset + bytes <= this.#buffer.length;
  }

  /** Writes a field other than the attributes. The numbers are those of the OTLP `Span` message. */
  #writeField({ field: fieldNumber, letters, value }: FormField, columns: SpanColumns, row: number): void {
    switch (fieldNumber) {
      case 1:
        return this.#writeId(fieldNumber, columns.traceId, row);
      case 2:
        return this.#writeId(fieldNumber, columns.spanId, row);
      case 3:
        return this.#writeString(fieldNumber, columns.traceState, row);
      case 4:
        return this.#writeId(fieldNumber, columns.parentSpanId, row);
      case 5:
        return this.#writeString(fieldNumber, columns.name, row);
      case 6:
        return this.#writeVarint(fieldNumber, parseEnum(kindNames, columns.kind, row));
      case 7:
        return this.#writeTime(fieldNumber, columns.start.valuesNs[row] as bigint);
      case 8:
        return this.#writeTime(
          fieldNumber,
          (columns.start.valuesNs[row] as bigint) + (columns.duration.valuesNs[row] as bigint),
        );
      case 15:
        return this.#writeStatus(letters, columns, row);
      case 16:
        this.#offset = putVarint(this.#buffer, this.#offset, 8 * fieldNumber + 5);
        if (this.#hasRoom(4)) this.#buffer.writeUInt32LE(value, this.#offset);
        this.#offset += 4;
        return undefined;
      default:
        return this.#writeVarint(fieldNumber, value);
    }
  }

  #writeStatus(letters: Uint8Array, { statusCode, statusMessage }: SpanColumns, row: number): void {
    const code = parseEnum(statusNames, statusCode, row);
    let length = 0;
    for (const letter of letters)
      length +=
        letter === statusLetters.message ? bytesFieldSize(2, getValueLength(statusMessage, row)) : 1 + varintSize(code);
    this.#offset = putFieldHeader(this.#buffer, this.#offset, 15, length);
    for (const letter of letters) {
      if (letter === statusLetters.message) this.#writeString(2, statusMessage, row);
      else this.#writeVarint(3, code);
    }
  }

  #writeAttribute({ attributes: { keys, values } }: SpanColumns, attributeIndex: number, letter: number): void {
    // Uppercase letters precede `b`, the lowest of the type letters.
    const isValueFirst = letter < typeLetters.bool;
    const type = isValueFirst ? letter - valueFirstLetterShift : letter;
    const integer = type === typeLetters.integer ? parseInteger(values, attributeIndex) : 0;
    const valueSizeBytes =
      type === typeLetters.string
        ? bytesFieldSize(1, getValueLength(values, attributeIndex))
        : type === typeLetters.integer
          ? 1 + varintSize(integer)
          : type === typeLetters.bool
            ? 2
            : 9;
    this.#offset = putFieldHeader(
      this.#buffer,
      this.#offset,
      9,
      bytesFieldSize(1, getValueLength(keys, attributeIndex)) + bytesFieldSize(2, valueSizeBytes),
    );
    if (!isValueFirst) this.#writeString(1, keys, attributeIndex);
    this.#offset = putFieldHeader(this.#buffer, this.#offset, 2, valueSizeBytes);
    if (type === typeLetters.string) this.#writeString(1, values, attributeIndex);
    else if (type === typeLetters.integer) this.#writeVarint(3, integer);
    else if (type === typeLetters.bool)
      this.#writeVarint(2, values.data[values.offsets[attributeIndex] as number] === 0x74 ? 1 : 0);
    else {
      this.#buffer[this.#offset] = 0x21;
      if (this.#hasRoom(9))
        this.#buffer.writeDoubleLE(Number(values.at(attributeIndex).toString('latin1')), this.#offset + 1);
      this.#offset += 9;
    }
    if (isValueFirst) this.#writeString(1, keys, attributeIndex);
  }

  #writeString(fieldNumber: number, { data, offsets }: ArrowStringColumn, row: number): void {
    const start = offsets[row] as number;
    const length = (offsets[row + 1] as number) - start;
    const offset = putFieldHeader(this.#buffer, this.#offset, fieldNumber, length);
    if (length < 48) for (let n = 0; n < length; n += 1) this.#buffer[offset + n] = data[start + n] as number;
    else data.copy(this.#buffer, offset, start, start + length);
    this.#offset = offset + length;
  }

  #writeId(fieldNumber: number, { data, offsets }: ArrowStringColumn, row: number): void {
    const end = offsets[row + 1] as number;
    let digitOffset = offsets[row] as number;
    this.#offset = putFieldHeader(this.#buffer, this.#offset, fieldNumber, (end - digitOffset) / 2);
    if (!this.#hasRoom(0)) {
      this.#offset += (end - digitOffset) / 2;
      return;
    }
    for (; digitOffset < end; digitOffset += 2) {
      this.#buffer[this.#offset] =
        (parseHexDigit(data[digitOffset] as number) << 4) | parseHexDigit(data[digitOffset + 1] as number);
      this.#offset += 1;
    }
  }

  #writeVarint(fieldNumber: number, value: number): void {
    this.#offset = putVarint(this.#buffer, putVarint(this.#buffer, this.#offset, 8 * fieldNumber), value);
  }

  #writeTime(fieldNumber: number, ns: bigint): void {
    this.#buffer[this.#offset] = 8 * fieldNumber + 1;
    if (this.#hasRoom(9)) this.#view.setBigUint64(this.#offset + 1, ns, true);
    this.#offset += 9;
  }

  /**
   * Grows the buffer so that the span fits, unless the span repeats a field or has an oversized parent span ID. No
   * field needs more than 20 bytes in addition to its strings.
   */
  #reserve({ attributes, traceState, name, statusMessage }: SpanColumns, row: number): void {
    const [first, end] = [attributes.lists.offsets[row] as number, attributes.lists.offsets[row + 1] as number];
    let bytes = 1024 + getValueLength(traceState, row) + getValueLength(name, row) + getValueLength(statusMessage, row);
    for (const { offsets } of [attributes.keys, attributes.values])
      bytes += (offsets[end] as number) - (offsets[first] as number) + 20 * (end - first);
    this.#ensureCapacity(bytes);
  }

  #ensureCapacity(bytes: number): void {
    if (bytes <= this.#buffer.length) return;
    this.#buffer = Buffer.allocUnsafeSlow(2 * bytes);
    this.#view = new DataView(this.#buffer.buffer);
  }
}

const getValueLength = ({ offsets }: ArrowStringColumn, row: number): number =>
  (offsets[row + 1] as number) - (offsets[row] as number);

const parseHexDigit = (character: number): number => (character < 0x3a ? character - 0x30 : character - 0x57);

/**
 * Returns the index of the enum name in this row. An unknown name gives 0; the rebuilt bytes then differ, so the file
 * stores the raw span.
 */
function parseEnum(names: readonly string[], { data, offsets }: ArrowStringColumn, row: number): number {
  const start = offsets[row] as number;
  const length = (offsets[row + 1] as number) - start;
  // The first letter identifies every name except Client and Consumer, which differ in length.
  const index = names.findIndex((name) => name.length === length && name.charCodeAt(0) === data[start]);
  return Math.max(0, index);
}

/** Parses a decimal integer between 0 and 2^53. */
function parseInteger({ data, offsets }: ArrowStringColumn, row: number): number {
  let value = 0;
  for (let i = offsets[row] as number; i < (offsets[row + 1] as number); i += 1)
    value = value * 10 + (data[i] as number) - 0x30;
  return value;
}
