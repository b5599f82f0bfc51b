/**
 * Accumulates distinct counts: exactly, as sets of values, or as sketches. A value is stored once, with a linked list
 * of the rows that have it, so one pass over the values counts any number of unions of rows.
 *
 *   stream of values, per value: length (i32) | bytes | number of rows (i32) | rows (i32)
 */
import { listBase, unresolved } from '../vector-constants';
import { addText, computeFingerprint, finishTextHash, hashKey, initialTextState, isInPartition } from './hashes';
import { addKey, getKeyLength, measureKeys } from './keys';
import { allocateScratch, createInState } from './memory';
import { beginStream, finishStream, getStreamBytes, writeBytes, writeInteger, rewriteInteger } from './stream';
import { pushSample, resizeSamples, sortDoubles } from './samples';
import { Distinct, Sketch, Table } from './table';
import { at, doubleAt, put, putDouble } from './vectors';

const hashRange: f64 = 281474976710656;
const minCompactionCount = 64;

/** What a table keeps of the values that it receives. The host writes it. */
@unmanaged
export class ValuePolicy {
  keepsValues: i32;
  keepsSketches: i32;
  /** Only the values of this hash partition are kept. Sketches get all of them. */
  partitionIndex: u32;
  partitionCount: u32;
  /** Whether the values are trace IDs instead of text. */
  areTraceIds: i32;
}

export function measureValues(table: Table): f64 {
  let bytes: f64 = 0;
  for (let position = 0; position < table.distinctCount; position++) {
    const set = table.getValueSet(position);
    bytes += measureKeys(set.values) + 8 * <f64>set.values.count;
    bytes += measureKeys(set.memberships) + 4 * <f64>set.memberships.count;
  }
  return bytes;
}

/** Returns false if the row already had the value. `pair` is scratch memory for two i32. */
@inline
function addMembership(table: Table, position: i32, value: i32, row: i32, pair: usize): bool {
  const set = table.getValueSet(position);
  set.heads.reserve(set.values.count);
  const head = set.heads.at(value);
  if (at(head, 0) == row + 1) return false;
  if (at(head, 0) == 0) put(head, 0, row + 1);
  else {
    const count = set.memberships.count;
    put(pair, 0, value);
    put(pair, 1, row);
    if (addKey(set.memberships, pair, 8) < count) return false;
    set.links.reserve(count + 1);
    store<i32>(set.links.at(count), at(head, 1));
    put(head, 1, count + 1);
  }
  table.getDistinct(table.rows.at(row), position).valueCount++;
  return true;
}

/**
 * Adds the values of each slot to its row. An element of `values` is a number in the set's dictionary, which is 0 for
 * no value, or refers to a list of such numbers.
 */
export function addDistinctSlots(table: Table, position: i32, rows: usize, values: usize, slotCount: i32): void {
  const pair = allocateScratch(8);
  for (let slot = 0, lastRow = -1, lastValue = 0; slot < slotCount; slot++) {
    const row = at(rows, slot);
    const value = at(values, slot);
    if (row < 0 || value == 0) continue;
    table.getDistinct(table.rows.at(row), position).spanCount += 1;
    if (row == lastRow && value == lastValue) continue;
    lastRow = row;
    lastValue = value;
    if (value > 0) addMembership(table, position, value, row, pair);
    else
      for (let list = <usize>(listBase - value), index = at(list, 0); index > 0; index--)
        addMembership(table, position, at(list, index), row, pair);
  }
}

export function addDistinctSpans(table: Table, position: i32, row: i32, spanCount: f64): void {
  table.getDistinct(table.rows.at(row), position).spanCount += spanCount;
}

/**
 * Adds one value to `rowCount` elements of `rows`. Unless `targets` is 0, each element selects one of its elements
 * instead, which is a row, is negative, or refers to a list of rows.
 */
export function addDistinctValue(
  table: Table,
  position: i32,
  policy: ValuePolicy,
  start: usize,
  length: i32,
  rows: usize,
  rowCount: i32,
  targets: usize,
  pair: usize,
): void {
  const isKept =
    policy.keepsValues != 0 &&
    (policy.partitionCount == 1 || isInPartition(hashKey(start, length), policy.partitionIndex, policy.partitionCount));
  let value = -1;
  let hash: f64 = -1;
  for (let index = 0; index < rowCount; index++) {
    const target = targets == 0 ? at(rows, index) : at(targets, at(rows, index));
    const isList = target < unresolved;
    const list = <usize>(listBase - target);
    for (let member = isList ? at(list, 0) : i32(target >= 0); member > 0; member--) {
      const row = isList ? at(list, member) : target;
      if (isKept && value < 0) value = addKey(table.getValueSet(position).values, start, length);
      if ((isKept && !addMembership(table, position, value, row, pair)) || policy.keepsSketches == 0) continue;
      if (hash < 0)
        hash = <f64>(policy.areTraceIds != 0 ? computeFingerprint(start) : finishTextHash(addText(initialTextState, start, length)));
      addToSketch(table, table.getDistinct(table.rows.at(row), position), hash);
    }
  }
}

/** Writes the values from `start` on, until the stream has `maxBytes`. Returns the stream, whose extra word is the next value. */
export function writeValues(table: Table, position: i32, start: i32, maxBytes: usize): usize {
  const set = table.getValueSet(position);
  set.heads.reserve(set.values.count);
  beginStream();
  let value = start;
  for (; value < set.values.count && getStreamBytes() < maxBytes; value++) {
    const head = set.heads.at(value);
    if (at(head, 0) == 0) continue;
    const key = set.values.get(value);
    writeInteger(getKeyLength(key));
    writeBytes(key, getKeyLength(key));
    const countOffset = getStreamBytes();
    writeInteger(0);
    writeInteger(at(head, 0) - 1);
    for (let link = at(head, 1); link != 0; link = load<i32>(set.links.at(link - 1)))
      writeInteger(at(set.memberships.get(link - 1), 1));
    rewriteInteger(countOffset, <i32>((getStreamBytes() - countOffset) >> 2) - 1);
  }
  return finishStream(value);
}

/** Adds a stream of values. `targets` maps its rows to those of the table, as in `addDistinctValue`. */
export function mergeValues(table: Table, position: i32, policy: ValuePolicy, start: usize, end: usize, targets: usize): void {
  const pair = allocateScratch(8);
  for (let address = start; address < end; ) {
    const length = load<i32>(address);
    const rows = address + 8 + length;
    const rowCount = load<i32>(rows - 4);
    addDistinctValue(table, position, policy, address + 4, length, rows, rowCount, targets, pair);
    address = rows + 4 * rowCount;
  }
}

/**
 * Counts the values [start, end) in each union of rows. `targets` has, per row, a negative number or a reference to
 * the list of its unions. `state` has two i32 per union, which start out as 0: its count, and its last value.
 */
export function countUnions(table: Table, position: i32, start: i32, end: i32, targets: usize, state: usize): void {
  const set = table.getValueSet(position);
  set.heads.reserve(set.values.count);
  for (let value = start; value < end; value++) {
    const head = set.heads.at(value);
    if (at(head, 0) == 0) continue;
    countInUnions(at(targets, at(head, 0) - 1), value, state);
    for (let link = at(head, 1); link != 0; link = load<i32>(set.links.at(link - 1)))
      countInUnions(at(targets, at(set.memberships.get(link - 1), 1)), value, state);
  }
}

@inline
function countInUnions(target: i32, value: i32, state: usize): void {
  if (target >= unresolved) return;
  for (let list = <usize>(listBase - target), index = at(list, 0); index > 0; index--) {
    const union = state + 8 * at(list, index);
    if (at(union, 1) != value) put(union, 0, at(union, 0) + 1);
    put(union, 1, value);
  }
}

export function addToSketch(table: Table, distinct: Distinct, hash: f64): void {
  if (distinct.sketch == 0) {
    distinct.sketch = changetype<usize>(createInState<Sketch>());
    changetype<Sketch>(distinct.sketch).threshold = hashRange;
    table.pool.usedBytes += offsetof<Sketch>();
  }
  const sketch = changetype<Sketch>(distinct.sketch);
  if (hash >= sketch.threshold) return;
  pushSample(table.pool, sketch, hash);
  if (sketch.count > sketch.compactedCount + min(table.maxHashes, sketch.compactedCount + minCompactionCount))
    compactSketch(table, sketch);
}

/** Adds f64 hashes to the sketch of a row. */
export function addHashes(table: Table, position: i32, row: i32, hashes: usize, count: i32): void {
  const distinct = table.getDistinct(table.rows.at(row), position);
  for (let index = 0; index < count; index++) addToSketch(table, distinct, doubleAt(hashes, index));
}

/** Keeps the smallest `maxHashes + 1` distinct hashes. */
function compactSketch(table: Table, sketch: Sketch): void {
  if (sketch.count == sketch.compactedCount) return;
  sortDoubles(sketch.values, sketch.count);
  let count = 1;
  for (let index = 1; index < sketch.count && count <= table.maxHashes; index++)
    if (doubleAt(sketch.values, index) != doubleAt(sketch.values, count - 1))
      putDouble(sketch.values, count++, doubleAt(sketch.values, index));
  if (count > table.maxHashes) sketch.threshold = doubleAt(sketch.values, table.maxHashes);
  resizeSamples(table.pool, sketch, count);
  sketch.compactedCount = count;
}

export function estimateDistinct(table: Table, distinct: Distinct): f64 {
  if (distinct.sketch == 0) return 0;
  const sketch = changetype<Sketch>(distinct.sketch);
  compactSketch(table, sketch);
  if (sketch.threshold == hashRange) return sketch.count;
  return max<f64>(sketch.count, floor((table.maxHashes * hashRange) / sketch.threshold + 0.5));
}
