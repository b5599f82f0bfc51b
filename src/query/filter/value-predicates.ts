/**
 * Predicates on a single attribute value. Strings are compared as bytes, and 64-bit integers without loss of precision.
 */
import type { ComparisonOperator, ValueTest } from '../language/query.ts';
import { compileStringTest, decodeUtf8Range, type StringPredicate } from './string-predicates.ts';

/** One predicate for each value type. An array or map passes if any of its values does. A bytes value never passes. */
export interface ValuePredicate {
  readonly string: StringPredicate;
  readonly bool: (value: boolean) => boolean;
  /** The value is high * 2^32 + low, where `high` carries the sign. */
  readonly integer: (high: number, low: number) => boolean;
  readonly double: (value: number) => boolean;
}

const neverMatches = (): boolean => false;

/** Throws a PatternError if the test has an invalid or oversized pattern. */
export function compileValueTest(test: Exclude<ValueTest, { kind: 'exists' }>): ValuePredicate {
  switch (test.kind) {
    case 'equals':
      return compileEquals(test.text, test.isString);
    case 'compare': {
      const { operator, value } = test;
      return {
        string: (bytes, start, end) =>
          applyComparison(parseExactNumber(decodeUtf8Range(bytes, start, end)), operator, value),
        bool: neverMatches,
        integer: (high, low) => applyComparison(joinInt64(high, low), operator, value),
        double: (number) => applyComparison(number, operator, value),
      };
    }
    default:
      return {
        string: compileStringTest(test),
        bool: neverMatches,
        integer: isNumericPrefix(test)
          ? (high, low) => String(joinInt64(high, low)).startsWith(test.text)
          : neverMatches,
        double: neverMatches,
      };
  }
}

/** Whether the test is a prefix that can also match integers, as in `http.status_code=5*`. */
export const isNumericPrefix = (test: ValueTest): test is Extract<ValueTest, { kind: 'prefix' }> =>
  test.kind === 'prefix' && /^-?\d+$/.test(test.text);

const integerPattern = /^(0|-?[1-9]\d*)$/;

/** Returns null unless `text` is an integer in canonical decimal form, without a plus sign or leading zeros. */
export function parseCanonicalInteger(text: string): bigint | null {
  return integerPattern.test(text) ? BigInt(text) : null;
}

function compileEquals(text: string, isString: boolean): ValuePredicate {
  const predicate = {
    string: compileStringTest({ kind: 'equals', text }),
    bool: neverMatches,
    integer: neverMatches,
    double: neverMatches,
  };
  if (isString) return predicate;
  const number = parseDecimal(text);
  const integer = parseCanonicalInteger(text);
  const high = Number((integer ?? 0n) >> 32n);
  const low = Number((integer ?? 0n) & 0xffff_ffffn);
  return {
    ...predicate,
    bool: (value) => text === String(value),
    integer: integer === null ? neverMatches : (valueHigh, valueLow) => valueLow === low && valueHigh === high,
    double: (value) => value === number,
  };
}

const numberPattern = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;

/** Returns NaN, which equals nothing, if `text` is not a decimal number. */
export function parseDecimal(text: string): number {
  return numberPattern.test(text) ? Number(text) : Number.NaN;
}

/** Like `parseDecimal`, but returns a bigint for an integer that a double would round. */
export function parseExactNumber(text: string): number | bigint {
  const number = parseDecimal(text);
  return Number.isInteger(number) && !Number.isSafeInteger(number) ? (parseCanonicalInteger(text) ?? number) : number;
}

/** Whether a number or boolean can equal `text`. */
export const canEqualNonString = (text: string): boolean =>
  parseCanonicalInteger(text) !== null || !Number.isNaN(parseDecimal(text)) || text === 'true' || text === 'false';

/** Returns high * 2^32 + low, as a number if that is exact and as a bigint otherwise. */
export function joinInt64(high: number, low: number): number | bigint {
  const isExact = high >= -0x20_0000 && high < 0x20_0000;
  return isExact ? high * 2 ** 32 + low : (BigInt(high) << 32n) + BigInt(low);
}

/** The operands can be mixed: JavaScript orders a number and a bigint exactly. */
export function applyComparison(left: number | bigint, operator: ComparisonOperator, right: number | bigint): boolean {
  switch (operator) {
    case '<':
      return left < right;
    case '<=':
      return left <= right;
    case '>':
      return left > right;
    case '>=':
      return left >= right;
    default:
      return left === right;
  }
}
