/**
 * Accumulates numbers with the results of `NumberSummary` and `QuantileSketch` (see measure/). A double with at most 15
 * digits stands for that decimal, and is summed exactly. Any other goes into a sum with Neumaier's compensation.
 */
import { bucketsPerPage, fractionDigits, hasFloatFlag, hasFractionFlag } from '../vector-constants';
import { allocateState, createInState } from './memory';
import { getPowerOfTen, maxExactPower } from './plain-values';
import { pushSample, resizeSamples } from './samples';
import { Amount, AmountDetails, increase, Table } from './table';
import { at, doubleAt, findRepeatEnd } from './vectors';

export const maxSafeInteger: f64 = 9007199254740991;
export const fractionUnit: u64 = 1_000_000_000_000_000_000;
const maxDecimalUnits: f64 = 1e15;
/** No sum of smaller doubles overflows. */
const maxRegularDouble: f64 = 1e270;
/** This many safe integers can be summed in 64 bits. */
const slotsPerSum = 512;

/** The buckets of one power of two. Their counts (f64) follow it. */
@unmanaged
export class Page {
  number: i32;
  next: usize;
}

export const pageBytes = offsetof<Page>() + 8 * bucketsPerPage;

/** Returns the number of decimal places, or -1 if the value has more than 15 digits. */
function findScale(value: f64): i32 {
  for (let scale = 0; scale <= maxExactPower; scale++) {
    const units = nearest(value * getPowerOfTen(scale));
    if (abs(units) >= maxDecimalUnits) break;
    if (units / getPowerOfTen(scale) == value) return scale;
  }
  return -1;
}

/** The host sums the other finite doubles, and ignores the rest. */
export function isRegularAmount(value: f64): bool {
  return abs(value) < maxRegularDouble && (value == 0 || abs(value) >= 1e-3 || findScale(value) <= fractionDigits);
}

@inline
export function getDetails(table: Table, amount: Amount): AmountDetails {
  if (amount.details == 0) {
    amount.details = changetype<usize>(createInState<AmountDetails>());
    table.pool.usedBytes += offsetof<AmountDetails>();
  }
  return changetype<AmountDetails>(amount.details);
}

@inline
export function addToSum(amount: Amount, low: u64, high: i32): void {
  amount.sumLow += low;
  amount.sumHigh += high + i32(amount.sumLow < low);
}

@inline
function addInteger(amount: Amount, value: i64): void {
  addToSum(amount, value, <i32>(value >> 63));
}

/** `fraction` is below `fractionUnit`. */
export function addFraction(amount: Amount, details: AmountDetails, fraction: u64): void {
  details.fraction += fraction;
  if (details.fraction < fractionUnit) return;
  details.fraction -= fractionUnit;
  addInteger(amount, 1);
}

export function addFloat(details: AmountDetails, term: f64): void {
  const old = details.floatSum;
  const sum = old + term;
  details.compensation += abs(old) >= abs(term) ? old - sum + term : term - sum + old;
  details.floatSum = sum;
}

function addNonInteger(table: Table, amount: Amount, value: f64): void {
  const details = getDetails(table, amount);
  const scale = findScale(value);
  details.flags |= scale < 0 ? hasFloatFlag : hasFractionFlag;
  if (scale < 0) return addFloat(details, value);
  const units = <i64>nearest(value * getPowerOfTen(scale));
  const whole = <i64>floor(value);
  addInteger(amount, whole);
  addFraction(amount, details, (units - whole * <i64>getPowerOfTen(scale)) * <i64>getPowerOfTen(fractionDigits - scale));
}

@inline
export function addExtremes(amount: Amount, count: f64, low: f64, high: f64): void {
  if (amount.count == 0 || low < amount.min) amount.min = low;
  if (amount.count == 0 || high > amount.max) amount.max = high;
  amount.count += count;
}

/** Adds the f64 [start, end) that are not NaN, and returns their number. They must be regular. */
@inline
function addDoubles(table: Table, amount: Amount, hasDistribution: bool, values: usize, start: i32, end: i32): i32 {
  let count = 0;
  let sum: i64 = 0;
  let low: f64 = Infinity;
  let high: f64 = -Infinity;
  for (let slot = start; slot < end; slot++) {
    const value = doubleAt(values, slot);
    if (value == trunc(value) && abs(value) <= maxSafeInteger) sum += <i64>value;
    else if (isNaN(value)) continue;
    else addNonInteger(table, amount, value);
    count++;
    if (value < low) low = value;
    if (value > high) high = value;
  }
  if (count == 0) return 0;
  addInteger(amount, sum);
  addExtremes(amount, count, low, high);
  if (hasDistribution) addToDistribution(table, getDetails(table, amount), values + (<usize>start << 3), end - start);
  return count;
}

/** Adds one f64 per slot to its row. NaN stands for no value. */
export function addAmounts(table: Table, position: i32, rows: usize, values: usize, slotCount: i32): void {
  const hasDistribution = table.hasDistribution(position);
  for (let start = 0, end = 0; start < slotCount; start = end) {
    end = findRepeatEnd(rows, start, min(slotCount, start + slotsPerSum));
    if (at(rows, start) < 0) continue;
    const amount = table.getAmount(table.rows.at(at(rows, start)), position);
    const count = addDoubles(table, amount, hasDistribution, values, start, end);
    amount.spanCount += count;
  }
}

/** Adds `count` f64 to one row, of which `spanCount` spans have a value for the first time. */
export function addRowAmounts(table: Table, position: i32, row: i32, values: usize, count: i32, spanCount: f64): void {
  const amount = table.getAmount(table.rows.at(row), position);
  for (let start = 0; start < count; start += slotsPerSum)
    addDoubles(table, amount, table.hasDistribution(position), values, start, min(count, start + slotsPerSum));
  amount.spanCount += spanCount;
}

/** Adds a summary of at least one value, without its distribution. Their exact sum is `whole` plus `fraction`. */
export function addSummary(
  table: Table,
  position: i32,
  row: i32,
  spanCount: f64,
  count: f64,
  low: f64,
  high: f64,
  whole: i64,
  fraction: u64,
  floatSum: f64,
  compensation: f64,
  flags: i32,
): void {
  const amount = table.getAmount(table.rows.at(row), position);
  amount.spanCount += spanCount;
  addExtremes(amount, count, low, high);
  addInteger(amount, whole);
  if (flags == 0) return;
  const details = getDetails(table, amount);
  details.flags |= flags;
  addFraction(amount, details, fraction);
  addFloat(details, floatSum);
  details.compensation += compensation;
}

export function setAmountFlags(table: Table, position: i32, row: i32, flags: i32): void {
  getDetails(table, table.getAmount(table.rows.at(row), position)).flags |= flags;
}

/** Adds f64 only to the distribution of a row. */
export function addSamples(table: Table, position: i32, row: i32, values: usize, count: i32): void {
  addToDistribution(table, getDetails(table, table.getAmount(table.rows.at(row), position)), values, count);
}

/** Adds the counts of a page of buckets, which makes the distribution inexact. */
export function addBuckets(table: Table, position: i32, row: i32, pageNumber: i32, counts: usize): void {
  addPage(table, getDetails(table, table.getAmount(table.rows.at(row), position)), pageNumber, counts);
}

/** Adds a value `count` times, which makes the distribution inexact. */
export function addEstimate(table: Table, position: i32, row: i32, value: f64, count: f64): void {
  addToBucket(table, getDetails(table, table.getAmount(table.rows.at(row), position)), value, count);
}

export function addPage(table: Table, details: AmountDetails, pageNumber: i32, counts: usize): void {
  const sums = findPage(table, details, pageNumber);
  for (let offset = 0; offset < 8 * bucketsPerPage; offset += 16)
    v128.store(sums + offset, f64x2.add(v128.load(sums + offset), v128.load(counts + offset)));
}

export function addToDistribution(table: Table, details: AmountDetails, values: usize, count: i32): void {
  for (let index = 0; index < count; index++) {
    const value = doubleAt(values, index);
    if (isNaN(value)) continue;
    if (details.firstPage == 0 && details.count < table.maxSamples) pushSample(table.pool, details, value);
    else addToBucket(table, details, value, 1);
  }
}

/** The mantissa bits of a double that do not select its bucket. */
export const droppedBits: u64 = 46;

@inline
function addToBucket(table: Table, details: AmountDetails, value: f64, count: f64): void {
  const bits = reinterpret<u64>(abs(value));
  // A bucket includes its upper bound.
  const bucket = value < 0 ? -<i32>(bits >> droppedBits) : <i32>((bits + ((1 << droppedBits) - 1)) >> droppedBits);
  increase(findPage(table, details, bucket >> 6) + ((bucket & (bucketsPerPage - 1)) << 3), count);
}

const pageCacheLength = 1_024;

/**
 * Returns the address of a page's counts. A direct-mapped cache saves walking the list.
 *
 *   entry: address of the details (i32) | page number (i32) | address of the counts (i32) | unused (i32)
 */
@inline
function findPage(table: Table, details: AmountDetails, pageNumber: i32): usize {
  if (table.pageCache == 0) table.pageCache = allocateState(16 * pageCacheLength);
  const owner = changetype<u32>(details);
  const entry = table.pageCache + (((((owner * 0x9e3779b1) >> 22) + pageNumber) & (pageCacheLength - 1)) << 4);
  const tag = <u64>owner | (<u64>pageNumber << 32);
  if (load<u64>(entry) != tag) {
    const counts = findPageInList(table, details, pageNumber);
    store<u64>(entry, tag);
    store<usize>(entry, counts, 8);
  }
  return load<usize>(entry, 8);
}

function findPageInList(table: Table, details: AmountDetails, pageNumber: i32): usize {
  for (let address = details.firstPage; address != 0; address = changetype<Page>(address).next)
    if (changetype<Page>(address).number == pageNumber) return address + offsetof<Page>();
  const page = changetype<Page>(allocateState(pageBytes));
  page.number = pageNumber;
  page.next = details.firstPage;
  details.firstPage = changetype<usize>(page);
  table.pool.usedBytes += pageBytes;
  if (page.next == 0) {
    addToDistribution(table, details, details.values, details.count);
    resizeSamples(table.pool, details, 0);
  }
  return changetype<usize>(page) + offsetof<Page>();
}
