/**
 * Finds what looks like a number of a payment card in text, and masks its digits.
 *
 * A card number has 13 to 19 digits, the first one from 2 to 9, and a correct check digit (Luhn). It is written in one piece,
 * or in groups of three digits or more with a space or a dash between them. Times in ms, us or ns begin with 1, so they are
 * not taken for cards. Of other numbers as long, every tenth has a correct check digit.
 */

const digitsMin = 13;
const digitsMax = 19;
/** Of a trace id. */
const idDigits = 32;
const zero = 0x30;
const two = 0x32;
const nine = 0x39;
const letterA = 0x61;
const letterF = 0x66;
const letterZ = 0x7a;

const isDigit = (byte: number | undefined): boolean => byte !== undefined && byte >= zero && byte <= nine;
const isSeparator = (byte: number | undefined): boolean => byte === 0x20 || byte === 0x2d;

/**
 * Whether bytes[start, end) can hold a card number: true if there are 13 digits with single separators between them. This runs
 * over every span. One of any two adjacent bytes of a card number is a digit, so it is enough to look at some pairs.
 */
export function mayHoldCard(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start + digitsMin - 2; at < end; at += digitsMin - 1) {
    if (!isDigit(bytes[at]) && !isDigit(bytes[at - 1])) continue;
    let digits = 0;
    let first = at;
    while (first > start && continues(bytes, first - 1)) first -= 1;
    for (at = first; at < end && continues(bytes, at); at += 1) if (isDigit(bytes[at])) digits += 1;
    if (digits >= digitsMin) return true;
  }
  return false;
}

/** Whether the byte is a digit, or stands between two. */
const continues = (bytes: Uint8Array, at: number): boolean =>
  isDigit(bytes[at]) || (isSeparator(bytes[at]) && isDigit(bytes[at - 1]) && isDigit(bytes[at + 1]));

const grouped = /(?<!\d)\d{3,}(?:[ -]\d{3,})*(?!\d)/g;

/** The text with `*` for each digit of a card number, and how many there were; null if there are none. */
export function withoutCards(text: Uint8Array): { readonly text: Uint8Array; readonly cards: number } | null {
  // In latin1, a character is a byte.
  const latin1 = Buffer.from(text.buffer, text.byteOffset, text.length).toString('latin1');
  let masked: Uint8Array | null = null;
  let cards = 0;
  for (const { 0: run, index } of latin1.matchAll(grouped)) {
    const runEnd = index + run.length;
    // Other groups may come before and after a card number, for example the date of expiry.
    for (let from = index; from < runEnd; from += 1) {
      const to = cardEnd(text, from, runEnd);
      if (to !== null && !isInId(text, from, to)) {
        masked ??= Uint8Array.from(text);
        cards += 1;
        for (let at = from; at < to; at += 1) if (isDigit(masked[at])) masked[at] = 0x2a;
      }
      // The next group begins after the next separator.
      from = to ?? from;
      while (from < runEnd && isDigit(text[from])) from += 1;
    }
  }
  return masked && { text: masked, cards };
}

/** Where the card number ends that begins at `from`; null if none does. */
function cardEnd(text: Uint8Array, from: number, runEnd: number): number | null {
  if ((text[from] as number) < two) return null;
  let digits = 0;
  // The check of Luhn: every second digit from the right counts twice. So both sums are kept until the end is known.
  let sum = 0;
  let otherSum = 0;
  for (let at = from; at < runEnd; at += 1) {
    const digit = (text[at] as number) - zero;
    if (digit >= 0) {
      if (digits === digitsMax) return null;
      const withTwice = sum + (digit > 4 ? 2 * digit - 9 : 2 * digit);
      sum = otherSum + digit;
      otherSum = withTwice;
      digits += 1;
    } else if (digits >= digitsMin && sum % 10 === 0) return at;
  }
  return digits >= digitsMin && sum % 10 === 0 ? runEnd : null;
}

/** Whether the digits are a part of a hexadecimal id of 128 bits or more, such as a trace id. */
function isInId(text: Uint8Array, from: number, to: number): boolean {
  let first = from;
  let end = to;
  while (from - first < idDigits && isWord(text[first - 1])) first -= 1;
  while (end - to < idDigits && isWord(text[end])) end += 1;
  if (end - first < idDigits) return false;
  for (let at = first; at < end; at += 1) if ((at < from || at >= to) && !isWord(text[at], letterF)) return false;
  return true;
}

/** Whether it is a digit, or a letter up to `last`. */
const isWord = (byte: number | undefined, last = letterZ): boolean =>
  isDigit(byte) || (byte !== undefined && (byte | 0x20) >= letterA && (byte | 0x20) <= last);
