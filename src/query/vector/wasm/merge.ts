/**
 * Moves rows between tables, which may be in different instances, as two streams with one item per row. The streams
 * never leave the process.
 *
 *   keys:          per key: length (i32) | value; then the step (i32). An unused row has only the length -1.
 *   accumulators:  length of the rest (i32) | record | per `AmountDetails`: itself, its samples, the number of its pages
 *                  (i32), and those | per `Sketch`: the number of its hashes (i32), and those
 */
import { listBase, listMarker, missingMarker, rejected, unresolved } from '../vector-constants';
import { addExtremes, addFloat, addFraction, addPage, addToDistribution, addToSum, getDetails, Page, pageBytes } from './amounts';
import { addToSketch } from './distinct';
import { addCodeUnit, addText, finishTextHash, initialTextState, isInPartition } from './hashes';
import { addKey, findKey, getKeyLength, Keys } from './keys';
import { allocateScratch } from './memory';
import { beginStream, finishStream, getStreamBytes, rewriteInteger, writeBytes, writeInteger } from './stream';
import { addRow, AmountDetails, countRows, errorsOffset, increase, isRowUsed, Sketch, Table } from './table';
import { at, doubleAt, put } from './vectors';

/** Writes the rows from `start` on, until the stream has `maxBytes`. Its extra word is the next row. */
export function writeAccumulators(table: Table, start: i32, maxBytes: usize): usize {
  beginStream();
  let row = start;
  for (const rowCount = countRows(table); row < rowCount && getStreamBytes() < maxBytes; row++) {
    const record = table.rows.at(row);
    const lengthOffset = getStreamBytes();
    writeInteger(0);
    writeBytes(record, table.rows.recordBytes);
    for (let position = 0; position < table.amountCount; position++) {
      const details = table.getAmount(record, position).details;
      if (details != 0) writeDetails(changetype<AmountDetails>(details));
    }
    for (let position = 0; position < table.distinctCount; position++) {
      const sketch = table.getDistinct(record, position).sketch;
      if (sketch == 0) continue;
      writeInteger(changetype<Sketch>(sketch).count);
      writeBytes(changetype<Sketch>(sketch).values, 8 * changetype<Sketch>(sketch).count);
    }
    rewriteInteger(lengthOffset, <i32>(getStreamBytes() - lengthOffset) - 4);
  }
  return finishStream(row);
}

function writeDetails(details: AmountDetails): void {
  writeBytes(changetype<usize>(details), offsetof<AmountDetails>());
  writeBytes(details.values, 8 * details.count);
  const countOffset = getStreamBytes();
  writeInteger(0);
  let pageCount = 0;
  for (let page = details.firstPage; page != 0; page = changetype<Page>(page).next, pageCount++) writeBytes(page, pageBytes);
  rewriteInteger(countOffset, pageCount);
}

/**
 * Adds each item of a stream to the element of `targets` at its position, which is a row, is negative, or refers to a
 * list of rows. With `addsValueCounts`, the items have other distinct values than the table, which will not follow.
 */
export function mergeAccumulators(table: Table, start: usize, end: usize, targets: usize, addsValueCounts: bool): void {
  for (let item = start, index = 0; item < end; item += 4 + load<i32>(item), index++) {
    const target = at(targets, index);
    if (target >= 0) mergeItem(table, item + 4, table.rows.at(target), addsValueCounts);
    else if (target < unresolved)
      for (let list = <usize>(listBase - target), member = at(list, 0); member > 0; member--)
        mergeItem(table, item + 4, table.rows.at(at(list, member)), addsValueCounts);
  }
}

function mergeItem(table: Table, source: usize, record: usize, addsValueCounts: bool): void {
  increase(record, load<f64>(source));
  increase(record + errorsOffset, load<f64>(source, errorsOffset));
  let address = source + table.rows.recordBytes;
  for (let position = 0; position < table.amountCount; position++) {
    const from = table.getAmount(source, position);
    const amount = table.getAmount(record, position);
    amount.spanCount += from.spanCount;
    if (from.count > 0) addExtremes(amount, from.count, from.min, from.max);
    addToSum(amount, from.sumLow, from.sumHigh);
    if (from.details == 0) continue;
    const fromDetails = changetype<AmountDetails>(address);
    const details = getDetails(table, amount);
    details.flags |= fromDetails.flags;
    addFraction(amount, details, fromDetails.fraction);
    addFloat(details, fromDetails.floatSum);
    details.compensation += fromDetails.compensation;
    address += offsetof<AmountDetails>();
    addToDistribution(table, details, address, fromDetails.count);
    address += 8 * fromDetails.count + 4;
    for (let pageCount = load<i32>(address - 4); pageCount > 0; pageCount--, address += pageBytes)
      addPage(table, details, changetype<Page>(address).number, address + offsetof<Page>());
  }
  for (let position = 0; position < table.distinctCount; position++) {
    const from = table.getDistinct(source, position);
    const distinct = table.getDistinct(record, position);
    distinct.spanCount += from.spanCount;
    if (addsValueCounts) distinct.valueCount += from.valueCount;
    if (from.sketch == 0) continue;
    const hashCount = load<i32>(address);
    for (let index = 0; index < hashCount; index++) addToSketch(table, distinct, doubleAt(address + 4, index));
    address += 4 + 8 * hashCount;
  }
}

/** Writes the keys of the rows [start, end). */
export function writeKeys(table: Table, start: i32, end: i32): usize {
  beginStream();
  for (let row = start; row < end; row++) {
    if (!isRowUsed(table, row)) {
      writeInteger(-1);
      continue;
    }
    for (let key = 0; key < table.keyCount; key++) {
      const value = table.getDictionary(key).get(table.getElement(row, key));
      writeInteger(getKeyLength(value));
      writeBytes(value, getKeyLength(value));
    }
    writeInteger(table.hasSteps ? table.getElement(row, table.keyCount) : 0);
  }
  return finishStream(end);
}

/** The groups that a table keeps apart. The host writes it. See measure/group-keys.ts. */
@unmanaged
export class GroupFilter {
  partitionIndex: u32;
  partitionCount: u32;
  /** A `Keys` with the hashes (f64) of the selected groups, or 0 to select all. */
  selectedHashes: usize;
  /** If not 0, the other groups are dropped. Otherwise they get an empty list for each key that they have. */
  dropsOthers: i32;
}

/**
 * Adds `count` items of a stream of keys, and writes the row of each to `rows`. The host must add an item that is
 * `unresolved`, because it has a list or needs JSON escapes. Returns the address of each item.
 */
export function mergeKeys(table: Table, start: usize, count: i32, firstStep: i32, filter: GroupFilter, rows: usize): usize {
  const items = allocateScratch(<usize>count << 2);
  const tuple = allocateScratch(4 * table.keyCount + 8);
  const emptyList = allocateScratch(4);
  store<u32>(emptyList, listMarker | (0x5b << 8) | (0x5d << 16));
  const isFiltered = filter.partitionCount > 1 || filter.selectedHashes != 0;
  for (let index = 0, address = start; index < count; index++) {
    const item = address;
    put(items, index, item);
    if (load<i32>(item) < 0) {
      put(rows, index, rejected);
      address += 4;
      continue;
    }
    let hasList = false;
    for (let key = 0; key < table.keyCount; key++, address += 4 + load<i32>(address))
      hasList = hasList || (load<i32>(address) > 0 && load<u8>(address, 4) == listMarker);
    const step = firstStep + load<i32>(address);
    address += 4;
    const verdict = hasList ? unresolved : isFiltered ? testGroup(item, table.keyCount, filter, tuple) : 0;
    if (verdict == unresolved || (verdict == rejected && filter.dropsOthers != 0)) {
      put(rows, index, verdict);
      continue;
    }
    for (let key = 0, value = item; key < table.keyCount; key++, value += 4 + load<i32>(value)) {
      const isReplaced = verdict == rejected && !isMissing(value);
      const dictionary = table.getDictionary(key);
      put(tuple, key, isReplaced ? addKey(dictionary, emptyList, 3) : addKey(dictionary, value + 4, load<i32>(value)));
    }
    put(tuple, table.keyCount, step);
    put(rows, index, addRow(table, tuple));
  }
  return items;
}

@inline
function isMissing(value: usize): bool {
  return load<i32>(value) == 1 && load<u8>(value, 4) == missingMarker;
}

/** Hashes the JSON of a group's key. Returns 0 if the filter selects it. `buffer` has room for an f64. */
function testGroup(item: usize, keyCount: i32, filter: GroupFilter, buffer: usize): i32 {
  const quote = 0x22;
  let state = addCodeUnit(initialTextState, 0x5b);
  for (let key = 0, value = item; key < keyCount; key++, value += 4 + load<i32>(value)) {
    if (key > 0) state = addCodeUnit(state, 0x2c);
    if (isMissing(value)) {
      // null
      state = addCodeUnit(addCodeUnit(addCodeUnit(addCodeUnit(state, 0x6e), 0x75), 0x6c), 0x6c);
      continue;
    }
    for (let offset = 0; offset < load<i32>(value); offset++) {
      const byte = <i32>load<u8>(value + offset, 4);
      if (byte < 0x20 || byte == quote || byte == 0x5c) return unresolved;
    }
    state = addCodeUnit(addText(addCodeUnit(state, quote), value + 4, load<i32>(value)), quote);
  }
  const hash = finishTextHash(addCodeUnit(state, 0x5d));
  store<f64>(buffer, <f64>hash);
  const isSelected =
    filter.partitionCount > 1
      ? isInPartition(<u32>hash, filter.partitionIndex, filter.partitionCount)
      : findKey(changetype<Keys>(filter.selectedHashes), buffer, 8) >= 0;
  return isSelected ? 0 : rejected;
}

/**
 * Writes `group × stepCount + step` for each of the rows [start, end) to `results`. `groups` has the tuples of value
 * numbers of some groups, and all others get the number after them. A row with a nonempty list is `unresolved`.
 */
export function findRowGroups(table: Table, start: i32, end: i32, groups: Keys, stepCount: i32, results: usize): void {
  const tuple = allocateScratch(4 * table.keyCount);
  for (let row = start; row < end; row++) {
    let hasList = false;
    for (let key = 0; key < table.keyCount; key++) {
      put(tuple, key, table.getElement(row, key));
      const value = table.getDictionary(key).get(at(tuple, key));
      hasList = hasList || (getKeyLength(value) > 3 && load<u8>(value) == listMarker);
    }
    const group = findKey(groups, tuple, 4 * table.keyCount);
    const step = table.hasSteps ? table.getElement(row, table.keyCount) : 0;
    const result = hasList ? unresolved : (group < 0 ? groups.count : group) * stepCount + step;
    put(results, row, isRowUsed(table, row) ? result : rejected);
  }
}
