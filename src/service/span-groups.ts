/** Counts, errors and durations by one key, in the shape of `/api/v1/groups`. It is an adapter of the aggregation. */
import type { CountAccuracy } from '../common/api-types.ts';
import type { DurationHistogram } from '../common/duration-histogram.ts';
import { badRequest } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { durationOperand } from '../common/measures.ts';
import { formatGroupKey, type GroupKey } from '../query/language/group-key.ts';
import type { TraceCondition } from '../query/language/query.ts';
import { caveats } from '../query/measure/caveats.ts';
import type { ReportRow } from '../query/measure/report/count-rows.ts';
import type { RollupCoverage } from '../query/merge.ts';
import type { TimeSteps } from '../query/time/time-steps.ts';
import type { MeasureReads } from './measure-passes.ts';
import { measureSpans } from './measure-spans.ts';
import type { AggregationResult, Consistency } from './views/consistency.ts';

export interface GroupRequest {
  readonly key: GroupKey;
  readonly steps: TimeSteps;
  /** Maximum number of groups to list. */
  readonly limit: number;
  readonly includesArchive?: boolean;
}

export interface SpanSeries {
  /** The number of spans in each step. */
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  /** One histogram for the whole time range. */
  readonly fineDurations: DurationHistogram;
}

export interface SpanGroupsResult extends RollupCoverage {
  /** In descending order of size. */
  readonly groups: readonly (SpanSeries & { readonly value: string })[];
  /** The spans that have the attribute but are in none of the listed groups, or null if there are none. */
  readonly others: SpanSeries | null;
  /** The spans that lack the attribute, or null if there are none. */
  readonly without: SpanSeries | null;
  readonly counted: CountAccuracy;
}

/** Rejects as `measureSpans` does, and with `bad-request` if a span has too many values of the key to be grouped. */
export async function groupSpans(
  reads: MeasureReads,
  consistency: Consistency | null,
  { key, steps, limit, includesArchive = false }: GroupRequest,
  traces: TraceCondition,
): Promise<AggregationResult<SpanGroupsResult>> {
  const measured = await measureSpans(reads, consistency, {
    traces,
    time: steps.time,
    by: [formatGroupKey(key)],
    measures: [{ kind: 'count' }, { kind: 'errors' }],
    heatmap: durationOperand,
    stepMs: steps.stepMs,
    originMs: steps.fromMs,
    limit,
    includesArchive,
    prefersRollups: true,
    shape: 'groups',
  });
  const { result, caveats: foundCaveats, ...freshness } = measured;
  // This shape has no warnings, and the counts of the groups would be too low.
  if (foundCaveats.has(caveats.oversizedSpans))
    throw badRequest(
      `some spans have more than ${limits.statisticsSeriesMax} values of ${formatGroupKey(key)}, or values that are too long to be grouped: ` +
        'exclude those spans, or use an aggregation, which counts them toward the other groups',
    );
  const toSeries = ({ series, durations }: ReportRow): SpanSeries => {
    const [calls, errors] = series as [number[], number[]];
    return { calls, errors, fineDurations: durations as DurationHistogram };
  };
  const without = result.groups.find(({ key: [value] }) => value === null);
  return {
    ...freshness,
    result: {
      groups: result.groups.flatMap(({ key: [value = null], ...row }) =>
        value === null ? [] : { value, ...toSeries(row) },
      ),
      others: result.others && toSeries(result.others),
      without: without === undefined ? null : toSeries(without),
      counted: result.counted,
      summarisedFrom: result.notSearched.find(({ reason }) => reason === 'timeout')?.toMs ?? null,
    },
  };
}
