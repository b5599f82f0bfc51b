/** A query as a list of terms, brackets and minuses. Every bracket in the list has its partner. */
import { limits } from '../../common/limits.ts';
import { type Term, TermReader } from './query-terms.ts';
import { Mistake, type QueryText, type Range } from './query-values.ts';

type Mark = '(' | ')' | '{' | '!{' | '}' | '-';
export type Token = (Term | (Range & { readonly kind: Mark | 'end' })) & {
  /** It stands outside all brackets. */
  readonly isOuter: boolean;
};
const closerOf = { '(': ')', '{': '}', '!{': '}' } as const;

export function tokensOf(text: QueryText): Token[] {
  const terms = new TermReader(text);
  const tokens: Token[] = [];
  const open: (Range & { readonly kind: keyof typeof closerOf })[] = [];
  const spaceEnd = (at: number): number => text.match(/\s*/y, at).end;
  for (let at = spaceEnd(0); at < text.text.length; at = spaceEnd(tokens.at(-1)?.end ?? at)) {
    const mark = markAt(text, at);
    if (mark === null) {
      const before = tokens.at(-1);
      const term = terms.read(at, before?.kind === 'spans' ? before.value : null);
      tokens.push({ ...term, isOuter: open.length === 0 });
      continue;
    }
    const { kind } = mark;
    if (kind === ')' || kind === '}') {
      const opener = open.pop();
      if (opener === undefined)
        throw new Mistake(mark, `\`${kind}\` closes nothing: leave it out.`, [text.without(mark)]);
      const closer = closerOf[opener.kind];
      if (kind !== closer)
        throw new Mistake(mark, `Write \`${closer}\` before \`${kind}\`.`, [text.with({ at, end: at }, closer)]);
    }
    tokens.push({ ...mark, isOuter: open.length === 0 });
    if (kind === ')' || kind === '}' || kind === '-') continue;
    if (kind !== '(' && open.some((opener) => opener.kind !== '(')) {
      const end = tokens.at(-2)?.end ?? at;
      throw new Mistake(mark, 'Braces cannot stand inside braces. Close the first ones before, or use parentheses.', [
        tokens.at(-2)?.kind === '{' ? text.without(mark) : text.with({ at: end, end }, '}'),
      ]);
    }
    open.push({ ...mark, kind });
    if (open.length > limits.queryDepthMax)
      throw new Mistake(mark, `Brackets can be ${limits.queryDepthMax} deep in each other. Leave out some of them.`);
  }
  const unclosed = open.at(-1);
  if (unclosed !== undefined) {
    const closer = closerOf[unclosed.kind];
    throw new Mistake(unclosed, `This bracket is not closed. Write \`${closer}\` where it ends.`, [
      text.text.trimEnd() + closer,
    ]);
  }
  const end = text.text.length;
  return [...tokens, { kind: 'end', at: end, end, isOuter: true }];
}

function markAt(text: QueryText, at: number): (Range & { readonly kind: Mark }) | null {
  // Phones write a longer line for a minus.
  const { end, text: found } = text.match(/!\s*\{|[(){}\u2010-\u2015\u2212-]/y, at);
  if (found === '') return null;
  if (!/[!(){}]/.test(found)) return { at, end, kind: '-' };
  return { at, end, kind: found.startsWith('!') ? '!{' : (found as Mark) };
}
