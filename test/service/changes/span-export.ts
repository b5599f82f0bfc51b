/** Converts the spans that the change detector consumes to an export in OTLP JSON. */
import { createHash } from 'node:crypto';
import type { WatchedResource, WatchedSpan } from '../../../src/service/changes/watched-span.ts';

const toKeyValue = ([key, value]: readonly [string, string]): object => ({ key, value: { stringValue: value } });

/** `shiftMs` is added to all times. */
export function toJsonExport(traces: readonly (readonly WatchedSpan[])[], shiftMs: number): object {
  const spansByResource = new Map<WatchedResource, object[]>();
  for (const [traceIndex, trace] of traces.entries()) {
    const traceId = deriveId(`${trace[0]?.startMs} ${traceIndex}`, 32);
    for (const [index, span] of trace.entries()) {
      const { resource, name, kind, parent, startMs, durationMs, hasFailed, attributes, peer } = span;
      const spans = spansByResource.get(resource) ?? [];
      spansByResource.set(resource, spans);
      spans.push({
        ...{ traceId, spanId: deriveId(`${traceId} ${index}`, 16), name, kind },
        ...(parent < 0 ? {} : { parentSpanId: deriveId(`${traceId} ${parent}`, 16) }),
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
const deriveId = (text: string, digits: number): string =>
  createHash('sha256').update(text).digest('hex').slice(0, digits);
