/** Comparisons and arithmetic on scalars. If the types differ, a comparison is false and arithmetic is undefined. */
import type { ArithmeticOperator, CompareOperator, Scalar } from './ast.ts';

const getTypeClass = (value: Scalar): string => (typeof value === 'bigint' ? 'number' : typeof value);

/** Integers and doubles are compared numerically, so 2 equals 2.0. A string never equals a number. */
export function compareScalars(left: Scalar, operator: CompareOperator, right: Scalar): boolean {
  if (getTypeClass(left) !== getTypeClass(right)) return false;
  switch (operator) {
    case '=':
      return left === right || isSameNumber(left, right) || isSameNumber(right, left);
    case '!=':
      return !compareScalars(left, '=', right);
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
const isSameNumber = (a: Scalar, b: Scalar): boolean =>
  typeof a === 'bigint' && typeof b === 'number' && Number.isInteger(b) && BigInt(b) === a;

/** Returns undefined if an operand is not a number, or for an integer division by zero. */
export function applyArithmetic(
  left: Scalar,
  operator: ArithmeticOperator,
  right: Scalar,
): bigint | number | undefined {
  if (typeof left === 'bigint' && typeof right === 'bigint') return applyToIntegers(left, operator, right);
  if (getTypeClass(left) !== 'number' || getTypeClass(right) !== 'number') return undefined;
  return applyToDoubles(Number(left), operator, Number(right));
}

function applyToIntegers(left: bigint, operator: ArithmeticOperator, right: bigint): bigint | number | undefined {
  switch (operator) {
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
      // An exact bigint power could exhaust the memory.
      const power = Number(left) ** Number(right);
      return Number.isSafeInteger(power) ? BigInt(power) : power;
    }
  }
}

function applyToDoubles(left: number, operator: ArithmeticOperator, right: number): number {
  switch (operator) {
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
