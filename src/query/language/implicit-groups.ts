/**
 * Splits a query that has no braces into groups. A group, written `{…}`, holds conditions that one span must meet.
 *
 * `agent:`, `conversation:` and `said:` apply to a whole trace, because SDKs record the agent, the conversation ID and
 * the messages on spans other than the tool call or the failed span. Each of these keywords therefore forms its own
 * group, and `agent:support tool:pay_credit` means `{tool:pay_credit} {agent:support}`.
 */
import { findAgentKeyword } from './agent-keywords.ts';
import { negateQuery } from './query-rewrites.ts';
import { type SpanCondition, type TraceCondition, combineOperands } from './query.ts';

/** Bounds `toAlternatives`, whose result can be exponential in the length of the query. */
const maxAlternatives = 16;

/**
 * The conditions that are not trace-scoped form the first group, and must hold on the same span. Returns null if
 * separating them from the trace-scoped ones would produce too many alternatives.
 */
export function applyImplicitGroups(condition: SpanCondition): TraceCondition | null {
  if (isTraceScoped(condition)) return toTraceCondition(condition);
  if (!hasMixedScopes(condition)) return { kind: 'some', spans: condition };
  const alternatives = isCompound(condition, 'or')
    ? condition.operands.map(applyImplicitGroups)
    : toAlternatives(condition, false)?.map(groupByScope);
  if (alternatives === undefined || !alternatives.every((alternative) => alternative !== null)) return null;
  return alternatives.length === 1 ? (alternatives[0] ?? null) : combineAlternatives(condition, alternatives);
}

/** Converts a conjunction in which each operand has a single scope. */
function groupByScope(operands: readonly SpanCondition[]): TraceCondition {
  const spanScoped = operands.filter((operand) => !isTraceScoped(operand));
  const groups = operands.filter(isTraceScoped).map(toTraceCondition);
  if (spanScoped.length > 0) groups.unshift({ kind: 'some', spans: combineOperands('and', spanScoped) });
  return combineOperands('and', groups);
}

/**
 * Returns the disjunctive normal form, in which every subexpression with a single scope counts as one literal. Returns
 * null if it exceeds `maxAlternatives`.
 */
function toAlternatives(condition: SpanCondition, isNegated: boolean): SpanCondition[][] | null {
  if (condition.kind === 'not' && (isNegated || hasMixedScopes(condition)))
    return toAlternatives(condition.operands, !isNegated);
  if ((condition.kind !== 'and' && condition.kind !== 'or') || !hasMixedScopes(condition))
    return [[isNegated ? { kind: 'not', operands: condition } : condition]];
  const isConjunction = (condition.kind === 'and') !== isNegated;
  let alternatives: SpanCondition[][] = isConjunction ? [[]] : [];
  for (const operand of isConjunction ? condition.operands : mergeSpanOperands(condition.kind, condition.operands)) {
    const operandAlternatives = toAlternatives(operand, isNegated);
    if (operandAlternatives === null) return null;
    alternatives = isConjunction
      ? alternatives.flatMap((left) => operandAlternatives.map((right) => [...left, ...right]))
      : alternatives.concat(operandAlternatives);
    if (alternatives.length > maxAlternatives) return null;
  }
  return alternatives;
}

/** Combines the operands that have no trace-scoped keyword, so that they count as one alternative. */
function mergeSpanOperands(kind: 'and' | 'or', operands: readonly SpanCondition[]): readonly SpanCondition[] {
  const spanScoped = operands.filter((operand) => !hasTraceKeyword(operand));
  return spanScoped.length < 2 ? operands : [...operands.filter(hasTraceKeyword), { kind, operands: spanScoped }];
}

const hasTraceKeyword = (condition: SpanCondition): boolean => isTraceScoped(condition) || hasMixedScopes(condition);

/** Whether the condition contains both trace-scoped keywords and conditions on a single span. */
function hasMixedScopes(condition: SpanCondition): boolean {
  if (condition.kind === 'not') return hasMixedScopes(condition.operands);
  if (!(isCompound(condition, 'and') || isCompound(condition, 'or')) || isTraceScoped(condition)) return false;
  return condition.operands.some(hasTraceKeyword);
}

/** Whether the condition consists only of keywords that apply to the whole trace. */
export function isTraceScoped(condition: SpanCondition): boolean {
  const keyword = findAgentKeyword(condition)?.keyword;
  if (keyword !== undefined) return keyword === 'agent' || keyword === 'conversation';
  if (condition.kind === 'not') return isTraceScoped(condition.operands);
  if (condition.kind === 'text') return condition.speaker !== undefined;
  return (
    (condition.kind === 'and' || condition.kind === 'or') &&
    condition.operands.length > 0 &&
    condition.operands.every(isTraceScoped)
  );
}

function toTraceCondition(condition: SpanCondition): TraceCondition {
  if (condition.kind === 'not') return negateQuery(toTraceCondition(condition.operands));
  if (isCompound(condition, 'and')) return { kind: 'and', operands: condition.operands.map(toTraceCondition) };
  return isCompound(condition, 'or')
    ? combineAlternatives(condition, condition.operands.map(toTraceCondition))
    : { kind: 'some', spans: condition };
}

/** Keeps `condition` as a single group if every alternative is a single group. */
const combineAlternatives = (condition: SpanCondition, alternatives: readonly TraceCondition[]): TraceCondition =>
  alternatives.every(({ kind }) => kind === 'some')
    ? { kind: 'some', spans: condition }
    : { kind: 'or', operands: alternatives };

/** Whether the condition is an `and` or `or` that the user wrote, as opposed to the expansion of a keyword. */
const isCompound = <Kind extends 'and' | 'or'>(
  condition: SpanCondition,
  kind: Kind,
): condition is Extract<SpanCondition, { readonly operands: readonly SpanCondition[] }> & { readonly kind: Kind } =>
  condition.kind === kind && findAgentKeyword(condition) === null;
