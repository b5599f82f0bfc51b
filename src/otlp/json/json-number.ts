/**
 * Reads decimal numbers in ASCII, as JSON spells them, and rarely makes a string for it. Integers are exact, as two
 * halves of 64 bits. Doubles are rounded as JavaScript rounds them.
 */

const minus = 0x2d;
const plus = 0x2b;
const dot = 0x2e;
const zero = 0x30;
const lowerE = 0x65;
/** Turns an ASCII letter into its lower case. */
const lowerCaseBit = 0x20;

const twoTo32 = 2 ** 32;
/** The most digits that an integer may have, leading zeros included. The largest 64-bit integers need this many. */
const integerDigitsMax = 20;
/** Integers with at most this many digits are exact as a Number. */
const exactDigitsMax = 15;
/** A longer integer is read in two parts. The second has `lowDigits` digits; `lowFactor` is 10 ** `lowDigits`. */
const lowDigits = 9;
const lowFactor = 1e9;
/** Powers of ten that a Number holds exactly, as far as they are needed here. */
const powersOfTen = Array.from({ length: exactDigitsMax + 1 }, (_, exponent) => 10 ** exponent);

function isDigit(byte: number | undefined): boolean {
  return byte !== undefined && byte >= zero && byte < zero + 10;
}

/** Where the JSON number at `start` ends, which is at most `end`; -1 if there is no number. */
export function numberEnd(bytes: Uint8Array, start: number, end: number): number {
  let at = start;
  if (at < end && bytes[at] === minus) at += 1;
  const whole = digitsEnd(bytes, at, end);
  if (whole === at || (bytes[at] === zero && whole > at + 1)) return -1;
  at = whole;
  if (at < end && bytes[at] === dot) {
    const fraction = digitsEnd(bytes, at + 1, end);
    if (fraction === at + 1) return -1;
    at = fraction;
  }
  if (at < end && ((bytes[at] as number) | lowerCaseBit) === lowerE) {
    at += 1;
    if (at < end && (bytes[at] === minus || bytes[at] === plus)) at += 1;
    const exponent = digitsEnd(bytes, at, end);
    if (exponent === at) return -1;
    at = exponent;
  }
  return at;
}

function digitsEnd(bytes: Uint8Array, start: number, end: number): number {
  let at = start;
  while (at < end && isDigit(bytes[at])) at += 1;
  return at;
}

/** The double in bytes[start, end), which must be a JSON number. Infinity if the number is too large for a double. */
export function doubleOf(bytes: Buffer, start: number, end: number): number {
  const isNegative = bytes[start] === minus;
  const first = isNegative ? start + 1 : start;
  // With few digits, the digits and the power of ten are both exact. Only the division rounds, and correctly.
  if (end - first <= exactDigitsMax) {
    let value = 0;
    let fractionStart = end;
    let at = first;
    for (; at < end; at += 1) {
      const byte = bytes[at] as number;
      if (byte === dot) fractionStart = at + 1;
      else if (isDigit(byte)) value = value * 10 + (byte - zero);
      else break;
    }
    if (at === end) {
      value /= powersOfTen[end - fractionStart] as number;
      return isNegative ? -value : value;
    }
  }
  return Number(bytes.toString('latin1', start, end));
}

/**
 * The last integer that was read: a sign, and a magnitude of high * 2^32 + low. If the magnitude does not fit into 64
 * bits, `high` is 2^32 or more.
 */
export class DecimalInteger {
  isNegative = false;
  high = 0;
  low = 0;

  /** Reads bytes[start, end) if they are an optional minus and 1 to 20 digits. Returns whether they are. */
  readDigits(bytes: Uint8Array, start: number, end: number): boolean {
    const isNegative = start < end && bytes[start] === minus;
    const first = isNegative ? start + 1 : start;
    const count = end - first;
    if (count < 1 || count > integerDigitsMax) return false;
    let value = 0;
    const split = count > exactDigitsMax ? end - lowDigits : end;
    for (let at = first; at < split; at += 1) {
      const byte = bytes[at];
      if (!isDigit(byte)) return false;
      value = value * 10 + ((byte as number) - zero);
    }
    this.isNegative = isNegative;
    if (split === end) {
      this.high = Math.floor(value / twoTo32);
      this.low = value >>> 0;
      return true;
    }
    let rest = 0;
    for (let at = split; at < end; at += 1) {
      const byte = bytes[at];
      if (!isDigit(byte)) return false;
      rest = rest * 10 + ((byte as number) - zero);
    }
    this.#join(value, rest);
    return true;
  }

  /**
   * Reads the JSON number in bytes[start, end). Returns whether it is an integer of at most 20 digits, as 1.20e1 is.
   */
  readNumber(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.readDigits(bytes, start, end)) return true;
    let mantissaEnd = start;
    while (mantissaEnd < end && ((bytes[mantissaEnd] as number) | lowerCaseBit) !== lowerE) mantissaEnd += 1;
    let point = start;
    while (point < mantissaEnd && bytes[point] !== dot) point += 1;
    // The significant digits are in bytes[first, last], perhaps with the point among them.
    let first = start;
    while (first < mantissaEnd && !isSignificant(bytes[first])) first += 1;
    let last = mantissaEnd - 1;
    while (last > first && !isSignificant(bytes[last])) last -= 1;
    this.isNegative = bytes[start] === minus;
    this.high = 0;
    this.low = 0;
    if (first === mantissaEnd) return true;
    const digits = last - first + (first < point && point < last ? 0 : 1);
    const zeros = (last < point ? point - 1 - last : point - last) + exponentOf(bytes, mantissaEnd + 1, end);
    if (zeros < 0 || digits + zeros > integerDigitsMax) return false;
    for (let at = first; at <= last; at += 1) if (at !== point) this.#append((bytes[at] as number) - zero);
    for (let left = zeros; left > 0; left -= 1) this.#append(0);
    return true;
  }

  get isZero(): boolean {
    return this.high === 0 && this.low === 0;
  }

  /** Converts the integer from sign and magnitude to two's complement of 64 bits. */
  toTwosComplement(): void {
    if (!this.isNegative || this.isZero) return;
    this.high = (~this.high + (this.low === 0 ? 1 : 0)) >>> 0;
    this.low = -this.low >>> 0;
  }

  /** Sets the magnitude from up to 11 leading digits and the nine digits after them. Every product stays below 2^53. */
  #join(leading: number, trailing: number): void {
    const leadingHigh = Math.floor(leading / 2 ** 18);
    const upper = leadingHigh * lowFactor;
    const lower = (leading - leadingHigh * 2 ** 18) * lowFactor + trailing;
    const upperHigh = Math.floor(upper / 2 ** 14);
    const low = (upper - upperHigh * 2 ** 14) * 2 ** 18 + lower;
    this.high = upperHigh + Math.floor(low / twoTo32);
    this.low = low >>> 0;
  }

  #append(digit: number): void {
    const low = this.low * 10 + digit;
    this.high = this.high * 10 + Math.floor(low / twoTo32);
    this.low = low >>> 0;
  }
}

/** A digit other than zero. */
function isSignificant(byte: number | undefined): boolean {
  return byte !== zero && isDigit(byte);
}

/** The exponent in bytes[start, end), after its letter; 0 if there is none. Exponents are capped at 2^40. */
function exponentOf(bytes: Uint8Array, start: number, end: number): number {
  let value = 0;
  for (let at = start; at < end; at += 1) {
    const byte = bytes[at];
    if (isDigit(byte)) value = Math.min(value * 10 + ((byte as number) - zero), 2 ** 40);
  }
  return bytes[start] === minus ? -value : value;
}
