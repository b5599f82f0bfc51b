/** Runs an aggregation on a node or a gateway, and reports how complete its result is. */
import type { AggregateResponse, UnsearchedRange } from '../common/aggregate-response.ts';
import { describeGaps, mergeGaps } from '../common/gaps.ts';
import { nsPerMs } from '../common/units.ts';
import type { Executor } from '../platform/executor.ts';
import { toCountBounds } from '../query/aggregate/count-bounds.ts';
import { MeasureReport, type MeasureRequest } from '../query/measure/measure-report.ts';
import { hashGroupKey } from '../query/measure/measure-table.ts';
import type { TimeRangeNs } from '../query/time-range.ts';
import type { AggregationResult, Consistency } from './consistency.ts';
import type { RetainedTabulation, StatisticsService } from './statistics.ts';

interface MeasureReads {
  readonly statistics: Pick<StatisticsService, 'tabulateSpans'>;
  readonly executor: Pick<Executor, 'run'>;
}

/** Rejects with `bad-request` if a measure is invalid or there are too many groups, and with the errors of any read. */
export async function measureSpans(
  reads: MeasureReads,
  consistency: Consistency | null,
  request: MeasureRequest,
): Promise<AggregationResult<AggregateResponse>> {
  const { result: tabulation, ...freshness } = await tabulateWithSteps(reads, consistency, request);
  const { table, maxDuplicates, groupCount } = tabulation;
  const notSearched = listUnsearchedRanges(request.time, tabulation);
  const hasTimedOut = notSearched.some(({ reason }) => reason === 'timeout');
  const gaps = mergeGaps(freshness.gaps, hasTimedOut ? [{ kind: 'not-searched', reason: 'time' }] : []);
  const report = await reads.executor.run(new MeasureReport(table, request).build(notSearched));
  const result: AggregateResponse = {
    ...report,
    measures: report.measures.map((measure) => (maxDuplicates > 0 ? { ...measure, isApproximate: true } : measure)),
    groupCount: groupCount ?? report.groupCount,
    counted: toCountBounds(table.spanCount, maxDuplicates),
    isComplete: gaps.length === 0,
    notSearched,
    warnings: describeGaps(gaps, 'time range'),
  };
  return { ...freshness, gaps, result };
}

/**
 * If there are too many groups to keep a series for each, the first read only ranks them. All values then come from a
 * second read of the top groups, so that they agree with each other even if spans arrive in between.
 */
async function tabulateWithSteps(
  { statistics, executor }: MeasureReads,
  consistency: Consistency | null,
  request: MeasureRequest,
): Promise<AggregationResult<RetainedTabulation & { readonly groupCount?: number }>> {
  const first = await statistics.tabulateSpans(consistency, request);
  if (first.result.table.hasSteps) return first;
  const { top, groupCount } = await executor.run(new MeasureReport(first.result.table, request).rank());
  const selectedGroups = top.map(({ key }) => hashGroupKey(key));
  const second = await statistics.tabulateSpans(consistency, { ...request, selectedGroups });
  const completeFromMs = Math.max(first.result.completeFromMs, second.result.completeFromMs);
  return {
    ...second,
    gaps: mergeGaps(first.gaps, second.gaps),
    result: { ...second.result, completeFromMs, groupCount },
  };
}

function listUnsearchedRanges(
  time: TimeRangeNs,
  { retainedFromMs, completeFromMs }: RetainedTabulation,
): UnsearchedRange[] {
  const [fromMs, toMs] = [Number(time.fromNs / nsPerMs), Number((time.toNs + nsPerMs - 1n) / nsPerMs)];
  const ranges: UnsearchedRange[] = [
    { fromMs, toMs: Math.min(toMs, retainedFromMs), reason: 'expired' },
    // Imported and late spans can be in the log although their time has expired.
    {
      fromMs: retainedFromMs < Math.min(toMs, completeFromMs) ? Math.max(fromMs, retainedFromMs) : fromMs,
      toMs: Math.min(toMs, completeFromMs),
      reason: 'timeout',
    },
  ];
  return ranges.filter((range) => range.fromMs < range.toMs);
}
