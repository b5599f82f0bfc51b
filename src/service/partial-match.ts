/** Decides whether a query can be evaluated on a trace of which some spans are unreadable. */
import { getContentKind } from '../archive/file-name.ts';
import type { FileFault } from '../common/archive-faults.ts';
import { mayHaveRecords } from '../otlp/logs/stored-record.ts';
import type { TraceCondition } from '../query/language/query.ts';
import { canRecordPreventMatch } from '../query/language/record-condition.ts';
import { testsRelatives } from '../query/language/relatives.ts';

/** True if a match on `slices`, the readable part of a trace, implies a match whatever `skippedFiles` contain. */
export function canMatchPartialTrace(
  condition: TraceCondition,
  slices: readonly Uint8Array[],
  skippedFiles: readonly FileFault[],
): boolean {
  if (!isMonotoneCondition(condition)) return false;
  const skippedKinds = new Set(skippedFiles.map(({ name }) => getContentKind(name)));
  // A log record of an unreadable span gets a placeholder span, which can match although the real span would not.
  if (skippedKinds.has('spans') && slices.some(mayHaveRecords)) return false;
  return !skippedKinds.has('records') || !canRecordPreventMatch(condition);
}

/** True if a trace that matches without some of its spans or log records may not match with them. */
export const canMissingDataPreventMatch = (condition: TraceCondition): boolean =>
  !isMonotoneCondition(condition) || canRecordPreventMatch(condition);

/** True if a trace's spans that start outside the time range of a search can decide whether the trace matches. */
export const dependsOnWholeTrace = (condition: TraceCondition): boolean =>
  'operands' in condition
    ? condition.operands.some(dependsOnWholeTrace)
    : condition.kind !== 'some' || testsRelatives(condition);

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
      return !testsRelatives(condition);
    case 'none':
      return false;
    default:
      return condition.operator === '>' || condition.operator === '>=';
  }
}
