/**
 * Computes the response of `GET /api/v1/groups`: spans grouped by a field or an attribute, with a query for the spans
 * of each group.
 */
import { summarizeDurations } from '../../common/duration-histogram.ts';
import type { GroupStatistics, GroupsResponse } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { toMoreFlag } from '../../query/aggregate/merge.ts';
import { computeMaxSeries } from '../../query/counts.ts';
import { hasOnlySpanConditions, narrowQuery, buildDurationCondition } from '../../query/language/query-rewrites.ts';
import { formatGroupQuery } from '../../query/language/group-query.ts';
import {
  parseGroupKey,
  buildMissingKeyCondition,
  buildOtherGroupsCondition,
  buildGroupCondition,
} from '../../query/language/group-key.ts';
import {
  type GroupRequest,
  groupAggregation,
  type SpanGroupsResult,
  type SpanSeries,
} from '../../query/aggregate/grouped-spans.ts';
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import { AggregatorSink } from '../../query/aggregate/aggregator-sink.ts';
import { TraceSpanFeeder } from '../../query/aggregate/trace-span-feeder.ts';
import { toStepGrid } from '../../query/scan/step-grid.ts';
import { sampleTraces } from '../../query/search/trace-sample.ts';
import type { Consistency, AggregationResult } from '../../service/consistency.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { computeSampleAccuracy } from './sample-accuracy.ts';
import { resolveRange, resolveSteps } from './time-range.ts';
import type { QueryParameters } from '../v1/route.ts';
import type { routes } from '../v1/routes.ts';
import { withRangeGaps } from '../../service/range-gaps.ts';

/** Throws `bad-request`. */
export async function findGroups(
  reads: TraceReadApi,
  query: QueryParameters<typeof routes.groupSpans>,
  nowMs: number,
  consistency: Consistency | null,
): Promise<AggregationResult<GroupsResponse>> {
  const key = parseGroupKey(query.by);
  const parsedQuery = query.q;
  const durationCondition = buildDurationCondition({ exclusiveMinNs: query.over, inclusiveMaxNs: query.upTo });
  const traces = durationCondition === null ? parsedQuery.traces : narrowQuery(parsedQuery.traces, durationCondition);
  const steps = resolveSteps(query, resolveRange(query, nowMs, parsedQuery.lastMs));
  const groupRequest = { key, steps, limit: Math.min(query.limit, computeMaxSeries(steps.count)) };
  const { result, ...freshness } = hasOnlySpanConditions(traces)
    ? await reads.statistics.groupSpans(consistency, groupRequest, traces)
    : await groupSampledTraces(reads, groupRequest, traces, consistency);
  const { groups, others: otherGroups, without: missingKeyGroup, ...rest } = result;
  const toGroup = ({ fineDurations, ...counts }: SpanSeries, condition: SpanCondition | null): GroupStatistics => ({
    query: condition === null ? null : formatGroupQuery(traces, condition),
    ...counts,
    ...summarizeDurations(fineDurations),
    fineDurations,
  });
  const values = groups.map(({ value }) => value);
  return {
    result: {
      fromMs: steps.fromMs,
      stepMs: steps.stepMs,
      groups: groups.map(({ value, ...series }) => ({ value, ...toGroup(series, buildGroupCondition(key, value)) })),
      others: otherGroups === null ? null : toGroup(otherGroups, buildOtherGroupsCondition(key, values)),
      without: missingKeyGroup === null ? null : toGroup(missingKeyGroup, buildMissingKeyCondition(key)),
      ...rest,
    },
    ...freshness,
  };
}

/**
 * Groups the spans that match the query's first span condition, in traces that match the whole query. Samples the
 * traces if there are many.
 */
async function groupSampledTraces(
  { searches, statistics }: TraceReadApi,
  groupRequest: GroupRequest,
  traces: TraceCondition,
  consistency: Consistency | null,
): Promise<AggregationResult<SpanGroupsResult>> {
  const { steps } = groupRequest;
  const aggregator = groupAggregation.create(groupRequest);
  const feeder = new TraceSpanFeeder(traces, steps.time, new AggregatorSink(aggregator, toStepGrid(steps)));
  const { sample, ...freshness } = await searches.withSearchView(
    limits.sampleMs,
    consistency,
    withRangeGaps(steps.time, async (options) => ({
      sample: await sampleTraces(
        { traces, time: steps.time, maxTraces: limits.sampleTracesMax, visit: (trace) => feeder.add(trace) },
        options,
      ),
    })),
  );
  const counted = sample.isComplete
    ? 'all'
    : await computeSampleAccuracy(statistics, { traces, steps, spanCount: aggregator.spanCount }, consistency);
  const { hasMore, ...groups } = aggregator.result(1);
  return { result: { ...groups, counted, summarisedFrom: null, ...toMoreFlag(hasMore) }, ...freshness };
}
