/** Builds the span tree, adjusts clock skew, and computes the critical path and the cause of failure. */
import { adjustClockSkew } from './clock-skew.ts';
import type { AnalyzedTrace, TraceSource } from './worker-protocol.ts';
import type { SpanColumnTable } from './span-columns.ts';
import { buildTrace } from './trace.ts';
import { computeCriticalPath } from './critical-path.ts';
import { findFailureCause } from './failure-cause.ts';

export function analyzeTrace(columns: SpanColumnTable, source: TraceSource, isComplete: boolean): AnalyzedTrace {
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
