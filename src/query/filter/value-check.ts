/** Tests of a single attribute value: texts in their bytes, 64-bit integers exactly. */
import type { ComparisonOperator, ValueTest } from '../language/query.ts';
import { compileText, textAt, type TextCheck } from './text-check.ts';

/** The test of a single value, by its type. A list or a map passes if one of its values does, and bytes only if they need to exist. */
export interface ValueCheck {
  readonly text: TextCheck;
  readonly bool: (value: boolean) => boolean;
  /** high * 2^32 + low, with the sign in `high`. */
  readonly integer: (high: number, low: number) => boolean;
  readonly double: (value: number) => boolean;
}

const never = (): boolean => false;

/** Throws a QuorateError if the test has a pattern that is wrong or too large. */
export function compileValue(test: Exclude<ValueTest, { kind: 'exists' }>): ValueCheck {
  switch (test.kind) {
    case 'equals':
      return compileEquals(test.text, test.isString);
    case 'compare': {
      const { compare, value } = test;
      return {
        text: (bytes, start, end) => holds(numberIn(textAt(bytes, start, end)), compare, value),
        bool: never,
        integer: (high, low) => holds(integerOf(high, low), compare, value),
        double: (number) => holds(number, compare, value),
      };
    }
    default:
      return {
        text: compileText(test),
        bool: never,
        integer: beginsNumber(test) ? (high, low) => String(integerOf(high, low)).startsWith(test.text) : never,
        double: never,
      };
  }
}

/** `http.status_code=5*` */
export const beginsNumber = (test: ValueTest): test is Extract<ValueTest, { kind: 'prefix' }> =>
  test.kind === 'prefix' && /^-?\d+$/.test(test.text);

const integerForm = /^(0|-?[1-9]\d*)$/;

/** The integer that a text stands for, in its only decimal form; null if it is none. */
export function integerIn(text: string): bigint | null {
  return integerForm.test(text) ? BigInt(text) : null;
}

function compileEquals(text: string, isText: boolean): ValueCheck {
  const check = { text: compileText({ kind: 'equals', text }), bool: never, integer: never, double: never };
  if (isText) return check;
  const number = numberIn(text);
  const integer = integerIn(text);
  const high = Number((integer ?? 0n) >> 32n);
  const low = Number((integer ?? 0n) & 0xffff_ffffn);
  return {
    ...check,
    bool: (value) => text === String(value),
    integer: integer === null ? never : (valueHigh, valueLow) => valueLow === low && valueHigh === high,
    double: (value) => value === number,
  };
}

const numberForm = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;

/** The number that a text stands for, in decimal; NaN, which equals nothing, if it is none. */
export function numberIn(text: string): number {
  return numberForm.test(text) ? Number(text) : Number.NaN;
}

/** Whether a value that is no text can equal the text. */
export const standsForOther = (text: string): boolean =>
  integerIn(text) !== null || !Number.isNaN(numberIn(text)) || text === 'true' || text === 'false';

/** high * 2^32 + low: a number if that is exact. */
export function integerOf(high: number, low: number): number | bigint {
  const isExact = high >= -0x20_0000 && high < 0x20_0000;
  return isExact ? high * 2 ** 32 + low : (BigInt(high) << 32n) + BigInt(low);
}

/** JavaScript orders a number and a bigint exactly. */
export function holds(left: number | bigint, compare: ComparisonOperator, right: number | bigint): boolean {
  switch (compare) {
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
