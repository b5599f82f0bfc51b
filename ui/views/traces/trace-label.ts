/** The service and the operation by which a list identifies a trace. */
import type { TraceOverview } from '../../../src/common/api-types.ts';

/** Returns null if the trace has only log records, or lacks a root and comes from a node of version 1.1.0 or older. */
export function getTraceLabel({
  root,
  longestSpan,
}: TraceOverview): { readonly service: string; readonly name: string } | null {
  const span = root ?? longestSpan ?? null;
  return span?.path === undefined ? span : { service: span.service, name: `${span.name} ${span.path}` };
}
