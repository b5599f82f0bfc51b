/** Growing arrays of doubles in state memory: the values of a small distribution, and the hashes of a sketch. */
import { allocateState } from './memory';
import { at, doubleAt, put, putDouble } from './vectors';

/** Its capacity is the smallest power of two that holds the count, and at least 2. */
@unmanaged
export class Samples {
  values: usize;
  count: i32;
}

/** Recycles the arrays of one table, and accounts for the memory of its accumulators outside the rows. */
@unmanaged
export class SamplePool {
  /** By the logarithm of the capacity: the first unused array, whose first word links to the next. */
  freeLists: usize;
  usedBytes: f64;
}

@inline
function getSizeClass(count: i32): i32 {
  return 32 - clz(max(2, count) - 1);
}

@inline
export function pushSample(pool: SamplePool, samples: Samples, value: f64): void {
  const count = samples.count;
  if ((count & (count - 1)) == 0 && count != 1) resizeSamples(pool, samples, count + 1);
  else {
    samples.count = count + 1;
    pool.usedBytes += 8;
  }
  putDouble(samples.values, count, value);
}

/** Keeps the first values. */
export function resizeSamples(pool: SamplePool, samples: Samples, count: i32): void {
  const oldValues = samples.values;
  const oldCount = samples.count;
  const sizeClass = getSizeClass(count);
  samples.count = count;
  pool.usedBytes += 8 * (count - oldCount);
  if (oldCount > 0 && count > 0 && sizeClass == getSizeClass(oldCount)) return;
  samples.values = 0;
  if (count > 0) {
    const recycled = <usize>at(pool.freeLists, sizeClass);
    if (recycled != 0) put(pool.freeLists, sizeClass, load<i32>(recycled));
    samples.values = recycled != 0 ? recycled : allocateState(8 << sizeClass);
    memory.copy(samples.values, oldValues, 8 * min(count, oldCount));
  }
  if (oldCount == 0) return;
  store<i32>(oldValues, at(pool.freeLists, getSizeClass(oldCount)));
  put(pool.freeLists, getSizeClass(oldCount), oldValues);
}

/** A heapsort, whose time does not depend on the order that a client chooses. */
export function sortDoubles(values: usize, count: i32): void {
  for (let root = (count >> 1) - 1; root >= 0; root--) siftDown(values, root, count, doubleAt(values, root));
  for (let end = count - 1; end > 0; end--) {
    const value = doubleAt(values, end);
    putDouble(values, end, doubleAt(values, 0));
    siftDown(values, 0, end, value);
  }
}

@inline
function siftDown(values: usize, root: i32, count: i32, value: f64): void {
  for (let child = 2 * root + 1; child < count; child = 2 * root + 1) {
    child += i32(child + 1 < count) & i32(doubleAt(values, child + 1) > doubleAt(values, child));
    if (doubleAt(values, child) <= value) break;
    putDouble(values, root, doubleAt(values, child));
    root = child;
  }
  putDouble(values, root, value);
}
