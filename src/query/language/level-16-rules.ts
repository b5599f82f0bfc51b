/**
 * The meaning of rules up to format level 16 (release 1.2.0): the name of a column, such as `failed`, and an alias with
 * an X-Ray ID test only an attribute, and `to` reads only the primary address. These functions spell that meaning in
 * the query language.
 *
 * A cluster evaluates its rules this way until it reaches level 17, so that they do not depend on which node leads. The
 * text of a recorded archive rule is read this way at every level, because it identifies the rule.
 */
import { formatQuery, formatSpanQuery } from './format-query.ts';
import { primaryAddressKeyword, resolveColumnAlias } from './keywords.ts';
import { tokenizeQuery } from './lexer.ts';
import { parseQuery } from './parse-query.ts';
import { getPrimarySpanCondition } from './query-rewrites.ts';
import { QuerySource } from './query-source.ts';
import type { Query, SpanCondition } from './query.ts';

/** Returns a query that selects what the valid query `text` does at level 16: `text` itself if that is the same. */
export function toLevel16Query(text: string): string {
  return tokenizeQuery(new QuerySource(text, new Set())).reduceRight((query, token) => {
    if (token.kind !== 'spans') return query;
    const condition = removeFallbacks(token.condition);
    if (condition === token.condition) return query;
    const term = formatSpanQuery(condition);
    const needsParentheses = condition.kind === 'or' || condition.kind === 'not';
    return query.slice(0, token.start) + (needsParentheses ? `(${term})` : term) + query.slice(token.end);
  }, text);
}

/** Returns the condition of one term itself if nothing changes. */
function removeFallbacks(term: SpanCondition): SpanCondition {
  if (term.kind === 'to') return term.isPrimary === true ? term : { ...term, isPrimary: true };
  if (term.kind === 'not') {
    const operands = removeFallbacks(term.operands);
    return operands === term.operands ? term : { ...term, operands };
  }
  // An alias expands to `KEY=VALUE or (-KEY=* FALLBACK)`.
  const [attribute, alternative] = term.kind === 'or' ? term.operands : [];
  const [absence, fallback] = alternative?.kind === 'and' ? alternative.operands : [];
  if (attribute === undefined || fallback === undefined) return term;
  if (absence?.kind !== 'not' || absence.operands.kind !== 'attribute') return term;
  if (fallback.kind === 'trace-id' || resolveColumnAlias(absence.operands.key ?? '') !== null) return attribute;
  const nested = removeFallbacks(fallback);
  return nested === fallback
    ? term
    : { kind: 'or', operands: [attribute, { kind: 'and', operands: [absence, nested] }] };
}

/** Like `toLevel16Query`, for the operand of `distinct`. */
export function toLevel16Key(text: string): string {
  const name = text.replace(/^root\./, '');
  const column = resolveColumnAlias(name);
  if (name === primaryAddressKeyword || (column !== null && column !== 'duration_ms')) return `"${text}"`;
  return name === 'to' ? text.replace(/to$/, primaryAddressKeyword) : text;
}

/** Returns the text that records an archive rule, whose query has no patterns. It must not change between releases. */
export const formatRecordedRule = (query: Query): string =>
  formatQuery(query).replaceAll(/"((?:[^"\\]|\\.)*)"([=!<>]?)/g, (quoted, key: string, operator: string) =>
    operator !== '' && !key.startsWith('-') && resolveColumnAlias(key) !== null ? key + operator : quoted,
  );

/** The inverse of `formatRecordedRule`. */
export const parseRecordedRule = (text: string): SpanCondition =>
  getPrimarySpanCondition(parseQuery(toLevel16Query(text)).traces);
