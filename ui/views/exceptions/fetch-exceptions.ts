/**
 * Counts the exceptions recorded on spans, by service and type. Uses TraceQL, which can group by several attributes of
 * the same event.
 */
import { isPermanentGap } from '../../../src/common/gaps.ts';
import { buildRequestPath, type QueryParameters } from '../../api.ts';
import { type QueryControl, runLongQuery } from '../../long-query.ts';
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
  /** Stands for the header `Quorate-More` at the end of a stream. */
  readonly more?: true;
}

export interface ExceptionGroup {
  readonly service: string;
  /** Null if the spans have no exception type. */
  readonly type: string | null;
  /** The distinct messages, most frequent first. Null stands for spans without a message. */
  readonly messages: readonly (string | null)[];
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
  /** Whether exceptions may be missing, because spans have expired, or a query timed out or found too many types. */
  readonly isPartial: boolean;
  /** Whether each group lists all of its messages. */
  readonly hasAllMessages: boolean;
  /** For example, `in the last hour`. */
  readonly periodLabel: string;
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
  control: QueryControl,
  onPartial?: (report: ExceptionReport) => void,
): Promise<ExceptionReport> {
  const queries = buildMetricsQueries(service);
  const { from, to } = period.getParameters();
  const timeRange: QueryParameters = period.last === null ? { start: from, end: to } : { since: period.last };
  const stepMs = Math.max(minStepMs, Math.ceil(period.durationMs / stepCount / 1_000) * 1_000);
  const fetchMetric = async (
    route: string,
    parameters: QueryParameters,
    onSeries?: (body: MetricsResponse) => void,
  ) => {
    const path = buildRequestPath(`/tempo/api/metrics/${route}`, { ...parameters, ...timeRange });
    const response = await runLongQuery<MetricsResponse>(path, control, { onPartial: onSeries });
    const { series, more = response.headers.has('quorate-more') } = response.body;
    // The page's banner reports gone cells.
    const gaps = response.gaps.filter(({ kind }) => kind !== 'cell-gone');
    // All queries lack the same expired spans, so expiry does not affect the choice between them.
    const isComplete = gaps.every(isPermanentGap) && !more;
    return { series, isComplete, hasExpired: gaps.some(isPermanentGap) };
  };
  const showCounts = (partial: MetricsResponse): void => {
    const groups = groupExceptions(partial, { series: [] }, stepMs, null);
    if (groups.length > 0)
      onPartial?.({ groups, stepMs, isPartial: true, hasAllMessages: false, periodLabel: period.label });
  };
  const [counts, messages] = await Promise.all([
    fetchMetric('query_range', { q: queries.counts, exemplars: '0', step: `${stepMs / 1_000}s` }, showCounts),
    fetchMetric('query', { q: queries.messages }),
  ]);
  // The steps of a range query extend beyond the period, so the totals come from an instant query if possible.
  const totals =
    messages.isComplete || !counts.isComplete ? messages : await fetchMetric('query', { q: queries.counts });
  return {
    groups: groupExceptions(counts, messages, stepMs, totals.isComplete ? totals : null),
    stepMs,
    isPartial: !counts.isComplete || messages.hasExpired,
    hasAllMessages: messages.isComplete,
    periodLabel: period.label,
  };
}

/** The label value that TraceQL reports for a missing attribute. */
const missingLabelValue = 'nil';

function getLabels({ labels }: MetricSeries): readonly (string | null)[] {
  const values = labels.map(({ value }) => String(Object.values(value)[0] ?? missingLabelValue));
  return values.map((text) => (text === missingLabelValue ? null : text));
}

/** Returns the groups, most frequent first. Without `totalsResponse`, a total is the sum of the steps. */
export function groupExceptions(
  countsResponse: MetricsResponse,
  messagesResponse: MetricsResponse,
  stepMs: number,
  totalsResponse: MetricsResponse | null,
): ExceptionGroup[] {
  const toKey = (labels: readonly (string | null)[]): string => JSON.stringify(labels.slice(0, 2));
  const groupByException = (response: MetricsResponse) =>
    Map.groupBy(response.series, (series) => toKey(getLabels(series)));
  const messagesByException = groupByException(messagesResponse);
  const totalsByException = totalsResponse && groupByException(totalsResponse);
  return countsResponse.series
    .flatMap((series): ExceptionGroup[] => {
      const [service, type = null] = getLabels(series);
      const samples = series.samples ?? [];
      const nonzeroSamples = samples.filter(({ value = 0 }) => value > 0);
      const [firstSample, lastSample] = [nonzeroSamples[0], nonzeroSamples.at(-1)];
      const key = toKey([service ?? null, type]);
      const summands: readonly { readonly value?: number }[] =
        totalsByException === null ? samples : (totalsByException.get(key) ?? []);
      const total = summands.reduce((sum, { value = 0 }) => sum + value, 0);
      if (firstSample === undefined || lastSample === undefined || total === 0) return [];
      const messagesByFrequency = (messagesByException.get(key) ?? []).toSorted(
        (a, b) => (b.value ?? 0) - (a.value ?? 0),
      );
      return [
        {
          service: service ?? '',
          type,
          messages: messagesByFrequency.map((messageSeries) => getLabels(messageSeries)[2] ?? null),
          total,
          counts: samples.map(({ value = 0 }) => value),
          firstMs: Number(firstSample.timestampMs) - stepMs,
          lastMs: Number(lastSample.timestampMs),
        },
      ];
    })
    .toSorted((a, b) => b.total - a.total);
}

/**
 * Returns the groups whose service, type or any message contains `text`. A matching message moves to the front, so that
 * the row shows why it matches.
 */
export function filterExceptions(groups: readonly ExceptionGroup[], text: string): ExceptionGroup[] {
  const isMatch = (field: string | null): boolean => (field ?? '').toLowerCase().includes(text.toLowerCase());
  return groups.flatMap((group) => {
    if (isMatch(group.service) || isMatch(group.type)) return [group];
    const messages = group.messages.toSorted((a, b) => Number(isMatch(b)) - Number(isMatch(a)));
    return isMatch(messages[0] ?? null) ? [{ ...group, messages }] : [];
  });
}

/** Returns a query for the spans with this exception, optionally restricted to one message. */
export function buildExceptionQuery(
  { service, type }: Pick<ExceptionGroup, 'service' | 'type'>,
  message: string | null = null,
): string {
  const conditions = [`service:${formatQueryValue(service)}`];
  if (type !== null) conditions.push(formatAttributeCondition('exception.type', type, true));
  if (message !== null) conditions.push(formatAttributeCondition('exception.message', message, true));
  else if (type === null) conditions.push('exception.message=*');
  return conditions.join(' ');
}
