/** A TraceQL query as a list of words, values and signs. */
import { durationUnits } from '../language/keywords.ts';
import type { Constant, Level } from './syntax.ts';

/** The text is no query that can be answered. The message says why. */
export class TraceqlError extends Error {
  override readonly name = 'TraceqlError';

  /** The place of the mistake, in characters from the start. */
  readonly at: number;

  constructor(message: string, at: number) {
    super(`${message} at character ${at + 1}`);
    this.at = at;
  }
}

const signs = [
  ...['&>>', '&<<', '!>>', '!<<', '&&', '||', '=~', '!~', '!=', '>=', '<=', '>>', '<<', '!>', '!<', '&>', '&<', '&~'],
  ...['=', '>', '<', '~', '!', '+', '-', '*', '/', '%', '^', '|', '(', ')', '{', '}', ','],
] as const;
export type Sign = (typeof signs)[number];

export type Token = { readonly at: number } & (
  | { readonly kind: 'end' }
  | { readonly kind: 'sign'; readonly sign: Sign }
  | { readonly kind: 'word'; readonly word: string }
  | { readonly kind: 'attribute'; readonly level: Level | 'parent'; readonly name: string }
  | { readonly kind: 'constant'; readonly constant: Constant }
);

const quoted = String.raw`"(?:\\[^]|[^"\\])*"`;
const text = new RegExp(`${quoted}|\`[^\`]*\``, 'y');
const duration = /(?:\d+(?:\.\d+)?(?:ns|us|µs|ms|s|m|h|d|w|y))+(?![\p{L}\d])/uy;
const float = /(?:\d+\.\d*|\.\d+)(?:e[+-]?\d+)?|\d+e[+-]?\d+/y;
const integer = /\d+/y;
/** Only white space and some signs end a key, so `span.a*2` is the key `a*2`. */
const attribute = new RegExp(
  `(span|resource|event|link|instrumentation|parent)?\\.((?:${quoted}|[^\\s"{}()=~!<>&|^,])+)`,
  'y',
);
const word = /[\p{L}_][\p{L}\d_]*(?::[\p{L}_]+)?/uy;
/** Grafana's editor writes comments. */
const space = /(?:\s|\/\/[^\n]*|\/\*[^]*?\*\/)*/y;

const yearNs = 365 * 86_400 * 1e9;

/** The duration in ns. The text is one or more numbers, each with a unit. */
export function durationIn(written: string): bigint {
  let ns = 0;
  for (const [, number, unit = ''] of written.matchAll(/([\d.]+)([a-zµ]+)/g))
    ns += Number(number) * (Number(durationUnits.get(unit)) || yearNs);
  return BigInt(Math.round(ns));
}

/** Throws a TraceqlError. */
export function tokensOf(query: string): Token[] {
  const tokens: Token[] = [];
  const read = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = at;
    return pattern.exec(query);
  };
  let at = 0;
  for (;;) {
    at += read(space)?.[0].length ?? 0;
    if (at >= query.length) return [...tokens, { kind: 'end', at }];
    const [token, length] = tokenAt(query, at, read);
    tokens.push(token);
    at += length;
  }
}

function tokenAt(
  query: string,
  at: number,
  read: (pattern: RegExp) => RegExpExecArray | null,
): [Token, length: number] {
  const constant = (type: Constant['type'], value: Constant['value'], [found]: RegExpExecArray): [Token, number] => [
    { kind: 'constant', constant: { kind: 'constant', type, value }, at },
    found.length,
  ];
  let found = read(text);
  if (found !== null) {
    const [written] = found;
    if (written.startsWith('"') && written.includes('\n'))
      throw new TraceqlError('a line break in a text must be written as \\n, or the text must stand in backticks', at);
    return constant('string', unquoted(written, at), found);
  }
  found = read(duration);
  if (found !== null) return constant('duration', durationIn(found[0]), found);
  found = read(float);
  if (found !== null) return constant('float', Number(found[0]), found);
  found = read(integer);
  if (found !== null) return constant('int', BigInt(found[0]), found);
  found = read(attribute);
  if (found !== null) {
    const [{ length }, level = '', name = ''] = found;
    const whole = name.replaceAll(new RegExp(quoted, 'g'), (part) => unquoted(part, at));
    return [{ kind: 'attribute', level: level as Level | 'parent', name: whole, at }, length];
  }
  found = read(word);
  if (found !== null) return [{ kind: 'word', word: found[0], at }, found[0].length];
  const sign = signs.find((one) => query.startsWith(one, at));
  if (sign === undefined) {
    const first = query.charAt(at);
    const isOpen = first === '"' || first === '`';
    throw new TraceqlError(
      isOpen ? `a text needs a second ${first} at its end` : `unexpected ${JSON.stringify(first)}`,
      at,
    );
  }
  return [{ kind: 'sign', sign, at }, sign.length];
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
/** Bytes of UTF-8, a character by its number, or a single letter. */
const escape = /((?:\\x[\da-fA-F]{2}|\\[0-3][0-7]{2})+)|\\u([\da-fA-F]{4})|\\U([\da-fA-F]{8})|\\([^]?)/g;

/** The rules are those of texts in Go, which Tempo's clients follow. `\/` and halves of characters, as in JSON, are taken, too. */
export function unquoted(written: string, at: number): string {
  const inside = written.slice(1, -1);
  if (written.startsWith('`')) return inside;
  return inside.replaceAll(escape, (whole, bytes?: string, short?: string, long?: string, letter: string = '') => {
    if (bytes !== undefined) return Buffer.from(bytesIn(bytes)).toString();
    const code = Number.parseInt(short ?? long ?? '', 16);
    if (short !== undefined) return String.fromCharCode(code);
    const character = code <= 0x10_ff_ff ? String.fromCodePoint(code) : escapes[letter];
    if (character !== undefined) return character;
    // Grafana's regex format escapes punctuation for the pattern, but not for the quotes around it.
    if (/[.*+?^$|()[\]{}-]/.test(letter)) return whole;
    throw new TraceqlError(`${whole} has no meaning in a text in quotes: write a backslash as \\\\`, at);
  });
}

const bytesIn = (written: string): number[] =>
  written
    .slice(1)
    .split('\\')
    .map((one) => (one.startsWith('x') ? Number.parseInt(one.slice(1), 16) : Number.parseInt(one, 8)));
