/**
 * The table in which every aggregation accumulates. A *row* has the spans with one value of each key, in one time step.
 * Each key has a dictionary of its values, and a row's number is that of its tuple of value numbers and step. With one
 * key and no steps, it is the number of the value, so some rows may be unused.
 *
 *   row: spans (f64) | errors (f64) | `Amount` for each amount | `Distinct` for each distinct count
 */
import { missingMarker } from '../vector-constants';
import { addKey, createKeys, Keys, measureKeys, numberTuples } from './keys';
import { allocateScratch, allocateState, createInState, createPagedArray, PagedArray } from './memory';
import { SamplePool, Samples } from './samples';
import { at, findRepeatEnd, put } from './vectors';

export const errorsOffset = 8;
const countsBytes = 16;

/** The parts of an amount that integers without a distribution do not need. */
@unmanaged
export class AmountDetails extends Samples {
  /** What the sum of decimals has beyond its floor, in units of 10^-fractionDigits. */
  fraction: u64;
  /** A compensated sum of the doubles that have too many digits to be decimals. */
  floatSum: f64;
  compensation: f64;
  flags: i32;
  /** A list of `Page`. Once it has one, the distribution keeps no samples. */
  firstPage: usize;
}

@unmanaged
export class Amount {
  count: f64;
  /** The number of spans that have a value. A span can have several. */
  spanCount: f64;
  min: f64;
  max: f64;
  /** The floor of the exact sum, as a 96-bit integer. */
  sumLow: u64;
  sumHigh: i32;
  /** The address of its `AmountDetails`, or 0. */
  details: usize;
}

/** A KMV sketch (see accumulators/distinct-sketch.ts). Its samples are hashes, which may repeat until it is compacted. */
@unmanaged
export class Sketch extends Samples {
  /** Larger hashes cannot be among the smallest. */
  threshold: f64;
  compactedCount: i32;
}

@unmanaged
export class Distinct {
  /** The number of spans that have a value. */
  spanCount: f64;
  valueCount: i32;
  /** The address of its `Sketch`, or 0. */
  sketch: usize;
}

/** The values of one distinct count, and the rows that have each. */
@unmanaged
export class ValueSet {
  values: Keys;
  /** Per value: its first row plus one, and the number of its last further membership plus one. 0 stands for none. */
  heads: PagedArray;
  /** The further memberships, as pairs of a value and a row. Many values are in only one row. */
  memberships: Keys;
  /** Per further membership: the number of the value's previous one, plus one. */
  links: PagedArray;
}

@unmanaged
export class Table {
  keyCount: i32;
  hasSteps: bool;
  amountCount: i32;
  /** Bit n is set if amount n has a distribution. */
  distributionBits: i32;
  distinctCount: i32;
  /** A distribution with more values than this has only buckets. */
  maxSamples: i32;
  /** The number of hashes that a sketch keeps, beyond which its count is an estimate. */
  maxHashes: i32;
  /** The `Keys` of each key, followed by the `ValueSet` of each distinct count. */
  dictionaries: usize;
  tuples: Keys;
  rows: PagedArray;
  pool: SamplePool;
  /** See `findPage` in amounts.ts. 0 until it is needed. */
  pageCache: usize;

  @inline
  get hasTuples(): bool {
    return this.keyCount != 1 || this.hasSteps;
  }

  @inline
  get rowCount(): i32 {
    return this.hasTuples ? this.tuples.count : this.getDictionary(0).count;
  }

  @inline
  getDictionary(key: i32): Keys {
    return changetype<Keys>(at(this.dictionaries, key));
  }

  @inline
  getValueSet(position: i32): ValueSet {
    return changetype<ValueSet>(at(this.dictionaries, this.keyCount + position));
  }

  /** Returns the number of a row's value for a key or, after the keys, its step. */
  @inline
  getElement(row: i32, position: i32): i32 {
    return this.hasTuples ? at(this.tuples.get(row), position) : row;
  }

  @inline
  getAmount(record: usize, position: i32): Amount {
    return changetype<Amount>(record + countsBytes + position * offsetof<Amount>());
  }

  @inline
  getDistinct(record: usize, position: i32): Distinct {
    return changetype<Distinct>(changetype<usize>(this.getAmount(record, this.amountCount)) + position * offsetof<Distinct>());
  }

  @inline
  hasDistribution(position: i32): bool {
    return ((this.distributionBits >> position) & 1) != 0;
  }
}

export function createTable(
  keyCount: i32,
  hasSteps: bool,
  amountCount: i32,
  distributionBits: i32,
  distinctCount: i32,
  maxSamples: i32,
  maxHashes: i32,
): Table {
  const table = createInState<Table>();
  table.keyCount = keyCount;
  table.hasSteps = hasSteps;
  table.amountCount = amountCount;
  table.distributionBits = distributionBits;
  table.distinctCount = distinctCount;
  table.maxSamples = maxSamples;
  table.maxHashes = maxHashes;
  table.tuples = createKeys();
  table.rows = createPagedArray(countsBytes + amountCount * offsetof<Amount>() + distinctCount * offsetof<Distinct>());
  table.pool = createInState<SamplePool>();
  table.pool.freeLists = allocateState(4 * 32);
  table.dictionaries = allocateState(4 * (keyCount + distinctCount));
  for (let key = 0; key < keyCount; key++) put(table.dictionaries, key, changetype<i32>(createDictionary()));
  for (let position = 0; position < distinctCount; position++) {
    const set = createInState<ValueSet>();
    set.values = createDictionary();
    set.heads = createPagedArray(8);
    set.memberships = createKeys();
    set.links = createPagedArray(4);
    put(table.dictionaries, keyCount + position, changetype<i32>(set));
  }
  return table;
}

export function createDictionary(): Keys {
  const keys = createKeys();
  const marker = allocateScratch(1);
  store<u8>(marker, missingMarker);
  addKey(keys, marker, 1);
  return keys;
}

export function getDictionary(table: Table, key: i32): Keys {
  return table.getDictionary(key);
}

export function getDistinctValues(table: Table, position: i32): Keys {
  return table.getValueSet(position).values;
}

/** Also makes the records of all rows accessible. */
export function countRows(table: Table): i32 {
  table.rows.reserve(table.rowCount);
  return table.rowCount;
}

export function getElement(table: Table, row: i32, position: i32): i32 {
  return table.getElement(row, position);
}

export function getRecord(table: Table, row: i32): usize {
  return table.rows.at(row);
}

/** Returns the size of everything but the distinct values. */
export function measureRows(table: Table): f64 {
  let bytes = <f64>table.rowCount * table.rows.recordBytes + table.pool.usedBytes + measureKeys(table.tuples);
  for (let key = 0; key < table.keyCount; key++) bytes += measureKeys(table.getDictionary(key));
  return bytes;
}

/** `tuple` has the number of each key's value and, if the table has steps, the step. */
export function addRow(table: Table, tuple: usize): i32 {
  const row = table.hasTuples ? addKey(table.tuples, tuple, 4 * (table.keyCount + i32(table.hasSteps))) : at(tuple, 0);
  table.rows.reserve(table.rowCount);
  return row;
}

/** Like `addRow`, for the selected slots of vectors, which must be `rejected` for all other slots if there is one key. */
export function addRows(table: Table, mask: usize, slotCount: i32, vectors: usize): usize {
  const rows = table.hasTuples
    ? numberTuples(table.tuples, mask, slotCount, vectors, table.keyCount + i32(table.hasSteps))
    : <usize>at(vectors, 0);
  table.rows.reserve(table.rowCount);
  return rows;
}

@inline
export function increase(address: usize, amount: f64): void {
  store<f64>(address, load<f64>(address) + amount);
}

export function addSpans(table: Table, row: i32, spans: f64, errors: f64): void {
  increase(table.rows.at(row), spans);
  increase(table.rows.at(row) + errorsOffset, errors);
}

/** Counts the slots in their rows, as spans or as errors. */
export function countSlots(table: Table, rows: usize, slotCount: i32, areErrors: bool): void {
  for (let start = 0, end = 0; start < slotCount; start = end) {
    end = findRepeatEnd(rows, start, slotCount);
    if (at(rows, start) >= 0) increase(table.rows.at(at(rows, start)) + (areErrors ? errorsOffset : 0), end - start);
  }
}

/** An amount can be in another row than its span, so a row without spans can be in use. */
export function isRowUsed(table: Table, row: i32): bool {
  const record = table.rows.at(row);
  if (load<f64>(record) > 0) return true;
  for (let position = 0; position < table.amountCount; position++) {
    const amount = table.getAmount(record, position);
    if (amount.count > 0 || amount.details != 0) return true;
  }
  return false;
}

/** Returns the number of spans that lack a key or, if `key` is negative, of all spans. */
export function countSpans(table: Table, key: i32): f64 {
  let count: f64 = 0;
  for (let row = 0, rowCount = countRows(table); row < rowCount; row++)
    if (key < 0 || table.getElement(row, key) == 0) count += load<f64>(table.rows.at(row));
  return count;
}
