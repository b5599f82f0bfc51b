/**
 * Grafana's Tempo data source ignores response headers, the `PARTIAL` status and a search's progress. It shows only
 * errors and the data itself, so that is where its users must learn of an incomplete result.
 */
import type { FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { describeGaps, type Gap } from '../../common/gaps.ts';
import type { TimeSeries } from '../../query/traceql/series-table.ts';

export const isFromGrafana = ({ headers }: FastifyRequest): boolean => /^grafana\b/i.test(headers['user-agent'] ?? '');

/** Returns a series that appears in the legend. Its only value is NaN, which is not drawn and exceeds no threshold. */
export const createWarningSeries = (message: string, atNs: bigint): TimeSeries => ({
  labels: [{ name: 'warning', type: 'string', value: `Incomplete result. ${message}` }],
  samples: [{ atNs, value: Number.NaN }],
});

/** Returns a row for the table of a search's traces, if it needs one. Expired traces are not missing from a listing. */
export function createWarningRows(gaps: readonly Gap[], atNs: bigint): object[] {
  const messages = describeGaps(
    gaps.filter(({ kind }) => kind !== 'expired'),
    'time range',
  );
  if (messages.length === 0) return [];
  return [
    {
      traceID: '0'.repeat(32),
      rootServiceName: 'Incomplete result',
      rootTraceName: messages.join(' '),
      startTimeUnixNano: String(atNs),
    },
  ];
}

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
