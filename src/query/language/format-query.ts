/** Formats a query AST as the shortest string that `parseQuery` maps back to it. */
import { nsPerMs } from '../../common/units.ts';
import { findAgentKeyword } from './agent-keywords.ts';
import { getConditionHandler } from '../filter/condition-kinds.ts';
import { formatAttributeTest, formatQueryDuration, formatValueTest } from './format-value.ts';
import { applyImplicitGroups } from './implicit-groups.ts';
import type { Query, SpanCondition, TraceCondition } from './query.ts';

/**
 * An AST that `parseQuery` produced round-trips exactly. Any other, such as an `or` with one operand, parses to an
 * equivalent AST.
 */
export function formatQuery({ traces, lastMs }: Query): string {
  const conditions = canOmitBraces(traces) ? formatGroup(traces.spans) : formatTraceCondition(traces, null);
  const lastClause = lastMs === null ? '' : `last:${formatQueryDuration(BigInt(lastMs) * nsPerMs)}`;
  return [conditions, lastClause].filter((text) => text !== '').join(' ');
}

/** Formats the query for the traces that have a span that meets the condition. */
export const formatSpanQuery = (spans: SpanCondition): string =>
  formatQuery({ traces: { kind: 'some', spans }, lastMs: null });

function canOmitBraces(traces: TraceCondition): traces is TraceCondition & { readonly kind: 'some' } {
  if (traces.kind !== 'some') return false;
  const regrouped = applyImplicitGroups(traces.spans);
  return regrouped?.kind === 'some' && regrouped.spans === traces.spans;
}

/** The operator of the parent node, which determines whether a condition needs parentheses. */
type ParentOperator = 'and' | 'or' | 'not' | null;

function formatTraceCondition(condition: TraceCondition, parent: ParentOperator): string {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return formatOperands(condition, parent, formatTraceCondition, 'trace');
    case 'some':
      return `{${formatGroup(condition.spans)}}`;
    case 'none':
      return `!{${formatGroup(condition.spans)}}`;
    default:
      return `trace${condition.operator}${formatQueryDuration(condition.ns)}`;
  }
}

const formatGroup = (spans: SpanCondition): string =>
  spans.kind === 'and' && spans.operands.length === 0 ? '' : formatSpanCondition(spans, null);

function formatSpanCondition(condition: SpanCondition, parent: ParentOperator): string {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return (
        formatNotEquals(condition) ??
        formatAgentKeyword(condition) ??
        formatOperands(condition, parent, formatSpanCondition, '')
      );
    case 'not':
      return parent === 'not'
        ? `(-${formatSpanCondition(condition.operands, 'not')})`
        : `-${formatSpanCondition(condition.operands, 'not')}`;
    case 'predicate':
      return formatSpanCondition(condition.operands, parent);
    default:
      return getConditionHandler(condition).format();
  }
}

/** An empty `and` is formatted as `>=0s`, which always holds, and an empty `or` as `<0s`, which never does. */
function formatOperands<Condition>(
  { kind, operands }: { readonly kind: 'and' | 'or'; readonly operands: readonly Condition[] },
  parent: ParentOperator,
  formatOperand: (operand: Condition, parent: ParentOperator) => string,
  durationPrefix: 'trace' | '',
): string {
  const [firstOperand] = operands;
  if (firstOperand === undefined) return `${durationPrefix}${kind === 'and' ? '>=' : '<'}0s`;
  if (operands.length === 1) return formatOperand(firstOperand, parent);
  const text = operands.map((operand) => formatOperand(operand, kind)).join(kind === 'and' ? ' ' : ' or ');
  return parent === null || (parent === 'or' && kind === 'and') ? text : `(${text})`;
}

/** Returns the keyword form, such as `tool:pay_credit`, or null if the condition is not the expansion of a keyword. */
function formatAgentKeyword(condition: SpanCondition): string | null {
  const match = findAgentKeyword(condition);
  return match && `${match.keyword}:${formatValueTest(match.test)}`;
}

/** Returns `key!=value`, or null if the condition is not the expansion of that form. */
function formatNotEquals({
  kind,
  operands: [existsCondition, negation, ...others],
}: SpanCondition & { readonly kind: 'and' | 'or' }): string | null {
  if (kind !== 'and' || others.length > 0 || existsCondition?.kind !== 'attribute' || negation?.kind !== 'not')
    return null;
  const { operands: equalsCondition } = negation;
  if (
    existsCondition.test.kind !== 'exists' ||
    equalsCondition.kind !== 'attribute' ||
    equalsCondition.key !== existsCondition.key
  )
    return null;
  // The parser rejects `*!=`.
  if (equalsCondition.key === null) return null;
  return equalsCondition.test.kind === 'exists' || equalsCondition.test.kind === 'compare'
    ? null
    : formatAttributeTest(equalsCondition.key, '!=', equalsCondition.test);
}
