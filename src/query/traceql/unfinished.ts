/**
 * Queries that people are still typing. Grafana's editor sends them with each key, and gets the names and values that fit the
 * conditions which are finished.
 */
import { parseTraceql } from './parse.ts';
import { type Expression, fieldsIn, type Stage } from './syntax.ts';
import { type Token, tokensOf, TraceqlError } from './tokens.ts';

const comparisons: readonly string[] = ['=', '!=', '<', '<=', '>', '>=', '=~', '!~'];
const closers: Readonly<Record<string, string>> = { '{': '}', '(': ')' };

/** The condition in the first braces. null: there is none, or several braces decide together. */
export function finishedCondition(text: string): Expression | null {
  const tokens = readableTokens(text);
  const isClosed = ['}', ')'].includes(signOf(tokens.at(-2)));
  for (const query of [text, completed(text, tokens), ...(isClosed ? [] : [completed(text, tokens.slice(0, -1))])])
    try {
      return firstFilter(parseTraceql(query).spans);
    } catch (error) {
      if (!(error instanceof TraceqlError)) throw error;
    }
  return null;
}

function firstFilter(stage: Stage): Expression | null {
  if (stage.kind === 'filter') return fieldsIn(stage.of).length === 0 ? null : stage.of;
  const [first] = stage.kind === 'pipeline' ? stage.stages : [];
  return first === undefined ? null : firstFilter(first);
}

/** All up to the first `|`, or to a text that has no end yet, and the one that follows them. */
function readableTokens(text: string): Token[] {
  try {
    const tokens = tokensOf(text);
    const pipe = tokens.findIndex((token) => signOf(token) === '|');
    return pipe < 0 ? tokens : tokens.slice(0, pipe + 1);
  } catch (error) {
    if (error instanceof TraceqlError && error.at < text.length) return readableTokens(text.slice(0, error.at));
    throw error;
  }
}

const signOf = (token: Token | undefined): string => (token?.kind === 'sign' ? token.sign : '');
const isName = (token: Token | undefined): boolean => token?.kind === 'attribute' || token?.kind === 'word';
/** Whether nothing can follow a comparison here but its value. */
const isOver = (token: Token | undefined): boolean =>
  token === undefined || ['}', ')', '&&', '||'].includes(signOf(token));

/**
 * The query with `true` in place of comparisons without a value, and of a condition that is missing at its end. What is missing
 * before a closing bracket stays so: Tempo then knows no condition, either.
 */
function completed(text: string, readable: readonly Token[]): string {
  const tokens = readable.slice(0, -1);
  const parts: string[] = [];
  const open: string[] = [];
  for (let at = 0; at < tokens.length; at += 1) {
    const token = tokens[at] as Token;
    const sign = signOf(token);
    const isWithoutValue = comparisons.includes(signOf(tokens[at + 1])) && isOver(tokens[at + 2]);
    if (
      isName(token) &&
      (isWithoutValue || at === tokens.length - 1) &&
      !comparisons.includes(signOf(tokens[at - 1]))
    ) {
      parts.push(signOf(tokens[at - 1]) === '!' ? 'false' : 'true');
      if (isWithoutValue) at += 1;
      continue;
    }
    if (sign in closers) open.push(closers[sign] as string);
    else if (sign === open.at(-1)) open.pop();
    parts.push(text.slice(token.at, readable[at + 1]?.at));
  }
  if (['&&', '||', '!', '('].includes(signOf(tokens.at(-1)))) parts.push('true');
  return [...parts, ...open.toReversed()].join(' ');
}
