/** A query as text: the shortest that `parseQuery` reads as the same tree. */
import { agentWordOf } from './agent-words.ts';
import { describe } from '../filter/condition-kinds.ts';
import { attributeText, durationText, valueText } from './format-value.ts';
import { withoutBraces } from './of-whole-trace.ts';
import type { Query, SpanCondition, TraceCondition } from './query.ts';

/**
 * `parseQuery` gives the same tree back if it made the tree. For any other tree, for example an `or` of one operand, it gives
 * one with the same meaning.
 */
export function formatQuery({ traces, lastMs }: Query): string {
  const conditions = needsNoBraces(traces) ? groupText(traces.spans) : tracesText(traces, null);
  const last = lastMs === null ? '' : `last:${durationText(BigInt(lastMs) * 1_000_000n)}`;
  return [conditions, last].filter((text) => text !== '').join(' ');
}

function needsNoBraces(traces: TraceCondition): traces is TraceCondition & { readonly kind: 'some' } {
  if (traces.kind !== 'some') return false;
  const read = withoutBraces(traces.spans);
  return read.kind === 'some' && read.spans === traces.spans;
}

/** What a condition is a part of. It decides whether the condition needs parentheses. */
type Around = 'and' | 'or' | 'not' | null;

function tracesText(condition: TraceCondition, around: Around): string {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return joinedText(condition, around, tracesText, 'trace');
    case 'some':
      return `{${groupText(condition.spans)}}`;
    case 'none':
      return `!{${groupText(condition.spans)}}`;
    default:
      return `trace${condition.compare}${durationText(condition.ns)}`;
  }
}

const groupText = (spans: SpanCondition): string =>
  spans.kind === 'and' && spans.of.length === 0 ? '' : spansText(spans, null);

function spansText(condition: SpanCondition, around: Around): string {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return unequalText(condition) ?? agentText(condition) ?? joinedText(condition, around, spansText, '');
    case 'not':
      return around === 'not' ? `(-${spansText(condition.of, 'not')})` : `-${spansText(condition.of, 'not')}`;
    case 'checked':
      return spansText(condition.of, around);
    default:
      return describe(condition).text();
  }
}

/** Every duration is at least 0, which stands for `and` and `or` of nothing. */
function joinedText<Condition>(
  { kind, of }: { readonly kind: 'and' | 'or'; readonly of: readonly Condition[] },
  around: Around,
  write: (operand: Condition, around: Around) => string,
  subject: 'trace' | '',
): string {
  const [only] = of;
  if (only === undefined) return `${subject}${kind === 'and' ? '>=' : '<'}0s`;
  if (of.length === 1) return write(only, around);
  const text = of.map((operand) => write(operand, kind)).join(kind === 'and' ? ' ' : ' or ');
  return around === null || (around === 'or' && kind === 'and') ? text : `(${text})`;
}

/** `tool:pay_credit`, if the condition is what that stands for. */
function agentText(condition: SpanCondition): string | null {
  const found = agentWordOf(condition);
  return found && `${found.word}:${valueText(found.test)}`;
}

/** `key!=value`, if the condition is what that stands for. */
function unequalText({
  kind,
  of: [exists, not, ...others],
}: SpanCondition & { readonly kind: 'and' | 'or' }): string | null {
  if (kind !== 'and' || others.length > 0 || exists?.kind !== 'attribute' || not?.kind !== 'not') return null;
  const { of: equal } = not;
  if (exists.test.kind !== 'exists' || equal.kind !== 'attribute' || equal.key !== exists.key) return null;
  // `*!=` would be a mistake.
  if (equal.key === null) return null;
  return equal.test.kind === 'exists' || equal.test.kind === 'compare'
    ? null
    : attributeText(equal.key, '!=', equal.test);
}
