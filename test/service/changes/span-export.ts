/** Spans of a test as an export. */
import { createHash } from 'node:crypto';
import type { WatchedResource, WatchedSpan } from '../../../src/service/changes/watched-span.ts';

const attribute = ([key, value]: readonly [string, string]): object => ({ key, value: { stringValue: value } });

/** `shiftMs` is added to all times. */
export function exportOf(traces: readonly (readonly WatchedSpan[])[], shiftMs: number): object {
  const places = new Map<WatchedResource, object[]>();
  for (const [number, trace] of traces.entries()) {
    const traceId = idOf(`${trace[0]?.startMs} ${number}`, 32);
    for (const [at, span] of trace.entries()) {
      const { resource, name, kind, parent, startMs, durationMs, hasFailed, attributes, peer } = span;
      const spans = places.get(resource) ?? [];
      places.set(resource, spans);
      spans.push({
        ...{ traceId, spanId: idOf(`${traceId} ${at}`, 16), name, kind },
        ...(parent < 0 ? {} : { parentSpanId: idOf(`${traceId} ${parent}`, 16) }),
        startTimeUnixNano: nanos(startMs + shiftMs),
        endTimeUnixNano: nanos(startMs + shiftMs + durationMs),
        attributes: [...attributes, ...(peer === null ? [] : [[peer.key, peer.value] as const])].map(attribute),
        ...(hasFailed ? { status: { code: 2 } } : {}),
      });
    }
  }
  return {
    resourceSpans: [...places].map(([{ service, attributes }, spans]) => ({
      resource: { attributes: [['service.name', service] as const, ...attributes].map(attribute) },
      scopeSpans: [{ spans }],
    })),
  };
}

const nanos = (ms: number): string => String(BigInt(Math.round(ms * 1_000)) * 1_000n);
const idOf = (text: string, digits: number): string => createHash('sha256').update(text).digest('hex').slice(0, digits);
