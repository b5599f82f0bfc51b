/**
 * Counts the exceptions recorded on spans, by service and type. Uses TraceQL, which can group by several attributes of
 * the same event.
 */
import { getJson, type QueryParameters } from '../../api.ts';
import { formatAttributeCondition, formatQueryValue } from '../../search-box/query-syntax.ts';
import type { ViewPeriod } from '../../shared/period.ts';

/** A series in the response of `GET /tempo/api/metrics/query` or `query_range`. */
interface MetricSeries {
  readonly labels: readonly { readonly value: Readonly<Record<string, string | number | boolean>> }[];
  readonly value?: number;
  readonly samples?: readonly { readonly timestampMs: string; readonly value?: number }[];
}
export interface MetricsResponse {
  readonly series: readonly MetricSeries[];
  /** Present if the query timed out before everything was counted. */
  readonly metrics?: { readonly totalJobs?: number };
}

export interface ExceptionGroup {
  readonly service: string;
  /** Null if the spans have no exception type. */
  readonly type: string | null;
  /** The most frequent message. `otherMessageCount` is the number of other distinct messages. */
  readonly message: string | null;
  readonly otherMessageCount: number;
  readonly total: number;
  /** One count per time step. */
  readonly counts: readonly number[];
  /** The start of the first step and the end of the last step in which the exception occurred. */
  readonly firstMs: number;
  readonly lastMs: number;
}

export interface ExceptionReport {
  readonly groups: readonly ExceptionGroup[];
  readonly stepMs: number;
  /** Whether older exceptions may be missing. */
  readonly isPartial: boolean;
}

/** Builds the TraceQL queries for exception counts and messages. A null `service` selects all services. */
export function buildMetricsQueries(service: string | null): { readonly counts: string; readonly messages: string } {
  const serviceFilter = service === null ? '' : `resource.service.name = ${JSON.stringify(service)} && `;
  const countQuery = `{ ${serviceFilter}(event.exception.type != nil || event.exception.message != nil) } | count_over_time()`;
  const groupKeys = 'resource.service.name, event.exception.type';
  return {
    counts: `${countQuery} by (${groupKeys})`,
    messages: `${countQuery} by (${groupKeys}, event.exception.message)`,
  };
}

const stepCount = 60;
const minStepMs = 15_000;

export async function fetchExceptions(
  service: string | null,
  period: ViewPeriod,
  signal: AbortSignal,
): Promise<ExceptionReport> {
  const queries = buildMetricsQueries(service);
  const { from, to } = period.getParameters();
  const timeRange: QueryParameters = period.last === null ? { start: from, end: to } : { since: period.last };
  const stepMs = Math.max(minStepMs, Math.ceil(period.durationMs / stepCount / 1_000) * 1_000);
  const [counts, messages] = await Promise.all([
    getJson<MetricsResponse>(
      '/tempo/api/metrics/query_range',
      { q: queries.counts, ...timeRange, step: `${stepMs / 1_000}s` },
      signal,
    ),
    getJson<MetricsResponse>('/tempo/api/metrics/query', { q: queries.messages, ...timeRange }, signal),
  ]);
  return {
    groups: groupExceptions(counts, messages, stepMs),
    stepMs,
    isPartial: [counts, messages].some(({ metrics }) => metrics?.totalJobs !== undefined),
  };
}

/** TraceQL's label for a missing attribute. */
const missingLabel = 'nil';

function getLabels({ labels }: MetricSeries): readonly (string | null)[] {
  const values = labels.map(({ value }) => String(Object.values(value)[0] ?? missingLabel));
  return values.map((text) => (text === missingLabel ? null : text));
}

/** Returns the groups, most frequent first. */
export function groupExceptions(
  countsResponse: MetricsResponse,
  messagesResponse: MetricsResponse,
  stepMs: number,
): ExceptionGroup[] {
  const toKey = (labels: readonly (string | null)[]): string => JSON.stringify(labels.slice(0, 2));
  const messagesByException = Map.groupBy(messagesResponse.series, (series) => toKey(getLabels(series)));
  return countsResponse.series
    .flatMap((series): ExceptionGroup[] => {
      const [service, type = null] = getLabels(series);
      const samples = series.samples ?? [];
      const nonzeroSamples = samples.filter(({ value = 0 }) => value > 0);
      const [firstSample, lastSample] = [nonzeroSamples[0], nonzeroSamples.at(-1)];
      if (firstSample === undefined || lastSample === undefined) return [];
      const messagesByFrequency = (messagesByException.get(toKey([service ?? null, type])) ?? []).toSorted(
        (a, b) => (b.value ?? 0) - (a.value ?? 0),
      );
      return [
        {
          service: service ?? '',
          type,
          otherMessageCount: Math.max(0, messagesByFrequency.length - 1),
          message: messagesByFrequency[0] === undefined ? null : (getLabels(messagesByFrequency[0])[2] ?? null),
          total: nonzeroSamples.reduce((sum, { value = 0 }) => sum + value, 0),
          counts: samples.map(({ value = 0 }) => value),
          firstMs: Number(firstSample.timestampMs) - stepMs,
          lastMs: Number(lastSample.timestampMs),
        },
      ];
    })
    .toSorted((a, b) => b.total - a.total);
}

/** Returns a query for the spans with this exception, optionally restricted to one message. */
export function buildExceptionQuery({ service, type }: ExceptionGroup, message: string | null = null): string {
  const messageConditions = message === null ? [] : [formatAttributeCondition('exception.message', message, true)];
  const typeConditions =
    type === null
      ? message === null
        ? ['exception.message=*']
        : []
      : [formatAttributeCondition('exception.type', type, true)];
  return [`service:${formatQueryValue(service)}`, ...typeConditions, ...messageConditions].join(' ');
}
