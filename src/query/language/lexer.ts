/** Splits a query into terms, brackets and minus signs, and checks that the brackets are balanced. */
import { limits } from '../../common/limits.ts';
import { type QueryTerm, TermParser } from './term-parser.ts';
import { ParseError, type QuerySource, type SourceRange } from './query-source.ts';

type Punctuation = '(' | ')' | '{' | '!{' | '}' | '-';
export type QueryToken = (QueryTerm | (SourceRange & { readonly kind: Punctuation | 'end' })) & {
  /** Whether the token is outside all brackets. */
  readonly isTopLevel: boolean;
};
const closingBrackets = { '(': ')', '{': '}', '!{': '}' } as const;

export function tokenizeQuery(source: QuerySource): QueryToken[] {
  const termParser = new TermParser(source);
  const tokens: QueryToken[] = [];
  const openBrackets: (SourceRange & { readonly kind: keyof typeof closingBrackets })[] = [];
  const skipSpace = (start: number): number => source.match(/\s*/y, start).end;
  for (let start = skipSpace(0); start < source.text.length; start = skipSpace(tokens.at(-1)?.end ?? start)) {
    const punctuation = readPunctuation(source, start);
    if (punctuation === null) {
      const previous = tokens.at(-1);
      const term = termParser.parse(start, previous?.kind === 'spans' ? previous.value : null);
      tokens.push({ ...term, isTopLevel: openBrackets.length === 0 });
      continue;
    }
    const { kind } = punctuation;
    if (kind === ')' || kind === '}') {
      const opener = openBrackets.pop();
      if (opener === undefined)
        throw new ParseError(punctuation, `Unmatched \`${kind}\`. Remove it.`, [source.removeRange(punctuation)]);
      const closer = closingBrackets[opener.kind];
      if (kind !== closer)
        throw new ParseError(punctuation, `Expected \`${closer}\` before \`${kind}\`.`, [
          source.replaceRange({ start, end: start }, closer),
        ]);
    }
    tokens.push({ ...punctuation, isTopLevel: openBrackets.length === 0 });
    if (kind === ')' || kind === '}' || kind === '-') continue;
    if (kind !== '(' && openBrackets.some((opener) => opener.kind !== '(')) {
      const end = tokens.at(-2)?.end ?? start;
      throw new ParseError(punctuation, 'Braces cannot be nested. Close the outer braces first, or use parentheses.', [
        tokens.at(-2)?.kind === '{' ? source.removeRange(punctuation) : source.replaceRange({ start: end, end }, '}'),
      ]);
    }
    openBrackets.push({ ...punctuation, kind });
    if (openBrackets.length > limits.queryDepthMax)
      throw new ParseError(punctuation, `Brackets can be nested at most ${limits.queryDepthMax} levels deep.`);
  }
  const unclosed = openBrackets.at(-1);
  if (unclosed !== undefined) {
    const closer = closingBrackets[unclosed.kind];
    throw new ParseError(unclosed, `Unclosed bracket. Add the matching \`${closer}\`.`, [
      source.text.trimEnd() + closer,
    ]);
  }
  const end = source.text.length;
  return [...tokens, { kind: 'end', start: end, end, isTopLevel: true }];
}

function readPunctuation(source: QuerySource, start: number): (SourceRange & { readonly kind: Punctuation }) | null {
  // Phone keyboards replace a minus with a Unicode dash.
  const { end, text: matched } = source.match(/!\s*\{|[(){}\u2010-\u2015\u2212-]/y, start);
  if (matched === '') return null;
  if (!/[!(){}]/.test(matched)) return { start, end, kind: '-' };
  return { start, end, kind: matched.startsWith('!') ? '!{' : (matched as Punctuation) };
}
