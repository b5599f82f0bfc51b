/** Converts the distribution of durations in a row to the buckets of common/duration-buckets.ts. */
import { bucketsPerPage } from '../vector-constants';
import { droppedBits, Page } from './amounts';
import { beginStream, extendStream, finishStream } from './stream';
import { AmountDetails, countRows, increase, Table } from './table';
import { allocateScratch } from './memory';
import { doubleAt, putDouble } from './vectors';

const fineBucketCount = 1_024;

/** Equals `toFineBucket` for whole numbers. All whole numbers in a bucket of a distribution have the same result. */
@inline
function toFineBucket(ns: f64): i32 {
  return ns <= 1 ? 0 : min(fineBucketCount - 1, <i32>(reinterpret<u64>(ceil(ns) - 1) >> 48) - 1022 * 16);
}

/**
 * Summarizes amount 0 of the rows [start, end) of a table with one key. Returns a stream of f64, which has for each row
 * with spans: its value | step | spans | sum | minimum | maximum | number of buckets | the buckets | their counts.
 * Each 2^`mergedBits` adjacent buckets are counted in the first of them.
 */
export function writeSummaries(table: Table, start: i32, end: i32, mergedBits: i32): usize {
  const counts = allocateScratch(8 * fineBucketCount);
  memory.fill(counts, 0, 8 * fineBucketCount);
  countRows(table);
  beginStream();
  for (let row = start; row < end; row++) {
    const record = table.rows.at(row);
    if (load<f64>(record) == 0) continue;
    const header = extendStream(7 * 8);
    memory.fill(header, 0, 7 * 8);
    putDouble(header, 0, table.getElement(row, 0));
    putDouble(header, 1, table.hasSteps ? table.getElement(row, 1) : 0);
    putDouble(header, 2, load<f64>(record));
    if (table.amountCount == 0) continue;
    const amount = table.getAmount(record, 0);
    const details = changetype<AmountDetails>(amount.details);
    const floatSum = amount.details == 0 ? 0 : details.floatSum + details.compensation;
    putDouble(header, 3, <f64>amount.sumHigh * 18446744073709551616.0 + <f64>amount.sumLow + floatSum);
    putDouble(header, 4, amount.min);
    putDouble(header, 5, amount.max);
    if (!table.hasDistribution(0)) continue;
    const first = toFineBucket(amount.min) >> mergedBits;
    const last = toFineBucket(amount.max) >> mergedBits;
    countBuckets(details, counts, first, mergedBits);
    let bucketCount = 0;
    for (let bucket = first; bucket <= last; bucket++) bucketCount += i32(doubleAt(counts, bucket) != 0);
    putDouble(header, 6, bucketCount);
    const buckets = extendStream(16 * bucketCount);
    for (let bucket = first, index = 0; bucket <= last; bucket++) {
      if (doubleAt(counts, bucket) == 0) continue;
      putDouble(buckets, index, bucket << mergedBits);
      putDouble(buckets, bucketCount + index++, doubleAt(counts, bucket));
      putDouble(counts, bucket, 0);
    }
  }
  return finishStream(end);
}

function countBuckets(details: AmountDetails, counts: usize, first: i32, mergedBits: i32): void {
  for (let index = 0; index < details.count; index++)
    increase(counts + 8 * (toFineBucket(doubleAt(details.values, index)) >> mergedBits), 1);
  for (let page = details.firstPage; page != 0; page = changetype<Page>(page).next)
    for (let index = 0; index < bucketsPerPage; index++) {
      const count = doubleAt(page + offsetof<Page>(), index);
      const bucket = changetype<Page>(page).number * bucketsPerPage + index;
      if (count == 0) continue;
      const belowBound = bucket == 0 ? 0 : reinterpret<f64>((<u64>bucket << droppedBits) - 1);
      increase(counts + 8 * max(first, toFineBucket(belowBound) >> mergedBits), count);
    }
}
