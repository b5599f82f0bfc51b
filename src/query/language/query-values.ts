/**
 * The text of a query, and the values in it: `checkout`, `"POST /orders"`, `/^GET /`, `abc*`. Spaces end a value, except
 * in quotes and patterns.
 */
import { limits } from '../../common/limits.ts';
import { compilePattern, PatternError, weighPattern } from './pattern.ts';
import { escapes, quote } from './query-words.ts';

/** A part of the text: offsets in UTF-16 units, `end` exclusive. */
export interface Range {
  readonly at: number;
  readonly end: number;
}

/** A mistake in a query. `fixes` are whole queries to try instead, the likeliest first. They can contain more mistakes. */
export class Mistake extends Error {
  readonly range: Range;
  readonly fixes: readonly string[];

  constructor(range: Range, message: string, fixes: readonly string[] = []) {
    super(message);
    this.range = range;
    this.fixes = fixes;
  }
}

export interface Word extends Range {
  readonly text: string;
  readonly isQuoted: boolean;
}

export interface Value extends Range {
  /** `any` is a star alone. */
  readonly kind: 'text' | 'prefix' | 'pattern' | 'any';
  /** Without quotes, star or slashes. */
  readonly text: string;
  readonly isQuoted: boolean;
}

/** Characters that begin a text in quotes, and those that end it. Phones also begin with the closing one, or mix both kinds. */
const otherQuotes = [
  ['\u201c\u201d\u201e\u201f\u2033\uff02\u00ab\u00bb', '\u201c\u201d\u201f\u2033\uff02\u00ab\u00bb"'],
  ['\u2018\u2019\u201a\u201b\u2032\uff07\u2039\u203a\u00b4', "\u2018\u2019\u201b\u2032\uff07\u2039\u203a\u00b4'"],
  ['\u300c\u300e', '\u300d\u300f'],
  ['`', '`'],
] as const;

/** For messages. */
export const shown = (text: string): string => `\`${text.length > 60 ? `${text.slice(0, 60)}…` : text}\``;

export class QueryText {
  readonly text: string;
  readonly #soundPatterns: Map<string, number>;
  #patternCharacters = 0;
  /** Each pattern sees at least this many bytes of a value. */
  patternBytes = Infinity;

  /** `soundPatterns`: patterns that compile, each with the bytes of a value that it sees. The reader adds to them. */
  constructor(text: string, soundPatterns: Map<string, number>) {
    this.text = text;
    this.#soundPatterns = soundPatterns;
  }

  /** The value at this offset. Its term begins at `termAt`. */
  value(at: number, termAt: number): Value {
    const quoted = this.quoted(at);
    if (quoted !== null) {
      const isPrefix = this.text[quoted.end] === '*';
      const end = quoted.end + (isPrefix ? 1 : 0);
      if (/[^\s)}]/.test(this.text.charAt(end)))
        throw new Mistake({ at: end, end: end + 1 }, 'After a text in quotes, write a space.', [
          this.with({ at: end, end }, ' '),
        ]);
      return { ...quoted, end, kind: isPrefix ? 'prefix' : 'text' };
    }
    const end = this.#wordEnd(at);
    const term = this.text.slice(termAt, at);
    if (end === at) {
      const space = this.match(/\s*/y, at);
      throw new Mistake({ at: termAt, end: at }, `A value is missing after ${shown(term)}. Write it without a space.`, [
        ...(space.text === '' || space.end === this.text.length ? [] : [this.with(space, '')]),
      ]);
    }
    if (this.text[at] === '(') {
      const list = this.match(/\([^()"']*\)/y, at);
      const items = list.text.slice(1, -1).split(/\s+or\s+|[\s,|]+/i);
      const fix = `(${items.map((item) => `${term}${item}`).join(' or ')})`;
      throw new Mistake(
        { at, end: Math.max(end, list.end) },
        `A value cannot be a list. Write ${shown(term)} again for each value, with \`or\`. A text that begins with \`(\` needs quotes.`,
        list.text === '' ? [] : [this.with({ at: termAt, end: list.end }, fix)],
      );
    }
    return this.#pattern(at, end) ?? this.#bare(at, end);
  }

  #bare(at: number, end: number): Value {
    const text = this.text.slice(at, end);
    const star = text.indexOf('*');
    const bare = { at, end, isQuoted: false };
    // Other languages need no spaces there. Links do have such signs.
    const joined = /:\/|\?/.test(text) ? null : /(?<=.)(?:&&|\|\||[,;]$)/.exec(text);
    if (joined !== null && (joined[0].length > 1 || end < this.text.trimEnd().length)) {
      const sign = { at: at + joined.index, end: at + joined.index + joined[0].length };
      throw new Mistake(sign, `Leave ${shown(joined[0])} out between conditions, or put the text into quotes.`, [
        this.with(sign, joined[0].length > 1 ? ` ${joined[0]} ` : ''),
        this.with(bare, quote(text)),
      ]);
    }
    if (text === '*') return { ...bare, kind: 'any', text: '' };
    if (text.startsWith('/^'))
      throw new Mistake(bare, 'The pattern does not end. Write a slash at its end, and `\\/` for a slash inside it.', [
        `${this.text.trimEnd()}/`,
        this.with({ at: end, end }, '/'),
      ]);
    if (star === -1) return { ...bare, kind: 'text', text };
    if (star === text.length - 1) return { ...bare, kind: 'prefix', text: text.slice(0, -1) };
    const pattern = text.split('*').map((part) => part.replaceAll(/[\\^$.+?()[\]{}|/]/g, String.raw`\$&`));
    throw new Mistake(bare, 'A star works only at the end. Write a pattern, or put the text into quotes.', [
      this.with(bare, `/^${pattern.join('.*')}$/`),
    ]);
  }

  /**
   * `/.../`, or null if the value is a text that begins with a slash, as paths do. A pattern without spaces may have
   * slashes inside. A pattern with spaces ends at the next slash, which must end the term; but the last slash of
   * `url.path=/cart or url.path=/` ends nothing.
   */
  #pattern(at: number, wordEnd: number): Value | null {
    const word = this.text.slice(at, wordEnd);
    const long = this.match(/\/(?:\\.|[^\\/])*\/(?=[\s)}]|$)/sy, at);
    const isLong = long.text !== '' && !(/\s/.test(long.text) && /(?<!\\)[=:]\/$/.test(long.text));
    const end = /^\/(?:\\.|[^\\])*\/$/s.test(word) ? wordEnd : isLong ? long.end : null;
    if (end === null) return null;
    const raw = this.text.slice(at + 1, end - 1);
    const text = raw.replaceAll(/\\./gs, (pair) => (pair === String.raw`\/` ? '/' : pair));
    const value: Value = { at, end, kind: 'pattern', text, isQuoted: false };
    this.#assertPattern(value);
    return value;
  }

  #assertPattern(value: Value): void {
    this.#patternCharacters += weighPattern(value.text);
    if (this.#patternCharacters > limits.patternCharactersMax)
      throw new Mistake(
        value,
        `The patterns of a query may have ${limits.patternCharactersMax} characters together. Write shorter ones.`,
      );
    let bytes = this.#soundPatterns.get(value.text);
    try {
      bytes ??= compilePattern(value.text).bytesMax;
    } catch (error) {
      if (!(error instanceof PatternError)) throw error;
      throw new Mistake(value, error.message, [this.with(value, quote(this.text.slice(value.at, value.end)))]);
    }
    this.#soundPatterns.set(value.text, bytes);
    this.patternBytes = Math.min(this.patternBytes, bytes);
  }

  /** The quoted text at this offset, or null if no quote stands there. */
  quoted(at: number): Word | null {
    const mark = this.text[at];
    if (mark !== '"' && mark !== "'") return this.#otherQuotes(at);
    const { text: raw, end } = this.match(mark === '"' ? /"(?:[^"\\]|\\.)*"/sy : /'(?:[^'\\]|\\.)*'/sy, at);
    if (raw === '') {
      const wordEnd = this.#wordEnd(at + 1);
      const curly = this.text.slice(at).search(/[\u2018-\u201f]/);
      throw new Mistake(
        { at, end: this.text.length },
        `The quote does not end. Write \`${mark}\` at the end of the text.`,
        [
          ...(curly === -1 ? [] : [this.with({ at: at + curly, end: at + curly + 1 }, mark)]),
          this.with({ at: wordEnd, end: wordEnd }, mark),
        ],
      );
    }
    const unknown = raw.matchAll(/\\(.)/gs).find(([, character = '']) => !escapes.has(character));
    if (unknown !== undefined) {
      const fix = raw.replaceAll(/\\(.)/gs, (pair, character: string) => (escapes.has(character) ? pair : `\\${pair}`));
      const start = at + unknown.index;
      throw new Mistake({ at: start, end: start + 2 }, 'In quotes, write a backslash as `\\\\`.', [
        this.with({ at, end }, fix),
      ]);
    }
    const text = raw.slice(1, -1).replaceAll(/\\(.)/gs, (_, character: string) => escapes.get(character) ?? character);
    return { at, end, text, isQuoted: true };
  }

  /** Quotes as phones, chats and other languages make them. What stands in them needs no backslash. */
  #otherQuotes(at: number): Word | null {
    const closers = otherQuotes.find(([openers]) => openers.includes(this.text.charAt(at) || ' '))?.[1];
    if (closers === undefined) return null;
    const { end } = this.match(new RegExp(`.[^${closers}]*[${closers}]`, 'suy'), at);
    return end === at ? null : { at, end, text: this.text.slice(at + 1, end - 1), isQuoted: true };
  }

  /** Where a value without quotes ends: at a space, or at a bracket that closes none of its own. */
  #wordEnd(at: number): number {
    const closers: string[] = [];
    for (let end = at; end < this.text.length; end++) {
      const character = this.text.charAt(end);
      if (character === '(') closers.push(')');
      else if (character === '{') closers.push('}');
      else if (/\s/.test(character)) return end;
      else if ((character === ')' || character === '}') && closers.pop() !== character) return end;
    }
    return this.text.length;
  }

  /** What the sticky pattern finds at this offset; an empty word if nothing. */
  match(sticky: RegExp, at: number): Word {
    sticky.lastIndex = at;
    const text = sticky.exec(this.text)?.[0] ?? '';
    return { at, end: at + text.length, text, isQuoted: false };
  }

  /** The whole query with another text in this range. */
  with({ at, end }: Range, replacement: string): string {
    return this.text.slice(0, at) + replacement + this.text.slice(end);
  }

  /** The whole query without this range and the space after it. */
  without({ at, end }: Range): string {
    return this.with({ at, end: this.match(/\s*/y, end).end }, '');
  }
}
