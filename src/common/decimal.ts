/** Exact decimal arithmetic for sums of amounts. */

/** The number units / 10^scale. */
export interface Decimal {
  readonly units: bigint;
  /** Never negative. */
  readonly scale: number;
}

/** Bounds the cost of arithmetic on one odd value. */
const maxDigits = 128;

/** Returns null if the text is not a decimal number, or needs too many digits. */
export function parseDecimalText(text: string): Decimal | null {
  const match = text.length > 4 * maxDigits ? null : /^([+-]?)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i.exec(text);
  const [, sign = '', whole = '', fraction = '', exponent = '0'] = match ?? [];
  const scale = fraction.length - Number(exponent);
  if (whole + fraction === '' || Math.abs(scale) > 4 * maxDigits) return null;
  const units = BigInt(sign + whole + fraction);
  return scale < 0 ? { units: units * 10n ** BigInt(-scale), scale: 0 } : { units, scale };
}

/** Like `parseDecimalText`, with a limit that keeps all sums of such values readable by it. */
export function parseAmount(text: string): Decimal | null {
  const value = text.length > maxDigits ? null : parseDecimalText(text);
  return value !== null && value.scale <= maxDigits && Math.abs(toNearestDouble(value)) < 10 ** maxDigits
    ? value
    : null;
}

export function addDecimals(a: Decimal, b: Decimal): Decimal {
  if (a.scale < b.scale) return addDecimals(b, a);
  return { units: a.units + b.units * 10n ** BigInt(a.scale - b.scale), scale: a.scale };
}

export const formatDecimal = ({ units, scale }: Decimal): string => `${units}e-${scale}`;

export const toNearestDouble = (value: Decimal): number => Number(formatDecimal(value));

/** Whether the nearest double is printed as this number, so that JSON can carry it. */
export function fitsDouble(value: Decimal): boolean {
  const printed = parseDecimalText(String(toNearestDouble(value)));
  return printed !== null && addDecimals(value, { ...printed, units: -printed.units }).units === 0n;
}

/** Prints all digits of a finite double, without an exponent. */
export function formatPlainNumber(value: number): string {
  const { units, scale } = parseDecimalText(String(Math.abs(value))) as Decimal;
  const digits = String(units).padStart(scale + 1, '0');
  return `${value < 0 ? '-' : ''}${scale === 0 ? digits : `${digits.slice(0, -scale)}.${digits.slice(-scale)}`}`;
}

/** Enough for the precision of a double, even if the divisor is 2^53. */
const quotientDigits = 40;

/** Rounds only once, so 3.3 / 3 is 1.1. */
export const divideDecimal = ({ units, scale }: Decimal, divisor: number): number =>
  toNearestDouble({ units: (units * 10n ** BigInt(quotientDigits)) / BigInt(divisor), scale: scale + quotientDigits });
