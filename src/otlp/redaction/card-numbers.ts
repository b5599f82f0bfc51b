/**
 * Finds likely payment card numbers in text and masks their digits.
 *
 * A card number has 13 to 19 digits, starts with 2 to 9, and passes the Luhn check. It is either contiguous or written
 * in groups of at least three digits, separated by a space or a dash. Unix timestamps in ms, us or ns start with 1, so
 * they never match. One in ten other numbers of this length is a false positive.
 */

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
    let digits = 0;
    let first = offset;
    while (first > start && isInDigitRun(bytes, first - 1)) first -= 1;
    for (offset = first; offset < end && isInDigitRun(bytes, offset); offset += 1)
      if (isDigit(bytes[offset])) digits += 1;
    if (digits >= minDigits) return true;
  }
  return false;
}

/** Whether the byte is a digit, or a separator between two digits. */
const isInDigitRun = (bytes: Uint8Array, offset: number): boolean =>
  isDigit(bytes[offset]) || (isSeparator(bytes[offset]) && isDigit(bytes[offset - 1]) && isDigit(bytes[offset + 1]));

const digitGroupsPattern = /(?<!\d)\d{3,}(?:[ -]\d{3,})*(?!\d)/g;

/**
 * Returns the text with each digit of a card number replaced by `*`, and the number of cards. Returns null if there are
 * none.
 */
export function maskCardNumbers(text: Uint8Array): { readonly text: Uint8Array; readonly cards: number } | null {
  // In Latin-1, string indexes equal byte offsets.
  const latin1 = Buffer.from(text.buffer, text.byteOffset, text.length).toString('latin1');
  let masked: Uint8Array | null = null;
  let cards = 0;
  for (const { 0: run, index } of latin1.matchAll(digitGroupsPattern)) {
    const runEnd = index + run.length;
    // Other digit groups, such as the expiry date, may precede or follow a card number.
    for (let from = index; from < runEnd; from += 1) {
      const to = findCardEnd(text, from, runEnd);
      if (to !== null && !isInsideHexId(text, from, to)) {
        masked ??= Uint8Array.from(text);
        cards += 1;
        for (let offset = from; offset < to; offset += 1) if (isDigit(masked[offset])) masked[offset] = 0x2a;
      }
      // Skip to the next group.
      from = to ?? from;
      while (from < runEnd && isDigit(text[from])) from += 1;
    }
  }
  return masked && { text: masked, cards };
}

/** Returns the end offset of the card number that starts at `from`, or null if none does. */
function findCardEnd(text: Uint8Array, from: number, runEnd: number): number | null {
  if ((text[from] as number) < two) return null;
  let digits = 0;
  // The Luhn check doubles every second digit from the right. The end is not known yet, so track the sums for both
  // parities.
  let sum = 0;
  let otherSum = 0;
  for (let offset = from; offset < runEnd; offset += 1) {
    const digit = (text[offset] as number) - zero;
    if (digit >= 0) {
      if (digits === maxDigits) return null;
      const withDoubled = sum + (digit > 4 ? 2 * digit - 9 : 2 * digit);
      sum = otherSum + digit;
      otherSum = withDoubled;
      digits += 1;
    } else if (digits >= minDigits && sum % 10 === 0) return offset;
  }
  return digits >= minDigits && sum % 10 === 0 ? runEnd : null;
}

/** Whether the digits are part of a hex ID of at least 128 bits, such as a trace ID. */
function isInsideHexId(text: Uint8Array, from: number, to: number): boolean {
  let first = from;
  let end = to;
  while (from - first < traceIdDigits && isAlphanumeric(text[first - 1])) first -= 1;
  while (end - to < traceIdDigits && isAlphanumeric(text[end])) end += 1;
  if (end - first < traceIdDigits) return false;
  for (let offset = first; offset < end; offset += 1)
    if ((offset < from || offset >= to) && !isAlphanumeric(text[offset], letterF)) return false;
  return true;
}

/** Whether the byte is a digit, or a letter of either case up to `lastLetter`. */
const isAlphanumeric = (byte: number | undefined, lastLetter = letterZ): boolean =>
  isDigit(byte) || (byte !== undefined && (byte | 0x20) >= letterA && (byte | 0x20) <= lastLetter);
