/** Decides from their syntax whether one condition implies another. A negative result proves nothing. */
import { isDeepStrictEqual } from 'node:util';
import { applyComparison } from '../filter/value-predicates.ts';
import type { ComparisonOperator, SpanCondition, TraceCondition, ValueTest } from './query.ts';

/** Whether every trace that matches the query has a span that meets `required`. */
export function requiresSpan(query: TraceCondition, required: SpanCondition): boolean {
  if (query.kind === 'and') return query.operands.some((operand) => requiresSpan(operand, required));
  if (query.kind === 'or') return query.operands.every((operand) => requiresSpan(operand, required));
  return query.kind === 'some' && implies(query.spans, required);
}

/** Bounds the comparisons of two large conditions, which would otherwise grow exponentially with their depth. */
const maxSteps = 20_000;

function implies(condition: SpanCondition, consequence: SpanCondition): boolean {
  let remainingSteps = maxSteps;
  const test = (given: SpanCondition, required: SpanCondition): boolean => {
    remainingSteps -= 1;
    if (remainingSteps < 0) return false;
    if (required.kind === 'and') return required.operands.every((operand) => test(given, operand));
    if (given.kind === 'or') return given.operands.every((operand) => test(operand, required));
    if (required.kind === 'or' && required.operands.some((operand) => test(given, operand))) return true;
    if (given.kind === 'and') return given.operands.some((operand) => test(operand, required));
    if (given.kind === 'duration' && required.kind === 'duration')
      return isWithinBound([given.operator, given.ns], [required.operator, required.ns]);
    if (given.kind === 'attribute' && required.kind === 'attribute' && required.key === given.key)
      return impliesTest(given.test, required.test);
    return isDeepStrictEqual(given, required);
  };
  return test(condition, consequence);
}

function impliesTest(given: ValueTest, required: ValueTest): boolean {
  if (given.kind === 'compare' && required.kind === 'compare')
    return isWithinBound([given.operator, given.value], [required.operator, required.value]);
  return required.kind === 'exists' || isDeepStrictEqual(given, required);
}

type Bound = readonly [operator: ComparisonOperator, value: number | bigint];

const isWithinBound = ([operator, value]: Bound, [requiredOperator, requiredValue]: Bound): boolean =>
  operator[0] === requiredOperator[0] &&
  applyComparison(value, operator === requiredOperator ? includeEnd[operator] : requiredOperator, requiredValue);

const includeEnd = { '<': '<=', '<=': '<=', '>': '>=', '>=': '>=', '=': '=' } as const;
