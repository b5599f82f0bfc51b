/**
 * The accuracy of a span count that is based on a sample of whole traces. The sample holds only matching traces, and
 * their total number is unknown, so such a count cannot be scaled up to an estimate. It is a lower bound.
 */
import type { CountAccuracy } from '../../common/api-types.ts';
import { QuorateError } from '../../common/errors.ts';
import { sumCounts } from '../../query/counts.ts';
import { getPrimarySpanCondition } from '../../query/language/query-rewrites.ts';
import { everySpan, type SpanCondition, type TraceCondition } from '../../query/language/query.ts';
import type { TimeSteps } from '../../query/scan/time-steps.ts';
import type { Consistency } from '../../service/consistency.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';

/**
 * `spanCount` is the number of matching spans in the sample. The upper bound counts the same spans without the
 * trace-level conditions or, if those cannot all be counted, every span in the time range.
 */
export async function computeSampleAccuracy(
  statistics: TraceReadApi['statistics'],
  {
    traces,
    steps,
    spanCount,
  }: { readonly traces: TraceCondition; readonly steps: TimeSteps; readonly spanCount: number },
  consistency: Consistency | null,
): Promise<CountAccuracy> {
  const countSpans = async (spans: SpanCondition) =>
    (await statistics.computeHistogram(consistency, steps, { kind: 'some', spans })).result;
  const primaryResult = await countSpans(getPrimarySpanCondition(traces));
  const { counted, searchedTo } = primaryResult;
  const isUpperBound = searchedTo === null && (counted === 'all' || 'atMost' in counted);
  const { counts, ...coverage } = isUpperBound ? primaryResult : await countSpans(everySpan);
  // A partial count is no upper bound.
  if (coverage.searchedTo !== null)
    throw new QuorateError('unavailable', 'query timed out while counting spans: narrow the time range');
  return { atLeast: spanCount, atMost: Math.max(spanCount, sumCounts(counts)) };
}
