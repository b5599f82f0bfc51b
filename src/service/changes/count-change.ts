/** Counts the results of a change's queries, so that its numbers agree with the searches that it links to. */
import type { DetectedChange, CountAccuracy } from '../../common/api-types.ts';
import { minuteMs } from '../../common/units.ts';
import { sumCounts } from '../../query/counts.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { createStepsWithin, computeCoveringStepMs } from '../../query/scan/time-steps.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { SearchService } from '../searches.ts';
import type { StatisticsService } from '../statistics.ts';

/** The read operations of one client, limited to the services that it may see. */
export interface ChangeCountDeps {
  readonly searches: Pick<SearchService, 'computeHistogram'>;
  readonly statistics: Pick<StatisticsService, 'computeHistogram'>;
}

export interface ChangeCountRequest {
  readonly affectedQuery: TraceCondition;
  readonly totalQuery: TraceCondition;
  readonly time: TimeRangeNs;
}

export async function countChange(
  { affectedQuery, totalQuery, time }: ChangeCountRequest,
  deps: ChangeCountDeps,
): Promise<Pick<DetectedChange, 'spans' | 'of' | 'counted'>> {
  const affectedCount = await countSpans(affectedQuery, time, deps);
  const totalCount = await countSpans(totalQuery, time, deps);
  return {
    spans: affectedCount.spans,
    of: Math.max(affectedCount.spans, totalCount.spans),
    counted: affectedCount.counted === 'all' ? totalCount.counted : affectedCount.counted,
  };
}

async function countSpans(
  query: TraceCondition,
  time: TimeRangeNs,
  { searches, statistics }: ChangeCountDeps,
): Promise<{ readonly spans: number; readonly counted: CountAccuracy }> {
  // A busy node times out after counting the newest spans. Retry with the remaining range as long as there is progress.
  const countBySpanCondition = async (
    spans: TraceCondition,
  ): Promise<{ readonly spans: number; readonly counted: CountAccuracy }> => {
    let sum = 0;
    for (let { toNs } = time; ;) {
      const { result } = await statistics.computeHistogram(null, createStepsWithin({ ...time, toNs }, minuteMs), spans);
      const { counts, counted, fromMs, searchedTo } = result;
      const remainingStepCount =
        searchedTo === null ? 0 : Math.ceil((Number(BigInt(searchedTo) / 1_000_000n) - fromMs) / minuteMs);
      const madeNoProgress = remainingStepCount >= counts.length;
      sum += sumCounts(madeNoProgress ? counts : counts.slice(Math.max(0, remainingStepCount)));
      if (remainingStepCount <= 0 || madeNoProgress) return { spans: sum, counted };
      toNs = BigInt(fromMs + remainingStepCount * minuteMs) * 1_000_000n - 1n;
    }
  };
  if (hasOnlySpanConditions(query)) return countBySpanCondition(query);
  const steps = createStepsWithin(time, computeCoveringStepMs(Number((time.toNs - time.fromNs) / 1_000_000n)));
  const { histogram, sample } = await searches.computeHistogram(query, steps, null);
  const spans = sumCounts(histogram.counts);
  if (sample.isComplete) return { spans, counted: 'all' };
  // Ignoring the trace-level conditions gives an upper bound.
  const upperBound = await countBySpanCondition({ kind: 'some', spans: getPrimarySpanCondition(query) });
  return { spans, counted: { atLeast: spans, atMost: Math.max(spans, upperBound.spans) } };
}
