/**
 * Parses JSON numbers from bytes, usually without allocating a string. Integers are exact, as the two halves of a
 * 64-bit value. Doubles are rounded as in JavaScript.
 */

const minus = 0x2d;
const plus = 0x2b;
const dot = 0x2e;
const zero = 0x30;
const lowerE = 0x65;
/** Setting this bit converts an ASCII letter to lowercase. */
const lowerCaseBit = 0x20;

const twoPow32 = 2 ** 32;
/** Maximum number of digits in an integer, including leading zeros. The largest 64-bit integers have 20. */
const maxIntegerDigits = 20;
/** Integers with at most this many digits are exact as a Number. */
const maxExactDigits = 15;
/** A longer integer is parsed in two parts: its last nine digits, and the leading digits, which are scaled by 1e9. */
const trailingDigits = 9;
const leadingScale = 1e9;
/** Powers of ten that are exact as a Number. */
const powersOfTen = Array.from({ length: maxExactDigits + 1 }, (_, exponent) => 10 ** exponent);

function isDigit(byte: number | undefined): boolean {
  return byte !== undefined && byte >= zero && byte < zero + 10;
}

/**
 * Returns the end offset of the JSON number at `start`, which is at most `end`. Returns -1 if there is no valid number.
 */
export function findNumberEnd(bytes: Uint8Array, start: number, end: number): number {
  let offset = start;
  if (offset < end && bytes[offset] === minus) offset += 1;
  const integerEnd = skipDigits(bytes, offset, end);
  if (integerEnd === offset || (bytes[offset] === zero && integerEnd > offset + 1)) return -1;
  offset = integerEnd;
  if (offset < end && bytes[offset] === dot) {
    const fractionEnd = skipDigits(bytes, offset + 1, end);
    if (fractionEnd === offset + 1) return -1;
    offset = fractionEnd;
  }
  if (offset < end && ((bytes[offset] as number) | lowerCaseBit) === lowerE) {
    offset += 1;
    if (offset < end && (bytes[offset] === minus || bytes[offset] === plus)) offset += 1;
    const exponentEnd = skipDigits(bytes, offset, end);
    if (exponentEnd === offset) return -1;
    offset = exponentEnd;
  }
  return offset;
}

function skipDigits(bytes: Uint8Array, start: number, end: number): number {
  let offset = start;
  while (offset < end && isDigit(bytes[offset])) offset += 1;
  return offset;
}

/** Parses bytes[start, end), which must be a JSON number. Returns an infinity on overflow. */
export function parseDouble(bytes: Buffer, start: number, end: number): number {
  const isNegative = bytes[start] === minus;
  const firstDigit = isNegative ? start + 1 : start;
  // Clinger's fast path: the digits and the power of ten are both exact, so a single division rounds correctly.
  if (end - firstDigit <= maxExactDigits) {
    let value = 0;
    let fractionStart = end;
    let offset = firstDigit;
    for (; offset < end; offset += 1) {
      const byte = bytes[offset] as number;
      if (byte === dot) fractionStart = offset + 1;
      else if (isDigit(byte)) value = value * 10 + (byte - zero);
      else break;
    }
    if (offset === end) {
      value /= powersOfTen[end - fractionStart] as number;
      return isNegative ? -value : value;
    }
  }
  return Number(bytes.toString('latin1', start, end));
}

/**
 * A reusable integer parser. The result is a sign and the magnitude high * 2^32 + low. If the magnitude overflows 64
 * bits, `high` is 2^32 or more.
 */
export class DecimalInteger {
  isNegative = false;
  high = 0;
  low = 0;

  /** Parses an optional minus sign and 1 to 20 digits. Returns false if bytes[start, end) has any other form. */
  readDigits(bytes: Uint8Array, start: number, end: number): boolean {
    const isNegative = start < end && bytes[start] === minus;
    const firstDigit = isNegative ? start + 1 : start;
    const digitCount = end - firstDigit;
    if (digitCount < 1 || digitCount > maxIntegerDigits) return false;
    let value = 0;
    const splitOffset = digitCount > maxExactDigits ? end - trailingDigits : end;
    for (let offset = firstDigit; offset < splitOffset; offset += 1) {
      const byte = bytes[offset];
      if (!isDigit(byte)) return false;
      value = value * 10 + ((byte as number) - zero);
    }
    this.isNegative = isNegative;
    if (splitOffset === end) {
      this.high = Math.floor(value / twoPow32);
      this.low = value >>> 0;
      return true;
    }
    let trailingValue = 0;
    for (let offset = splitOffset; offset < end; offset += 1) {
      const byte = bytes[offset];
      if (!isDigit(byte)) return false;
      trailingValue = trailingValue * 10 + ((byte as number) - zero);
    }
    this.#setMagnitude(value, trailingValue);
    return true;
  }

  /**
   * Parses the JSON number in bytes[start, end). Returns whether it is an integer of at most 20 digits, such as 1.20e1.
   */
  readNumber(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.readDigits(bytes, start, end)) return true;
    let mantissaEnd = start;
    while (mantissaEnd < end && ((bytes[mantissaEnd] as number) | lowerCaseBit) !== lowerE) mantissaEnd += 1;
    let pointOffset = start;
    while (pointOffset < mantissaEnd && bytes[pointOffset] !== dot) pointOffset += 1;
    // The significant digits are bytes[firstDigit, lastDigit], which may include the decimal point.
    let firstDigit = start;
    while (firstDigit < mantissaEnd && !isNonzeroDigit(bytes[firstDigit])) firstDigit += 1;
    let lastDigit = mantissaEnd - 1;
    while (lastDigit > firstDigit && !isNonzeroDigit(bytes[lastDigit])) lastDigit -= 1;
    this.isNegative = bytes[start] === minus;
    this.high = 0;
    this.low = 0;
    if (firstDigit === mantissaEnd) return true;
    const digitCount = lastDigit - firstDigit + (firstDigit < pointOffset && pointOffset < lastDigit ? 0 : 1);
    const trailingZeroCount =
      (lastDigit < pointOffset ? pointOffset - 1 - lastDigit : pointOffset - lastDigit) +
      parseExponent(bytes, mantissaEnd + 1, end);
    if (trailingZeroCount < 0 || digitCount + trailingZeroCount > maxIntegerDigits) return false;
    for (let offset = firstDigit; offset <= lastDigit; offset += 1)
      if (offset !== pointOffset) this.#appendDigit((bytes[offset] as number) - zero);
    for (let remaining = trailingZeroCount; remaining > 0; remaining -= 1) this.#appendDigit(0);
    return true;
  }

  get isZero(): boolean {
    return this.high === 0 && this.low === 0;
  }

  /** Converts from sign and magnitude to 64-bit two's complement, in place. */
  toTwosComplement(): void {
    if (!this.isNegative || this.isZero) return;
    this.high = (~this.high + (this.low === 0 ? 1 : 0)) >>> 0;
    this.low = -this.low >>> 0;
  }

  /** Sets the magnitude from up to 11 leading digits and the nine digits after them. Every product stays below 2^53. */
  #setMagnitude(leadingValue: number, trailingValue: number): void {
    const leadingHigh = Math.floor(leadingValue / 2 ** 18);
    const upper = leadingHigh * leadingScale;
    const lower = (leadingValue - leadingHigh * 2 ** 18) * leadingScale + trailingValue;
    const upperHigh = Math.floor(upper / 2 ** 14);
    const low = (upper - upperHigh * 2 ** 14) * 2 ** 18 + lower;
    this.high = upperHigh + Math.floor(low / twoPow32);
    this.low = low >>> 0;
  }

  #appendDigit(digit: number): void {
    const low = this.low * 10 + digit;
    this.high = this.high * 10 + Math.floor(low / twoPow32);
    this.low = low >>> 0;
  }
}

/** Whether the byte is a nonzero digit. */
function isNonzeroDigit(byte: number | undefined): boolean {
  return byte !== zero && isDigit(byte);
}

/**
 * Parses the exponent in bytes[start, end), which excludes the letter. Returns 0 if the range is empty. Saturates at
 * 2^40.
 */
function parseExponent(bytes: Uint8Array, start: number, end: number): number {
  let value = 0;
  for (let offset = start; offset < end; offset += 1) {
    const byte = bytes[offset];
    if (isDigit(byte)) value = Math.min(value * 10 + ((byte as number) - zero), 2 ** 40);
  }
  return bytes[start] === minus ? -value : value;
}
