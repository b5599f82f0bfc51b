/**
 * Recognizes *plain* values: the partial spans that consist of one attribute with a given key, in the canonical
 * encoding, whose value is a string, an integer or a double. Their meaning does not depend on the scope. The host
 * evaluates all other values with the readers of whole spans, so the semantics have one implementation.
 */
import { anyAttribute, noPlainForm, spanName } from '../vector-constants';
import { areEqual } from './keys';
import { cursor, readByte, readVarint, seek } from './sections';

// The tags of protobuf fields. The last three are those of an AnyValue, and also name the types of plain values.
const nameTag: u32 = 0x2a;
const attributeTag: u32 = 0x4a;
const eventTag: u32 = 0x5a;
const eventAttributeTag: u32 = 0x1a;
const keyTag: u32 = 0x0a;
const valueTag: u32 = 0x12;
export const textType: u32 = 0x0a;
export const integerType: u32 = 0x18;
export const doubleType: u32 = 0x21;
export const notPlain: u32 = 0;

/** Where a class holds its plain value. The host writes it. */
@unmanaged
export class PlainForm {
  kind: i32;
  key: usize;
  keyLength: i32;
}

/** The start of the AnyValue that `openPlainValue` has found. */
export let anyValueStart: usize = 0;

/** Reads a tag and a length, which must reach exactly to `end`. */
@inline
function enterLastField(tag: u32, end: usize): bool {
  if (cursor >= end || readByte() != tag) return false;
  const length = readVarint();
  return <u64>cursor + length == <u64>end;
}

/** Returns the type of the value in [start, end), and leaves the cursor at its payload. */
export function openPlainValue(start: usize, end: usize, form: PlainForm): u32 {
  seek(start);
  if (form.kind == noPlainForm) return notPlain;
  if (form.kind == spanName) return enterLastField(nameTag, end) ? textType : notPlain;
  const isInEvent = form.kind == anyAttribute && load<u8>(start) == eventTag;
  if (isInEvent && !enterLastField(eventTag, end)) return notPlain;
  if (!enterLastField(isInEvent ? eventAttributeTag : attributeTag, end)) return notPlain;
  if (readByte() != keyTag || readVarint() != <u64>form.keyLength || cursor + form.keyLength >= end) return notPlain;
  if (!areEqual(cursor, form.key, form.keyLength)) return notPlain;
  seek(cursor + form.keyLength);
  if (!enterLastField(valueTag, end) || cursor == end) return notPlain;
  anyValueStart = cursor;
  const type = <u32>load<u8>(cursor);
  if (type == textType) return enterLastField(textType, end) ? textType : notPlain;
  seek(cursor + 1);
  if (type == doubleType) return cursor + 8 == end ? doubleType : notPlain;
  if (type != integerType || end - cursor > 10) return notPlain;
  readVarint();
  const isLast = cursor == end;
  seek(anyValueStart + 1);
  return isLast ? integerType : notPlain;
}

/** All powers of ten that a double holds exactly. */
const powersOfTen = memory.data<f64>([
  1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20, 1e21,
  1e22,
]);
export const maxExactPower = 22;

@inline
export function getPowerOfTen(exponent: i32): f64 {
  return load<f64>(powersOfTen + (<usize>exponent << 3));
}

/** Such a string has at most 15 digits, so a double identifies it. */
const maxDecimalLength: usize = 15;

/** Parses a short string such as -19.99. Returns NaN if it is no number, and Infinity if the host must decide. */
export function parseShortDecimal(start: usize, end: usize): f64 {
  const isNegative = start < end && load<u8>(start) == 0x2d;
  let units: i64 = 0;
  let digitCount = 0;
  let scale = -1;
  let isSimple = end - start <= maxDecimalLength;
  for (let address = start + usize(isNegative); address < end; address++) {
    const byte = <u32>load<u8>(address);
    if (byte - 0x30 < 10) {
      units = 10 * units + (byte - 0x30);
      digitCount++;
      if (scale >= 0) scale++;
    } else if (byte == 0x2e && scale < 0) scale = 0;
    else if (byte == 0x2b || byte == 0x2d || (byte | 0x20) == 0x65) isSimple = false;
    else return NaN;
  }
  if (digitCount == 0) return NaN;
  if (!isSimple) return Infinity;
  // Both operands are exact, so the quotient is the double nearest to the decimal.
  const value = <f64>units / getPowerOfTen(max(0, scale));
  return isNegative ? -value : value;
}

/** Whether the bytes are well-formed UTF-8 without the replacement character, so that decoding them loses nothing. */
export function isLosslessText(start: usize, end: usize): bool {
  let address = start;
  while (address + 8 <= end && (load<u64>(address) & 0x8080808080808080) == 0) address += 8;
  while (address < end) {
    const lead = <u32>load<u8>(address++);
    if (lead < 0x80) continue;
    const extraCount = <u32>clz(~(lead << 24)) - 1;
    if (extraCount == 0 || extraCount > 3 || address + extraCount > end) return false;
    let point = lead & (0x3f >> extraCount);
    for (let extra: u32 = 0; extra < extraCount; extra++) {
      const byte = <u32>load<u8>(address++);
      if ((byte & 0xc0) != 0x80) return false;
      point = (point << 6) | (byte & 0x3f);
    }
    const minPoint: u32 = extraCount == 1 ? 0x80 : extraCount == 2 ? 0x800 : 0x10000;
    if (point < minPoint || point > 0x10ffff || point == 0xfffd || point - 0xd800 < 0x800) return false;
  }
  return true;
}

/** Writes an integer in decimal so that it ends at `end`, and returns its start. It takes at most 20 bytes. */
export function formatInteger(value: i64, end: usize): usize {
  let rest = value < 0 ? -(<u64>value) : <u64>value;
  let start = end;
  do store<u8>(--start, 0x30 + <u32>(rest % 10));
  while ((rest /= 10) != 0);
  if (value < 0) store<u8>(--start, 0x2d);
  return start;
}

/** Whether [start, end) contains a nonempty needle. It tests the needle's first and last byte at 16 positions at once. */
export function contains(start: usize, end: usize, needle: usize, length: i32): bool {
  const first = i8x16.splat(load<i8>(needle));
  const last = i8x16.splat(load<i8>(needle + length - 1));
  for (let address = start; address + length <= end; address += 16) {
    const isFirst = i8x16.eq(v128.load(address), first);
    const isLast = i8x16.eq(v128.load(address + length - 1), last);
    for (let hits = i8x16.bitmask(v128.and(isFirst, isLast)); hits != 0; hits &= hits - 1) {
      const hit = address + ctz(hits);
      if (hit + length <= end && areEqual(hit, needle, length)) return true;
    }
  }
  return false;
}
