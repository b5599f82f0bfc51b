/** Decides whether a query can be evaluated on a trace of which some spans are unreadable. */
import type { TraceCondition } from '../query/language/query.ts';

/**
 * True if a match on any subset of a trace's spans implies a match on the whole trace. Otherwise a partial trace could
 * be a false match, and a deletion would remove a trace that the query excludes.
 */
export function isMonotoneCondition(condition: TraceCondition): boolean {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return condition.operands.every(isMonotoneCondition);
    case 'some':
      return true;
    case 'none':
      return false;
    default:
      return condition.operator === '>' || condition.operator === '>=';
  }
}
