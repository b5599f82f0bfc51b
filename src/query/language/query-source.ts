/**
 * The source text of a query, with methods to read its values (`checkout`, `"POST /orders"`, `/^GET /`, `abc*`) and to
 * build suggested fixes. Whitespace ends a value, except within quotes and patterns.
 */
import { limits } from '../../common/limits.ts';
import { compilePattern, PatternError, computePatternCost } from './pattern.ts';
import { escapes, quoteQueryString } from './keywords.ts';
import { formatWildcardPattern } from './wildcards.ts';

/** A half-open range of the source, in UTF-16 code units. */
export interface SourceRange {
  readonly start: number;
  readonly end: number;
}

/** A syntax error. `fixes` are complete queries to try instead, most likely first. They may have errors too. */
export class ParseError extends Error {
  readonly range: SourceRange;
  readonly fixes: readonly string[];

  constructor(range: SourceRange, message: string, fixes: readonly string[] = []) {
    super(message);
    this.range = range;
    this.fixes = fixes;
  }
}

export interface WordToken extends SourceRange {
  readonly text: string;
  readonly isQuoted: boolean;
}

export interface ValueToken extends SourceRange {
  /** `any` is a lone `*`. */
  readonly kind: 'text' | 'prefix' | 'pattern' | 'any';
  /** Excludes the quotes, trailing star or slashes. */
  readonly text: string;
  readonly isQuoted: boolean;
}

/** Opening quotes and their closing quotes. Phone keyboards also open with a closing quote, or mix styles. */
const alternativeQuotes = [
  ['\u201c\u201d\u201e\u201f\u2033\uff02\u00ab\u00bb', '\u201c\u201d\u201f\u2033\uff02\u00ab\u00bb"'],
  ['\u2018\u2019\u201a\u201b\u2032\uff07\u2039\u203a\u00b4', "\u2018\u2019\u201b\u2032\uff07\u2039\u203a\u00b4'"],
  ['\u300c\u300e', '\u300d\u300f'],
  ['`', '`'],
] as const;

/** Wraps a part of the query in backticks, and truncates it if it is long. */
export const quoteForMessage = (text: string): string => `\`${text.length > 60 ? `${text.slice(0, 60)}…` : text}\``;

/**
 * Corrects a quoted string whose author did not escape its backslashes, so that `\t` in `"C:\temp\logs"` is no tab.
 * Escaped quotes and backslashes stay, except for the two backslashes that start a UNC path.
 */
export const escapeBackslashes = (quotedSource: string): string =>
  quotedSource.replaceAll(/(?<=^.)\\\\(?!\\)|\\./gs, (pair, offset: number) => {
    if (pair === '\\\\') return offset === 1 ? pair + pair : pair;
    return pair[1] === quotedSource[0] ? pair : `\\${pair}`;
  });

export class QuerySource {
  readonly text: string;
  readonly #validPatterns: Set<string>;
  #patternCharacters = 0;

  /** `validPatterns` caches the patterns that have compiled, across attempts to parse. */
  constructor(text: string, validPatterns: Set<string>) {
    this.text = text;
    this.#validPatterns = validPatterns;
  }

  /** Reads the value at `start`, whose term begins at `termStart`. */
  readValue(start: number, termStart: number): ValueToken {
    const quoted = this.readQuoted(start);
    if (quoted !== null) {
      const isPrefix = this.text[quoted.end] === '*';
      const end = quoted.end + (isPrefix ? 1 : 0);
      if (/[^\s)}]/.test(this.text.charAt(end)))
        throw new ParseError({ start: end, end: end + 1 }, 'Expected a space after the closing quote.', [
          this.replaceRange({ start: end, end }, ' '),
        ]);
      return { ...quoted, end, kind: isPrefix ? 'prefix' : 'text' };
    }
    const end = this.#findWordEnd(start);
    const termPrefix = this.text.slice(termStart, start);
    if (end === start) {
      const whitespace = this.match(/\s*/y, start);
      throw new ParseError(
        { start: termStart, end: start },
        `Expected a value directly after ${quoteForMessage(termPrefix)}, with no space.`,
        [...(whitespace.text === '' || whitespace.end === this.text.length ? [] : [this.replaceRange(whitespace, '')])],
      );
    }
    if (this.text[start] === '(') {
      const list = this.match(/\([^()"']*\)/y, start);
      const items = list.text.slice(1, -1).split(/\s+or\s+|[\s,|]+/i);
      const fix = `(${items.map((item) => `${termPrefix}${item}`).join(' or ')})`;
      throw new ParseError(
        { start, end: Math.max(end, list.end) },
        `Lists are not supported. Repeat ${quoteForMessage(termPrefix)} for each value and join the conditions with \`or\`. Quote a value that starts with \`(\`.`,
        list.text === '' ? [] : [this.replaceRange({ start: termStart, end: list.end }, fix)],
      );
    }
    return this.#readPattern(start, end) ?? this.#readBareValue(start, end);
  }

  #readBareValue(start: number, end: number): ValueToken {
    const text = this.text.slice(start, end);
    const starIndex = text.indexOf('*');
    const bareValue = { start, end, isQuoted: false };
    // Other languages need no spaces around `&&`, `||` and commas. URLs are exempt, because they can contain them.
    const separator = /:\/|\?/.test(text) ? null : /(?<=.)(?:&&|\|\||[,;]$)/.exec(text);
    if (separator !== null && (separator[0].length > 1 || end < this.text.trimEnd().length)) {
      const separatorRange = { start: start + separator.index, end: start + separator.index + separator[0].length };
      throw new ParseError(
        separatorRange,
        `Unexpected ${quoteForMessage(separator[0])}. Separate conditions with spaces, or quote the value.`,
        [
          this.replaceRange(separatorRange, separator[0].length > 1 ? ` ${separator[0]} ` : ''),
          this.replaceRange(bareValue, quoteQueryString(text)),
        ],
      );
    }
    if (text === '*') return { ...bareValue, kind: 'any', text: '' };
    if (text.startsWith('/^'))
      throw new ParseError(
        bareValue,
        'Unterminated regular expression. End it with `/`, and write a literal slash as `\\/`.',
        [`${this.text.trimEnd()}/`, this.replaceRange({ start: end, end }, '/')],
      );
    if (starIndex === -1) return { ...bareValue, kind: 'text', text };
    if (starIndex === text.length - 1) return { ...bareValue, kind: 'prefix', text: text.slice(0, -1) };
    throw new ParseError(
      bareValue,
      'The `*` wildcard is allowed only at the end of a value. Use a regular expression, or quote the value.',
      [this.replaceRange(bareValue, formatWildcardPattern(text))],
    );
  }

  /**
   * Reads `/.../`, or returns null if the value is a string that merely starts with a slash, such as a path. A pattern
   * without spaces may contain slashes. One with spaces ends at the next slash, which must also end the term. The last
   * slash in `url.path=/cart or url.path=/` does not end a pattern.
   */
  #readPattern(start: number, wordEnd: number): ValueToken | null {
    const word = this.text.slice(start, wordEnd);
    const spacedPattern = this.match(/\/(?:\\.|[^\\/])*\/(?=[\s)}]|$)/sy, start);
    const isSpaced =
      spacedPattern.text !== '' && !(/\s/.test(spacedPattern.text) && /(?<!\\)[=:]\/$/.test(spacedPattern.text));
    const end = /^\/(?:\\.|[^\\])*\/$/s.test(word) ? wordEnd : isSpaced ? spacedPattern.end : null;
    if (end === null) return null;
    const raw = this.text.slice(start + 1, end - 1);
    const text = raw.replaceAll(/\\./gs, (pair) => (pair === String.raw`\/` ? '/' : pair));
    const value: ValueToken = { start, end, kind: 'pattern', text, isQuoted: false };
    this.#validatePattern(value);
    return value;
  }

  #validatePattern(value: ValueToken): void {
    this.#patternCharacters += computePatternCost(value.text);
    if (this.#patternCharacters > limits.patternCharactersMax)
      throw new ParseError(
        value,
        `The regular expressions in this query are too long. The combined limit is ${limits.patternCharactersMax} characters.`,
      );
    try {
      if (!this.#validPatterns.has(value.text)) compilePattern(value.text);
    } catch (error) {
      if (!(error instanceof PatternError)) throw error;
      throw new ParseError(value, error.message, [
        this.replaceRange(value, quoteQueryString(this.text.slice(value.start, value.end))),
      ]);
    }
    this.#validPatterns.add(value.text);
  }

  /** Reads the quoted string at `start`, or returns null if there is no quote. */
  readQuoted(start: number): WordToken | null {
    const quoteMark = this.text[start];
    if (quoteMark !== '"' && quoteMark !== "'") return this.#readAlternativeQuotes(start);
    const { text: quotedSource, end } = this.match(
      quoteMark === '"' ? /"(?:[^"\\]|\\.)*"/sy : /'(?:[^'\\]|\\.)*'/sy,
      start,
    );
    if (quotedSource === '') {
      const wordEnd = this.#findWordEnd(start + 1);
      const curlyQuoteIndex = this.text.slice(start).search(/[\u2018-\u201f]/);
      throw new ParseError({ start, end: this.text.length }, `Unterminated string. Add the closing \`${quoteMark}\`.`, [
        ...(curlyQuoteIndex === -1
          ? []
          : [this.replaceRange({ start: start + curlyQuoteIndex, end: start + curlyQuoteIndex + 1 }, quoteMark)]),
        // The backslash that ends a path has escaped the closing quote.
        ...(this.text.endsWith(`\\${quoteMark}`, wordEnd)
          ? [this.replaceRange({ start, end: wordEnd }, quoteQueryString(this.text.slice(start + 1, wordEnd - 1)))]
          : []),
        this.replaceRange({ start: wordEnd, end: wordEnd }, quoteMark),
      ]);
    }
    const unknownEscape = quotedSource.matchAll(/\\(.)/gs).find(([, character = '']) => !escapes.has(character));
    if (unknownEscape !== undefined) {
      const escapeStart = start + unknownEscape.index;
      throw new ParseError(
        { start: escapeStart, end: escapeStart + 2 },
        'Invalid escape sequence. Inside quotes, write a backslash as `\\\\`.',
        [this.replaceRange({ start, end }, escapeBackslashes(quotedSource))],
      );
    }
    const text = quotedSource
      .slice(1, -1)
      .replaceAll(/\\(.)/gs, (_, character: string) => escapes.get(character) ?? character);
    return { start, end, text, isQuoted: true };
  }

  /** Reads a string in typographic quotes or backticks, in which backslashes are literal. */
  #readAlternativeQuotes(start: number): WordToken | null {
    const closers = alternativeQuotes.find(([openers]) => openers.includes(this.text.charAt(start) || ' '))?.[1];
    if (closers === undefined) return null;
    const { end } = this.match(new RegExp(`.[^${closers}]*[${closers}]`, 'suy'), start);
    return end === start ? null : { start, end, text: this.text.slice(start + 1, end - 1), isQuoted: true };
  }

  /** An unquoted value ends at whitespace or at an unbalanced closing bracket. */
  #findWordEnd(start: number): number {
    const closers: string[] = [];
    for (let end = start; end < this.text.length; end++) {
      const character = this.text.charAt(end);
      if (character === '(') closers.push(')');
      else if (character === '{') closers.push('}');
      else if (/\s/.test(character)) return end;
      else if ((character === ')' || character === '}') && closers.pop() !== character) return end;
    }
    return this.text.length;
  }

  /** Matches a sticky regular expression at `start`. Returns an empty word if it does not match. */
  match(stickyRegex: RegExp, start: number): WordToken {
    stickyRegex.lastIndex = start;
    const text = stickyRegex.exec(this.text)?.[0] ?? '';
    return { start, end: start + text.length, text, isQuoted: false };
  }

  /** Returns the query with the range replaced. */
  replaceRange({ start, end }: SourceRange, replacement: string): string {
    return this.text.slice(0, start) + replacement + this.text.slice(end);
  }

  /** Returns the query without the range and the whitespace that follows it. */
  removeRange({ start, end }: SourceRange): string {
    return this.replaceRange({ start, end: this.match(/\s*/y, end).end }, '');
  }
}
