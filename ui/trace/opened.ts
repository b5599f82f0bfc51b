/** A trace from its spans, with what the page says about it first. */
import { adjustClockSkew } from './clock-skew.ts';
import type { LoadedTrace, TraceSource } from './worker-protocol.ts';
import type { SpanColumns } from './span-columns.ts';
import { treeOf } from './trace.ts';
import { waitPathOf } from './wait-path.ts';
import { whatFailed } from './what-failed.ts';

export function openedOf(columns: SpanColumns, source: TraceSource, isComplete: boolean): LoadedTrace {
  const trace = adjustClockSkew(treeOf(columns));
  return { kind: 'trace', trace, path: waitPathOf(trace), failure: whatFailed(trace, columns), source, isComplete };
}
