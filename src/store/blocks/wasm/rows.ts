/**
 * Counts spans by row and duration. A row is the spans of a series that start in the same minute. Each span is noted as a number,
 * `row << fineBucketBits | bucket`. In the end these are sorted, so that equal ones stand side by side.
 */
import { fineBucketBits, rowEntryBytes } from '../summary-numbers';

const none: i32 = -1;

@unmanaged
class Row {
  longestNs: u64;
  /** The same in us, rounded up. `closeRows` writes it. */
  longestUs: f64;
  series: i32;
  /** Since the Unix epoch. */
  minute: i32;
  /** Bit n is set if a frame whose number modulo 8 is n has such a span. */
  frames: i32;
}

export let rows: usize = 0;
export let rowsSize: i32 = 0;
let rowsRoom: i32 = 0;

/** Finds a row by series and minute: its number + 1, or 0. At most half of the slots is taken. */
let slots: usize = 0;
let slotsRoom: i32 = 0;
let slotsMask: i32 = 0;
const slotsMin: i32 = 4_096;

/** The row that a series had last. Most spans need no other. */
@unmanaged
class LastRow {
  row: i32;
  minute: i32;
}
const lastRowsSize: i32 = 1_025;
const lastRows: usize = memory.data(8 * 1_025, 8);

/** Per span, until `closeRows`. Afterwards per row and bucket, ascending. */
export let codes: usize = 0;
/** Per row and bucket: its spans. Before `closeRows` it has no meaning. */
export let codeCounts: usize = 0;
export let codesSize: i32 = 0;
let codesRoom: i32 = 0;

/** The minute of the last span, which is [minuteFrom, minuteTo) ns. A division takes longer than all the rest. */
let minute: i32 = 0;
let minuteFrom: u64 = 0;
let minuteTo: u64 = 0;
const nsPerMinute: u64 = 60_000_000_000;

/** Forgets all rows, and keeps the memory. */
export function beginRows(): void {
  // As many slots as the last block had use for.
  let wanted = slotsMin;
  while (wanted < 2 * rowsSize) wanted <<= 1;
  setSlots(wanted);
  memory.fill(lastRows, 0xff, 8 * <usize>lastRowsSize);
  rowsSize = 0;
  codesSize = 0;
  minuteFrom = minuteTo = 0;
}

/** Empties the slots, of which there are `size` from now on. */
function setSlots(size: i32): void {
  if (size > slotsRoom) {
    if (slots !== 0) heap.free(slots);
    slots = heap.alloc(<usize>size << 2);
    slotsRoom = size;
  }
  slotsMask = size - 1;
  memory.fill(slots, 0, <usize>size << 2);
}

/** Moves the first `used` bytes to a place with more room. */
function moved(from: usize, used: usize, room: usize): usize {
  const to = heap.alloc(room);
  memory.copy(to, from, used);
  if (from !== 0) heap.free(from);
  return to;
}

/** Counts a span of any series. Those from 0 to 1,024 are found without a search. */
export function countInRow(series: i32, startNs: u64, ns: u64, frameBit: i32): void {
  if (startNs < minuteFrom || startNs >= minuteTo) {
    minute = <i32>(startNs / nsPerMinute);
    minuteFrom = <u64>minute * nsPerMinute;
    minuteTo = minuteFrom + nsPerMinute;
  }
  const number = rowOf(series);
  const row = changetype<Row>(rows + <usize>number * rowEntryBytes);
  row.longestNs = max(row.longestNs, ns);
  row.frames |= frameBit;
  if (codesSize === codesRoom) growCodes();
  store<u32>(codes + (<usize>codesSize << 2), (<u32>number << fineBucketBits) | bucketOf(ns));
  codesSize += 1;
}

/** `toFineBucket` of rollups.ts: 16 buckets of equal width in (2^(k-1), 2^k] ns, and the first one up to 1 ns. */
@inline
function bucketOf(ns: u64): u32 {
  if (ns <= 1) return 0;
  const value = ns - 1;
  const zeros = clz<u64>(value);
  const rest = <u32>((value << zeros) >> 59) & 15;
  return min<u32>((1 << fineBucketBits) - 1, (<u32>(64 - zeros) << 4) | rest);
}

@inline
function rowOf(series: i32): i32 {
  if (<u32>series >= <u32>lastRowsSize) return findRow(series);
  const last = changetype<LastRow>(lastRows + (<usize>series << 3));
  if (last.minute !== minute) {
    last.row = findRow(series);
    last.minute = minute;
  }
  return last.row;
}

@inline
function slotOf(series: i32, minute: i32): i32 {
  const hash = (<u32>series * 0x9e3779b1) ^ (<u32>minute * 0x85ebca6b);
  return <i32>(hash ^ (hash >>> 15)) & slotsMask;
}

/** The number of the row of this series and `minute`. */
function findRow(series: i32): i32 {
  let slot = slotOf(series, minute);
  for (;;) {
    const number = load<i32>(slots + (<usize>slot << 2)) - 1;
    if (number === none) break;
    const row = changetype<Row>(rows + <usize>number * rowEntryBytes);
    if (row.series === series && row.minute === minute) return number;
    slot = (slot + 1) & slotsMask;
  }
  if (rowsSize === rowsRoom) {
    rowsRoom = max(2_048, 2 * rowsRoom);
    rows = moved(rows, <usize>rowsSize * rowEntryBytes, <usize>rowsRoom * rowEntryBytes);
  }
  const number = rowsSize;
  const row = changetype<Row>(rows + <usize>number * rowEntryBytes);
  row.longestNs = 0;
  row.series = series;
  row.minute = minute;
  row.frames = 0;
  store<i32>(slots + (<usize>slot << 2), number + 1);
  rowsSize += 1;
  if (2 * rowsSize > slotsMask) growSlots();
  return number;
}

function growSlots(): void {
  setSlots(2 * (slotsMask + 1));
  for (let number = 0; number < rowsSize; number += 1) {
    const row = changetype<Row>(rows + <usize>number * rowEntryBytes);
    let slot = slotOf(row.series, row.minute);
    while (load<i32>(slots + (<usize>slot << 2)) !== 0) slot = (slot + 1) & slotsMask;
    store<i32>(slots + (<usize>slot << 2), number + 1);
  }
}

function growCodes(): void {
  codesRoom = max(8_192, 2 * codesRoom);
  codes = moved(codes, <usize>codesSize << 2, <usize>codesRoom << 2);
  if (codeCounts !== 0) heap.free(codeCounts);
  codeCounts = heap.alloc(<usize>codesRoom << 2);
}

// ---- The end of a block

/** No span comes any more: sorts the codes, and counts equal ones. */
export function closeRows(): void {
  for (let number = 0; number < rowsSize; number += 1) {
    const row = changetype<Row>(rows + <usize>number * rowEntryBytes);
    row.longestUs = <f64>(row.longestNs / 1_000 + <u64>(row.longestNs % 1_000 !== 0));
  }
  sortCodes();
  let size = 0;
  for (let from = 0; from < codesSize; ) {
    const code = load<u32>(codes + (<usize>from << 2));
    const first = from;
    while (from < codesSize && load<u32>(codes + (<usize>from << 2)) === code) from += 1;
    store<u32>(codes + (<usize>size << 2), code);
    store<u32>(codeCounts + (<usize>size << 2), from - first);
    size += 1;
  }
  codesSize = size;
}

const digitBits: u32 = 11;
const digits: usize = memory.data(4 * 2_048, 8);

/** A radix sort. `codeCounts` is its second room. */
function sortCodes(): void {
  const bytes = <usize>codesSize << 2;
  const bits = fineBucketBits + 32 - clz<u32>(rowsSize);
  for (let shift: u32 = 0; shift < <u32>bits; shift += digitBits) {
    memory.fill(digits, 0, 4 * 2_048);
    for (let from = codes; from < codes + bytes; from += 4) {
      const digit = digitOf(load<u32>(from), shift);
      store<u32>(digit, load<u32>(digit) + 1);
    }
    let sum: u32 = 0;
    for (let digit = digits; digit < digits + 4 * 2_048; digit += 4) {
      const size = load<u32>(digit);
      store<u32>(digit, sum);
      sum += size;
    }
    for (let from = codes; from < codes + bytes; from += 4) {
      const digit = digitOf(load<u32>(from), shift);
      const place = load<u32>(digit);
      store<u32>(digit, place + 1);
      store<u32>(codeCounts + (<usize>place << 2), load<u32>(from));
    }
    const before = codes;
    codes = codeCounts;
    codeCounts = before;
  }
}

/** Where the number of codes with the same digit stands. */
@inline
function digitOf(code: u32, shift: u32): usize {
  return digits + (<usize>((code >>> shift) & 2_047) << 2);
}
