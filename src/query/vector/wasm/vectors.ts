/**
 * Operators on vectors. A *vector* is an array of i32 in scratch memory, usually with one element per slot of a part.
 * A *mask* has 0 for a selected slot and `rejected` for any other. A *repeat* is a stretch of equal elements. Similar
 * spans are adjacent, so operators handle a whole repeat at once. A *list* is a count, followed by that many elements.
 */
import { bitwiseOr, minimum, mixed, no, rejected, yes } from '../vector-constants';
import { allocateScratch, check } from './memory';

@inline
export function at(vector: usize, index: i32): i32 {
  return load<i32>(vector + (<usize>index << 2));
}

@inline
export function put(vector: usize, index: i32, value: i32): void {
  store<i32>(vector + (<usize>index << 2), value);
}

@inline
export function doubleAt(doubles: usize, index: i32): f64 {
  return load<f64>(doubles + (<usize>index << 3));
}

@inline
export function putDouble(doubles: usize, index: i32, value: f64): void {
  store<f64>(doubles + (<usize>index << 3), value);
}

/** May also overwrite the three elements after `end`. */
@inline
export function fillAndOverrun(vector: usize, start: i32, end: i32, value: i32): void {
  const values = i32x4.splat(value);
  for (let index = start; index < end; index += 4) v128.store(vector + (<usize>index << 2), values);
}

/** Returns the end of the repeat that begins at `start`, or `limit` if that is smaller. */
@inline
export function findRepeatEnd(vector: usize, start: i32, limit: i32): i32 {
  const values = i32x4.splat(at(vector, start));
  for (let index = start + 1; index < limit; index += 4) {
    const different = i32x4.bitmask(i32x4.ne(v128.load(vector + (<usize>index << 2)), values));
    if (different != 0) return min(limit, index + ctz(different));
  }
  return limit;
}

export function createVector(value: i32, length: i32): usize {
  const vector = allocateScratch(<usize>length << 2);
  fillAndOverrun(vector, 0, length, value);
  return vector;
}

export function copyVector(vector: usize, length: i32): usize {
  const copy = allocateScratch(<usize>length << 2);
  memory.copy(copy, vector, <usize>length << 2);
  return copy;
}

/** Returns the element that fills a nonempty vector, or `mixed`. */
export function findCommon(vector: usize, length: i32): i32 {
  return findRepeatEnd(vector, 0, length) == length ? at(vector, 0) : mixed;
}

/** The result replaces `left`. */
export function combine(left: usize, right: usize, length: i32, operation: i32): usize {
  for (let offset: usize = 0; offset < <usize>length << 2; offset += 16) {
    const a = v128.load(left + offset);
    const b = v128.load(right + offset);
    const result = operation == bitwiseOr ? v128.or(a, b) : operation == minimum ? i32x4.min_s(a, b) : i32x4.max_s(a, b);
    v128.store(left + offset, result);
  }
  return left;
}

/** Returns a vector with `ifEqual` where an element equals `value`, and `otherwise` elsewhere. */
export function choose(vector: usize, length: i32, value: i32, ifEqual: i32, otherwise: i32): usize {
  const result = allocateScratch(<usize>length << 2);
  for (let offset: usize = 0; offset < <usize>length << 2; offset += 16) {
    const isEqual = i32x4.eq(v128.load(vector + offset), i32x4.splat(value));
    v128.store(result + offset, v128.bitselect(i32x4.splat(ifEqual), i32x4.splat(otherwise), isEqual));
  }
  return result;
}

/** Replaces each element with `replacement`, unless `conditions` has `value` there. */
export function replaceUnless(vector: usize, length: i32, conditions: usize, value: i32, replacement: i32): usize {
  for (let index = 0; index < length; index++) if (at(conditions, index) != value) put(vector, index, replacement);
  return vector;
}

/** Counts the elements that are not negative, and differ from those of `others`. */
export function countDifferent(vector: usize, others: usize, length: i32): i32 {
  let count = 0;
  for (let index = 0; index < length; index++) count += i32(at(vector, index) >= 0 && at(vector, index) != at(others, index));
  return count;
}

/** Negates verdicts in place. */
export function negate(verdicts: usize, length: i32): usize {
  for (let offset: usize = 0; offset < <usize>length << 2; offset += 16)
    v128.store(verdicts + offset, i32x4.sub(i32x4.splat(yes), v128.load(verdicts + offset)));
  return verdicts;
}

/** Returns the element of `table` that each code selects. A negative code gives `ifRejected`. */
export function gather(codes: usize, length: i32, table: usize, ifRejected: i32): usize {
  const result = allocateScratch(<usize>length << 2);
  for (let start = 0, end = 0; start < length; start = end) {
    const code = at(codes, start);
    end = at(codes, start + 1) == code ? findRepeatEnd(codes, start, length) : start + 1;
    fillAndOverrun(result, start, end, code < 0 ? ifRejected : at(table, code));
  }
  return result;
}

/** Like `gather`, for a table and a result of f64. A negative code gives NaN. */
export function gatherDoubles(codes: usize, length: i32, table: usize): usize {
  const result = allocateScratch(<usize>length << 3);
  for (let slot = 0; slot < length; slot++) {
    const code = at(codes, slot);
    putDouble(result, slot, code < 0 ? NaN : doubleAt(table, code));
  }
  return result;
}

/** Returns a mask that selects the codes below `codeCount` which occur in the vector. */
export function findUsedCodes(codes: usize, length: i32, codeCount: i32): usize {
  const mask = createVector(rejected, codeCount);
  for (let slot = 0; slot < length; slot = findRepeatEnd(codes, slot, length)) {
    const code = at(codes, slot);
    check(code < codeCount);
    if (code >= 0) put(mask, code, 0);
  }
  return mask;
}

export function countEqual(vector: usize, length: i32, value: i32): i32 {
  let counts = i32x4.splat(0);
  let index = 0;
  for (; index + 4 <= length; index += 4)
    counts = i32x4.sub(counts, i32x4.eq(v128.load(vector + (<usize>index << 2)), i32x4.splat(value)));
  let count = i32x4.extract_lane(counts, 0) + i32x4.extract_lane(counts, 1);
  count += i32x4.extract_lane(counts, 2) + i32x4.extract_lane(counts, 3);
  for (; index < length; index++) count += i32(at(vector, index) == value);
  return count;
}

/** Returns a list of the positions that have `value`. */
export function listEqual(vector: usize, length: i32, value: i32): usize {
  const count = countEqual(vector, length, value);
  const list = allocateScratch(4 + (<usize>count << 2));
  put(list, 0, count);
  for (let index = 0, listed = 0; listed < count; index++) if (at(vector, index) == value) put(list, ++listed, index);
  return list;
}

/** Returns a list of the elements that are not negative. */
export function listSelected(vector: usize, length: i32): usize {
  const list = allocateScratch(4 + (<usize>length << 2));
  let count = 0;
  for (let index = 0; index < length; index++) if (at(vector, index) >= 0) put(list, ++count, at(vector, index));
  put(list, 0, count);
  return list;
}

/** Converts unsigned integers of one, two or four bytes to a vector. */
export function widen(source: usize, length: i32, elementBytes: i32): usize {
  if (elementBytes == 4) return source;
  const vector = allocateScratch(<usize>length << 2);
  for (let index = 0; index < length; index += 4) {
    const words = elementBytes == 2 ? v128.load(source + 2 * index) : v128.load8x8_u(source + index);
    v128.store(vector + (<usize>index << 2), i32x4.extend_low_i16x8_u(words));
  }
  return vector;
}

/** Returns the low byte of each element. */
export function narrow(vector: usize, length: i32): usize {
  const bytes = allocateScratch(length);
  for (let index = 0; index < length; index++) store<u8>(bytes + index, at(vector, index));
  return bytes;
}

/** Returns a vector with one of three verdicts per f64, by its order relative to `limit`. */
export function compareDoubles(doubles: usize, length: i32, limit: f64, ifLess: i32, ifEqual: i32, ifGreater: i32): usize {
  const verdicts = allocateScratch(<usize>length << 2);
  for (let slot = 0; slot < length; slot++) {
    const value = doubleAt(doubles, slot);
    put(verdicts, slot, select(ifLess, select(ifGreater, ifEqual, value > limit), value < limit));
  }
  return verdicts;
}

/**
 * Looks up each u64 among `boundCount` ascending u64 bounds. If n bounds do not exceed it, its result is element n of
 * `results`.
 */
export function findIntervals(values: usize, length: i32, bounds: usize, boundCount: i32, results: usize): usize {
  const vector = allocateScratch(<usize>length << 2);
  // The values [from, from + width) have the same result as the previous slot.
  let from: u64 = 0;
  let width: u64 = 0;
  let result = 0;
  for (let slot = 0; slot < length; slot++) {
    const value = load<u64>(values + (<usize>slot << 3));
    if (value - from >= width) {
      let low = 0;
      for (let high = boundCount; low < high; ) {
        const middle = (low + high) >> 1;
        if (load<u64>(bounds + (<usize>middle << 3)) <= value) low = middle + 1;
        else high = middle;
      }
      from = low == 0 ? 0 : load<u64>(bounds + (<usize>(low - 1) << 3));
      width = (low == boundCount ? u64.MAX_VALUE : load<u64>(bounds + (<usize>low << 3))) - from;
      result = at(results, low);
    }
    put(vector, slot, result);
  }
  return vector;
}

@inline
export function toVerdict(isMatch: bool): i32 {
  return isMatch ? yes : no;
}
