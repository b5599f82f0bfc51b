/**
 * Grafana's Tempo data source ignores response headers, the `PARTIAL` status and a search's progress. It shows only
 * errors and the data itself, so that is where its users must learn of an incomplete result.
 */
import type { FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { describeGaps, type Gap, isArchivedGap } from '../../common/gaps.ts';
import type { TimeSeries } from '../../query/traceql/series-table.ts';

/** The separate Tempo plugin can send Go's default, which therefore has to count as Grafana. */
export const isFromGrafana = ({ headers }: FastifyRequest): boolean =>
  /^(?:grafana|go-http-client)\b/i.test(headers['user-agent'] ?? '');

/**
 * Returns a series that appears in the legend. Its only value is NaN, which is not drawn and exceeds no threshold. It has
 * the labels of the other series too, because Traces Drilldown skips a series that lacks the one by which it groups.
 */
export function createWarningSeries(message: string, atNs: bigint, others: readonly TimeSeries[]): TimeSeries {
  const value = `Incomplete result. ${message}`;
  // Names with this prefix are those of quantiles, buckets and the metric itself.
  const names = others
    .flatMap(({ labels }) => labels.map(({ name }) => name))
    .filter((name) => !/^(?:__|p$)/.test(name));
  return {
    labels: Array.from(new Set(['warning', ...names]), (name) => ({ name, type: 'string', value })),
    samples: [{ atNs, value: Number.NaN }],
  };
}

/**
 * Returns a row for the table of a search's traces, if it needs one. Traces that no longer exist are not missing from a
 * listing. The row has a span, because tables of spans skip the traces without one.
 */
export function createWarningRows(gaps: readonly Gap[], atNs: bigint): object[] {
  const messages = describeGaps(
    gaps.filter((gap) => gap.kind !== 'expired' || isArchivedGap(gap)),
    'time range',
  );
  if (messages.length === 0) return [];
  const text = messages.join(' ');
  const startTimeUnixNano = String(atNs);
  const spanSet = {
    spans: [{ spanID: '0'.repeat(16), name: `Incomplete result. ${text}`, startTimeUnixNano }],
    matched: 1,
  };
  return [
    {
      traceID: '0'.repeat(32),
      rootServiceName: 'Incomplete result',
      rootTraceName: text,
      startTimeUnixNano,
      spanSet,
      spanSets: [spanSet],
    },
  ];
}

/** Traces Drilldown hides legends, so only an error shows that the values of a chart are too low. */
export const createUndercountError = (message: string): QuorateError =>
  new QuorateError('unavailable', `the result is incomplete. ${message}`);

export const createMetricTimeoutError = (): QuorateError =>
  new QuorateError(
    'unavailable',
    'query timed out before it had counted all spans: narrow the time range, filter by service, or use Explore in the Quorate web UI, which runs until it is done',
  );

export const createUnfinishedSearchError = (traceCount: number): QuorateError =>
  new QuorateError(
    'unavailable',
    `search timed out, and more traces may match than the ${traceCount} found so far: narrow the time range, specify a service, or lower the limit to ${traceCount}`,
  );
