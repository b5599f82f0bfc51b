/**
 * Operators that evaluate the classes of a part. Each returns one element per class. It decides the plain values, and
 * leaves the others `unresolved` for the host. `used` is a mask of the classes that matter.
 */
import {
  maybe,
  no,
  numberByHost,
  numberCompared,
  numberNever,
  rejected,
  textAlways,
  textByHost,
  textContains,
  textEquals,
  textCompared,
  textNever,
  unresolved,
  yes,
} from '../vector-constants';
import { isRegularAmount, maxSafeInteger } from './amounts';
import { addKey, areEqual, Keys } from './keys';
import { allocateScratch, markScratch, releaseScratch } from './memory';
import {
  anyValueStart,
  contains,
  doubleType,
  formatInteger,
  integerType,
  isLosslessText,
  notPlain,
  openPlainValue,
  parseShortDecimal,
  PlainForm,
  textType,
} from './plain-values';
import { Classes, cursor, readVarint } from './sections';
import { at, copyVector, put, putDouble, toVerdict } from './vectors';

/** How to decide the plain values of a condition. The host writes it. */
@unmanaged
export class ValueTest {
  text: i32;
  integer: i32;
  double: i32;
  /** The operand of the test of strings. */
  needle: usize;
  needleLength: i32;
  /** If not 0, every matching class contains the needle. */
  isNeedleRequired: i32;
  /** The operand of the test of numbers, and the verdict for each order of a number relative to it. */
  limit: f64;
  ifLess: i32;
  ifEqual: i32;
  ifGreater: i32;
  ifUnordered: i32;
}

/** Decides the elements of `verdicts` that are `unresolved`, as far as it can. */
export function testValues(classes: Classes, verdicts: usize, form: PlainForm, test: ValueTest): void {
  for (let code = 0; code < classes.count; code++) {
    if (at(verdicts, code) != unresolved) continue;
    const start = classes.getStart(code);
    const end = classes.getEnd(code);
    const type = openPlainValue(start, end, form);
    let verdict = unresolved;
    if (type == textType) verdict = testText(cursor, end, test);
    else if (type == doubleType) verdict = testNumber(load<f64>(cursor), test.double, test);
    else if (type == integerType) {
      const value = <f64><i64>readVarint();
      verdict = testNumber(value, abs(value) > maxSafeInteger ? numberByHost : test.integer, test);
    } else if (test.isNeedleRequired != 0 && !contains(start, end, test.needle, test.needleLength)) verdict = no;
    put(verdicts, code, verdict);
  }
}

@inline
function testNumber(value: f64, kind: i32, test: ValueTest): i32 {
  if (kind == numberByHost || kind == numberNever) return kind == numberByHost ? unresolved : no;
  if (value == test.limit) return test.ifEqual;
  return value < test.limit ? test.ifLess : value > test.limit ? test.ifGreater : test.ifUnordered;
}

@inline
function testText(start: usize, end: usize, test: ValueTest): i32 {
  const kind = test.text;
  const length = <i32>(end - start);
  if (kind == textAlways || kind == textNever) return toVerdict(kind == textAlways);
  if (kind == textContains) return toVerdict(contains(start, end, test.needle, test.needleLength));
  if (kind == textByHost) return test.needleLength == 0 || contains(start, end, test.needle, test.needleLength) ? unresolved : no;
  if (kind == textCompared) {
    const value = parseShortDecimal(start, end);
    return value == Infinity ? unresolved : testNumber(value, numberCompared, test);
  }
  const hasLength = kind == textEquals ? length == test.needleLength : length >= test.needleLength;
  return toVerdict(hasLength && areEqual(start, test.needle, test.needleLength));
}

/** Returns the number that the text of each value has in `keys`. Longer strings than `maxBytes` are unresolved. */
export function numberValues(classes: Classes, used: usize, form: PlainForm, keys: Keys, maxBytes: usize): usize {
  const numbers = copyVector(used, classes.count);
  const mark = markScratch();
  const digitsEnd = allocateScratch(24) + 24;
  for (let code = 0; code < classes.count; code++) {
    if (at(used, code) == rejected) continue;
    const end = classes.getEnd(code);
    const type = openPlainValue(classes.getStart(code), end, form);
    let number = unresolved;
    if (type == textType && end - cursor <= maxBytes && isLosslessText(cursor, end))
      number = addKey(keys, cursor, <i32>(end - cursor));
    else if (type == integerType) {
      const value = <i64>readVarint();
      const start = formatInteger(value, digitsEnd);
      number = addKey(keys, start, <i32>(digitsEnd - start));
    }
    put(numbers, code, number);
  }
  releaseScratch(mark);
  return numbers;
}

/** Returns the number that each plain AnyValue has in `keys`. An empty class gets 0, and any other `irregular`. */
export function numberEncodedValues(classes: Classes, used: usize, form: PlainForm, keys: Keys, irregular: i32): usize {
  const numbers = copyVector(used, classes.count);
  for (let code = 0; code < classes.count; code++) {
    const start = classes.getStart(code);
    const end = classes.getEnd(code);
    if (at(used, code) == rejected || start == end) continue;
    const isPlain = openPlainValue(start, end, form) != notPlain;
    put(numbers, code, isPlain ? addKey(keys, anyValueStart, <i32>(end - anyValueStart)) : irregular);
  }
  return numbers;
}

/** Returns the number of each class in `keys`. Its key is the element of `scopeIds` for its scope, and its partial span. */
export function numberClasses(classes: Classes, used: usize, scopeIds: usize, keys: Keys): usize {
  const numbers = copyVector(used, classes.count);
  for (let code = 0; code < classes.count; code++) {
    if (at(used, code) == rejected) continue;
    const length = classes.getEnd(code) - classes.getStart(code);
    const mark = markScratch();
    const key = allocateScratch(4 + length);
    put(key, 0, at(scopeIds, at(classes.scopes, code)));
    memory.copy(key + 4, classes.getStart(code), length);
    put(numbers, code, addKey(keys, key, 4 + <i32>length));
    releaseScratch(mark);
  }
  return numbers;
}

/**
 * Returns one f64 per class: its amount, or NaN if it has none. Replaces the elements of `used` with `unresolved` where
 * the host must decide.
 */
export function readAmounts(classes: Classes, used: usize, form: PlainForm): usize {
  const amounts = allocateScratch(<usize>classes.count << 3);
  for (let code = 0; code < classes.count; code++) {
    let amount: f64 = NaN;
    if (at(used, code) != rejected) {
      const end = classes.getEnd(code);
      const type = openPlainValue(classes.getStart(code), end, form);
      if (type == textType) amount = parseShortDecimal(cursor, end);
      else if (type == integerType) amount = <f64><i64>readVarint();
      else amount = type == doubleType ? load<f64>(cursor) : Infinity;
      const isRounded = type == integerType && abs(amount) > maxSafeInteger;
      if (isRounded || !(isNaN(amount) || isRegularAmount(amount))) {
        amount = NaN;
        put(used, code, unresolved);
      }
    }
    putDouble(amounts, code, amount);
  }
  return amounts;
}

/** Returns `no` for each class that is empty or plain, and `maybe` for the others. */
export function findIrregularClasses(classes: Classes, form: PlainForm): usize {
  const verdicts = allocateScratch(<usize>classes.count << 2);
  for (let code = 0; code < classes.count; code++) {
    const start = classes.getStart(code);
    const end = classes.getEnd(code);
    put(verdicts, code, start == end || openPlainValue(start, end, form) != notPlain ? no : maybe);
  }
  return verdicts;
}
