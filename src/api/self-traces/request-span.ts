/** The span that a request becomes with `--self-traces`, and how the log names it. */
import { AsyncLocalStorage } from 'node:async_hooks';

/** The ids of a span. */
export interface SpanIds {
  readonly traceId: string;
  readonly spanId: string;
  /** Empty if the trace begins here. */
  readonly parentSpanId: string;
}

declare module 'fastify' {
  interface FastifyRequest {
    /** The span that this request becomes; null: none. */
    span: SpanIds | null;
  }
}

const current = new AsyncLocalStorage<SpanIds>();

/** Calls `work`. All that it does, also later, belongs to the span. */
export function within(span: SpanIds | null, work: () => void): void {
  if (span === null) work();
  else current.run(span, work);
}

/** The ids in a line of the log, by the names of OpenTelemetry. By default those of the request that causes the line. */
export function logFieldsOf(span: SpanIds | null = current.getStore() ?? null): object {
  return span === null ? {} : { trace_id: span.traceId, span_id: span.spanId, trace_flags: '01' };
}
