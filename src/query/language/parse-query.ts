/**
 * Parses the query language: `service:checkout error >200ms`, `{service:checkout} !{service:cart} last:1h`.
 * docs/search.md explains the conditions. lexer.ts splits the input into tokens, and format-query.ts is the inverse.
 *
 * The grammar, in EBNF. A condition contains no spaces, except within quotes and patterns.
 *
 *     query     = spans | traces | ;                  (* and outside all brackets, once: "last:" duration *)
 *     traces    = trace { trace } { "or" trace { trace } } ;
 *     trace     = "{" [ spans ] "}" | "!{" [ spans ] "}" | "(" traces ")" | "trace" compare duration ;
 *     spans     = span { span } { "or" span { span } } ;
 *                 (* without braces: and outside all brackets, "trace" compare duration; see implicit-groups.ts *)
 *     span      = [ "-" ] ( condition | "(" spans ")" ) ;
 *     condition = "error" | "root" | compare duration
 *               | ( "service" | "operation" | "name" ) is ( text | pattern )
 *               | ( "version" | "to" | "tool" | "model" | "agent" | "conversation" ) ":" ( text | pattern )
 *               | ( "to_host" | "to_database" | "to_queue" | "from_queue" ) ":" ( text | pattern )
 *               | ( "quorate.tenant" | "quorate.writer" | "status_message" ) ":" ( text | pattern )
 *               | ( "parent_service" | "callee" | "caller" ) ":" ( text | pattern )
 *               | ( "trace" | "span_id" | "parent_span_id" ) ":" id
 *               | ( "text" | "said" [ ".user" | ".assistant" | ".tool" ] ) ":" ( value | quoted )
 *               | ( "kind" | "status" ) is word
 *               | key ( "=" | "!=" ) ( text | pattern )
 *               | key ( "<" | "<=" | ">" | ">=" ) number ;
 *     is        = ":" | "=" | "!=" ;
 *     compare   = ">" | ">=" | "<" | "<=" | "=" ;
 *     key       = word | quoted ;                     (* a word has no space, quote or bracket, and none of : = ! < > ~;
 *                                                        "*" is any attribute *)
 *     text      = ( value | quoted ) [ "*" ] | "*" ;  (* a value has no space, and no unbalanced bracket *)
 *     pattern   = "/" RE2 "/" ;
 *     duration  = digits [ "." digits ] unit { digits [ "." digits ] unit } ;
 */
import { limits } from '../../common/limits.ts';
import { formatQuery } from './format-query.ts';
import { applyImplicitGroups } from './implicit-groups.ts';
import { type Query, type SpanCondition, type TraceCondition, combineOperands } from './query.ts';
import { translateForeignQuery } from './foreign-syntax.ts';
import type { QueryTerm } from './term-parser.ts';
import { type QueryToken, tokenizeQuery } from './lexer.ts';
import { ParseError, QuerySource, type SourceRange, quoteForMessage } from './query-source.ts';

/** A syntax error in a query. The message explains how to fix it. */
export class QueryError extends Error {
  override readonly name = 'QueryError';
  /** The offset of the error in the query, in UTF-16 code units. */
  readonly position: number;
  /** The length of the offending part, or 0 if something is missing at the end. */
  readonly length: number;
  /** The query that was probably intended, which always parses. Null if there is no good guess. */
  readonly suggestion: string | null;

  constructor({ message, range }: ParseError, suggestion: string | null) {
    super(message);
    this.position = range.start;
    this.length = range.end - range.start;
    this.suggestion = suggestion;
  }
}

/** Limits the total length of the candidate fixes that are parsed in search of a suggestion. */
const maxAttemptedCharacters = 2 * limits.queryCharactersMax;

/** Throws a `QueryError`, and no other error, if `text` is not a valid query. */
export function parseQuery(text: string): Query {
  const validPatterns = new Set<string>();
  const tryParse = (candidate: string): Query | ParseError => {
    try {
      return new QueryParser(candidate, validPatterns).parse();
    } catch (error) {
      if (error instanceof ParseError) return error;
      throw error;
    }
  };
  const attemptedQueries = new Set([text]);
  let attemptedCharacters = 0;
  const findCorrection = (parseError: ParseError): string | null => {
    for (const fix of parseError.fixes) {
      if (attemptedQueries.has(fix)) continue;
      attemptedQueries.add(fix);
      attemptedCharacters += fix.length;
      if (attemptedCharacters > maxAttemptedCharacters) return null;
      const result = tryParse(fix);
      const correction = result instanceof ParseError ? findCorrection(result) : fix.trim();
      if (correction !== null && correction !== '') return correction;
    }
    return null;
  };
  const result = tryParse(text);
  if (!(result instanceof ParseError)) return result;
  const translation = text.length > limits.queryCharactersMax ? undefined : translateForeignQuery(text);
  if (translation === null)
    throw new QueryError(new ParseError({ start: 0, end: text.length }, untranslatableMessage), null);
  const suggestion = translation === undefined ? null : findCorrection(new ParseError(result.range, '', [translation]));
  throw new QueryError(result, suggestion ?? findCorrection(result));
}

const untranslatableMessage =
  'This query uses the syntax of another tool and has no equivalent here. You can run TraceQL queries from Grafana: see docs/grafana.md.';

interface Compound<Condition> {
  readonly kind: 'and' | 'or';
  readonly operands: readonly Condition[];
}

/** A recursive descent parser. The lexer has checked that brackets are balanced, and limits their depth. */
class QueryParser {
  readonly #source: QuerySource;
  #tokens: readonly QueryToken[];
  #position = 0;

  constructor(text: string, validPatterns: Set<string>) {
    this.#source = new QuerySource(text, validPatterns);
    if (text.length > limits.queryCharactersMax)
      throw new ParseError(
        { start: limits.queryCharactersMax, end: text.length },
        `The query is too long. The limit is ${limits.queryCharactersMax} characters.`,
      );
    this.#tokens = tokenizeQuery(this.#source);
  }

  parse(): Query {
    const [lookbackToken, duplicateToken] = this.#extractTopLevel('last');
    if (duplicateToken !== undefined)
      throw new ParseError(duplicateToken, '`last:` can appear only once.', [this.#source.removeRange(duplicateToken)]);
    return { traces: this.#parseTraces(), lastMs: lookbackToken?.ms ?? null };
  }

  #parseTraces(): TraceCondition {
    const hasToken = (...kinds: readonly QueryToken['kind'][]): boolean =>
      this.#tokens.some(({ kind }) => kinds.includes(kind));
    if (hasToken('{', '!{') || (hasToken('traces') && !hasToken('spans')))
      return this.#parseOperands(this.#parseTraceOperand);
    // Without braces, the span conditions form one group, and the trace conditions are further operands.
    const hasTopLevelOr = this.#tokens.some(({ kind, isTopLevel }) => kind === 'or' && isTopLevel);
    const traceConditions = hasTopLevelOr ? [] : this.#extractTopLevel('traces').map(({ condition }) => condition);
    const groupedCondition = applyImplicitGroups(this.#parseGroup());
    if (groupedCondition === null)
      throw new ParseError(
        { start: 0, end: this.#source.text.length },
        'Too many alternatives mix `agent:`, `conversation:` or `said:` with span conditions. Use braces to group the conditions that apply to one span.',
      );
    return traceConditions.length === 0
      ? groupedCondition
      : {
          kind: 'and',
          operands: [
            ...(groupedCondition.kind === 'and' ? groupedCondition.operands : [groupedCondition]),
            ...traceConditions,
          ],
        };
  }

  /** Parses the contents of braces, or a whole query without braces. An empty group matches every span. */
  #parseGroup(): SpanCondition {
    return this.#isAt('}') || this.#tokens.length === 1
      ? { kind: 'and', operands: [] }
      : this.#parseOperands(this.#parseSpanOperand);
  }

  /** Parses operands up to the closing bracket. Adjacent operands form an `and`, which binds more tightly than `or`. */
  #parseOperands<Condition>(parseOperand: () => Condition): Condition | Compound<Condition | Compound<Condition>> {
    const alternatives: (Condition | Compound<Condition>)[] = [];
    do {
      if (this.#isAt('or', ')', '}', 'end')) this.#rejectMissingOperand();
      const operands: Condition[] = [];
      while (!this.#isAt('or', ')', '}', 'end')) operands.push(parseOperand());
      alternatives.push(combineOperands('and', operands));
    } while (this.#isAt('or') && this.#consume());
    return combineOperands('or', alternatives);
  }

  readonly #parseTraceOperand = (): TraceCondition => {
    const token = this.#consume();
    switch (token.kind) {
      case 'traces':
        return token.condition;
      case '(':
        return this.#consumeCloser(this.#parseOperands(this.#parseTraceOperand));
      case '{':
        return this.#consumeCloser({ kind: 'some', spans: this.#parseGroup() });
      case '!{':
        return this.#consumeCloser({ kind: 'none', spans: this.#parseGroup() });
      case '-':
        if (this.#isAt('{'))
          throw new ParseError(token, 'Use `!{...}` to find traces that have no matching span.', [
            this.#source.replaceRange(token, '!'),
          ]);
        if (this.#isAt('traces')) throw this.#createNegatedTraceError(token);
        throw this.#createMixedLevelsError(token);
      default:
        throw token.kind === 'last' ? this.#createNestedLastError(token) : this.#createMixedLevelsError(token);
    }
  };

  readonly #parseSpanOperand = (): SpanCondition => {
    const token = this.#consume();
    switch (token.kind) {
      case 'spans':
        return token.condition;
      case '(':
        return this.#consumeCloser(this.#parseOperands(this.#parseSpanOperand));
      case '-':
        if (this.#isAt('-'))
          throw new ParseError(token, 'Double negation has no effect. Remove both minus signs.', [
            this.#source.removeRange({ start: token.start, end: this.#consume().end }),
          ]);
        if (this.#isAt('traces')) throw this.#createNegatedTraceError(token);
        if (this.#isAt('or', ')', '}', 'end'))
          throw new ParseError(token, 'Expected a condition after `-`.', [this.#source.removeRange(token)]);
        return { kind: 'not', operands: this.#parseSpanOperand() };
      default:
        throw token.kind === 'last' ? this.#createNestedLastError(token) : this.#createMixedLevelsError(token);
    }
  };

  #consumeCloser<Condition>(condition: Condition): Condition {
    this.#consume();
    return condition;
  }

  #isAt(...kinds: readonly QueryToken['kind'][]): boolean {
    const token = this.#tokens[this.#position];
    return token !== undefined && kinds.includes(token.kind);
  }

  #consume(): QueryToken {
    const token = this.#tokens[this.#position++];
    if (token === undefined) throw new Error('read past the end of the query');
    return token;
  }

  /** Removes and returns all tokens of this kind that are outside all brackets and not negated. */
  #extractTopLevel<Kind extends QueryTerm['kind']>(kind: Kind): (QueryToken & { readonly kind: Kind })[] {
    const isExtracted = (token: QueryToken, index: number): token is QueryToken & { readonly kind: Kind } =>
      token.kind === kind && token.isTopLevel && this.#tokens[index - 1]?.kind !== '-';
    const extracted = this.#tokens.filter(isExtracted);
    this.#tokens = this.#tokens.filter((token, index) => !isExtracted(token, index));
    return extracted;
  }

  #rejectMissingOperand(): never {
    const token = this.#consume();
    const previous = this.#tokens[this.#position - 2];
    if (previous?.kind === '(' && token.kind === ')')
      throw new ParseError({ start: previous.start, end: token.end }, 'Empty parentheses. Remove them.', [
        this.#source.removeRange({ start: previous.start, end: token.end }),
      ]);
    const orToken = token.kind === 'or' || previous === undefined ? token : previous;
    throw new ParseError(orToken, 'Expected a condition on both sides of `or`.', [this.#source.removeRange(orToken)]);
  }

  #createNegatedTraceError(minus: SourceRange): ParseError {
    return new ParseError(
      minus,
      '`trace` conditions cannot be negated. Invert the comparison instead, for example `trace<=2s` for the opposite of `trace>2s`.',
    );
  }

  #createNestedLastError(lookbackToken: SourceRange): ParseError {
    const text = this.#source.text.slice(lookbackToken.start, lookbackToken.end);
    return new ParseError(
      lookbackToken,
      `\`last:\` applies to the whole query. Move ${quoteForMessage(text)} outside all brackets.`,
      [`${this.#source.removeRange(lookbackToken)} ${text}`],
    );
  }

  /** Reports a span condition next to braces, or a trace condition among span conditions. */
  #createMixedLevelsError(token: SourceRange): ParseError {
    const text = quoteForMessage(this.#source.text.slice(token.start, token.end));
    return new ParseError(
      token,
      `${text} is not allowed here. Put span conditions inside braces and \`trace\` conditions outside them: \`{service:checkout error} trace>2s\`.`,
      [this.#suggestBraces()],
    );
  }

  /** Returns the query with braces around all span conditions that lack them. */
  #suggestBraces(): string {
    let text = '';
    let copiedEnd = 0;
    let isUnbraced = false;
    let isInBraces = false;
    let spanGroupEnd = 0;
    for (const [index, { kind, start }] of this.#tokens.entries()) {
      if (kind === '(' && start >= spanGroupEnd) spanGroupEnd = this.#findSpanGroupEnd(index);
      const isSpan = !isInBraces && (kind === 'spans' || kind === '-' || start < spanGroupEnd);
      if (isSpan !== isUnbraced) {
        const gap = this.#source.text.slice(copiedEnd, start);
        const unbracedConditions = gap.trimEnd();
        text += isUnbraced ? wrapInBraces(unbracedConditions) + gap.slice(unbracedConditions.length) : gap;
        copiedEnd = start;
      }
      isUnbraced = isSpan;
      if (kind === '{' || kind === '!{') isInBraces = true;
      if (kind === '}') isInBraces = false;
    }
    return text + this.#source.text.slice(copiedEnd);
  }

  /** Returns the end of the parentheses that open at token `index`, or 0 unless they hold only span conditions. */
  #findSpanGroupEnd(index: number): number {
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

/** Wraps span conditions in braces. Each trace-scoped keyword gets its own pair. */
function wrapInBraces(unbracedConditions: string): string {
  try {
    const ast = new QueryParser(unbracedConditions, new Set()).parse();
    if (ast.traces.kind === 'some') return `{${unbracedConditions}}`;
    return ast.traces.kind === 'or' ? `(${formatQuery(ast)})` : formatQuery(ast);
  } catch (error) {
    if (error instanceof ParseError) return `{${unbracedConditions}}`;
    throw error;
  }
}
