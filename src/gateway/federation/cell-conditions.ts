/** Turns span conditions into queries that a gateway can send to its cells. */
import { findAgentKeyword } from '../../query/language/agent-keywords.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { everySpan, type SpanCondition, type TraceCondition } from '../../query/language/query.ts';

export const formatCondition = (spans: SpanCondition): string =>
  formatQuery({ traces: { kind: 'some', spans }, lastMs: null }) || '{}';

/** Returns a condition to format for a cell's deletion route, which reads `to:` as the primary address. */
export function toDeletionSpelling(traces: TraceCondition): TraceCondition {
  if ('operands' in traces) return { ...traces, operands: traces.operands.map(toDeletionSpelling) };
  return 'spans' in traces ? { ...traces, spans: omitPrimaryFlags(traces.spans) } : traces;
}

function omitPrimaryFlags(condition: SpanCondition): SpanCondition {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return { ...condition, operands: condition.operands.map(omitPrimaryFlags) };
    case 'not':
      return { ...condition, operands: omitPrimaryFlags(condition.operands) };
    case 'to':
      return { kind: 'to', test: condition.test };
    default:
      return condition;
  }
}

/**
 * Weakens a condition to one that the query language can express. Every span that meets the original also meets the
 * result.
 */
export function toQueryLanguageCondition(condition: SpanCondition): SpanCondition {
  switch (condition.kind) {
    case 'and':
    case 'or': {
      // Flatten chains, because TraceQL nests each operator, and the query language limits the depth of brackets.
      // An agent keyword stays intact, because it is formatted as a single test.
      const { kind } = condition;
      const operands = condition.operands
        .map(toQueryLanguageCondition)
        .flatMap((operand) =>
          operand.kind === kind && findAgentKeyword(operand) === null ? operand.operands : operand,
        );
      return { kind, operands };
    }
    case 'predicate':
      return toQueryLanguageCondition(condition.operands);
    case 'not':
      return isExpressible(condition.operands) ? condition : everySpan;
    default:
      return condition;
  }
}

export function isExpressible(condition: SpanCondition): boolean {
  if (condition.kind === 'predicate') return false;
  if (condition.kind === 'not') return isExpressible(condition.operands);
  return condition.kind === 'and' || condition.kind === 'or' ? condition.operands.every(isExpressible) : true;
}
