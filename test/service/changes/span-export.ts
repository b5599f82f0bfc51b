/** Converts the spans that the change detector consumes to an export in OTLP JSON. */
import { createHash } from 'node:crypto';
import type { WatchedResource, WatchedSpan } from '../../../src/service/changes/watched-span.ts';

const toKeyValue = ([key, value]: readonly [string, string]): object => ({ key, value: { stringValue: value } });

/** `shiftMs` is added to all times. */
export function toJsonExport(traces: readonly (readonly WatchedSpan[])[], shiftMs: number): object {
  const spansByResource = new Map<WatchedResource, object[]>();
  for (const [traceIndex, trace] of traces.entries()) {
    const traceId = toTraceId(`${trace[0]?.startMs} ${traceIndex}`);
    for (const [index, span] of trace.entries()) {
      const { resource, name, kind, parent, startMs, durationMs, hasFailed, attributes, peer } = span;
      const spans = spansByResource.get(resource) ?? [];
      spansByResource.set(resource, spans);
      spans.push({
        ...{ traceId, spanId: toSpanId(traceId, index), name, kind },
        ...(parent < 0 ? {} : { parentSpanId: toSpanId(traceId, parent) }),
        startTimeUnixNano: formatNanos(startMs + shiftMs),
        endTimeUnixNano: formatNanos(startMs + shiftMs + durationMs),
        attributes: [...attributes, ...(peer === null ? [] : [[peer.key, peer.value] as const])].map(toKeyValue),
        ...(hasFailed ? { status: { code: 2 } } : {}),
      });
    }
  }
  return {
    resourceSpans: [...spansByResource].map(([{ service, attributes }, spans]) => ({
      resource: { attributes: [['service.name', service] as const, ...attributes].map(toKeyValue) },
      scopeSpans: [{ spans }],
    })),
  };
}

const formatNanos = (ms: number): string => String(BigInt(Math.round(ms * 1_000)) * 1_000n);
const toTraceId = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 32);
const toSpanId = (traceId: string, index: number): string => traceId.slice(0, 8) + index.toString(16).padStart(8, '0');
