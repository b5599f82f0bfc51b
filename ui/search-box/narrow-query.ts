/** Adds conditions to a query without changing the meaning of its other terms. */
import { hasAlternatives, literalPattern } from './query-syntax.ts';

const join = (terms: string, condition: string): string =>
  `${hasAlternatives(terms) ? `(${terms})` : terms.trim()} ${condition}`.trim();

/** In a query with braces, the condition joins the first positive group, which selects the counted spans. */
export function addSpanCondition(query: string, condition: string): string {
  if (condition === '') return query;
  const masked = query.replaceAll(literalPattern, (literal) => '_'.repeat(literal.length));
  // An unquoted value can contain braces, as in `http.route=/users/{id}`.
  const groups = [...masked.matchAll(/(?<![^\s(}])([!-]\s*)?\{(?:[^{}]|\{[^{}]*\})*\}/g)];
  if (groups.length === 0) return join(query, condition);
  const group = groups.find(([, negation]) => negation === undefined);
  if (group === undefined) return join(query, `{${condition}}`);
  const [start, end] = [group.index + 1, group.index + group[0].length - 1];
  return query.slice(0, start) + join(query.slice(start, end), condition) + query.slice(end);
}
