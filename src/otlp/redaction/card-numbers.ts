/**
 * Finds likely payment card numbers in text and in numeric values, and masks their digits.
 *
 * A card number has 13 to 19 digits, starts with 2 to 9, and passes the Luhn check. It is either contiguous or written
 * in groups of at least three digits, separated by a space or a dash. Unix timestamps in ms, us or ns start with 1, so
 * they never match. One in ten other numbers of this length is a false positive.
 */
import { makeTag, wireTypes } from '../wire.ts';

const minDigits = 13;
const maxDigits = 19;
const traceIdDigits = 32;
const zero = 0x30;
const two = 0x32;
const nine = 0x39;
const letterA = 0x61;
const letterF = 0x66;
const letterZ = 0x7a;

const isDigit = (byte: number | undefined): boolean => byte !== undefined && byte >= zero && byte <= nine;
const isSeparator = (byte: number | undefined): boolean => byte === 0x20 || byte === 0x2d;

/**
 * A fast prefilter that runs on every span: true if bytes[start, end) has a run of 13 digits, allowing single
 * separators. One of any two adjacent bytes of a card number is a digit, so it is enough to probe one pair every 12
 * bytes.
 */
export function mayContainCardNumber(bytes: Uint8Array, start: number, end: number): boolean {
  for (let offset = start + minDigits - 2; offset < end; offset += minDigits - 1) {
    if (!isDigit(bytes[offset]) && !isDigit(bytes[offset - 1])) continue;
    let digitCount = 0;
    let runStart = offset;
    while (runStart > start && isInDigitRun(bytes, runStart - 1)) runStart -= 1;
    for (offset = runStart; offset < end && isInDigitRun(bytes, offset); offset += 1)
      if (isDigit(bytes[offset])) digitCount += 1;
    if (digitCount >= minDigits) return true;
  }
  return false;
}

/** Whether the byte is a digit, or a separator between two digits. */
const isInDigitRun = (bytes: Uint8Array, offset: number): boolean =>
  isDigit(bytes[offset]) || (isSeparator(bytes[offset]) && isDigit(bytes[offset - 1]) && isDigit(bytes[offset + 1]));

/** The tags of `AnyValue.int_value` and `AnyValue.double_value`. */
const integerTag = makeTag(3, wireTypes.varint);
const doubleTag = makeTag(4, wireTypes.fixed64);
/** A varint of 13 digits has at least six bytes, and a non-negative one at most nine. */
const varintBytes = { min: 6, max: 9 };
const doubleBytes = 8;

/** A prefilter like `mayContainCardNumber`: true if bytes[start, end) may encode a numeric value with a card number. */
export function mayContainNumericCard(bytes: Uint8Array, start: number, end: number): boolean {
  for (let offset = start; offset < end - varintBytes.min; offset += 1) {
    const byte = bytes[offset] as number;
    if ((byte === integerTag || byte === doubleTag) && readNumericCard(byte, bytes, offset + 1, end) !== null)
      return true;
  }
  return false;
}

/** Returns the digits of the `AnyValue` field with this tag, whose value begins at `start`, if it is a card number. */
export function readNumericCard(tag: number, bytes: Uint8Array, start: number, end: number): Uint8Array | null {
  const value =
    tag === integerTag
      ? readLargeInteger(bytes, start, end)
      : tag === doubleTag
        ? readLargeDouble(bytes, start, end)
        : null;
  if (value === null) return null;
  const digits = Buffer.from(String(value));
  return findCardEnd(digits, 0, digits.length) === null ? null : digits;
}

function readLargeInteger(bytes: Uint8Array, start: number, end: number): bigint | null {
  let last = start;
  while (last < end && last - start < varintBytes.max && (bytes[last] as number) >= 0x80) last += 1;
  const length = last - start + 1;
  if (last === end || length < varintBytes.min || length > varintBytes.max) return null;
  return bytes.subarray(start, last + 1).reduceRight((value, byte) => (value << 7n) | BigInt(byte & 0x7f), 0n);
}

function readLargeDouble(bytes: Uint8Array, start: number, end: number): number | null {
  // The last byte has the sign and the high bits of the exponent: 0x42 and 0x43 cover 2^33 to 2^65.
  if (start + doubleBytes > end || (bytes[start + doubleBytes - 1] as number) >> 1 !== 0x42 >> 1) return null;
  const value = new DataView(bytes.buffer, bytes.byteOffset + start, doubleBytes).getFloat64(0, true);
  return Number.isSafeInteger(value) ? value : null;
}

const digitGroupsPattern = /(?<!\d)\d{3,}(?:[ -]\d{3,})*(?!\d)/g;

/**
 * Returns the text with each digit of a card number replaced by `*`, and the number of cards. Returns null if there are
 * none.
 */
export function maskCardNumbers(text: Uint8Array): { readonly text: Uint8Array; readonly cards: number } | null {
  // In Latin-1, string indexes equal byte offsets.
  const latin1 = Buffer.from(text.buffer, text.byteOffset, text.length).toString('latin1');
  let maskedText: Uint8Array | null = null;
  let cardCount = 0;
  let lastCountedCardEnd = 0;
  for (const { 0: run, index } of latin1.matchAll(digitGroupsPattern)) {
    const runEnd = index + run.length;
    // Other digit groups, such as the expiry date, may precede or follow a card number.
    for (let cardStart = index; cardStart < runEnd; cardStart += 1) {
      const cardEnd = findCardEnd(text, cardStart, runEnd);
      if (cardEnd !== null && !isInsideHexId(text, cardStart, cardEnd)) {
        maskedText ??= Uint8Array.from(text);
        if (cardStart >= lastCountedCardEnd) {
          cardCount += 1;
          lastCountedCardEnd = cardEnd;
        }
        for (let offset = cardStart; offset < cardEnd; offset += 1)
          if (isDigit(maskedText[offset])) maskedText[offset] = 0x2a;
      }
      // Skip to the next group, not past the match: a false positive can overlap the start of a real card number.
      while (cardStart < runEnd && isDigit(text[cardStart])) cardStart += 1;
    }
  }
  return maskedText && { text: maskedText, cards: cardCount };
}

/** Returns the end offset of the card number that starts at `cardStart`, or null if none does. */
function findCardEnd(text: Uint8Array, cardStart: number, runEnd: number): number | null {
  if ((text[cardStart] as number) < two) return null;
  let digitCount = 0;
  // The Luhn check doubles every second digit from the right. The end is not known yet, so track the sums for both
  // parities.
  let sum = 0;
  let otherParitySum = 0;
  for (let offset = cardStart; offset < runEnd; offset += 1) {
    const digit = (text[offset] as number) - zero;
    if (digit >= 0) {
      if (digitCount === maxDigits) return null;
      const sumWithDoubledDigit = sum + (digit > 4 ? 2 * digit - 9 : 2 * digit);
      sum = otherParitySum + digit;
      otherParitySum = sumWithDoubledDigit;
      digitCount += 1;
    } else if (digitCount >= minDigits && sum % 10 === 0) return offset;
  }
  return digitCount >= minDigits && sum % 10 === 0 ? runEnd : null;
}

/** Whether the digits are part of a hex ID of at least 128 bits, such as a trace ID. */
function isInsideHexId(text: Uint8Array, cardStart: number, cardEnd: number): boolean {
  let idStart = cardStart;
  let idEnd = cardEnd;
  while (cardStart - idStart < traceIdDigits && isAlphanumeric(text[idStart - 1])) idStart -= 1;
  while (idEnd - cardEnd < traceIdDigits && isAlphanumeric(text[idEnd])) idEnd += 1;
  if (idEnd - idStart < traceIdDigits) return false;
  for (let offset = idStart; offset < idEnd; offset += 1)
    if ((offset < cardStart || offset >= cardEnd) && !isAlphanumeric(text[offset], letterF)) return false;
  return true;
}

/** Whether the byte is a digit, or a letter of either case up to `lastLetter`. */
const isAlphanumeric = (byte: number | undefined, lastLetter = letterZ): boolean =>
  isDigit(byte) || (byte !== undefined && (byte | 0x20) >= letterA && (byte | 0x20) <= lastLetter);
