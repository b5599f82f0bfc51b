/** Constants of the OTLP trace protocol (opentelemetry/proto/trace/v1/trace.proto). Shared with the web UI. */

/** The OTLP signals that Quorate stores. */
export type Signal = 'traces' | 'logs';

export const traceIdBytes = 16;
export const spanIdBytes = 8;

/** `Status.StatusCode` */
export const statusCode = { unset: 0, ok: 1, error: 2 } as const;

/** `Span.SpanKind` */
export const spanKind = { unspecified: 0, internal: 1, server: 2, client: 3, producer: 4, consumer: 5 } as const;

/** The attribute that held the name of an event before OTLP had a field for it. Queries read both. */
export const eventNameKey = 'event.name';
