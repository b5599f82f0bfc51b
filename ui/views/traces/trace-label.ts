/** The service and the operation by which a list identifies a trace. */
import type { TraceOverview } from '../../../src/common/api-types.ts';

/** Returns null if the trace has only log records. */
export function getTraceLabel({
  root,
  longestSpan,
}: TraceOverview): { readonly service: string; readonly name: string } | null {
  const span = root ?? longestSpan ?? null;
  return span?.path === undefined ? span : { service: span.service, name: `${span.name} ${span.path}` };
}
