/**
 * The form of a span: in which order its client wrote the fields, and the types of its attributes. With the form, the readable
 * columns give back the very bytes that the client sent. A client has a few forms, so they take next to no space.
 *
 *   1 2 4 5 6 7 8 9sssi 15mc 16=257
 *
 * Each word is a field of `Span` in OTLP. After 9 comes a letter for each attribute: its value is a text (s), an integer (i),
 * a double (d) or true or false (b). In upper case, the value stands before the key, as the Collector writes it. After 15 come the
 * message (m) and the code (c). What no column has follows `=`.
 */
import { putFieldHeader, putVarint, bytesFieldSize, varintSize } from '../../../otlp/wire.ts';
import type { SpanColumns } from './span-columns.ts';
import { kindNames, statusNames } from './span-columns.ts';
import type { TextColumn } from './text-column.ts';

/** Letters of the types of attribute values, as codes of their characters. */
export const letters = { text: 0x73, integer: 0x69, double: 0x64, bool: 0x62 } as const;
/** Added to a letter if the value stands before the key. */
export const valueFirst = -0x20;

interface Step {
  readonly field: number;
  /** Codes of the letters after the field. */
  readonly letters: Uint8Array;
  readonly value: number;
}

const plans = new Map<string, readonly Step[]>();
/** Clients could send ever new forms. */
const plansMax = 10_000;

function planOf(form: string): readonly Step[] {
  const known = plans.get(form);
  if (known !== undefined) return known;
  const plan = form.split(' ').map((word) => {
    const [, field, types = '', value] = /^(\d+)([a-zA-Z]*)(?:=(\d+))?$/.exec(word) ?? [];
    return { field: Number(field), letters: Buffer.from(types, 'latin1'), value: Number(value ?? 0) };
  });
  if (plans.size >= plansMax) plans.clear();
  plans.set(form, plan);
  return plan;
}

/** Writes spans from their columns. The buffer is used again for the next span. */
export class SpanRebuilder {
  #out = Buffer.allocUnsafeSlow(65_536);
  #view = new DataView(this.#out.buffer);
  #at = 0;

  /** The bytes of the span in row `row`. They are valid until the next call. */
  rebuild(form: string, columns: SpanColumns, row: number): Buffer {
    this.#makeRoom(columns, row);
    this.#at = 0;
    let attribute = columns.attributes.lists.offsets[row] as number;
    for (const step of planOf(form)) {
      if (step.field === 9) {
        for (const letter of step.letters) {
          this.#attribute(columns, attribute, letter);
          attribute += 1;
        }
      } else this.#field(step, columns, row);
    }
    return this.#out.subarray(0, this.#at);
  }

  #field({ field, letters: parts, value }: Step, columns: SpanColumns, row: number): void {
    switch (field) {
      case 1:
        return this.#hex(field, columns.traceId, row);
      case 2:
        return this.#hex(field, columns.spanId, row);
      case 3:
        return this.#text(field, columns.traceState, row);
      case 4:
        return this.#hex(field, columns.parentSpanId, row);
      case 5:
        return this.#text(field, columns.name, row);
      case 6:
        return this.#number(field, numberOf(kindNames, columns.kind, row));
      case 7:
        return this.#time(field, columns.start.times[row] as bigint);
      case 8:
        return this.#time(field, (columns.start.times[row] as bigint) + (columns.duration.times[row] as bigint));
      case 15:
        return this.#status(parts, columns, row);
      case 16:
        this.#at = putVarint(this.#out, this.#at, 8 * field + 5);
        this.#at = this.#out.writeUInt32LE(value, this.#at);
        return undefined;
      default:
        return this.#number(field, value);
    }
  }

  #status(parts: Uint8Array, columns: SpanColumns, row: number): void {
    const code = numberOf(statusNames, columns.statusCode, row);
    let length = 0;
    for (const part of parts)
      length += part === messageLetter ? bytesFieldSize(2, sizeAt(columns.statusMessage, row)) : 1 + varintSize(code);
    this.#at = putFieldHeader(this.#out, this.#at, 15, length);
    for (const part of parts) {
      if (part === messageLetter) this.#text(2, columns.statusMessage, row);
      else this.#number(3, code);
    }
  }

  #attribute({ attributes: { keys, values } }: SpanColumns, row: number, letter: number): void {
    const isValueFirst = letter < letters.bool;
    const type = isValueFirst ? letter - valueFirst : letter;
    const integer = type === letters.integer ? integerAt(values, row) : 0;
    const valueSize =
      type === letters.text
        ? bytesFieldSize(1, sizeAt(values, row))
        : type === letters.integer
          ? 1 + varintSize(integer)
          : type === letters.bool
            ? 2
            : 9;
    this.#at = putFieldHeader(
      this.#out,
      this.#at,
      9,
      bytesFieldSize(1, sizeAt(keys, row)) + bytesFieldSize(2, valueSize),
    );
    if (!isValueFirst) this.#text(1, keys, row);
    this.#at = putFieldHeader(this.#out, this.#at, 2, valueSize);
    if (type === letters.text) this.#text(1, values, row);
    else if (type === letters.integer) this.#number(3, integer);
    else if (type === letters.bool) this.#number(2, values.data[values.offsets[row] as number] === 0x74 ? 1 : 0);
    else {
      this.#out[this.#at] = 0x21;
      this.#at = this.#out.writeDoubleLE(Number(values.at(row).toString('latin1')), this.#at + 1);
    }
    if (isValueFirst) this.#text(1, keys, row);
  }

  #text(field: number, { data, offsets }: TextColumn, row: number): void {
    const start = offsets[row] as number;
    const length = (offsets[row + 1] as number) - start;
    const at = putFieldHeader(this.#out, this.#at, field, length);
    if (length < 48) for (let n = 0; n < length; n += 1) this.#out[at + n] = data[start + n] as number;
    else data.copy(this.#out, at, start, start + length);
    this.#at = at + length;
  }

  #hex(field: number, { data, offsets }: TextColumn, row: number): void {
    const end = offsets[row + 1] as number;
    let from = offsets[row] as number;
    this.#at = putFieldHeader(this.#out, this.#at, field, (end - from) / 2);
    for (; from < end; from += 2) {
      this.#out[this.#at] = (digitOf(data[from] as number) << 4) | digitOf(data[from + 1] as number);
      this.#at += 1;
    }
  }

  #number(field: number, value: number): void {
    this.#at = putVarint(this.#out, putVarint(this.#out, this.#at, 8 * field), value);
  }

  #time(field: number, ns: bigint): void {
    this.#out[this.#at] = 8 * field + 1;
    this.#view.setBigUint64(this.#at + 1, ns, true);
    this.#at += 9;
  }

  /** No field takes more than 20 bytes beside its texts. */
  #makeRoom({ attributes, traceState, name, statusMessage }: SpanColumns, row: number): void {
    const [first, end] = [attributes.lists.offsets[row] as number, attributes.lists.offsets[row + 1] as number];
    let bytes = 1024 + sizeAt(traceState, row) + sizeAt(name, row) + sizeAt(statusMessage, row);
    for (const { offsets } of [attributes.keys, attributes.values])
      bytes += (offsets[end] as number) - (offsets[first] as number) + 20 * (end - first);
    if (bytes <= this.#out.length) return;
    this.#out = Buffer.allocUnsafeSlow(2 * bytes);
    this.#view = new DataView(this.#out.buffer);
  }
}

const messageLetter = 0x6d;

const sizeAt = ({ offsets }: TextColumn, row: number): number =>
  (offsets[row + 1] as number) - (offsets[row] as number);

const digitOf = (character: number): number => (character < 0x3a ? character - 0x30 : character - 0x57);

/** The number of the name in this row. An unknown name is 0: then the bytes differ, and the file has them. */
function numberOf(names: readonly string[], { data, offsets }: TextColumn, row: number): number {
  const start = offsets[row] as number;
  const length = (offsets[row + 1] as number) - start;
  // The first letters of all names differ, but for Client and Consumer, whose lengths do.
  const found = names.findIndex((name) => name.length === length && name.charCodeAt(0) === data[start]);
  return Math.max(0, found);
}

/** An integer from 0 to 2^53. */
function integerAt({ data, offsets }: TextColumn, row: number): number {
  let value = 0;
  for (let at = offsets[row] as number; at < (offsets[row + 1] as number); at += 1)
    value = value * 10 + (data[at] as number) - 0x30;
  return value;
}
