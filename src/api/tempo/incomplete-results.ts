/**
 * Grafana's Tempo data source ignores response headers, the `PARTIAL` status and a search's progress. A result that was
 * cut short is therefore an error.
 */
import { badRequest, QuorateError } from '../../common/errors.ts';
import { formatCount } from '../../common/format.ts';
import { describeGaps, type Gap, isRecoverableGap } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';

/** Throws `unavailable` if a search has skipped traces that still exist. */
export function requireCompleteSearch(gaps: readonly Gap[]): void {
  const messages = describeGaps(gaps.filter(isRecoverableGap), 'time range');
  if (messages.length > 0) throw new QuorateError('unavailable', `the search is incomplete. ${messages.join(' ')}`);
}

export const createMissingCellError = (): QuorateError =>
  new QuorateError('unavailable', 'a cell is unavailable, so its spans cannot be counted: retry once it is back');

export const createTooManySeriesError = (): QuorateError =>
  badRequest(
    `the result has more than ${formatCount(limits.statisticsSeriesMax)} series or ${formatCount(limits.statisticsPointsMax)} samples: use topk(), or a longer step`,
  );

export const createDroppedSpansError = (): QuorateError =>
  badRequest('the query has too many series to count all spans: add a filter, or group by fewer values');

export const createMetricTimeoutError = (): QuorateError =>
  new QuorateError(
    'unavailable',
    'query timed out before it had counted all spans: narrow the time range, filter by service, or use Explore in the Quorate web UI, which runs until it is done',
  );

export const createSearchTimeoutError = (traceCount = 0): QuorateError =>
  new QuorateError(
    'unavailable',
    traceCount === 0
      ? 'search timed out before finding a match: narrow the time range, or specify a service'
      : `search timed out, and more traces may match than the ${traceCount} found so far: narrow the time range, specify a service, or lower the limit to ${traceCount}`,
  );
