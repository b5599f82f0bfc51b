/**
 * Reads a query as people write it: `service:checkout error >200ms`, `{service:checkout} !{service:cart} last:1h`.
 * docs/search.md explains the conditions. query-tokens.ts cuts the text into terms, and format-query.ts is the inverse.
 *
 * The grammar, in EBNF. No space stands inside a condition, except in quotes and patterns.
 *
 *     query     = spans | traces | ;                  (* and outside all brackets, once: "last:" duration *)
 *     traces    = trace { trace } { "or" trace { trace } } ;
 *     trace     = "{" [ spans ] "}" | "!{" [ spans ] "}" | "(" traces ")" | "trace" compare duration ;
 *     spans     = span { span } { "or" span { span } } ;
 *                 (* without braces: and outside all brackets, "trace" compare duration; see of-whole-trace.ts *)
 *     span      = [ "-" ] ( condition | "(" spans ")" ) ;
 *     condition = "error" | "root" | compare duration
 *               | ( "service" | "operation" | "name" ) is ( text | pattern )
 *               | ( "version" | "to" | "tool" | "model" | "agent" | "conversation" ) ":" ( text | pattern )
 *               | ( "text" | "said" [ ".user" | ".assistant" | ".tool" ] ) ":" ( value | quoted )
 *               | ( "kind" | "status" ) is word
 *               | key ( "=" | "!=" ) ( text | pattern )
 *               | key ( "<" | "<=" | ">" | ">=" ) number ;
 *     is        = ":" | "=" | "!=" ;
 *     compare   = ">" | ">=" | "<" | "<=" | "=" ;
 *     key       = word | quoted ;                     (* a word has no space, quote or bracket, and none of : = ! < > ~;
 *                                                        "*" is any attribute *)
 *     text      = ( value | quoted ) [ "*" ] | "*" ;  (* a value has no space, and no bracket without its partner *)
 *     pattern   = "/" RE2 "/" ;
 *     duration  = digits [ "." digits ] unit { digits [ "." digits ] unit } ;
 */
import { limits } from '../../common/limits.ts';
import { formatQuery } from './format-query.ts';
import { withoutBraces } from './of-whole-trace.ts';
import type { Query, SpanCondition, TraceCondition } from './query.ts';
import { inOurWords } from './other-languages.ts';
import type { Term } from './query-terms.ts';
import { type Token, tokensOf } from './query-tokens.ts';
import { Mistake, QueryText, type Range, shown } from './query-values.ts';

/** A mistake in a query, in a sentence that says what to do. */
export class QueryError extends Error {
  override readonly name = 'QueryError';
  /** Where the wrong part begins, in UTF-16 units from the start of the query. */
  readonly position: number;
  /** 0 if something is missing at the end. */
  readonly length: number;
  /** The whole query without its mistakes, as it was probably meant; it always parses. null: no good guess. */
  readonly suggestion: string | null;

  constructor({ message, range }: Mistake, suggestion: string | null) {
    super(message);
    this.position = range.at;
    this.length = range.end - range.at;
    this.suggestion = suggestion;
  }
}

/** Characters of corrected queries that are tried before a mistake is left without a suggestion. */
const triedCharactersMax = 2 * limits.queryCharactersMax;

/** Throws a `QueryError`, and nothing else, if `text` is not a query. */
export function parseQuery(text: string): Query {
  const soundPatterns = new Map<string, number>();
  const attempt = (candidate: string): Query | Mistake => {
    try {
      return new QueryReader(candidate, soundPatterns).query();
    } catch (error) {
      if (error instanceof Mistake) return error;
      throw error;
    }
  };
  const tried = new Set([text]);
  let triedCharacters = 0;
  const corrected = (mistake: Mistake): string | null => {
    for (const fix of mistake.fixes) {
      if (tried.has(fix)) continue;
      tried.add(fix);
      triedCharacters += fix.length;
      if (triedCharacters > triedCharactersMax) return null;
      const outcome = attempt(fix);
      const found = outcome instanceof Mistake ? corrected(outcome) : fix.trim();
      if (found !== null && found !== '') return found;
    }
    return null;
  };
  const outcome = attempt(text);
  if (!(outcome instanceof Mistake)) return outcome;
  const foreign = text.length > limits.queryCharactersMax ? undefined : inOurWords(text);
  if (foreign === null) throw new QueryError(new Mistake({ at: 0, end: text.length }, noWords), null);
  const suggestion = foreign === undefined ? null : corrected(new Mistake(outcome.range, '', [foreign]));
  throw new QueryError(outcome, suggestion ?? corrected(outcome));
}

const noWords =
  'This is a query of another tool, and this search has no such condition. Grafana can ask it in TraceQL: see docs/grafana.md.';

interface Joined<Condition> {
  readonly kind: 'and' | 'or';
  readonly of: readonly Condition[];
}

/** Recursive descent over the tokens. All brackets are known to match, so recursion is as deep as the brackets. */
class QueryReader {
  readonly #text: QueryText;
  #tokens: readonly Token[];
  #next = 0;

  constructor(text: string, soundPatterns: Map<string, number>) {
    this.#text = new QueryText(text, soundPatterns);
    if (text.length > limits.queryCharactersMax)
      throw new Mistake(
        { at: limits.queryCharactersMax, end: text.length },
        `A query may have ${limits.queryCharactersMax} characters. Write a shorter one.`,
      );
    this.#tokens = tokensOf(this.#text);
  }

  query(): Query {
    const [last, second] = this.#takeOuter('last');
    if (second !== undefined) throw new Mistake(second, 'Write `last:` only once.', [this.#text.without(second)]);
    const { patternBytes } = this.#text;
    const query = { traces: this.#traces(), lastMs: last?.ms ?? null };
    return patternBytes === Infinity ? query : { ...query, patternBytes };
  }

  #traces(): TraceCondition {
    const has = (...kinds: readonly Token['kind'][]): boolean => this.#tokens.some(({ kind }) => kinds.includes(kind));
    if (has('{', '!{') || (has('traces') && !has('spans'))) return this.#joined(this.#traceOperand);
    // Without braces, conditions about spans are one group, and those about the trace stand beside it.
    const hasChoice = this.#tokens.some(({ kind, isOuter }) => kind === 'or' && isOuter);
    const beside = hasChoice ? [] : this.#takeOuter('traces').map(({ condition }) => condition);
    const first = withoutBraces(this.#group());
    return beside.length === 0
      ? first
      : { kind: 'and', of: [...(first.kind === 'and' ? first.of : [first]), ...beside] };
  }

  /** What the braces hold, or the whole query without braces. Nothing at all means every span. */
  #group(): SpanCondition {
    return this.#isAt('}') || this.#tokens.length === 1 ? { kind: 'and', of: [] } : this.#joined(this.#spanOperand);
  }

  /** Conditions side by side, and `or` between them, up to the end of the brackets. */
  #joined<Condition>(operand: () => Condition): Condition | Joined<Condition | Joined<Condition>> {
    const choices: (Condition | Joined<Condition>)[] = [];
    do {
      const first = this.#isAt('or', ')', '}', 'end') ? this.#refuseGap() : operand();
      const all = [first];
      while (!this.#isAt('or', ')', '}', 'end')) all.push(operand());
      choices.push(all.length === 1 ? first : { kind: 'and', of: all });
    } while (this.#isAt('or') && this.#take());
    const [only] = choices;
    return only !== undefined && choices.length === 1 ? only : { kind: 'or', of: choices };
  }

  readonly #traceOperand = (): TraceCondition => {
    const token = this.#take();
    switch (token.kind) {
      case 'traces':
        return token.condition;
      case '(':
        return this.#closed(this.#joined(this.#traceOperand));
      case '{':
        return this.#closed({ kind: 'some', spans: this.#group() });
      case '!{':
        return this.#closed({ kind: 'none', spans: this.#group() });
      case '-':
        if (this.#isAt('{'))
          throw new Mistake(token, 'Write `!{...}` for traces without such a span.', [this.#text.with(token, '!')]);
        if (this.#isAt('traces')) throw this.#minusBeforeTrace(token);
        throw this.#mixed(token);
      default:
        throw token.kind === 'last' ? this.#innerLast(token) : this.#mixed(token);
    }
  };

  readonly #spanOperand = (): SpanCondition => {
    const token = this.#take();
    switch (token.kind) {
      case 'spans':
        return token.condition;
      case '(':
        return this.#closed(this.#joined(this.#spanOperand));
      case '-':
        if (this.#isAt('-'))
          throw new Mistake(token, 'Two minuses cancel each other: leave both out.', [
            this.#text.without({ at: token.at, end: this.#take().end }),
          ]);
        if (this.#isAt('traces')) throw this.#minusBeforeTrace(token);
        if (this.#isAt('or', ')', '}', 'end'))
          throw new Mistake(token, 'A condition is missing after the minus.', [this.#text.without(token)]);
        return { kind: 'not', of: this.#spanOperand() };
      default:
        throw token.kind === 'last' ? this.#innerLast(token) : this.#mixed(token);
    }
  };

  #closed<Condition>(condition: Condition): Condition {
    this.#take();
    return condition;
  }

  #isAt(...kinds: readonly Token['kind'][]): boolean {
    const token = this.#tokens[this.#next];
    return token !== undefined && kinds.includes(token.kind);
  }

  #take(): Token {
    const token = this.#tokens[this.#next++];
    if (token === undefined) throw new Error('the query was read past its end');
    return token;
  }

  /** Takes all tokens of this kind out that stand outside all brackets, and have no minus. */
  #takeOuter<Kind extends Term['kind']>(kind: Kind): (Token & { readonly kind: Kind })[] {
    const isTaken = (token: Token, index: number): token is Token & { readonly kind: Kind } =>
      token.kind === kind && token.isOuter && this.#tokens[index - 1]?.kind !== '-';
    const taken = this.#tokens.filter(isTaken);
    this.#tokens = this.#tokens.filter((token, index) => !isTaken(token, index));
    return taken;
  }

  #refuseGap(): never {
    const token = this.#take();
    const before = this.#tokens[this.#next - 2];
    if (before?.kind === '(' && token.kind === ')')
      throw new Mistake({ at: before.at, end: token.end }, 'These parentheses are empty: leave them out.', [
        this.#text.without({ at: before.at, end: token.end }),
      ]);
    const or = token.kind === 'or' || before === undefined ? token : before;
    throw new Mistake(or, 'A condition is missing beside `or`.', [this.#text.without(or)]);
  }

  #minusBeforeTrace(minus: Range): Mistake {
    return new Mistake(
      minus,
      'A minus cannot stand before `trace`. Write the opposite, for example `trace<=2s` for not `trace>2s`.',
    );
  }

  #innerLast(last: Range): Mistake {
    const text = this.#text.text.slice(last.at, last.end);
    return new Mistake(last, `\`last:\` is for the whole query. Write ${shown(text)} outside all brackets.`, [
      `${this.#text.without(last)} ${text}`,
    ]);
  }

  /** A condition about spans beside braces, or one about the trace where only spans are looked at. */
  #mixed(token: Range): Mistake {
    const text = shown(this.#text.text.slice(token.at, token.end));
    return new Mistake(
      token,
      `${text} cannot stand here. Put all conditions about spans into braces, and \`trace\` outside: \`{service:checkout error} trace>2s\`.`,
      [this.#braced()],
    );
  }

  /** The text with braces around conditions about spans that have none. */
  #braced(): string {
    let text = '';
    let copied = 0;
    let isBare = false;
    let isInside = false;
    let bracketEnd = 0;
    for (const [index, { kind, at }] of this.#tokens.entries()) {
      if (kind === '(' && at >= bracketEnd) bracketEnd = this.#spansEnd(index);
      const isSpan = !isInside && (kind === 'spans' || kind === '-' || at < bracketEnd);
      if (isSpan !== isBare) {
        const gap = this.#text.text.slice(copied, at);
        const bare = gap.trimEnd();
        text += isBare ? groupsOf(bare) + gap.slice(bare.length) : gap;
        copied = at;
      }
      isBare = isSpan;
      if (kind === '{' || kind === '!{') isInside = true;
      if (kind === '}') isInside = false;
    }
    return text + this.#text.text.slice(copied);
  }

  /** The end of the parentheses that this token opens, if they hold only conditions about spans; else 0. */
  #spansEnd(index: number): number {
    let depth = 0;
    for (const { kind, end } of this.#tokens.slice(index)) {
      if (kind === '(') depth++;
      else if (kind === ')') depth--;
      else if (kind !== 'spans' && kind !== '-' && kind !== 'or') return 0;
      if (depth === 0) return end;
    }
    return 0;
  }
}

/** Conditions about spans, in braces. Each word about the whole trace gets its own. */
function groupsOf(bare: string): string {
  try {
    const query = new QueryReader(bare, new Map()).query();
    if (query.traces.kind === 'some') return `{${bare}}`;
    return query.traces.kind === 'or' ? `(${formatQuery(query)})` : formatQuery(query);
  } catch (error) {
    if (error instanceof Mistake) return `{${bare}}`;
    throw error;
  }
}
