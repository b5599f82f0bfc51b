/**
 * Computes the response of `GET /api/v1/groups`: spans grouped by a field or an attribute, with a query for the spans
 * of each group.
 */
import { summarizeDurations } from '../../common/duration-histogram.ts';
import type { GroupStatistics, GroupsResponse } from '../../common/api-types.ts';
import { hasGap } from '../../common/gaps.ts';
import { needsWholeSpans } from '../../query/values/group-values.ts';
import { computeMaxSeries } from '../../query/counts.ts';
import { narrowQuery, buildDurationCondition, hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import { formatGroupQuery } from '../../query/language/group-query.ts';
import {
  parseGroupKey,
  buildMissingKeyCondition,
  buildOtherGroupsCondition,
  buildGroupCondition,
} from '../../query/language/group-key.ts';
import type { SpanCondition } from '../../query/language/query.ts';
import type { Consistency, AggregationResult } from '../../service/views/consistency.ts';
import { groupSpans, type SpanSeries } from '../../service/span-groups.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { resolveAggregationRange, resolveSteps } from '../parameters/time-range.ts';
import type { QueryParameters } from '../v1/route.ts';
import type { routes } from '../v1/routes.ts';
import { readFromSources, type SourceRequest } from '../../service/read-sources.ts';

/** Throws `bad-request`. */
export const resolveGroupSources = (
  query: QueryParameters<typeof routes.groupSpans>,
  nowMs: number,
): SourceRequest => ({
  archive: query.archive,
  time: resolveAggregationRange(query, nowMs, query.q.lastMs),
});

/** Throws `bad-request`. */
export async function findGroups(
  reads: TraceReadApi,
  query: QueryParameters<typeof routes.groupSpans>,
  nowMs: number,
  consistency: Consistency | null,
): Promise<AggregationResult<GroupsResponse>> {
  const parsedKey = parseGroupKey(query.by);
  // This route reads only columns, so `trace`, `span_id` and `root.KEY` are the names of attributes.
  const key = needsWholeSpans(parsedKey) ? { attribute: query.by } : parsedKey;
  const parsedQuery = query.q;
  const durationCondition = buildDurationCondition({ exclusiveMinNs: query.over, inclusiveMaxNs: query.upTo });
  const traces = durationCondition === null ? parsedQuery.traces : narrowQuery(parsedQuery.traces, durationCondition);
  const sources = { ...resolveGroupSources(query, nowMs), dependsOnWholeTraces: !hasOnlySpanConditions(traces) };
  const steps = resolveSteps(query, sources.time);
  const groupRequest = { key, steps, limit: Math.min(query.limit, computeMaxSeries(steps.count)) };
  const { result, ...freshness } = await readFromSources(reads.searches, sources, (includesArchive) =>
    groupSpans(reads, consistency, { ...groupRequest, includesArchive }, traces),
  );
  const { groups, others: otherGroups, without: missingKeyGroup, ...rest } = result;
  // Log records in other cells can change which spans match. The bounds of a histogram allow for that.
  const bounds = hasGap(freshness.gaps, 'split-records')
    ? (await reads.statistics.computeHistogram(consistency, steps, traces)).result
    : result;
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
      counted: bounds.counted,
    },
    ...freshness,
  };
}
