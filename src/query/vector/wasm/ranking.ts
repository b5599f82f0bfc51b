/**
 * Selects the top groups of a table that has no steps and no lists, in the order of measure/report/group-ranking.ts. The host
 * ranks the rows whose value a double cannot decide.
 */
import {
  fractionDigits,
  hasFloatFlag,
  hasFractionFlag,
  isIrregularFlag,
  rejected,
  scoreErrorRate,
  scoreErrors,
  scoreMax,
  scoreMean,
  scoreMin,
  scorePercentile,
  scoreSketch,
  scoreSpans,
  scoreValueCount,
  unresolved,
} from '../vector-constants';
import { maxSafeInteger } from './amounts';
import { estimateDistinct } from './distinct';
import { getKeyLength } from './keys';
import { allocateScratch } from './memory';
import { getPowerOfTen } from './plain-values';
import { sortDoubles } from './samples';
import { Amount, AmountDetails, errorsOffset, isRowUsed, Table } from './table';
import { at, doubleAt, put, putDouble } from './vectors';

/** No score is infinite, so this stands for one that the host must compute. */
const undecided: f64 = Infinity;

/**
 * Writes an f64 for each of the rows [start, end) to `scores`, which is NaN if it has no value. Writes to `states`
 * whether the row is ranked here (0), `unresolved`, or unused (`rejected`).
 */
export function scoreRows(
  table: Table,
  start: i32,
  end: i32,
  kind: i32,
  position: i32,
  percent: f64,
  scores: usize,
  states: usize,
): void {
  for (let row = start; row < end; row++) {
    const record = table.rows.at(row);
    const spans = load<f64>(record);
    let score: f64;
    if (kind == scoreSpans) score = spans;
    else if (kind == scoreErrors) score = load<f64>(record, errorsOffset);
    else if (kind == scoreErrorRate) score = load<f64>(record, errorsOffset) / spans;
    else if (kind == scoreValueCount) score = table.getDistinct(record, position).valueCount;
    else if (kind == scoreSketch) score = estimateDistinct(table, table.getDistinct(record, position));
    else score = scoreAmount(table.getAmount(record, position), kind, percent);
    putDouble(scores, row, score);
    put(states, row, !isRowUsed(table, row) ? rejected : score == undecided ? unresolved : 0);
  }
}

function scoreAmount(amount: Amount, kind: i32, percent: f64): f64 {
  const details = changetype<AmountDetails>(amount.details);
  const flags = amount.details == 0 ? 0 : details.flags;
  if ((flags & isIrregularFlag) != 0) return undecided;
  if (amount.count == 0) return NaN;
  if (kind == scoreMin || kind == scoreMax) return kind == scoreMin ? amount.min : amount.max;
  if (kind == scorePercentile) {
    if (amount.details == 0 || <f64>details.count != amount.count) return undecided;
    sortDoubles(details.values, details.count);
    const rank = max<f64>(1, ceil((nearest(percent * 1e4) * amount.count) / 1e6));
    return doubleAt(details.values, <i32>rank - 1);
  }
  const whole = <f64><i64>amount.sumLow;
  if (amount.sumHigh != <i32>(<i64>amount.sumLow >> 63) || abs(whole) > maxSafeInteger) return undecided;
  const divisor = kind == scoreMean ? amount.count : 1;
  if ((flags & (hasFractionFlag | hasFloatFlag)) == 0) return whole / divisor;
  let fraction = details.fraction;
  let scale = fractionDigits;
  for (; scale > 0 && fraction % 10 == 0; scale--) fraction /= 10;
  const power = getPowerOfTen(scale);
  // One division of exact operands gives the nearest double, so equal decimals tie.
  const isExact = (abs(whole) + 1) * power <= maxSafeInteger && power * divisor <= maxSafeInteger;
  if (!isExact && (flags & hasFloatFlag) == 0) return undecided;
  // The two parts of a negative sum would cancel, so the fraction is then taken from the ceiling.
  const rounded = whole < 0 ? whole + 1 - <f64>(<u64>power - fraction) / power : whole + <f64>fraction / power;
  const decimal = isExact ? (whole * power + <f64>fraction) / (power * divisor) : rounded / divisor;
  return (details.floatSum + details.compensation) / divisor + decimal;
}

/** Returns a list of the first `limit` rows whose state is 0, in no particular order. `direction` is 1 for ascending. */
export function selectTopRows(table: Table, scores: usize, states: usize, limit: i32, direction: f64): usize {
  const list = allocateScratch(4 + (<usize>min(limit, table.rowCount) << 2));
  // A binary heap whose root, at position 1, is the row that ranks last.
  let count = 0;
  for (let row = 0; row < table.rowCount && limit > 0; row++) {
    if (at(states, row) != 0) continue;
    let position = 1;
    if (count < limit) {
      for (position = ++count; position > 1 && precedes(table, scores, direction, at(list, position >> 1), row); position >>= 1)
        put(list, position, at(list, position >> 1));
    } else if (precedes(table, scores, direction, row, at(list, 1))) {
      for (let child = 2; child <= count; child = 2 * position) {
        if (child < count && precedes(table, scores, direction, at(list, child), at(list, child + 1))) child++;
        if (!precedes(table, scores, direction, row, at(list, child))) break;
        put(list, position, at(list, child));
        position = child;
      }
    } else continue;
    put(list, position, row);
  }
  put(list, 0, count);
  return list;
}

function precedes(table: Table, scores: usize, direction: f64, a: i32, b: i32): bool {
  const left = direction * doubleAt(scores, a);
  const right = direction * doubleAt(scores, b);
  if (left != right && !(isNaN(left) && isNaN(right))) return left < right || isNaN(right);
  for (let key = 0; key < table.keyCount; key++) {
    const leftValue = table.getElement(a, key);
    const rightValue = table.getElement(b, key);
    if (leftValue == rightValue) continue;
    // A string precedes null.
    if (leftValue == 0 || rightValue == 0) return rightValue == 0;
    return precedesAsUtf16(table.getDictionary(key).get(leftValue), table.getDictionary(key).get(rightValue));
  }
  return false;
}

/** Compares two different UTF-8 strings as JavaScript compares them. */
function precedesAsUtf16(a: usize, b: usize): bool {
  const commonLength = min(getKeyLength(a), getKeyLength(b));
  let offset = 0;
  while (offset < commonLength && load<u8>(a + offset) == load<u8>(b + offset)) offset++;
  return rankByte(a, offset) < rankByte(b, offset);
}

function rankByte(text: usize, offset: i32): i32 {
  if (offset == getKeyLength(text)) return -1;
  const byte = <i32>load<u8>(text + offset);
  // In UTF-16, the characters from U+E000 to U+FFFF follow the surrogates of all higher ones.
  return byte == 0xee || byte == 0xef ? byte + 0x10 : byte;
}
