/** The span context of a request with `--self-traces`, and its correlation with log lines. */
import { AsyncLocalStorage } from 'node:async_hooks';

export interface SpanIds {
  readonly traceId: string;
  readonly spanId: string;
  /** Empty for a root span. */
  readonly parentSpanId: string;
}

declare module 'fastify' {
  interface FastifyRequest {
    /** The span of this request, or null if it is not traced. */
    span: SpanIds | null;
  }
}

const currentSpan = new AsyncLocalStorage<SpanIds>();

/** Runs `work`, and everything that it starts asynchronously, in the context of `span`. */
export function runInSpan(span: SpanIds | null, work: () => void): void {
  if (span === null) work();
  else currentSpan.run(span, work);
}

/** Returns OpenTelemetry's trace correlation fields for a log line. Defaults to the span of the current request. */
export function getTraceLogFields(span: SpanIds | null = currentSpan.getStore() ?? null): object {
  return span === null ? {} : { trace_id: span.traceId, span_id: span.spanId, trace_flags: '01' };
}
