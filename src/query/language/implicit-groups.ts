/**
 * Groups the conditions of a query that has no braces.
 *
 * `agent:`, `conversation:` and `said:` apply to a whole trace, because SDKs record the agent, the conversation ID and
 * the messages on spans other than the tool call or the failed span. Each of these keywords therefore forms its own
 * group, and `agent:support tool:pay_credit` means `{tool:pay_credit} {agent:support}`.
 */
import { findAgentKeyword } from './agent-keywords.ts';
import { negateQuery } from './query-rewrites.ts';
import type { SpanCondition, TraceCondition } from './query.ts';

/** The conditions that are not trace-scoped form the first group, and must hold on the same span. */
export function applyImplicitGroups(spans: SpanCondition): TraceCondition {
  if (isTraceScoped(spans)) return toTraceCondition(spans);
  if (isCompound(spans, 'or')) return combineAlternatives(spans, spans.operands.map(applyImplicitGroups));
  if (!isCompound(spans, 'and')) return { kind: 'some', spans };
  const spanScoped = spans.operands.filter((operand) => !isTraceScoped(operand));
  const [firstOperand] = spanScoped;
  if (spanScoped.length === spans.operands.length) return { kind: 'some', spans };
  const spanGroup =
    spanScoped.length === 1 && firstOperand !== undefined
      ? firstOperand
      : ({ kind: 'and', operands: spanScoped } as const);
  return {
    kind: 'and',
    operands: [{ kind: 'some', spans: spanGroup }, ...spans.operands.filter(isTraceScoped).map(toTraceCondition)],
  };
}

/** Whether the condition consists only of keywords that apply to the whole trace. */
export function isTraceScoped(spans: SpanCondition): boolean {
  const keyword = findAgentKeyword(spans)?.keyword;
  if (keyword !== undefined) return keyword === 'agent' || keyword === 'conversation';
  if (spans.kind === 'not') return isTraceScoped(spans.operands);
  if (spans.kind === 'text') return spans.speaker !== undefined;
  return (
    (spans.kind === 'and' || spans.kind === 'or') && spans.operands.length > 0 && spans.operands.every(isTraceScoped)
  );
}

function toTraceCondition(spans: SpanCondition): TraceCondition {
  if (spans.kind === 'not') return negateQuery(toTraceCondition(spans.operands));
  if (isCompound(spans, 'and')) return { kind: 'and', operands: spans.operands.map(toTraceCondition) };
  return isCompound(spans, 'or')
    ? combineAlternatives(spans, spans.operands.map(toTraceCondition))
    : { kind: 'some', spans };
}

/** Keeps `spans` as a single group if every alternative is a single group. */
const combineAlternatives = (spans: SpanCondition, alternatives: readonly TraceCondition[]): TraceCondition =>
  alternatives.every(({ kind }) => kind === 'some') ? { kind: 'some', spans } : { kind: 'or', operands: alternatives };

/** Whether the condition is an `and` or `or` that the user wrote, as opposed to the expansion of a keyword. */
const isCompound = <Kind extends 'and' | 'or'>(
  spans: SpanCondition,
  kind: Kind,
): spans is Extract<SpanCondition, { readonly operands: readonly SpanCondition[] }> & { readonly kind: Kind } =>
  spans.kind === kind && findAgentKeyword(spans) === null;
