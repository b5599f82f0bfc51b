/**
 * Groups the conditions of a query that has no braces.
 *
 * `agent:`, `conversation:` and `said:` apply to a whole trace: SDKs record the agent, the conversation ID and the
 * messages on other spans than the tool call or the failure. So each of these keywords forms its own group, and
 * `agent:support tool:pay_credit` means `{tool:pay_credit} {agent:support}`.
 */
import { findAgentKeyword } from './agent-keywords.ts';
import { negateQuery } from './query-rewrites.ts';
import type { SpanCondition, TraceCondition } from './query.ts';

/** The conditions that are not trace-scoped form the first group, and must hold on the same span. */
export function applyImplicitGroups(spans: SpanCondition): TraceCondition {
  if (isTraceScoped(spans)) return toTraceCondition(spans);
  if (isCompound(spans, 'or')) return combineAlternatives(spans, spans.of.map(applyImplicitGroups));
  if (!isCompound(spans, 'and')) return { kind: 'some', spans };
  const spanScoped = spans.of.filter((operand) => !isTraceScoped(operand));
  const [firstOperand] = spanScoped;
  if (spanScoped.length === spans.of.length) return { kind: 'some', spans };
  const spanGroup =
    spanScoped.length === 1 && firstOperand !== undefined ? firstOperand : ({ kind: 'and', of: spanScoped } as const);
  return {
    kind: 'and',
    of: [{ kind: 'some', spans: spanGroup }, ...spans.of.filter(isTraceScoped).map(toTraceCondition)],
  };
}

/** Whether the condition consists only of keywords that apply to the whole trace. */
export function isTraceScoped(spans: SpanCondition): boolean {
  const keyword = findAgentKeyword(spans)?.keyword;
  if (keyword !== undefined) return keyword === 'agent' || keyword === 'conversation';
  if (spans.kind === 'not') return isTraceScoped(spans.of);
  if (spans.kind === 'text') return spans.by !== undefined;
  return (spans.kind === 'and' || spans.kind === 'or') && spans.of.length > 0 && spans.of.every(isTraceScoped);
}

function toTraceCondition(spans: SpanCondition): TraceCondition {
  if (spans.kind === 'not') return negateQuery(toTraceCondition(spans.of));
  if (isCompound(spans, 'and')) return { kind: 'and', of: spans.of.map(toTraceCondition) };
  return isCompound(spans, 'or') ? combineAlternatives(spans, spans.of.map(toTraceCondition)) : { kind: 'some', spans };
}

/** Keeps `spans` as a single group if every alternative is a single group. */
const combineAlternatives = (spans: SpanCondition, alternatives: readonly TraceCondition[]): TraceCondition =>
  alternatives.every(({ kind }) => kind === 'some') ? { kind: 'some', spans } : { kind: 'or', of: alternatives };

/** Whether the condition is an `and` or `or` that the user wrote, as opposed to the expansion of a keyword. */
const isCompound = <Kind extends 'and' | 'or'>(
  spans: SpanCondition,
  kind: Kind,
): spans is Extract<SpanCondition, { readonly of: readonly SpanCondition[] }> & { readonly kind: Kind } =>
  spans.kind === kind && findAgentKeyword(spans) === null;
