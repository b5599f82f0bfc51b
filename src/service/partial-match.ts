/** Decides whether a query can be evaluated on a trace of which some spans are unreadable. */
import type { TraceCondition } from '../query/language/query.ts';

/**
 * True if the condition is monotone: whenever a part of a trace matches, so does the whole trace. Otherwise a partial
 * trace could be a false match, and a deletion would remove a trace that the query excludes.
 */
export function matchesOnPartialTrace(condition: TraceCondition): boolean {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return condition.of.every(matchesOnPartialTrace);
    case 'some':
      return true;
    case 'none':
      return false;
    default:
      return condition.compare === '>' || condition.compare === '>=';
  }
}
