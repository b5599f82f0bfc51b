/** Splits a TraceQL query into words, constants, attributes and symbols. */
import { durationUnits } from '../language/keywords.ts';
import type { Constant, AttributeLevel } from './ast.ts';

/** The query is invalid or unsupported. */
export class TraceqlError extends Error {
  override readonly name = 'TraceqlError';

  /** The position of the error, in characters from the start of the query. */
  readonly offset: number;

  constructor(message: string, offset: number) {
    super(`${message} at character ${offset + 1}`);
    this.offset = offset;
  }
}

const symbols = [
  ...['&>>', '&<<', '!>>', '!<<', '&&', '||', '=~', '!~', '!=', '>=', '<=', '>>', '<<', '!>', '!<', '&>', '&<', '&~'],
  ...['=', '>', '<', '~', '!', '+', '-', '*', '/', '%', '^', '|', '(', ')', '{', '}', ','],
] as const;
export type TokenSymbol = (typeof symbols)[number];

export type TraceqlToken = { readonly offset: number } & (
  | { readonly kind: 'end' }
  | { readonly kind: 'symbol'; readonly symbol: TokenSymbol }
  | { readonly kind: 'word'; readonly word: string }
  | { readonly kind: 'attribute'; readonly level: AttributeLevel | 'parent'; readonly name: string }
  | { readonly kind: 'constant'; readonly constant: Constant }
);

const quotedSource = String.raw`"(?:\\[^]|[^"\\])*"`;
const stringPattern = new RegExp(`${quotedSource}|\`[^\`]*\``, 'y');
const durationPattern = /(?:\d+(?:\.\d+)?(?:ns|us|µs|ms|s|m|h|d|w|y))+(?![\p{L}\d])/uy;
const floatPattern = /(?:\d+\.\d*|\.\d+)(?:e[+-]?\d+)?|\d+e[+-]?\d+/y;
const integerPattern = /\d+/y;
/** Only whitespace and some operators end a key, so `span.a*2` has the key `a*2`. */
const attributePattern = new RegExp(
  `(span|resource|event|link|instrumentation|parent)?\\.((?:${quotedSource}|[^\\s"{}()=~!<>&|^,])+)`,
  'y',
);
const wordPattern = /[\p{L}_][\p{L}\d_]*(?::[\p{L}_]+)?/uy;
/** Includes comments, which Grafana's editor inserts. */
const whitespacePattern = /(?:\s|\/\/[^\n]*|\/\*[^]*?\*\/)*/y;

const yearNs = 365 * 86_400 * 1e9;

/** Returns the duration in ns. The input must be one or more numbers, each with a unit. */
export function parseTraceqlDuration(text: string): bigint {
  let ns = 0;
  for (const [, number, unit = ''] of text.matchAll(/([\d.]+)([a-zµ]+)/g))
    ns += Number(number) * (Number(durationUnits.get(unit)) || yearNs);
  return BigInt(Math.round(Math.min(ns, Number.MAX_VALUE)));
}

/** Throws a TraceqlError if the query has an invalid token. */
export function tokenizeTraceql(query: string): TraceqlToken[] {
  const tokens: TraceqlToken[] = [];
  const matchAtOffset = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = offset;
    return pattern.exec(query);
  };
  let offset = 0;
  for (;;) {
    offset += matchAtOffset(whitespacePattern)?.[0].length ?? 0;
    if (offset >= query.length) return [...tokens, { kind: 'end', offset }];
    if (query.startsWith('/*', offset)) throw new TraceqlError('unterminated comment (missing closing */)', offset);
    const [token, length] = readToken(query, offset, matchAtOffset);
    tokens.push(token);
    offset += length;
  }
}

function readToken(
  query: string,
  offset: number,
  matchAtOffset: (pattern: RegExp) => RegExpExecArray | null,
): [TraceqlToken, length: number] {
  const toConstantToken = (
    type: Constant['type'],
    value: Constant['value'],
    [matched]: RegExpExecArray,
  ): [TraceqlToken, number] => [
    { kind: 'constant', constant: { kind: 'constant', type, value }, offset },
    matched.length,
  ];
  let match = matchAtOffset(stringPattern);
  if (match !== null) {
    const [raw] = match;
    if (raw.startsWith('"') && raw.includes('\n'))
      throw new TraceqlError('unescaped line break in a string (use \\n or a backtick string)', offset);
    return toConstantToken('string', unquoteString(raw, offset), match);
  }
  match = matchAtOffset(durationPattern);
  if (match !== null) return toConstantToken('duration', parseTraceqlDuration(match[0]), match);
  match = matchAtOffset(floatPattern);
  if (match !== null) return toConstantToken('float', Number(match[0]), match);
  match = matchAtOffset(integerPattern);
  if (match !== null) return toConstantToken('int', BigInt(match[0]), match);
  match = matchAtOffset(attributePattern);
  if (match !== null) {
    const [{ length }, level = '', name = ''] = match;
    const fullName = name.replaceAll(new RegExp(quotedSource, 'g'), (part) => unquoteString(part, offset));
    return [{ kind: 'attribute', level: level as AttributeLevel | 'parent', name: fullName, offset }, length];
  }
  match = matchAtOffset(wordPattern);
  if (match !== null) return [{ kind: 'word', word: match[0], offset }, match[0].length];
  const symbol = symbols.find((candidate) => query.startsWith(candidate, offset));
  if (symbol === undefined) {
    const first = query.charAt(offset);
    const isUnterminated = first === '"' || first === '`';
    throw new TraceqlError(
      isUnterminated ? `unterminated string (missing closing ${first})` : `unexpected ${JSON.stringify(first)}`,
      offset,
    );
  }
  return [{ kind: 'symbol', symbol, offset }, symbol.length];
}

const escapes: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  '\\': '\\',
  '"': '"',
  '/': '/',
};
/** Matches a run of UTF-8 byte escapes, a code point escape or a single-letter escape. */
const escapePattern = /((?:\\x[\da-fA-F]{2}|\\[0-3][0-7]{2})+)|\\u([\da-fA-F]{4})|\\U([\da-fA-F]{8})|\\([^]?)/g;

/** Follows the rules of Go string literals, as Tempo's clients do. Also accepts JSON's `\/` and surrogate halves. */
export function unquoteString(literal: string, offset: number): string {
  const content = literal.slice(1, -1);
  if (literal.startsWith('`')) return content;
  return content.replaceAll(
    escapePattern,
    (sequence, bytes?: string, shortCodePoint?: string, longCodePoint?: string, letter: string = '') => {
      if (bytes !== undefined) return Buffer.from(parseByteEscapes(bytes)).toString();
      const code = Number.parseInt(shortCodePoint ?? longCodePoint ?? '', 16);
      if (shortCodePoint !== undefined) return String.fromCharCode(code);
      const character = code <= 0x10_ff_ff ? String.fromCodePoint(code) : escapes[letter];
      if (character !== undefined) return character;
      // Grafana's regex format escapes punctuation for the pattern, but not for the quotes around it.
      if (/[.*+?^$|()[\]{}-]/.test(letter)) return sequence;
      throw new TraceqlError(`invalid escape sequence ${sequence} (write a backslash as \\\\)`, offset);
    },
  );
}

const parseByteEscapes = (byteEscapes: string): number[] =>
  byteEscapes
    .slice(1)
    .split('\\')
    .map((digits) => (digits.startsWith('x') ? Number.parseInt(digits.slice(1), 16) : Number.parseInt(digits, 8)));
