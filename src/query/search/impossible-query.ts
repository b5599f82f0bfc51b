/** Recognizes queries that no trace can match, such as `<0s`, so that a search does not look for them. */
import type { SpanCondition, TraceCondition } from '../language/query.ts';

export function isImpossibleQuery(query: TraceCondition): boolean {
  if (query.kind === 'and') return query.operands.some(isImpossibleQuery);
  if (query.kind === 'or') return query.operands.every(isImpossibleQuery);
  return query.kind === 'some' ? isImpossible(query.spans) : query.kind === 'duration' && hasNoDuration([query]);
}

function isImpossible(condition: SpanCondition): boolean {
  const conjuncts = flattenAnd(condition);
  return hasNoDuration(conjuncts) || conjuncts.some((item) => item.kind === 'or' && item.operands.every(isImpossible));
}

const flattenAnd = (condition: SpanCondition): SpanCondition[] =>
  condition.kind === 'and' ? condition.operands.flatMap(flattenAnd) : [condition];

/** Whether the bounds on a duration exclude each other. No duration is negative. */
function hasNoDuration(conjuncts: readonly SpanCondition[]): boolean {
  const bounds = conjuncts.filter((condition) => condition.kind === 'duration');
  const minsNs = bounds.flatMap(({ operator, ns }) => (operator[0] === '<' ? [] : operator === '>' ? ns + 1n : ns));
  const maxesNs = bounds.flatMap(({ operator, ns }) => (operator[0] === '>' ? [] : operator === '<' ? ns - 1n : ns));
  return maxesNs.some((maxNs) => maxNs < 0n || minsNs.some((minNs) => minNs > maxNs));
}
