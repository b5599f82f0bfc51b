/**
 * Operators that write the rows of an export. A *cell* is a length (i32), followed by that much text in the syntax of the
 * table. A *cell vector* has the address of a cell for each element, or `rejected`.
 *
 * They format only values that need neither an escape nor a note. The host encodes all others (see
 * export/table-encoder.ts), so those rules have one implementation.
 */
import { csvSyntax, rejected, spanHeaderBytes, spanKeyBytes, unresolved } from '../vector-constants';
import { addKey, Keys } from './keys';
import { allocateScratch } from './memory';
import { formatInteger, integerType, openPlainValue, parseShortDecimal, PlainForm, textType } from './plain-values';
import { Classes, cursor, readVarint } from './sections';
import { beginStream, extendStream, finishStream, getStreamBytes, writeBytes } from './stream';
import { at, copyVector, createVector, doubleAt, put } from './vectors';

const quote: u8 = 0x22;
const zero: u32 = 0x30;
/** A smaller number has at most 15 digits, so JavaScript and spreadsheets keep all of them. */
const digitLimit: i64 = 1_000_000_000_000_000;
/** A spreadsheet cuts off longer text. */
const maxTextBytes: usize = 32_767;
const nsPerMs: u64 = 1_000_000;
const msPerMinute: u64 = 60_000;
/** The longest number, with its sign or decimal point. */
const maxNumberBytes: usize = 24;

@inline
function createCell(length: usize): usize {
  const cell = allocateScratch(4 + length);
  put(cell, 0, <i32>length);
  return cell;
}

function copyToCell(start: usize, end: usize, isQuoted: bool): usize {
  const length = end - start;
  const cell = createCell(length + 2 * usize(isQuoted));
  const text = cell + 4 + usize(isQuoted);
  for (let offset: usize = 0; offset < length; offset += 16) v128.store(text + offset, v128.load(start + offset));
  if (isQuoted) {
    store<u8>(text - 1, quote);
    store<u8>(text + length, quote);
  }
  return cell;
}

/** Whether the text is printable ASCII that cannot be taken for a formula, a separator or an escape. */
function isLiteralText(start: usize, end: usize): bool {
  if (start == end || end - start > maxTextBytes) return false;
  const first = <u32>load<u8>(start);
  // A space, or one of = + - @
  if (first == 0x20 || first == 0x3d || first == 0x2b || first == 0x2d || first == 0x40) return false;
  for (let address = start; address < end; address += 16) {
    const bytes = v128.load(address);
    // The comparison is signed, so it also finds the bytes from 0x80 on. The others are " , ; \
    let special = i8x16.lt_s(bytes, i8x16.splat(0x20));
    special = v128.or(special, i8x16.eq(bytes, i8x16.splat(0x22)));
    special = v128.or(special, i8x16.eq(bytes, i8x16.splat(0x2c)));
    special = v128.or(special, i8x16.eq(bytes, i8x16.splat(0x3b)));
    special = v128.or(special, i8x16.eq(bytes, i8x16.splat(0x5c)));
    const hits = i8x16.bitmask(special);
    if (hits != 0) return address + ctz(hits) >= end;
  }
  return true;
}

/** Returns a cell vector over the classes, in which those that the host must encode are `unresolved`. */
export function formatValues(classes: Classes, used: usize, form: PlainForm, syntax: i32, isLabel: bool): usize {
  const cells = copyVector(used, classes.count);
  const digitsEnd = allocateScratch(maxNumberBytes) + maxNumberBytes;
  const isJson = syntax != csvSyntax;
  for (let code = 0; code < classes.count; code++) {
    if (at(used, code) == rejected) continue;
    const end = classes.getEnd(code);
    const type = openPlainValue(classes.getStart(code), end, form);
    let cell = unresolved;
    if (type == textType && isLiteralText(cursor, end)) {
      // In a spreadsheet, a value that looks like a number may become one.
      if (!isJson || isLabel || isNaN(parseShortDecimal(cursor, end))) cell = <i32>copyToCell(cursor, end, isJson);
    } else if (type == integerType) {
      const value = <i64>readVarint();
      if (value > -digitLimit && value < digitLimit)
        cell = <i32>copyToCell(formatInteger(value, digitsEnd), digitsEnd, isJson && isLabel);
    }
    put(cells, code, cell);
  }
  return cells;
}

/** `ids` has the address of each ID, or `rejected`. An ID has 8 or 16 bytes. */
export function formatIds(ids: usize, count: i32, idBytes: usize, syntax: i32): usize {
  const cells = copyVector(ids, count);
  const text = allocateScratch(32);
  // The digits 0 to 9 and a to f.
  const digits = i64x2(0x3736353433323130, 0x6665646362613938);
  for (let index = 0; index < count; index++) {
    if (at(ids, index) == rejected) continue;
    const bytes = v128.load(at(ids, index));
    const high = i8x16.swizzle(digits, i8x16.shr_u(bytes, 4));
    const low = i8x16.swizzle(digits, v128.and(bytes, i8x16.splat(15)));
    v128.store(text, i8x16.shuffle(high, low, 0, 16, 1, 17, 2, 18, 3, 19, 4, 20, 5, 21, 6, 22, 7, 23));
    v128.store(text + 16, i8x16.shuffle(high, low, 8, 24, 9, 25, 10, 26, 11, 27, 12, 28, 13, 29, 14, 30, 15, 31));
    put(cells, index, <i32>copyToCell(text, text + 2 * idBytes, syntax != csvSyntax));
  }
  return cells;
}

/** Returns the address of each selected element of an array of 8-byte values, and `rejected` for the others. */
export function locateLongs(start: usize, mask: usize, count: i32): usize {
  const addresses = copyVector(mask, count);
  for (let index = 0; index < count; index++) if (at(mask, index) == 0) put(addresses, index, <i32>start + 8 * index);
  return addresses;
}

/** Writes durations in units of ten to the `scale` nanoseconds. `scale` is at most 6, so none needs an exponent. */
export function formatDurations(durations: usize, mask: usize, slotCount: i32, scale: i32): usize {
  const cells = copyVector(mask, slotCount);
  const end = allocateScratch(maxNumberBytes) + maxNumberBytes;
  for (let slot = 0; slot < slotCount; slot++) {
    if (at(mask, slot) == rejected) continue;
    const durationNs = doubleAt(durations, slot);
    if (!(durationNs < <f64>digitLimit)) {
      put(cells, slot, rejected);
      continue;
    }
    let rest = <u64>durationNs;
    let start = end;
    for (let place = 0; place < scale; place++, rest /= 10)
      if (start < end || rest % 10 != 0) store<u8>(--start, zero + <u32>(rest % 10));
    if (start < end) store<u8>(--start, 0x2e);
    put(cells, slot, <i32>copyToCell(formatInteger(<i64>rest, start), end, false));
  }
  return cells;
}

@inline
function getLong(values: usize, slot: i32): u64 {
  return load<u64>(values + (<usize>slot << 3));
}

@inline
function getTimeMs(times: usize, slot: i32): u64 {
  return getLong(times, slot) / nsPerMs;
}

/** Returns the number in `minutes` of each selected time. Its key is the minute since 1970, as an i32. */
export function numberMinutes(times: usize, mask: usize, slotCount: i32, minutes: Keys): usize {
  const numbers = copyVector(mask, slotCount);
  const key = allocateScratch(4);
  put(key, 0, -1);
  for (let slot = 0, number = 0; slot < slotCount; slot++) {
    if (at(mask, slot) == rejected) continue;
    const minute = <i32>(getTimeMs(times, slot) / msPerMinute);
    if (minute != at(key, 0)) {
      put(key, 0, minute);
      number = addKey(minutes, key, 4);
    }
    put(numbers, slot, number);
  }
  return numbers;
}

@inline
function setDigits(end: usize, count: usize, value: u32): void {
  for (let address = end - 1, rest = value; address >= end - count; address--, rest /= 10)
    store<u8>(address, zero + (rest % 10));
}

/**
 * Replaces each cell of a vector, which has the start of a time's minute, with that of the time itself. In CSV, a time is
 * RFC 3339 with milliseconds. Otherwise it is a number of milliseconds.
 */
export function formatTimes(times: usize, cells: usize, slotCount: i32, syntax: i32): usize {
  const digitsEnd = allocateScratch(maxNumberBytes) + maxNumberBytes;
  for (let slot = 0; slot < slotCount; slot++) {
    if (at(cells, slot) == rejected) continue;
    const start = <usize>at(cells, slot) + 4;
    const end = start + at(start, -1);
    const restMs = <u32>(getTimeMs(times, slot) % msPerMinute);
    let cell: usize;
    if (syntax == csvSyntax) {
      cell = copyToCell(start, end, false);
      // The seconds and the milliseconds of 2026-10-25T00:00:00.000Z end at these offsets.
      setDigits(cell + 4 + 19, 2, restMs / 1_000);
      setDigits(cell + 4 + 23, 3, restMs % 1_000);
    } else cell = copyToCell(formatInteger(<i64>parseShortDecimal(start, end) + restMs, digitsEnd), digitsEnd, false);
    put(cells, slot, <i32>cell);
  }
  return cells;
}

const digitBits = 11;
const digitCount = 3;

/** Sorts a list of slots by the leading bits in which their starts differ, with a radix sort. */
export function sortSlots(slots: usize, starts: usize): void {
  const count = at(slots, 0);
  let minNs = u64.MAX_VALUE;
  let maxNs: u64 = 0;
  for (let position = 1; position <= count; position++) {
    minNs = min(minNs, getLong(starts, at(slots, position)));
    maxNs = max(maxNs, getLong(starts, at(slots, position)));
  }
  const droppedBits = max(0, 64 - <i32>clz(maxNs - minNs) - digitCount * digitBits);
  let source = copyVector(slots + 4, count);
  let target = slots + 4;
  // The number of passes is odd, so the last one writes to the list.
  for (let pass = 0; pass < digitCount; pass++) {
    const shift = <u64>(droppedBits + pass * digitBits);
    const offsets = createVector(0, (1 << digitBits) + 1);
    for (let position = 0; position < count; position++) {
      const next = getDigit(getLong(starts, at(source, position)) - minNs, shift) + 1;
      put(offsets, next, at(offsets, next) + 1);
    }
    for (let digit = 1; digit < 1 << digitBits; digit++) put(offsets, digit, at(offsets, digit) + at(offsets, digit - 1));
    for (let position = 0; position < count; position++) {
      const digit = getDigit(getLong(starts, at(source, position)) - minNs, shift);
      put(target, at(offsets, digit), at(source, position));
      put(offsets, digit, at(offsets, digit) + 1);
    }
    const sorted = target;
    target = source;
    source = sorted;
  }
}

@inline
function getDigit(value: u64, shift: u64): i32 {
  return <i32>(value >> shift) & ((1 << digitBits) - 1);
}

/** The columns of a part from which `writeSpanChunk` reads. The host writes it. */
@unmanaged
export class RowSource {
  syntax: i32;
  starts: usize;
  /** Per slot: the address of its trace ID. */
  traceIds: usize;
  spanIds: usize;
  /** Per slot: the number of its traits. */
  traits: usize;
  /** A cell vector for each column of the table. */
  columns: usize;
  columnCount: i32;
}

/** Room for the row that exceeds the size of a chunk, so that the stream rarely grows. */
const spareChunkBytes: usize = 4_096;

/**
 * Writes one row for each slot of a list, from position `start` on, until they have `maxBytes`. Returns the contents of a
 * chunk (see export/span-chunk.ts), and writes its headers. The stream's further word is the next position.
 */
export function writeSpanChunk(source: RowSource, slots: usize, start: i32, maxBytes: usize, headers: usize): usize {
  const isJson = source.syntax != csvSyntax;
  let position = start;
  beginStream(maxBytes + spareChunkBytes);
  for (let header = headers; position < at(slots, 0) && getStreamBytes() < maxBytes; header += spanHeaderBytes) {
    const slot = at(slots, ++position);
    // A row is `a,b` and CRLF, or `[a,b]` and LF.
    if (isJson) store<u8>(extendStream(1), 0x5b);
    for (let column = 0; column < source.columnCount; column++) {
      if (column > 0) store<u8>(extendStream(1), 0x2c);
      const cell = <usize>at(at(source.columns, column), slot);
      writeBytes(cell + 4, at(cell, 0));
    }
    store<u16>(extendStream(2), isJson ? 0x0a5d : 0x0a0d);
    store<u64>(header, bswap(getLong(source.starts, slot)));
    v128.store(header + 8, v128.load(at(source.traceIds, slot)));
    store<u64>(header + 24, getLong(source.spanIds, slot));
    put(header + spanKeyBytes, 0, at(source.traits, slot));
    put(header + spanKeyBytes, 1, <i32>getStreamBytes());
  }
  return finishStream(position);
}
