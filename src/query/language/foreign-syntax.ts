/**
 * Translates queries written for other tools (TraceQL, Lucene, KQL, SQL and Jaeger tags) into suggestions. Only syntax
 * that clearly belongs to such a language is handled here. The main parser already suggests fixes for `&&`, `==` and
 * spaces around operators.
 */
import { limits } from '../../common/limits.ts';
import { translateFromTraceql } from './from-traceql.ts';
import { durationKeyPattern, fieldKeywords, resolveKeyAlias, quoteQueryString } from './keywords.ts';
import { anchorPattern, escapePattern, formatPattern, formatWildcardPattern } from './wildcards.ts';

/** Maps full-width characters, HTML entities and zero-width characters, as found in pasted queries, to plain ASCII. */
const lookalikeSymbols: ReadonlyMap<string, string> = new Map([
  ...[...'！（）：＜＝＞｛｝～｜＆'].map(
    (fullWidth) => [fullWidth, String.fromCharCode(fullWidth.charCodeAt(0) - 0xfee0)] as const,
  ),
  ...([
    ['≥', '>='],
    ['≤', '<='],
    ['≠', '!='],
    ['&gt;', '>'],
    ['&lt;', '<'],
    ['&quot;', '"'],
    ['&#39;', "'"],
    ['&amp;', '&'],
  ] as const),
  ...['\u200b', '\u200c', '\u200d', '\u2060'].map((zeroWidth) => [zeroWidth, ''] as const),
]);

/** Returns the equivalent native query, null if there is none, or undefined if no foreign syntax is recognized. */
export function translateForeignQuery(text: string): string | null | undefined {
  // The closing quote is optional. Otherwise, an unterminated string would be rescanned from each escaped quote in it.
  const normalized = text.replaceAll(
    /"(?:[^"\\]|\\.)*"?|&\w+;|&#39;|[^\w\s]/gs,
    (part) => lookalikeSymbols.get(part) ?? part,
  );
  if (normalized !== text) return normalized;
  const traceql = translateFromTraceql(text);
  if (traceql !== undefined) return traceql;
  // Strip the backticks or quotes around a query that was copied from a chat or from source code.
  const [, unwrapped] =
    /^\s*([`"'\u201c\u201d])(?=.*[:=<>])([^`"'\u201c\u201d]+)[`"'\u201c\u201d]\s*$/s.exec(text)?.slice(1) ?? [];
  const translation = unwrapped ?? translateJaegerTags(text) ?? new ForeignQueryParser(text).translation;
  return translation ?? (untranslatablePattern.test(text) ? null : undefined);
}

/** Matches SQL with grouping or aggregates, and the pipelines of LogQL and Splunk. */
const untranslatablePattern = /^\s*select\s|\}\s*\|/i;

/** Translates the tags in a Jaeger URL, such as `{"error":"true","http.status_code":"500"}`. */
function translateJaegerTags(text: string): string | undefined {
  if (!/^\s*\{\s*"/.test(text)) return undefined;
  try {
    const tags = Object.entries(JSON.parse(text) as object);
    if (tags.length === 0 || tags.some(([, value]) => typeof value === 'object')) return undefined;
    return tags.map(([key, value]) => formatLiteralCondition(key, '=', String(value))).join(' ');
  } catch {
    return undefined;
  }
}

interface Token {
  readonly kind: 'word' | 'text' | 'symbol' | 'end';
  readonly text: string;
}

const tokenPattern =
  /\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.|'')*)'|`([^`]*)`|(&&|\|\||<>|[=!<>]=?~?|[()[\]{},:;+]|-(?!\d))|((?:[^\s"'`()[\]{},:;=!<>|]|:(?=\/\/|\d))+))/gsy;

/** Aborts the translation. */
class UnrecognizedSyntaxError extends Error {}

class ForeignQueryParser {
  readonly translation: string | undefined;
  readonly #tokens: Token[] = [];
  #position = 0;
  #depth = 0;
  /** Whether the parser has seen syntax that exists only in another language. */
  #isForeign = false;

  constructor(text: string) {
    try {
      this.#tokenize(text);
      this.#skipSelect();
      const query = this.#parseOr();
      this.#skipOrderAndLimit();
      if (this.#token.kind === 'end' && this.#isForeign) this.translation = query;
    } catch (error) {
      if (!(error instanceof UnrecognizedSyntaxError)) throw error;
    }
  }

  #tokenize(text: string): void {
    let end = 0;
    for (const [match, doubleQuoted, singleQuoted, backquoted, symbol, word] of text.matchAll(tokenPattern)) {
      end += match.length;
      const quoted = doubleQuoted ?? singleQuoted ?? backquoted;
      if (quoted !== undefined)
        this.#tokens.push({ kind: 'text', text: quoted.replaceAll(/\\(.)/gs, '$1').replaceAll("''", "'") });
      else
        this.#tokens.push(symbol === undefined ? { kind: 'word', text: word ?? '' } : { kind: 'symbol', text: symbol });
    }
    if (text.slice(end).trim() !== '') throw new UnrecognizedSyntaxError();
    this.#tokens.push({ kind: 'end', text: '' });
  }

  get #token(): Token {
    return this.#tokens[this.#position] as Token;
  }

  /** Consumes the given words or symbols if they come next, ignoring case. */
  #accept(...words: readonly string[]): boolean {
    const isMatch = words.every((word, offset) => {
      const { kind, text } = this.#tokens[this.#position + offset] ?? { kind: 'end', text: '' };
      return kind !== 'text' && kind !== 'end' && text.toLowerCase() === word;
    });
    if (isMatch) this.#position += words.length;
    return isMatch;
  }

  #acceptForeign(...words: readonly string[]): boolean {
    const isMatch = this.#accept(...words);
    this.#isForeign ||= isMatch;
    return isMatch;
  }

  #expect(word: string): void {
    if (!this.#accept(word)) throw new UnrecognizedSyntaxError();
  }

  #parseValue(): string {
    const { kind, text } = this.#token;
    if (kind !== 'word' && kind !== 'text') throw new UnrecognizedSyntaxError();
    this.#position += 1;
    return text;
  }

  #skipSelect(): void {
    if (!this.#acceptForeign('select')) return;
    while (!this.#accept('where')) {
      if (this.#token.kind === 'end') throw new UnrecognizedSyntaxError();
      this.#position += 1;
    }
  }

  /** ORDER BY and LIMIT are dropped: a search returns the newest traces first. */
  #skipOrderAndLimit(): void {
    if (this.#acceptForeign('order', 'by')) {
      this.#parseValue();
      while (this.#accept('desc') || this.#accept(','))
        if (this.#token.kind === 'word' && this.#token.text.toLowerCase() !== 'limit') this.#parseValue();
    }
    if (this.#acceptForeign('limit')) this.#parseValue();
    this.#accept(';');
  }

  #parseOr(): string {
    const alternatives = [this.#parseAnd()];
    while (this.#accept('or') || this.#accept('||')) alternatives.push(this.#parseAnd());
    return alternatives.join(' or ');
  }

  #parseAnd(): string {
    const operands: string[] = [];
    do operands.push(this.#parseOperand());
    while (
      this.#accept('and') ||
      this.#accept('&&') ||
      !(
        this.#token.kind === 'end' ||
        [')', ';', '||'].includes(this.#token.text) ||
        /^(or|order|limit)$/i.test(this.#token.text)
      )
    );
    return operands.join(' ');
  }

  #parseOperand(): string {
    this.#depth += 1;
    if (this.#depth > limits.queryDepthMax) throw new UnrecognizedSyntaxError();
    const operand = this.#parseUnary();
    this.#depth -= 1;
    return operand;
  }

  #parseUnary(): string {
    if (this.#accept('not') || this.#accept('!') || this.#accept('-')) return `-${this.#parseOperand()}`;
    if (this.#acceptForeign('+')) return this.#parseOperand();
    if (this.#accept('(')) {
      const inner = this.#parseOr();
      this.#expect(')');
      return `(${inner})`;
    }
    if (this.#acceptForeign('_exists_', ':')) return formatCondition(this.#parseValue(), '=', null);
    const key = this.#parseValue();
    if (/^(error|root)$/.test(key) && !/^[=!<>:]/.test(this.#token.text)) return key;
    return this.#parseCondition(key);
  }

  #parseCondition(key: string): string {
    if (this.#acceptForeign('is', 'not', 'null') || this.#acceptForeign('exists'))
      return formatCondition(key, '=', null);
    if (this.#acceptForeign('is', 'null')) return `-${formatCondition(key, '=', null)}`;
    if (this.#acceptForeign('not', 'in')) return `-${this.#parseList(key)}`;
    if (this.#acceptForeign('in')) return this.#parseList(key);
    if (this.#acceptForeign('not', 'like') || this.#acceptForeign('not', 'ilike')) return this.#parseLike(key, '!=');
    if (this.#acceptForeign('like') || this.#acceptForeign('ilike')) return this.#parseLike(key);
    if (this.#acceptForeign('contains')) return formatPatternCondition(key, escapePattern(this.#parseValue()));
    if (this.#acceptForeign('between')) {
      const lowerBound = this.#parseValue();
      this.#expect('and');
      return `(${formatCondition(key, '>=', lowerBound)} ${formatCondition(key, '<=', this.#parseValue())})`;
    }
    if (this.#acceptForeign('is') || this.#acceptForeign('equals')) return this.#parseComparison(key, '=');
    const { kind, text } = this.#token;
    if (kind !== 'symbol') throw new UnrecognizedSyntaxError();
    this.#position += 1;
    if (text === ':') {
      if (this.#acceptForeign('[')) {
        const lowerBound = this.#parseValue();
        this.#expect('to');
        const upperBound = this.#parseValue();
        this.#expect(']');
        const bounds = [
          lowerBound === '*' ? [] : formatCondition(key, '>=', lowerBound),
          upperBound === '*' ? [] : formatCondition(key, '<=', upperBound),
        ];
        return `(${bounds.flat().join(' ')})`;
      }
      const { text: comparison } = this.#token;
      if (/^[<>]=?$/.test(comparison) && this.#token.kind === 'symbol') {
        this.#position += 1;
        this.#isForeign = true;
        return formatCondition(key, comparison, this.#parseValue());
      }
      if (this.#token.text === '(') return this.#parseList(key);
    }
    const operator = { ':': '=', '==': '=', '<>': '!=' }[text] ?? text;
    if (!['=', '!=', '<', '<=', '>', '>='].includes(operator)) throw new UnrecognizedSyntaxError();
    return this.#parseComparison(key, operator);
  }

  /** Parses `(a, b)` or `(a OR b)`. */
  #parseList(key: string): string {
    this.#expect('(');
    const conditions: string[] = [];
    do conditions.push(this.#parseComparison(key, '='));
    while (this.#accept(',') || this.#accept('or'));
    this.#expect(')');
    return `(${conditions.join(' or ')})`;
  }

  /** Only an unquoted value has wildcards. */
  #parseComparison(key: string, operator: string): string {
    const isQuoted = this.#token.kind === 'text';
    const value = this.#parseValue();
    if (isQuoted) return formatLiteralCondition(key, operator, value);
    const hasInnerWildcard = /\*./s.test(value);
    return hasInnerWildcard
      ? `${translateKey(key)}${operator}${formatWildcardPattern(value)}`
      : formatCondition(key, operator, value);
  }

  /** Call it after consuming LIKE or ILIKE. */
  #parseLike(key: string, operator = '='): string {
    const flags = this.#tokens[this.#position - 1]?.text.toLowerCase() === 'ilike' ? '(?i)' : '';
    const source = escapePattern(this.#parseValue()).replaceAll('_', '.').replaceAll(/%+/g, '.*');
    return formatPatternCondition(key, flags + anchorPattern(source), operator);
  }
}

const formatPatternCondition = (key: string, pattern: string, operator = '='): string =>
  `${translateKey(key)}${operator}${formatPattern(pattern)}`;

const formatLiteralCondition = (key: string, operator: string, value: string): string =>
  value.includes('*')
    ? `${translateKey(key)}${operator}${quoteQueryString(value)}`
    : formatCondition(key, operator, value);

/** Returns the native name of a key, quoted if necessary. */
function translateKey(key: string): string {
  const name = key === 'service.name' ? 'service' : (resolveKeyAlias(key) ?? key);
  return /^[\w.-]+$/.test(name) ? name : quoteQueryString(name);
}

const normalizeUnit = (word: string | undefined): string =>
  ({ nano: 'ns', micro: 'us', milli: 'ms', seconds: 's' })[word?.toLowerCase() ?? ''] ?? word?.toLowerCase() ?? '';

/** A null `value` tests that the attribute exists. */
function formatCondition(key: string, operator: string, value: string | null): string {
  const durationMatch = durationKeyPattern.exec(key);
  if (durationMatch !== null && value !== null && /^\d/.test(value)) {
    const text = /\D$/.test(value) ? value : `${value}${normalizeUnit(durationMatch[1])}`;
    return `${key.toLowerCase().startsWith('trace') ? 'trace' : ''}${operator}${text}`;
  }
  const isNegated = operator === '!=';
  if (key === 'error' && (value === 'true' || value === 'false'))
    return (value === 'true') === isNegated ? '-error' : 'error';
  const name = translateKey(key);
  if (value === null || value === '*') return `${isNegated ? '-' : ''}${name}=*`;
  const isFieldKeyword = (fieldKeywords as readonly string[]).includes(name);
  const text = /^[\w.+-]+\*?$/.test(value)
    ? value
    : value.endsWith('*')
      ? `${quoteQueryString(value.slice(0, -1))}*`
      : quoteQueryString(value);
  return `${name}${operator === '=' && isFieldKeyword ? ':' : operator}${text}`;
}
