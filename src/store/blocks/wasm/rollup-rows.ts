/**
 * Builds the rollup rows. A row is a duration histogram of the spans of one series that start in the same minute. Each
 * span is recorded as the code `row << fineBucketBits | bucket`. Finally the codes are sorted, and runs of equal codes
 * are counted.
 */
import { fineBucketBits, rowEntryBytes } from '../summary-constants';

const none: i32 = -1;

@unmanaged
class Row {
  longestNs: u64;
  /** `longestNs` in microseconds, rounded up. Set by `closeRows`. */
  longestUs: f64;
  series: i32;
  /** Minutes since the Unix epoch. */
  minute: i32;
  /** A mask of the frames that contain this row's spans. Frame i sets bit (i mod 8). */
  frames: i32;
}

export let rows: usize = 0;
export let rowsSize: i32 = 0;
let rowsCapacity: i32 = 0;

/**
 * A hash table from (series, minute) to the row ID plus one, with 0 for an empty slot. The load factor is at most 0.5.
 */
let slots: usize = 0;
let slotsCapacity: i32 = 0;
let slotsMask: i32 = 0;
const minSlots: i32 = 4_096;

/** Caches the most recent row of each series, which most spans hit. */
@unmanaged
class LastRow {
  row: i32;
  minute: i32;
}
const lastRowsSize: i32 = 1_025;
const lastRows: usize = memory.data(8 * 1_025, 8);

/** One code per span until `closeRows`, and afterward the distinct codes in ascending order. */
export let codes: usize = 0;
/** The span count of each distinct code. Valid only after `closeRows`. */
export let codeCounts: usize = 0;
export let codesSize: i32 = 0;
let codesCapacity: i32 = 0;

/**
 * Caches the minute of the previous span and its half-open range, because a division costs more than all the other work
 * per span.
 */
let minute: i32 = 0;
let minuteStartNs: u64 = 0;
let minuteEndNs: u64 = 0;
const nsPerMinute: u64 = 60_000_000_000;

/** Clears all rows and keeps their memory. */
export function resetRows(): void {
  // Size the table for the number of rows in the previous block.
  let slotCount = minSlots;
  while (slotCount < 2 * rowsSize) slotCount <<= 1;
  resetSlots(slotCount);
  memory.fill(lastRows, 0xff, 8 * <usize>lastRowsSize);
  rowsSize = 0;
  codesSize = 0;
  minuteStartNs = minuteEndNs = 0;
}

/** Clears the hash table and sets its size. */
function resetSlots(size: i32): void {
  if (size > slotsCapacity) {
    if (slots !== 0) heap.free(slots);
    slots = heap.alloc(<usize>size << 2);
    slotsCapacity = size;
  }
  slotsMask = size - 1;
  memory.fill(slots, 0, <usize>size << 2);
}

/** Copies the first `used` bytes into a new allocation of `capacity` bytes, and frees the old one. */
function reallocate(from: usize, used: usize, capacity: usize): usize {
  const to = heap.alloc(capacity);
  memory.copy(to, from, used);
  if (from !== 0) heap.free(from);
  return to;
}

/** Counts one span. Series 0 to 1,024 use the `LastRow` cache, and overflow series always use the hash table. */
export function countInRow(series: i32, startNs: u64, ns: u64, frameBit: i32): void {
  if (startNs < minuteStartNs || startNs >= minuteEndNs) {
    minute = <i32>(startNs / nsPerMinute);
    minuteStartNs = <u64>minute * nsPerMinute;
    minuteEndNs = minuteStartNs + nsPerMinute;
  }
  const id = getRow(series);
  const row = changetype<Row>(rows + <usize>id * rowEntryBytes);
  row.longestNs = max(row.longestNs, ns);
  row.frames |= frameBit;
  if (codesSize === codesCapacity) growCodes();
  store<u32>(codes + (<usize>codesSize << 2), (<u32>id << fineBucketBits) | getFineBucket(ns));
  codesSize += 1;
}

/**
 * Must match the fine buckets in duration-buckets.ts: each range (2^(k-1), 2^k] ns has 16 equal buckets, and bucket 0
 * covers up to 1 ns.
 */
@inline
function getFineBucket(ns: u64): u32 {
  if (ns <= 1) return 0;
  const value = ns - 1;
  const zeros = clz<u64>(value);
  const subBucket = <u32>((value << zeros) >> 59) & 15;
  return min<u32>((1 << fineBucketBits) - 1, (<u32>(64 - zeros) << 4) | subBucket);
}

@inline
function getRow(series: i32): i32 {
  if (<u32>series >= <u32>lastRowsSize) return findRow(series);
  const last = changetype<LastRow>(lastRows + (<usize>series << 3));
  if (last.minute !== minute) {
    last.row = findRow(series);
    last.minute = minute;
  }
  return last.row;
}

@inline
function getHomeSlot(series: i32, minute: i32): i32 {
  const hash = (<u32>series * 0x9e3779b1) ^ (<u32>minute * 0x85ebca6b);
  return <i32>(hash ^ (hash >>> 15)) & slotsMask;
}

/** Returns the ID of the row for this series and the current `minute`, creating it if necessary. */
function findRow(series: i32): i32 {
  let slot = getHomeSlot(series, minute);
  for (;;) {
    const id = load<i32>(slots + (<usize>slot << 2)) - 1;
    if (id === none) break;
    const row = changetype<Row>(rows + <usize>id * rowEntryBytes);
    if (row.series === series && row.minute === minute) return id;
    slot = (slot + 1) & slotsMask;
  }
  if (rowsSize === rowsCapacity) {
    rowsCapacity = max(2_048, 2 * rowsCapacity);
    rows = reallocate(rows, <usize>rowsSize * rowEntryBytes, <usize>rowsCapacity * rowEntryBytes);
  }
  const id = rowsSize;
  const row = changetype<Row>(rows + <usize>id * rowEntryBytes);
  row.longestNs = 0;
  row.series = series;
  row.minute = minute;
  row.frames = 0;
  store<i32>(slots + (<usize>slot << 2), id + 1);
  rowsSize += 1;
  if (2 * rowsSize > slotsMask) growSlots();
  return id;
}

function growSlots(): void {
  resetSlots(2 * (slotsMask + 1));
  for (let id = 0; id < rowsSize; id += 1) {
    const row = changetype<Row>(rows + <usize>id * rowEntryBytes);
    let slot = getHomeSlot(row.series, row.minute);
    while (load<i32>(slots + (<usize>slot << 2)) !== 0) slot = (slot + 1) & slotsMask;
    store<i32>(slots + (<usize>slot << 2), id + 1);
  }
}

function growCodes(): void {
  codesCapacity = max(8_192, 2 * codesCapacity);
  codes = reallocate(codes, <usize>codesSize << 2, <usize>codesCapacity << 2);
  if (codeCounts !== 0) heap.free(codeCounts);
  codeCounts = heap.alloc(<usize>codesCapacity << 2);
}

// ---- Finishing a block

/** Sorts the codes and counts equal ones. Call it after the last span. */
export function closeRows(): void {
  for (let id = 0; id < rowsSize; id += 1) {
    const row = changetype<Row>(rows + <usize>id * rowEntryBytes);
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
const digitCounters: usize = memory.data(4 * 2_048, 8);

/** An LSD radix sort that uses `codeCounts` as its scratch buffer. */
function sortCodes(): void {
  const bytes = <usize>codesSize << 2;
  const bits = fineBucketBits + 32 - clz<u32>(rowsSize);
  for (let shift: u32 = 0; shift < <u32>bits; shift += digitBits) {
    memory.fill(digitCounters, 0, 4 * 2_048);
    for (let from = codes; from < codes + bytes; from += 4) {
      const counter = getDigitCounter(load<u32>(from), shift);
      store<u32>(counter, load<u32>(counter) + 1);
    }
    let sum: u32 = 0;
    for (let counter = digitCounters; counter < digitCounters + 4 * 2_048; counter += 4) {
      const size = load<u32>(counter);
      store<u32>(counter, sum);
      sum += size;
    }
    for (let from = codes; from < codes + bytes; from += 4) {
      const counter = getDigitCounter(load<u32>(from), shift);
      const position = load<u32>(counter);
      store<u32>(counter, position + 1);
      store<u32>(codeCounts + (<usize>position << 2), load<u32>(from));
    }
    const scratch = codes;
    codes = codeCounts;
    codeCounts = scratch;
  }
}

/** Returns the address of the counter for the code's digit at `shift`. */
@inline
function getDigitCounter(code: u32, shift: u32): usize {
  return digitCounters + (<usize>((code >>> shift) & 2_047) << 2);
}
