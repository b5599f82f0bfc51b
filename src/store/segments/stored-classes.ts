/**
 * Class columns in a run index. It stores one for the scopes and one for each field, and a scan combines those that it
 * needs. Similar spans are adjacent, so the codes are run-length encoded, and are combined without being expanded.
 *
 *   value count | value lengths | values | repeat count | repeat lengths | repeat codes
 *
 * A value is a partial span. Values are numbered by first use, so a code is stored as 0 if it is the next new one, and
 * otherwise plus one. The section of the scopes has empty values, whose numbers are those of the part's scopes.
 */
import { PairTable } from '../blocks/pair-table.ts';
import { CorruptionError } from '../storage-errors.ts';
import { ByteWriter, VarintReader } from '../varint.ts';
import { assertFullyRead } from './scan-index-format.ts';
import type { Column } from './segment.ts';

export type ClassCodes = Uint8Array | Uint16Array | Uint32Array;

/** Repeat n gives the class codes[n] to the slots [ends[n - 1], ends[n]). */
export interface Repeats {
  readonly ends: Uint32Array;
  readonly codes: Uint32Array;
}

export interface ClassColumn extends Column {
  readonly classCount: number;
  readonly slotCount: number;
  /** Per slot: its class. If there are `repeats`, the first access expands them. */
  readonly codes: ClassCodes;
  readonly repeats: Repeats | null;
  /** Per class: its number of spans, which is never 0. */
  readonly sizes: Uint32Array;
  /** Per class: its scope in `readScopes`. */
  readonly scopeNumbers: Uint32Array;
  /** The partial span of class n is spans[offsets[n], offsets[n + 1]). */
  readonly spans: Buffer;
  readonly offsets: Uint32Array;
}

type ClassTable = Pick<ClassColumn, 'sizes' | 'scopeNumbers' | 'spans' | 'offsets'>;

const getCodeType = (classCount: number) =>
  classCount <= 2 ** 8 ? Uint8Array : classCount <= 2 ** 16 ? Uint16Array : Uint32Array;

export const allocateClassCodes = (slotCount: number, classCount: number): ClassCodes =>
  new (getCodeType(classCount))(slotCount);

class Classes implements ClassColumn {
  readonly classCount: number;
  readonly slotCount: number;
  readonly repeats: Repeats | null;
  readonly sizes: Uint32Array;
  readonly scopeNumbers: Uint32Array;
  readonly spans: Buffer;
  readonly offsets: Uint32Array;
  readonly memoryBytes: number;
  #codes: ClassCodes | null;

  constructor({ sizes, scopeNumbers, spans, offsets }: ClassTable, slots: ClassCodes | Repeats) {
    this.classCount = sizes.length;
    this.slotCount = 'ends' in slots ? (slots.ends.at(-1) ?? 0) : slots.length;
    this.repeats = 'ends' in slots ? slots : null;
    this.#codes = 'ends' in slots ? null : slots;
    this.sizes = sizes;
    this.scopeNumbers = scopeNumbers;
    this.spans = spans;
    this.offsets = offsets;
    const codeBytes = this.slotCount * getCodeType(sizes.length).BYTES_PER_ELEMENT;
    this.memoryBytes = codeBytes + 2 * (this.repeats?.ends.byteLength ?? 0) + 3 * offsets.byteLength + spans.length;
  }

  get codes(): ClassCodes {
    return (this.#codes ??= expandRepeats(
      this.repeats as Repeats,
      allocateClassCodes(this.slotCount, this.classCount),
    ));
  }
}

export const createClassColumn = ({ codes, ...table }: ClassTable & Pick<ClassColumn, 'codes'>): ClassColumn =>
  new Classes(table, codes);

/** Below this length, a loop is faster than a call to `fill`. */
const minFillLength = 32;

/** Writes the code of each slot or, if `values` is given, the element of it that the code selects. */
export function expandRepeats<Target extends ClassCodes | Int32Array>(
  { ends, codes }: Repeats,
  target: Target,
  values?: Uint8Array | Int32Array,
): Target {
  for (let repeat = 0, slot = 0; repeat < ends.length; repeat += 1) {
    const end = ends[repeat] as number;
    const value = values === undefined ? (codes[repeat] as number) : (values[codes[repeat] as number] as number);
    if (end - slot >= minFillLength) target.fill(value, slot, (slot = end));
    else for (; slot < end; slot += 1) target[slot] = value;
  }
  return target;
}

/** Encodes the slots of a part, and reuses its tables for the next one. */
export class ClassEncoder {
  /** Per ID: its number in the current section plus one, or 0. */
  #numbers = new Uint32Array(0);
  #lengths = new Uint32Array(0);
  #codes = new Uint32Array(0);

  /** `ids` has a value ID below `idCount` for each slot. Also returns the IDs in the order of their numbers. */
  encode(ids: Uint32Array, idCount: number, getValue: (id: number) => Uint8Array): [Uint8Array, ids: number[]] {
    if (this.#numbers.length < idCount) this.#numbers = new Uint32Array(2 * idCount);
    if (this.#codes.length < ids.length) [this.#lengths, this.#codes] = [ids.slice(), ids.slice()];
    const usedIds: number[] = [];
    const repeatCount = this.#findRepeats(ids, usedIds);
    const values = usedIds.map(getValue);
    const writer = new ByteWriter();
    writer.writeVarint(values.length);
    for (const { length } of values) writer.writeVarint(length);
    for (const value of values) writer.writeBytes(value);
    writer.writeVarint(repeatCount);
    writer.writeVarints(this.#lengths, 0, repeatCount);
    writer.writeVarints(this.#codes, 0, repeatCount);
    for (const id of usedIds) this.#numbers[id] = 0;
    return [writer.bytes, usedIds];
  }

  #findRepeats(ids: Uint32Array, usedIds: number[]): number {
    const [numbers, lengths, codes] = [this.#numbers, this.#lengths, this.#codes];
    let repeatCount = 0;
    for (let slot = 0; slot < ids.length; repeatCount += 1) {
      const start = slot;
      const id = ids[slot] as number;
      while (slot < ids.length && ids[slot] === id) slot += 1;
      lengths[repeatCount] = slot - start;
      codes[repeatCount] = numbers[id] as number;
      if (numbers[id] === 0) numbers[id] = usedIds.push(id);
    }
    return repeatCount;
  }
}

/** Value n is values[offsets[n], offsets[n + 1]). */
interface Dictionary {
  readonly values: Uint8Array;
  readonly offsets: Uint32Array;
}

function readDictionary(reader: VarintReader): Dictionary {
  const lengths = reader.readUint32Array(reader.readVarint());
  const offsets = new Uint32Array(lengths.length + 1);
  for (let value = 0; value < lengths.length; value += 1)
    offsets[value + 1] = (offsets[value] as number) + (lengths[value] as number);
  return { offsets, values: reader.readBytes(offsets[lengths.length] as number) };
}

/** Returns a copy of the concatenated values of a section. */
export const decodeClassTexts = (section: Uint8Array): Uint8Array =>
  new Uint8Array(readDictionary(new VarintReader(section)).values);

function decodeField(section: Uint8Array, slotCount: number): Dictionary & Repeats {
  const reader = new VarintReader(section);
  const { values, offsets } = readDictionary(reader);
  const ends = reader.readUint32Array(reader.readVarint());
  const codes = reader.readUint32Array(ends.length);
  assertFullyRead(reader);
  let [end, valueCount] = [0, 0];
  for (let repeat = 0; repeat < ends.length; repeat += 1) {
    ends[repeat] = end += ends[repeat] as number;
    codes[repeat] = ((codes[repeat] as number) || (valueCount += 1)) - 1;
  }
  if (end !== slotCount || valueCount !== offsets.length - 1)
    throw new CorruptionError('run index', 'class column is malformed');
  return { values, offsets, ends, codes };
}

/**
 * Combines the section of the scopes, which must come first, with those of some fields. The result does not refer to
 * the sections. Throws `CorruptionError`.
 */
export function* decodeClasses(sections: readonly Uint8Array[], slotCount: number): Generator<void, ClassColumn, void> {
  const scopes = decodeField(sections[0] as Uint8Array, slotCount);
  let repeats: Repeats = { ends: scopes.ends, codes: scopes.codes };
  let table: Omit<ClassTable, 'sizes'> = {
    scopeNumbers: scopes.offsets.subarray(1).map((_, scope) => scope),
    spans: Buffer.alloc(0),
    offsets: scopes.offsets,
  };
  for (const section of sections.slice(1)) {
    if (section.length === 0) continue;
    const field = decodeField(section, slotCount);
    const pairs = numberPairs(repeats, table.scopeNumbers.length, field);
    [repeats, table] = [pairs.repeats, appendValues(table, field, pairs)];
    yield;
  }
  return new Classes({ ...table, sizes: countSlots(repeats, table.scopeNumbers.length) }, repeats);
}

function countSlots({ ends, codes }: Repeats, classCount: number): Uint32Array {
  const sizes = new Uint32Array(classCount);
  for (let repeat = 0, start = 0; repeat < ends.length; start = ends[repeat] as number, repeat += 1) {
    const code = codes[repeat] as number;
    sizes[code] = (sizes[code] as number) + (ends[repeat] as number) - start;
  }
  return sizes;
}

interface NumberedPairs {
  readonly repeats: Repeats;
  /** Per pair: its class and its value. */
  readonly classes: Uint32Array;
  readonly values: Uint32Array;
}

/** Splits the classes of `left` by the values of a field, in a merge of their repeats. */
function numberPairs(left: Repeats, leftCount: number, field: Dictionary & Repeats): NumberedPairs {
  const maxCount = left.ends.length + field.ends.length;
  const valueCount = field.offsets.length - 1;
  const [ends, codes] = [new Uint32Array(maxCount), new Uint32Array(maxCount)];
  const maxPairs = Math.min(maxCount, leftCount * valueCount);
  const [classes, values] = [new Uint32Array(maxPairs), new Uint32Array(maxPairs)];
  // Most elements of the larger side are in only one pair, which saves a hash lookup.
  const isLeftLarger = leftCount > valueCount;
  const firstPairs = new Int32Array(Math.max(leftCount, valueCount)).fill(-1);
  const [otherPairs, otherNumbers] = [new PairTable(), [] as number[]];
  let [count, pairCount] = [0, 0];
  for (let a = 0, b = 0; a < left.ends.length; count += 1) {
    const spanClass = left.codes[a] as number;
    const value = field.codes[b] as number;
    const key = isLeftLarger ? spanClass : value;
    let pair = firstPairs[key] as number;
    if (pair < 0) pair = firstPairs[key] = pairCount;
    else if (classes[pair] !== spanClass || values[pair] !== value) {
      const other = otherPairs.add(spanClass, value);
      if (other === otherNumbers.length) otherNumbers.push(pairCount);
      pair = otherNumbers[other] as number;
    }
    if (pair === pairCount) {
      classes[pair] = spanClass;
      values[pair] = value;
      pairCount += 1;
    }
    const end = Math.min(left.ends[a] as number, field.ends[b] as number);
    ends[count] = end;
    codes[count] = pair;
    if (left.ends[a] === end) a += 1;
    if (field.ends[b] === end) b += 1;
  }
  return {
    repeats: { ends: ends.subarray(0, count), codes: codes.subarray(0, count) },
    classes: classes.subarray(0, pairCount),
    values: values.subarray(0, pairCount),
  };
}

/** Returns the table of the pairs, in which each value is appended to the partial span of its class. */
function appendValues(
  left: Omit<ClassTable, 'sizes'>,
  field: Dictionary,
  { classes, values }: NumberedPairs,
): Omit<ClassTable, 'sizes'> {
  const scopeNumbers = new Uint32Array(classes.length);
  for (let pair = 0; pair < classes.length; pair += 1)
    scopeNumbers[pair] = left.scopeNumbers[classes[pair] as number] as number;
  // Pairs and values are both numbered by first use, so equal counts mean equal numbers.
  if (left.spans.length === 0 && values.length === field.offsets.length - 1)
    return { scopeNumbers, offsets: field.offsets, spans: Buffer.from(new Uint8Array(field.values).buffer) };
  const offsets = new Uint32Array(classes.length + 1);
  for (let pair = 0, end = 0; pair < classes.length; pair += 1)
    offsets[pair + 1] = end +=
      measure(left.offsets, classes[pair] as number) + measure(field.offsets, values[pair] as number);
  const spans = Buffer.allocUnsafeSlow(offsets[classes.length] as number);
  for (let pair = 0; pair < classes.length; pair += 1) {
    const middle = copyValue(left.spans, left.offsets, classes[pair] as number, spans, offsets[pair] as number);
    copyValue(field.values, field.offsets, values[pair] as number, spans, middle);
  }
  return { scopeNumbers, offsets, spans };
}

const measure = (offsets: Uint32Array, value: number): number =>
  (offsets[value + 1] as number) - (offsets[value] as number);

/** Most values are too short for a native copy to pay. */
const maxLoopBytes = 64;

/** Returns the end of the copy in `target`. */
function copyValue(source: Uint8Array, offsets: Uint32Array, value: number, target: Buffer, offset: number): number {
  const start = offsets[value] as number;
  const length = measure(offsets, value);
  if (length > maxLoopBytes) target.set(source.subarray(start, start + length), offset);
  else for (let byte = 0; byte < length; byte += 1) target[offset + byte] = source[start + byte] as number;
  return offset + length;
}
