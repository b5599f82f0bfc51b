/** Counts what the queries of a change find, so that its numbers agree with the lists that they link to. */
import type { DetectedChange, CountAccuracy } from '../../common/api-types.ts';
import { minuteMs } from '../../common/units.ts';
import { sumCounts } from '../../query/counts.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { createStepsWithin, computeCoveringStepMs } from '../../query/scan/time-steps.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { Searches } from '../searches.ts';
import type { Statistics } from '../statistics.ts';

/** Counts what a client may see. */
export interface Counters {
  readonly searches: Pick<Searches, 'histogram'>;
  readonly statistics: Pick<Statistics, 'histogram'>;
}

export interface CountedChange {
  readonly such: TraceCondition;
  readonly all: TraceCondition;
  readonly time: TimeRangeNs;
}

export async function countChange(
  { such, all, time }: CountedChange,
  counters: Counters,
): Promise<Pick<DetectedChange, 'spans' | 'of' | 'counted'>> {
  const found = await countSpans(such, time, counters);
  const of = await countSpans(all, time, counters);
  return {
    spans: found.spans,
    of: Math.max(found.spans, of.spans),
    counted: found.counted === 'all' ? of.counted : found.counted,
  };
}

async function countSpans(
  query: TraceCondition,
  time: TimeRangeNs,
  { searches, statistics }: Counters,
): Promise<{ readonly spans: number; readonly counted: CountAccuracy }> {
  // A busy node runs out of time after the newest spans. It is asked again for the others, as long as it gets further.
  const ofSpans = async (
    spans: TraceCondition,
  ): Promise<{ readonly spans: number; readonly counted: CountAccuracy }> => {
    let sum = 0;
    for (let { toNs } = time; ;) {
      const { result } = await statistics.histogram(null, createStepsWithin({ ...time, toNs }, minuteMs), spans);
      const { counts, counted, fromMs, searchedTo } = result;
      const left = searchedTo === null ? 0 : Math.ceil((Number(BigInt(searchedTo) / 1_000_000n) - fromMs) / minuteMs);
      const isStuck = left >= counts.length;
      sum += sumCounts(isStuck ? counts : counts.slice(Math.max(0, left)));
      if (left <= 0 || isStuck) return { spans: sum, counted };
      toNs = BigInt(fromMs + left * minuteMs) * 1_000_000n - 1n;
    }
  };
  if (hasOnlySpanConditions(query)) return ofSpans(query);
  const steps = createStepsWithin(time, computeCoveringStepMs(Number((time.toNs - time.fromNs) / 1_000_000n)));
  const { counted, sample } = await searches.histogram(query, steps, null);
  const spans = sumCounts(counted.counts);
  if (sample.isAll) return { spans, counted: 'all' };
  // No more than these, whatever the rest of their traces is like.
  const most = await ofSpans({ kind: 'some', spans: getPrimarySpanCondition(query) });
  return { spans, counted: { atLeast: spans, atMost: Math.max(spans, most.spans) } };
}
