/** Formats a trace summary for Jaeger's v3 API. As everywhere in that API, counts of zero are omitted. */
import type { JsonObject } from '../../otlp/read-object.ts';
import type { JaegerSummary } from './search.ts';
import { toJaegerServiceName } from './service-names.ts';

export function toJaegerSummaryJson(summary: JaegerSummary): JsonObject {
  const { traceId, startNs, durationNs, root, spans: spanCount, errors: errorCount, orphanCount, services } = summary;
  return {
    traceId,
    ...(root === null ? {} : { rootServiceName: toJaegerServiceName(root.service), rootOperationName: root.name }),
    minStartTimeUnixNano: String(startNs),
    maxEndTimeUnixNano: String(startNs + durationNs),
    ...toCountFields(spanCount, errorCount),
    ...(orphanCount === 0 ? {} : { orphanSpanCount: orphanCount }),
    services: services
      .map((service) => ({ name: toJaegerServiceName(service.name), ...toCountFields(service.spans, service.errors) }))
      .toSorted((a, b) => (a.name < b.name ? -1 : 1)),
  };
}

const toCountFields = (spanCount: number, errorSpanCount: number): JsonObject => ({
  spanCount,
  ...(errorSpanCount === 0 ? {} : { errorSpanCount }),
});
