/** Turns span conditions into queries that a gateway can send to its cells. */
import { findAgentKeyword } from '../../query/language/agent-keywords.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { everySpan, type SpanCondition } from '../../query/language/query.ts';

export const formatCondition = (spans: SpanCondition): string =>
  formatQuery({ traces: { kind: 'some', spans }, lastMs: null }) || '{}';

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
