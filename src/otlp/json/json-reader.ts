/**
 * A pull parser over UTF-8 JSON (RFC 8259, as strict as JSON.parse). It reads one token at a time and builds no
 * objects; the caller interprets the values. Unneeded values can be skipped at any depth, using one bit of memory per
 * level.
 *
 * Invariants: 0 <= offset <= bytes.length. The input is validated as UTF-8 up front, so strings are not checked again.
 */
import { isUtf8 } from 'node:buffer';
import { findNumberEnd } from './json-number.ts';

/** Thrown for a syntax error or for JSON of the wrong shape, in which case the message names the invalid field. */
export class JsonError extends Error {
  override readonly name = 'JsonError';
  /** The path of the invalid field. Null if the error concerns the whole document. */
  readonly field: string | null;

  constructor(message: string, field: string | null = null) {
    super(message);
    this.field = field;
  }
}

/** The byte values of JSON syntax, as returned by `peek`. */
export const ascii = {
  quote: 0x22,
  comma: 0x2c,
  minus: 0x2d,
  zero: 0x30,
  nine: 0x39,
  colon: 0x3a,
  equals: 0x3d,
  openBracket: 0x5b,
  backslash: 0x5c,
  closeBracket: 0x5d,
  f: 0x66,
  n: 0x6e,
  t: 0x74,
  u: 0x75,
  openBrace: 0x7b,
  closeBrace: 0x7d,
} as const;

const space = 0x20;
const noBytes: Buffer = Buffer.alloc(0);
const byteOrderMark = Buffer.from('\ufeff');
const trueBytes = Buffer.from('true');
const falseBytes = Buffer.from('false');
const nullBytes = Buffer.from('null');
/** The size of an escape sequence: two bytes for one like `\n`, and six for one like `\u0041`. */
const shortEscapeBytes = 2;
const longEscapeBytes = 6;

/** Maps the letter after a backslash to the character that it encodes, or to 0 for an invalid escape. */
const shortEscapes = new Uint8Array(256);
for (const [letter, character] of ['""', '\\\\', '//', 'b\b', 'f\f', 'n\n', 'r\r', 't\t'])
  shortEscapes[(letter as string).charCodeAt(0)] = (character as string).charCodeAt(0);

/** The entry of a digit table, such as `hexValues`, for a byte that is not a digit. */
export const invalidDigit = 0xff;
export const hexValues = new Uint8Array(256).fill(invalidDigit);
for (const [value, digit] of [...'0123456789abcdef'].entries()) {
  hexValues[digit.charCodeAt(0)] = value;
  hexValues[digit.toUpperCase().charCodeAt(0)] = value;
}

export class JsonReader {
  readonly #bytes: Buffer;
  #offset = 0;
  /**
   * The last token is text[textStart, textEnd): an unescaped string from `readString`, or a literal from `readNumber`.
   * It is valid until the next string or number is read.
   */
  text = noBytes;
  textStart = 0;
  textEnd = 0;
  /** Holds unescaped strings. */
  #scratch = noBytes;
  /** The bit stack of `skipValue`: one bit per enclosing container, set if it is an object. */
  #containerStack = new Uint8Array(16);

  /** @throws JsonError when the bytes are not UTF-8. */
  constructor(bytes: Uint8Array) {
    if (!isUtf8(bytes)) throw new JsonError('the request body is not valid UTF-8');
    this.#bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    if (this.#startsWith(byteOrderMark)) this.#offset = byteOrderMark.length;
  }

  /**
   * Skips whitespace and returns the first byte of the next token without consuming it. Returns 0 at the end of the
   * input.
   */
  peek(): number {
    const bytes = this.#bytes;
    for (let offset = this.#offset; offset < bytes.length; offset += 1) {
      const byte = bytes[offset] as number;
      if (byte > space || !isWhitespace(byte)) {
        this.#offset = offset;
        return byte;
      }
    }
    this.#offset = bytes.length;
    return 0;
  }

  /** Enters the object or array at the cursor, which ends with `closeByte`. Returns false if it is empty. */
  enterContainer(closeByte: number): boolean {
    this.#offset += 1;
    if (this.peek() !== closeByte) return true;
    this.#offset += 1;
    return false;
  }

  /** Consumes the comma or the closing byte after a member or element. Returns whether another one follows. */
  consumeSeparator(closeByte: number): boolean {
    const byte = this.peek();
    if (byte !== ascii.comma && byte !== closeByte)
      throw this.#createSyntaxError(`"," or "${String.fromCharCode(closeByte)}"`);
    this.#offset += 1;
    return byte === ascii.comma;
  }

  /** Consumes the next bytes if they equal `expected`, and returns whether they did. */
  consume(expected: Buffer): boolean {
    if (!this.#startsWith(expected)) return false;
    this.#offset += expected.length;
    return true;
  }

  consumeNull(): boolean {
    if (this.peek() !== ascii.n) return false;
    this.#expectKeyword(nullBytes);
    return true;
  }

  /** The caller must have peeked at the first letter. */
  readBoolean(): boolean {
    const isTrue = this.peek() === ascii.t;
    this.#expectKeyword(isTrue ? trueBytes : falseBytes);
    return isTrue;
  }

  expectColon(): void {
    if (this.peek() !== ascii.colon) throw this.#createSyntaxError('":"');
    this.#offset += 1;
  }

  /**
   * Reads a key into `text`. An escaped key that is certain to exceed `maxBytes` after unescaping is read as '', which
   * matches no field.
   */
  readKey(maxBytes: number): void {
    if (this.peek() !== ascii.quote) throw this.#createSyntaxError('a key in double quotes');
    this.#readString(maxBytes);
  }

  /** Reads a string into `text`. The caller must have peeked at the opening quote. A lone surrogate becomes U+FFFD. */
  readString(): void {
    this.#readString(Infinity);
  }

  /** Reads a number literal into `text`. The caller must have peeked at its first byte. */
  readNumber(): void {
    const start = this.#offset;
    this.#skipNumber();
    this.text = this.#bytes;
    this.textStart = start;
    this.textEnd = this.#offset;
  }

  /** Skips a value of any type, validating its syntax. */
  skipValue(): void {
    let depth = 0;
    let closeByte: number = ascii.closeBracket;
    for (;;) {
      const byte = this.peek();
      if (byte === ascii.openBrace || byte === ascii.openBracket) {
        this.#pushLevel(depth, closeByte === ascii.closeBrace);
        depth += 1;
        closeByte = byte === ascii.openBrace ? ascii.closeBrace : ascii.closeBracket;
        this.#offset += 1;
        if (this.peek() !== closeByte) {
          if (closeByte === ascii.closeBrace) this.#skipKey();
          continue;
        }
      } else this.#skipScalar(byte);
      while (depth > 0 && !this.consumeSeparator(closeByte)) {
        depth -= 1;
        closeByte = this.#isObjectAt(depth) ? ascii.closeBrace : ascii.closeBracket;
      }
      if (depth === 0) return;
      if (closeByte === ascii.closeBrace) this.#skipKey();
    }
  }

  /** @throws JsonError if anything but whitespace remains. */
  finish(): void {
    if (this.peek() !== 0 || this.#offset < this.#bytes.length) throw this.#createSyntaxError('no more data');
  }

  #pushLevel(depth: number, isObject: boolean): void {
    const index = depth >>> 3;
    if (index === this.#containerStack.length) {
      const newStack = new Uint8Array(this.#containerStack.length * 2);
      newStack.set(this.#containerStack);
      this.#containerStack = newStack;
    }
    const bit = 1 << (depth & 7);
    const otherBits = (this.#containerStack[index] as number) & ~bit;
    this.#containerStack[index] = isObject ? otherBits | bit : otherBits;
  }

  #isObjectAt(depth: number): boolean {
    return ((this.#containerStack[depth >>> 3] as number) & (1 << (depth & 7))) !== 0;
  }

  #skipKey(): void {
    if (this.peek() !== ascii.quote) throw this.#createSyntaxError('a key in double quotes');
    this.#skipString();
    this.expectColon();
  }

  #skipScalar(byte: number): void {
    switch (byte) {
      case ascii.quote:
        return this.#skipString();
      case ascii.t:
        return this.#expectKeyword(trueBytes);
      case ascii.f:
        return this.#expectKeyword(falseBytes);
      case ascii.n:
        return this.#expectKeyword(nullBytes);
      default:
        return this.#skipNumber();
    }
  }

  #skipNumber(): void {
    const end = findNumberEnd(this.#bytes, this.#offset, this.#bytes.length);
    if (end < 0) throw this.#createSyntaxError('a value');
    this.#offset = end;
  }

  #skipString(): void {
    this.#offset = this.#findClosingQuote(this.#offset + 1) + 1;
  }

  #readString(maxUnescapedBytes: number): void {
    const bytes = this.#bytes;
    const start = this.#offset + 1;
    let offset = start;
    while (offset < bytes.length) {
      const byte = bytes[offset] as number;
      if (byte === ascii.quote) {
        this.text = bytes;
        this.textStart = start;
        this.textEnd = offset;
        this.#offset = offset + 1;
        return;
      }
      if (byte === ascii.backslash || byte < space) break;
      offset += 1;
    }
    const end = this.#findClosingQuote(offset);
    this.#offset = end + 1;
    if (end - start > maxUnescapedBytes * longEscapeBytes) this.textEnd = this.textStart;
    else this.#unescape(start, end);
  }

  /** Validates the rest of a string, starting at `startOffset`, and returns the offset of its closing quote. */
  #findClosingQuote(startOffset: number): number {
    const bytes = this.#bytes;
    for (let offset = startOffset; offset < bytes.length;) {
      const byte = bytes[offset] as number;
      if (byte === ascii.quote) return offset;
      if (byte === ascii.backslash) offset += this.#measureEscape(offset);
      else if (byte < space) {
        this.#offset = offset;
        throw this.#createSyntaxError('an escape sequence instead of a control character');
      } else offset += 1;
    }
    this.#offset = bytes.length;
    throw this.#createSyntaxError('a closing quote');
  }

  #measureEscape(offset: number): number {
    const bytes = this.#bytes;
    const letter = bytes[offset + 1] ?? 0;
    if (shortEscapes[letter] !== 0) return shortEscapeBytes;
    if (letter === ascii.u) {
      let digitCount = 0;
      while (digitCount < 4 && hexValues[bytes[offset + shortEscapeBytes + digitCount] ?? 0] !== invalidDigit)
        digitCount += 1;
      if (digitCount === 4) return longEscapeBytes;
    }
    this.#offset = offset;
    throw this.#createSyntaxError('a valid escape sequence');
  }

  /** Unescapes a validated string into the scratch buffer. The result is never longer than the input. */
  #unescape(start: number, end: number): void {
    const bytes = this.#bytes;
    if (this.#scratch.length < end - start)
      this.#scratch = Buffer.allocUnsafe(Math.max(end - start, 2 * this.#scratch.length));
    const scratch = this.#scratch;
    let length = 0;
    for (let offset = start; offset < end;) {
      const byte = bytes[offset] as number;
      if (byte !== ascii.backslash) {
        scratch[length] = byte;
        length += 1;
        offset += 1;
        continue;
      }
      const letter = bytes[offset + 1] as number;
      if (letter !== ascii.u) {
        scratch[length] = shortEscapes[letter] as number;
        length += 1;
        offset += shortEscapeBytes;
        continue;
      }
      let codePoint = this.#readCodeUnit(offset);
      offset += longEscapeBytes;
      if (isHighSurrogate(codePoint) && bytes[offset] === ascii.backslash && bytes[offset + 1] === ascii.u) {
        const low = this.#readCodeUnit(offset);
        if (isLowSurrogate(low)) {
          codePoint = 0x1_0000 + ((codePoint - 0xd800) << 10) + (low - 0xdc00);
          offset += longEscapeBytes;
        }
      }
      length = putUtf8(scratch, length, codePoint);
    }
    this.text = scratch;
    this.textStart = 0;
    this.textEnd = length;
  }

  /** Returns the UTF-16 code unit of the escape `\uXXXX` at `offset`. */
  #readCodeUnit(offset: number): number {
    let value = 0;
    for (let index = offset + shortEscapeBytes; index < offset + longEscapeBytes; index += 1)
      value = value * 16 + (hexValues[this.#bytes[index] as number] as number);
    return value;
  }

  #startsWith(expected: Buffer): boolean {
    const bytes = this.#bytes;
    const start = this.#offset;
    if (start + expected.length > bytes.length) return false;
    for (let index = 0; index < expected.length; index += 1) if (bytes[start + index] !== expected[index]) return false;
    return true;
  }

  #expectKeyword(keyword: Buffer): void {
    if (!this.consume(keyword)) throw this.#createSyntaxError('a value');
  }

  #createSyntaxError(expected: string): JsonError {
    const location = this.#offset < this.#bytes.length ? `at byte ${this.#offset}` : 'at the end of the body';
    return new JsonError(`the request body is not valid JSON: expected ${expected} ${location}`);
  }
}

function isWhitespace(byte: number): boolean {
  return byte === space || byte === 0x0a || byte === 0x0d || byte === 0x09;
}

function isHighSurrogate(codeUnit: number): boolean {
  return codeUnit >= 0xd800 && codeUnit < 0xdc00;
}
function isLowSurrogate(codeUnit: number): boolean {
  return codeUnit >= 0xdc00 && codeUnit < 0xe000;
}

/** Writes a code point as UTF-8 and returns the offset after it. A surrogate cannot be encoded and becomes U+FFFD. */
function putUtf8(target: Uint8Array, offset: number, codePoint: number): number {
  const scalarValue = isHighSurrogate(codePoint) || isLowSurrogate(codePoint) ? 0xfffd : codePoint;
  if (scalarValue < 0x80) {
    target[offset] = scalarValue;
    return offset + 1;
  }
  const size = scalarValue < 0x800 ? 2 : scalarValue < 0x1_0000 ? 3 : 4;
  let remaining = scalarValue;
  for (let index = offset + size - 1; index > offset; index -= 1) {
    target[index] = 0x80 | (remaining & 0x3f);
    remaining >>>= 6;
  }
  target[offset] = ((0xf00 >>> size) & 0xff) | remaining;
  return offset + size;
}
