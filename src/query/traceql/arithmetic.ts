/** Comparisons and arithmetic on single values. Values that do not fit together compare as false and add up to nothing. */
import type { ArithmeticSign, CompareSign, Scalar } from './syntax.ts';

const sortOf = (value: Scalar): string => (typeof value === 'bigint' ? 'number' : typeof value);

/** Numbers are compared as numbers: 2 equals 2.0. A text never equals a number. */
export function compares(left: Scalar, sign: CompareSign, right: Scalar): boolean {
  if (sortOf(left) !== sortOf(right)) return false;
  switch (sign) {
    case '=':
      return left === right || isSameNumber(left, right) || isSameNumber(right, left);
    case '!=':
      return !compares(left, '=', right);
    case '<':
      return left < right;
    case '<=':
      return left <= right;
    case '>':
      return left > right;
    default:
      return left >= right;
  }
}

/** Whether an integer and a double are the same number. */
const isSameNumber = (one: Scalar, other: Scalar): boolean =>
  typeof one === 'bigint' && typeof other === 'number' && Number.isInteger(other) && BigInt(other) === one;

/** undefined: the values are no numbers, or are divided by zero. */
export function calculate(left: Scalar, sign: ArithmeticSign, right: Scalar): bigint | number | undefined {
  if (typeof left === 'bigint' && typeof right === 'bigint') return ofIntegers(left, sign, right);
  if (sortOf(left) !== 'number' || sortOf(right) !== 'number') return undefined;
  return ofDoubles(Number(left), sign, Number(right));
}

function ofIntegers(left: bigint, sign: ArithmeticSign, right: bigint): bigint | number | undefined {
  switch (sign) {
    case '+':
      return BigInt.asIntN(64, left + right);
    case '-':
      return BigInt.asIntN(64, left - right);
    case '*':
      return BigInt.asIntN(64, left * right);
    case '/':
      return right === 0n ? undefined : left / right;
    case '%':
      return right === 0n ? undefined : left % right;
    default: {
      // The exact power could fill the memory.
      const power = Number(left) ** Number(right);
      return Number.isSafeInteger(power) ? BigInt(power) : power;
    }
  }
}

function ofDoubles(left: number, sign: ArithmeticSign, right: number): number {
  switch (sign) {
    case '+':
      return left + right;
    case '-':
      return left - right;
    case '*':
      return left * right;
    case '/':
      return left / right;
    case '%':
      return left % right;
    default:
      return left ** right;
  }
}
