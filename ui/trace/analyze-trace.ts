/** Builds the span tree, adjusts clock skew, and computes the critical path and the cause of failure. */
import { adjustClockSkew } from './clock-skew.ts';
import type { AnalyzedTrace } from './worker-protocol.ts';
import type { SpanColumnTable } from './span-columns.ts';
import { buildTrace } from './trace.ts';
import { computeCriticalPath } from './critical-path.ts';
import { findFailureCause } from './failure-cause.ts';

export function analyzeTrace<Source>(
  columns: SpanColumnTable,
  source: Source,
  isComplete: boolean,
): Omit<AnalyzedTrace<Source>, 'title'> {
  const trace = adjustClockSkew(buildTrace(columns));
  return {
    kind: 'trace',
    trace,
    path: computeCriticalPath(trace),
    failure: findFailureCause(trace, columns),
    source,
    isComplete,
  };
}
