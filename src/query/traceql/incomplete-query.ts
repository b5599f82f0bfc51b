/**
 * Parses queries that are still being typed. Grafana's editor sends such a query on every keystroke, to request the
 * names and values that fit its completed conditions.
 */
import { parseTraceql } from './parse.ts';
import { type Expression, listFields, type Stage } from './ast.ts';
import { type TraceqlToken, tokenizeTraceql, TraceqlError } from './lexer.ts';

const comparisonOperators: readonly string[] = ['=', '!=', '<', '<=', '>', '>=', '=~', '!~'];
const closers: Readonly<Record<string, string>> = { '{': '}', '(': ')' };

/** Returns the condition in the first braces, or null if there is none or if it is combined with other spansets. */
export function parseIncompleteQuery(text: string): Expression | null {
  const tokens = tokenizePrefix(text);
  const isClosed = ['}', ')'].includes(getSymbol(tokens.at(-2)));
  const candidates = [text, completeQuery(text, tokens)];
  // The last token may be only partly typed, so also try the query without it.
  if (!isClosed) candidates.push(completeQuery(text, tokens.slice(0, -1)));
  for (const query of candidates)
    try {
      return findFirstFilter(parseTraceql(query).spans);
    } catch (error) {
      if (!(error instanceof TraceqlError)) throw error;
    }
  return null;
}

function findFirstFilter(stage: Stage): Expression | null {
  if (stage.kind === 'filter') return listFields(stage.expression).length === 0 ? null : stage.expression;
  const [first] = stage.kind === 'pipeline' ? stage.stages : [];
  return first === undefined ? null : findFirstFilter(first);
}

/** Returns the tokens before the first `|` or unterminated string, plus one terminating token. */
function tokenizePrefix(text: string): TraceqlToken[] {
  try {
    const tokens = tokenizeTraceql(text);
    const pipeIndex = tokens.findIndex((token) => getSymbol(token) === '|');
    return pipeIndex < 0 ? tokens : tokens.slice(0, pipeIndex + 1);
  } catch (error) {
    if (error instanceof TraceqlError && error.offset < text.length) return tokenizePrefix(text.slice(0, error.offset));
    throw error;
  }
}

const getSymbol = (token: TraceqlToken | undefined): string => (token?.kind === 'symbol' ? token.symbol : '');
const isName = (token: TraceqlToken | undefined): boolean => token?.kind === 'attribute' || token?.kind === 'word';
/** Whether the token ends a condition. */
const isConditionEnd = (token: TraceqlToken | undefined): boolean =>
  token === undefined || ['}', ')', '&&', '||'].includes(getSymbol(token));

/**
 * Substitutes `true` for comparisons without a value and for a missing final condition, and closes open brackets. A
 * condition that is missing before a closing bracket is not filled in, because Tempo applies no filter in that case
 * either.
 */
function completeQuery(text: string, prefixTokens: readonly TraceqlToken[]): string {
  const tokens = prefixTokens.slice(0, -1);
  const parts: string[] = [];
  const pendingClosers: string[] = [];
  for (let index = 0; index < tokens.length; index += 1) {
    const token = tokens[index] as TraceqlToken;
    const symbol = getSymbol(token);
    const isWithoutValue =
      comparisonOperators.includes(getSymbol(tokens[index + 1])) && isConditionEnd(tokens[index + 2]);
    if (
      isName(token) &&
      (isWithoutValue || index === tokens.length - 1) &&
      !comparisonOperators.includes(getSymbol(tokens[index - 1]))
    ) {
      parts.push(getSymbol(tokens[index - 1]) === '!' ? 'false' : 'true');
      if (isWithoutValue) index += 1;
      continue;
    }
    if (symbol in closers) pendingClosers.push(closers[symbol] as string);
    else if (symbol === pendingClosers.at(-1)) pendingClosers.pop();
    parts.push(text.slice(token.offset, prefixTokens[index + 1]?.offset));
  }
  if (['&&', '||', '!', '('].includes(getSymbol(tokens.at(-1)))) parts.push('true');
  return [...parts, ...pendingClosers.toReversed()].join(' ');
}
