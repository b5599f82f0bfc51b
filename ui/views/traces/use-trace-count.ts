/** Counts the traces of a search, if neither its list nor its histogram gives their number. */
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import { getJson, logOnly } from '../../api.ts';
import type { TraceHistogram } from '../../charts/heatmap-grid.ts';
import { getLongJson } from '../../long-query.ts';
import { type LongQueryState, useLongQuery } from '../../shared/use-long-query.ts';
import { countListedTraces, type TraceCount } from './headline.ts';
import { getChartPeriod, isRootOnlyQuery } from './search-period.ts';
import { hasExpiredGap, getCountQuery, type SearchCriteria, type SearchState } from './search.ts';
import { getExpiredToMs } from '../../shared/expired-time.ts';

function needsCount(criteria: SearchCriteria, histogram: TraceHistogram | null, search: SearchState | null): boolean {
  if (histogram === null || search?.trailer == null) return false;
  if (criteria.isSpanList === true || countListedTraces(search, histogram.fromMs).isComplete) return false;
  return !isRootOnlyQuery(criteria.q);
}

/** The value is null if the count is unnecessary, pending or has failed. */
export function useTraceCount(
  criteria: SearchCriteria,
  histogram: TraceHistogram | null,
  search: SearchState | null,
): LongQueryState<TraceCount> {
  const { from, to, over, upTo } = criteria;
  const isCounting = needsCount(criteria, histogram, search);
  // Only an aggregation reports which time has expired. Counting spans is the cheapest one.
  const needsExpiry = histogram?.hasExpired === true || hasExpiredGap(search?.trailer ?? null);
  const parameters = {
    ...getChartPeriod({ q: getCountQuery(criteria), from, to }),
    over,
    upTo,
    measure: isCounting ? 'traces' : 'count',
    ...logOnly,
  };
  const key = isCounting || needsExpiry ? JSON.stringify([parameters, search?.requestedAtMs]) : null;
  return useLongQuery(key, async (control) => {
    // The expired time is known without waiting for the count.
    const { total, measures, isComplete, notSearched } = await (isCounting
      ? getLongJson<AggregateResponse>('/api/v1/aggregate', parameters, control)
      : getJson<AggregateResponse>('/api/v1/aggregate', parameters, control.signal));
    return {
      count: isCounting ? Number(total.values[0]) : 0,
      isComplete,
      isApproximate: measures[0]?.isApproximate === true,
      expiredToMs: getExpiredToMs({ notSearched }),
    };
  });
}
