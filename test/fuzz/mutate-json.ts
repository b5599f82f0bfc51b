/**
 * Token-level JSON mutations: a value of another type, a duplicate or missing member, or another spelling of the same
 * value.
 */
import type { SeededRandom } from '../support/seeded-random.ts';
import { mutateBytes, reduceBytes } from './mutate-bytes.ts';

/** Larger inputs are slower and find no additional bugs. */
const maxInputBytes = 2_048;

const replacementValues: readonly string[] = [
  ...['null', 'true', 'false', '{}', '[]', '[null]', '[[]]', '""', '"x"'],
  ...['0', '-0', '1', '-1', '1.0', '1e0', '1.5', '10e-1', '1e400', '-1e400', '1e-400', '0.1e1', '01', '.5', '+1', '1.'],
  ...['2147483647', '2147483648', '-2147483648', '-2147483649', '4294967295', '4294967296'],
  ...['9007199254740991', '9007199254740993', '9223372036854775807', '9223372036854775808', '-9223372036854775808'],
  ...['18446744073709551615', '18446744073709551616', '100000000000000000000', '-9223372036854775809'],
  ...[
    '"0"',
    '"-0"',
    '"00"',
    '"1e3"',
    '"1.0"',
    '"+1"',
    '" 1"',
    '"9007199254740993"',
    '"18446744073709551615"',
    '"0x10"',
  ],
  ...['"NaN"', '"Infinity"', '"-Infinity"', '"nan"', 'NaN', 'Infinity', '"1e400"', '"-0.0"', '"1_000"', '"１"'],
  ...['"AAAA"', '"AAA="', '"AA=="', '"AA"', '"A"', '"AA-_"', '"AA+/"', '"A==="', '"AB=="', '" AA="'],
  ...['"01010101010101010101010101010101"', '"0101010101010101"', '"0101010101010101A"', '"ABCDEFabcdef0000"'],
  ...[
    '"\\ud800"',
    '"\\ude00\\ud83d"',
    '"\\ud83d\\ude00"',
    '"\\u0000"',
    '"\\x"',
    '"\\u12"',
    '"\\/\\b\\f\\n\\r\\t"',
    '"\u007f"',
  ],
  ...[
    '{"stringValue":""}',
    '{"intValue":0}',
    '{"doubleValue":-0}',
    '{"arrayValue":{"values":[{}]}}',
    '{"bytesValue":""}',
  ],
  ...[
    '{"kvlistValue":{"values":[{"key":"k"}]}}',
    '{"stringValue":"a","intValue":1}',
    '{"stringValue":null,"intValue":1}',
  ],
];
const replacementKeys: readonly string[] = [
  ...['resourceSpans', 'scopeSpans', 'spans', 'resource', 'scope', 'attributes', 'key', 'value', 'traceId', 'spanId'],
  ...[
    'parentSpanId',
    'traceState',
    'name',
    'kind',
    'startTimeUnixNano',
    'endTimeUnixNano',
    'events',
    'links',
    'status',
  ],
  ...['code', 'message', 'flags', 'droppedAttributesCount', 'stringValue', 'boolValue', 'intValue', 'doubleValue'],
  ...['arrayValue', 'kvlistValue', 'bytesValue', 'values', 'entityRefs', 'idKeys', 'timeUnixNano', 'schemaUrl'],
  ...['__proto__', 'constructor', 'toString', 'trace_id', 'resource_spans', 'unknown', ''],
].map((name) => JSON.stringify(name));
const separators: readonly string[] = [' ', '\n', '\t', '\r\n', '\u00a0', '\ufeff', '/**/', ','];

interface Token {
  readonly start: number;
  readonly end: number;
}

/** Returns a copy of the JSON input with one to three mutations. */
export function mutateJson(input: Uint8Array, donor: Uint8Array, random: SeededRandom): Uint8Array {
  let mutated = input;
  for (let remaining = random.pick([1, 1, 1, 2, 3]); remaining > 0; remaining -= 1)
    mutated = random.below(5) === 0 ? mutateBytes(mutated, donor, random) : mutateTokens(mutated, random);
  return mutated.length > maxInputBytes ? mutated.slice(0, maxInputBytes) : mutated;
}

/** Returns a smaller copy of the input, with a member, an array element or some bytes removed. */
export function reduceJson(input: Uint8Array, random: SeededRandom): Uint8Array {
  if (random.below(2) === 0) return reduceBytes(input, random);
  const text = decodeLatin1(input);
  const tokens = tokenize(text);
  if (tokens.length === 0) return input;
  const tokenIndex = random.below(tokens.length);
  const { start, end } = findValueRange(text, tokens, tokenIndex);
  // Also remove the following comma, or else the preceding one.
  const tail = text[end] === ',' ? end + 1 : end;
  const head = tail === end && text[start - 1] === ',' ? start - 1 : start;
  return encodeLatin1(text.slice(0, head) + text.slice(tail));
}

function mutateTokens(input: Uint8Array, random: SeededRandom): Uint8Array {
  const text = decodeLatin1(input);
  const tokens = tokenize(text);
  if (tokens.length === 0) return input;
  const tokenIndex = random.below(tokens.length);
  const token = tokens[tokenIndex] as Token;
  const first = text[token.start];
  const isKey = first === '"' && text[token.end] === ':';
  const replace = ({ start, end }: Token, replacement: string): Uint8Array =>
    encodeLatin1(text.slice(0, start) + replacement + text.slice(end));
  switch (random.below(8)) {
    case 0:
      return replace({ start: token.start, end: token.start }, random.pick(separators));
    case 1:
      return replace(token, '');
    case 2: {
      // Duplicate the value, member or element, or repeat the key with a different value. The last occurrence wins.
      const value = findValueRange(text, tokens, tokenIndex);
      const hasDifferentValue = isKey && random.below(2) === 0;
      const duplicate = hasDifferentValue
        ? `${text.slice(token.start, token.end)}:${random.below(2) === 0 ? 'null' : random.pick(replacementValues)}`
        : text.slice(value.start, value.end);
      return replace({ start: value.end, end: value.end }, `,${duplicate}`);
    }
    case 3: {
      const value = findValueRange(text, tokens, tokenIndex);
      return replace(
        value,
        isKey ? `${random.pick(replacementKeys)}:${random.pick(replacementValues)}` : random.pick(replacementValues),
      );
    }
    case 4:
      if (first !== '"') return replace(token, random.pick(replacementValues));
      return replace(token, escapeOneCharacter(text.slice(token.start, token.end), random));
    case 5:
      if (first !== '{') return replace(token, isKey ? random.pick(replacementKeys) : random.pick(replacementValues));
      return replace(
        { start: token.end, end: token.end },
        `${random.pick(replacementKeys)}:${random.pick(replacementValues)},`,
      );
    case 6:
      // Add levels of nesting.
      return replace(
        findValueRange(text, tokens, tokenIndex),
        nestValue(text, findValueRange(text, tokens, tokenIndex), random),
      );
    default:
      return replace(token, isKey ? random.pick(replacementKeys) : toggleQuotesOrReplace(text, token, random));
  }
}

function toggleQuotesOrReplace(text: string, { start, end }: Token, random: SeededRandom): string {
  const token = text.slice(start, end);
  // A 64-bit integer may be written as a number or as a string.
  if (/^-?\d/.test(token)) return `"${token}"`;
  return /^"-?\d+"$/.test(token) ? token.slice(1, -1) : random.pick(replacementValues);
}

function nestValue(text: string, { start, end }: Token, random: SeededRandom): string {
  const value = text.slice(start, end);
  const levels = random.pick([1, 1, 2, 31, 33]);
  const [head, tail] = random.pick([
    ['{"arrayValue":{"values":[', ']}}'],
    ['{"kvlistValue":{"values":[{"value":', '}]}}'],
    ['[', ']'],
    ['{"unknown":', '}'],
  ] as const);
  return head.repeat(levels) + value + tail.repeat(levels);
}

/** Replaces one character of a JSON string with its \uXXXX escape. */
function escapeOneCharacter(string: string, random: SeededRandom): string {
  if (string.length < 3) return string;
  const offset = 1 + random.below(string.length - 2);
  if (string[offset] === '\\' || string[offset - 1] === '\\') return string;
  return `${string.slice(0, offset)}\\u00${string.charCodeAt(offset).toString(16).padStart(2, '0')}${string.slice(offset + 1)}`;
}

/** Returns the range of the value, member or element that starts at the given token. */
function findValueRange(text: string, tokens: readonly Token[], from: number): Token {
  const { start } = tokens[from] as Token;
  let depth = 0;
  for (let tokenIndex = from; tokenIndex < tokens.length; tokenIndex += 1) {
    const token = tokens[tokenIndex] as Token;
    const first = text[token.start];
    if (first === '{' || first === '[') depth += 1;
    else if (first === '}' || first === ']') depth -= 1;
    const next = text[token.end];
    if (depth <= 0 && next !== ':' && first !== ':') return { start, end: token.end };
  }
  return { start, end: text.length };
}

/** Splits the text into strings, punctuation and runs of other characters. Tolerates malformed JSON. */
function tokenize(text: string): Token[] {
  const tokens: Token[] = [];
  for (let offset = 0; offset < text.length;) {
    const end = findTokenEnd(text, offset);
    if (text.charCodeAt(offset) > 0x20) tokens.push({ start: offset, end });
    offset = end;
  }
  return tokens;
}

const quote = 0x22;
const backslash = 0x5c;
const punctuation = new Set('{}[],:'.split('').map((character) => character.charCodeAt(0)));

function findTokenEnd(text: string, start: number): number {
  const first = text.charCodeAt(start);
  let offset = start + 1;
  if (first === quote) {
    for (; offset < text.length; offset += 1) {
      const code = text.charCodeAt(offset);
      if (code === quote) return offset + 1;
      if (code === backslash) offset += 1;
    }
    return text.length;
  }
  if (first <= 0x20 || punctuation.has(first)) return offset;
  for (; offset < text.length; offset += 1) {
    const code = text.charCodeAt(offset);
    if (code <= 0x20 || code === quote || punctuation.has(code)) break;
  }
  return offset;
}

/** Maps each byte to one character, so that mutations can produce invalid UTF-8. */
function decodeLatin1(input: Uint8Array): string {
  return Buffer.from(input.buffer, input.byteOffset, input.length).toString('latin1');
}

/** The inverse of `decodeLatin1`. Characters above U+00FF are encoded as UTF-8. */
function encodeLatin1(text: string): Uint8Array {
  let isLatin1 = true;
  for (let offset = 0; offset < text.length && isLatin1; offset += 1) isLatin1 = text.charCodeAt(offset) < 256;
  if (isLatin1) return Buffer.from(text, 'latin1');
  return Buffer.concat(
    Array.from(text, (character) => Buffer.from(character, character.charCodeAt(0) < 256 ? 'latin1' : 'utf8')),
  );
}
