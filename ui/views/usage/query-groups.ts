/** Rewrites a query as `{...}` groups, so that it can be combined with other groups. */
import { hasAlternatives, literalPattern, splitQuery } from '../../search-box/query-syntax.ts';

const isOr = (operand: string): boolean => /^or$/i.test(operand);
const isTraceKeyword = (operand: string): boolean => /^(?:agent|conversation|said(?:\.\w+)?):/.test(operand);

/**
 * Gives `agent:`, `conversation:` and `said:` their own groups, as the server does for a query without braces. An `or`
 * or a negation that mixes these keywords with span conditions needs the full parser, and so is not split.
 */
export function addBraces(q: string): string {
  if (splitQuery(q).some((term) => /^\(*!?\{/.test(term))) return hasAlternatives(q) ? `(${q})` : q;
  const operands = splitOperands(q);
  if (operands.some(isOr)) return `{${q}}`;
  const spanOperands: string[] = [];
  const traceGroups: string[] = [];
  for (const operand of operands) {
    const [, minus, condition = ''] = /^(-?)(.*)/s.exec(operand) ?? [];
    const terms = condition.startsWith('(') ? splitOperands(condition.slice(1, -1)) : [condition];
    if (/^trace[<>]/.test(operand)) traceGroups.push(operand);
    else if (terms.every((term) => isOr(term) || isTraceKeyword(term)))
      traceGroups.push(`${minus === '' ? '' : '!'}{${condition}}`);
    else spanOperands.push(operand);
  }
  return (spanOperands.length === 0 ? traceGroups : [`{${spanOperands.join(' ')}}`, ...traceGroups]).join(' ');
}

/** Splits a query into conditions, `or` operators and parenthesized groups. Parentheses with no effect are removed. */
function splitOperands(q: string): string[] {
  // Mask literals and the contents of parentheses, so that only the top-level structure remains.
  let depth = 0;
  const maskedQuery = q
    .replaceAll(literalPattern, (literal) => '_'.repeat(literal.length))
    .replaceAll(/./gs, (character) => {
      if (character === '(') return depth++ > 0 ? '_' : character;
      if (character === ')') depth--;
      return depth > 0 ? '_' : character;
    });
  return [...maskedQuery.matchAll(/-?\(_*\)|or(?=\()|\S+/gi)].flatMap(({ 0: masked, index }) => {
    const operand = q.slice(index, index + masked.length);
    if (!/^\(_+\)$/.test(masked)) return operand;
    const nested = splitOperands(operand.slice(1, -1));
    return nested.some(isOr) ? operand : nested;
  });
}
