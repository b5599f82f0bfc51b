/** Found traces as Jaeger's newer API sums them up. Numbers that are 0 are left out, as everywhere in that API. */
import type { JsonObject } from '../../otlp/read-object.ts';
import type { JaegerSummary } from './search.ts';
import { shownService } from './service-names.ts';

export function summaryObject({
  traceId,
  startNs,
  durationNs,
  root,
  spans,
  errors,
  orphans,
  services,
}: JaegerSummary): JsonObject {
  return {
    traceId,
    ...(root === null ? {} : { rootServiceName: shownService(root.service), rootOperationName: root.name }),
    minStartTimeUnixNano: String(startNs),
    maxEndTimeUnixNano: String(startNs + durationNs),
    ...counts(spans, errors),
    ...(orphans === 0 ? {} : { orphanSpanCount: orphans }),
    services: services
      .map((service) => ({ name: shownService(service.name), ...counts(service.spans, service.errors) }))
      .toSorted((one, other) => (one.name < other.name ? -1 : 1)),
  };
}

const counts = (spanCount: number, errorSpanCount: number): JsonObject => ({
  spanCount,
  ...(errorSpanCount === 0 ? {} : { errorSpanCount }),
});
