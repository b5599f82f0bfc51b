/**
 * Queries as people write them for other tools: TraceQL, Lucene and KQL, SQL, tags of Jaeger. Only what clearly belongs to such
 * a language is translated here. `&&`, `==` and spaces beside operators are mistakes that the parser corrects itself.
 */
import { limits } from '../../common/limits.ts';
import { fromTraceql } from './from-traceql.ts';
import { fields, otherName, quote } from './query-words.ts';

/** Signs as other keyboards, forms and chats write them. */
const signs: ReadonlyMap<string, string> = new Map([
  ...[...'！（）：＜＝＞｛｝～｜＆'].map((wide) => [wide, String.fromCharCode(wide.charCodeAt(0) - 0xfee0)] as const),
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
  ...['\u200b', '\u200c', '\u200d', '\u2060'].map((nothing) => [nothing, ''] as const),
]);

/** The query in the words of this search. undefined: it belongs to no other language. null: this search cannot say it. */
export function inOurWords(text: string): string | null | undefined {
  const plain = text.replaceAll(/"(?:[^"\\]|\\.)*"|&\w+;|&#39;|[^\w\s]/gs, (part) => signs.get(part) ?? part);
  if (plain !== text) return plain;
  const traceql = fromTraceql(text);
  if (traceql !== undefined) return traceql;
  // A chat marks code with backticks, and a program copies its own quotes.
  const [, marked] =
    /^\s*([`"'\u201c\u201d])(?=.*[:=<>])([^`"'\u201c\u201d]+)[`"'\u201c\u201d]\s*$/s.exec(text)?.slice(1) ?? [];
  const translation = marked ?? tagsIn(text) ?? new ForeignQuery(text).translation;
  return translation ?? (unsayable.test(text) ? null : undefined);
}

/** SQL with groups or sums, and the pipes of LogQL and Splunk. */
const unsayable = /^\s*select\s|\}\s*\|/i;

/** The tags of a link to Jaeger: `{"error":"true","http.status_code":"500"}`. */
function tagsIn(text: string): string | undefined {
  if (!/^\s*\{\s*"/.test(text)) return undefined;
  try {
    const tags = Object.entries(JSON.parse(text) as object);
    if (tags.length === 0 || tags.some(([, value]) => typeof value === 'object')) return undefined;
    return tags.map(([key, value]) => conditionOf(key, '=', String(value))).join(' ');
  } catch {
    return undefined;
  }
}

interface Token {
  readonly kind: 'word' | 'text' | 'sign' | 'end';
  readonly text: string;
}

const tokenForm =
  /\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.|'')*)'|`([^`]*)`|(&&|\|\||<>|[=!<>]=?~?|[()[\]{},:;+]|-(?!\d))|((?:[^\s"'`()[\]{},:;=!<>|]|:(?=\/\/|\d))+))/gsy;

/** Gives up where it does not understand something. */
class Unclear extends Error {}

class ForeignQuery {
  readonly translation: string | undefined;
  readonly #tokens: Token[] = [];
  #at = 0;
  #depth = 0;
  /** Something was there that only another language has. */
  #isForeign = false;

  constructor(text: string) {
    try {
      this.#cut(text);
      this.#skipSelect();
      const query = this.#any();
      this.#skipOrder();
      if (this.#token.kind === 'end' && this.#isForeign) this.translation = query;
    } catch (error) {
      if (!(error instanceof Unclear)) throw error;
    }
  }

  #cut(text: string): void {
    let end = 0;
    for (const [all, double, single, raw, sign, word] of text.matchAll(tokenForm)) {
      end += all.length;
      const quoted = double ?? single ?? raw;
      if (quoted !== undefined)
        this.#tokens.push({ kind: 'text', text: quoted.replaceAll(/\\(.)/gs, '$1').replaceAll("''", "'") });
      else this.#tokens.push(sign === undefined ? { kind: 'word', text: word ?? '' } : { kind: 'sign', text: sign });
    }
    if (text.slice(end).trim() !== '') throw new Unclear();
    this.#tokens.push({ kind: 'end', text: '' });
  }

  get #token(): Token {
    return this.#tokens[this.#at] as Token;
  }

  /** Takes these words or signs if they stand here, in upper or lower case. */
  #take(...words: readonly string[]): boolean {
    const isHere = words.every((word, at) => {
      const { kind, text } = this.#tokens[this.#at + at] ?? { kind: 'end', text: '' };
      return kind !== 'text' && kind !== 'end' && text.toLowerCase() === word;
    });
    if (isHere) this.#at += words.length;
    return isHere;
  }

  #foreign(...words: readonly string[]): boolean {
    const isHere = this.#take(...words);
    this.#isForeign ||= isHere;
    return isHere;
  }

  #need(word: string): void {
    if (!this.#take(word)) throw new Unclear();
  }

  #value(): string {
    const { kind, text } = this.#token;
    if (kind !== 'word' && kind !== 'text') throw new Unclear();
    this.#at += 1;
    return text;
  }

  #skipSelect(): void {
    if (!this.#foreign('select')) return;
    while (!this.#take('where')) {
      if (this.#token.kind === 'end') throw new Unclear();
      this.#at += 1;
    }
  }

  /** The newest traces come first here. */
  #skipOrder(): void {
    if (this.#foreign('order', 'by')) {
      this.#value();
      while (this.#take('desc') || this.#take(','))
        if (this.#token.kind === 'word' && this.#token.text.toLowerCase() !== 'limit') this.#value();
    }
    if (this.#foreign('limit')) this.#value();
    this.#take(';');
  }

  #any(): string {
    const choices = [this.#all()];
    while (this.#take('or') || this.#take('||')) choices.push(this.#all());
    return choices.join(' or ');
  }

  #all(): string {
    const all: string[] = [];
    do all.push(this.#one());
    while (
      this.#take('and') ||
      this.#take('&&') ||
      !(
        this.#token.kind === 'end' ||
        [')', ';', '||'].includes(this.#token.text) ||
        /^(or|order|limit)$/i.test(this.#token.text)
      )
    );
    return all.join(' ');
  }

  #one(): string {
    this.#depth += 1;
    if (this.#depth > limits.queryDepthMax) throw new Unclear();
    const one = this.#part();
    this.#depth -= 1;
    return one;
  }

  #part(): string {
    if (this.#take('not') || this.#take('!') || this.#take('-')) return `-${this.#one()}`;
    if (this.#foreign('+')) return this.#one();
    if (this.#take('(')) {
      const inner = this.#any();
      this.#need(')');
      return `(${inner})`;
    }
    if (this.#foreign('_exists_', ':')) return conditionOf(this.#value(), '=', null);
    const key = this.#value();
    if (/^(error|root)$/.test(key) && !/^[=!<>:]/.test(this.#token.text)) return key;
    return this.#condition(key);
  }

  #condition(key: string): string {
    if (this.#foreign('is', 'not', 'null') || this.#foreign('exists')) return conditionOf(key, '=', null);
    if (this.#foreign('is', 'null')) return `-${conditionOf(key, '=', null)}`;
    if (this.#foreign('not', 'in')) return `-${this.#list(key)}`;
    if (this.#foreign('in')) return this.#list(key);
    if (this.#foreign('not', 'like') || this.#foreign('not', 'ilike')) return this.#like(key, '!=');
    if (this.#foreign('like') || this.#foreign('ilike')) return this.#like(key);
    if (this.#foreign('contains')) return patternOf(key, escaped(this.#value()));
    if (this.#foreign('between')) {
      const low = this.#value();
      this.#need('and');
      return `(${conditionOf(key, '>=', low)} ${conditionOf(key, '<=', this.#value())})`;
    }
    if (this.#foreign('is') || this.#foreign('equals')) return conditionOf(key, '=', this.#value());
    const { kind, text } = this.#token;
    if (kind !== 'sign') throw new Unclear();
    this.#at += 1;
    if (text === ':') {
      if (this.#foreign('[')) {
        const low = this.#value();
        this.#need('to');
        const high = this.#value();
        this.#need(']');
        const ends = [low === '*' ? [] : conditionOf(key, '>=', low), high === '*' ? [] : conditionOf(key, '<=', high)];
        return `(${ends.flat().join(' ')})`;
      }
      const { text: sign } = this.#token;
      if (/^[<>]=?$/.test(sign) && this.#token.kind === 'sign') {
        this.#at += 1;
        this.#isForeign = true;
        return conditionOf(key, sign, this.#value());
      }
      if (this.#token.text === '(') return this.#list(key);
    }
    const operator = { ':': '=', '==': '=', '<>': '!=' }[text] ?? text;
    if (!['=', '!=', '<', '<=', '>', '>='].includes(operator)) throw new Unclear();
    return conditionOf(key, operator, this.#value());
  }

  /** `(a, b)`, `(a OR b)` */
  #list(key: string): string {
    this.#need('(');
    const conditions: string[] = [];
    do conditions.push(conditionOf(key, '=', this.#value()));
    while (this.#take(',') || this.#take('or'));
    this.#need(')');
    return `(${conditions.join(' or ')})`;
  }

  #like(key: string, operator = '='): string {
    const [, start = '', text = '', end = ''] = /^(%?)(.*?)(%?)$/s.exec(this.#value()) ?? [];
    const pattern = escaped(text).replaceAll('%', '.*').replaceAll('_', '.');
    return patternOf(key, `${start === '' ? '^' : ''}${pattern}${end === '' ? '$' : ''}`, operator);
  }
}

const escaped = (text: string): string => text.replaceAll(/[\\^$.+*?()[\]{}|/]/g, String.raw`\$&`);
const patternOf = (key: string, pattern: string, operator = '='): string => `${keyOf(key)}${operator}/${pattern}/`;

/** Our name for it. An attribute that is called like a field is no field there. */
function keyOf(key: string): string {
  const name = key === 'service.name' ? 'service' : (otherName(key) ?? key);
  return /^[\w.-]+$/.test(name) ? name : quote(name);
}

const durations =
  /^(?:span\.?|trace\.?)?(?:duration|latency|elapsed|took)(?:[._]?(nano|ns|micro|us|milli|ms|seconds|s))?$/i;
const unitOf = (word: string | undefined): string =>
  ({ nano: 'ns', micro: 'us', milli: 'ms', seconds: 's' })[word?.toLowerCase() ?? ''] ?? word?.toLowerCase() ?? '';

/** `value` null: the attribute exists. */
function conditionOf(key: string, operator: string, value: string | null): string {
  const duration = durations.exec(key);
  if (duration !== null && value !== null && /^\d/.test(value)) {
    const text = /\D$/.test(value) ? value : `${value}${unitOf(duration[1])}`;
    return `${key.toLowerCase().startsWith('trace') ? 'trace' : ''}${operator}${text}`;
  }
  if (key === 'error' && (value === 'true' || value === 'false')) return value === 'true' ? 'error' : '-error';
  const name = keyOf(key);
  if (value === null || value === '*') return `${name}=*`;
  const isField = (fields as readonly string[]).includes(name);
  const text = /^[\w.+-]+\*?$/.test(value)
    ? value
    : value.endsWith('*')
      ? `${quote(value.slice(0, -1))}*`
      : quote(value);
  return `${name}${operator === '=' && isField ? ':' : operator}${text}`;
}
