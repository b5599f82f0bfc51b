/** The answer of `GET /api/v1/groups`: spans by the values of a field or an attribute, each group with a query for its spans. */
import { computeQuantileNs } from '../../common/duration-histogram.ts';
import type { GroupStatistics, GroupsResponse } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import {
  getPrimarySpanCondition,
  hasOnlySpanConditions,
  narrowQuery,
  buildDurationCondition,
} from '../../query/language/query-rewrites.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import {
  parseGroupKey,
  buildMissingKeyCondition,
  buildOtherGroupsCondition,
  buildGroupCondition,
} from '../../query/language/group-key.ts';
import {
  type GroupRequest,
  computeMaxGroups,
  GroupAggregator,
  type SpanGroupsResult,
  type SpanSeries,
} from '../../query/aggregate/grouped-spans.ts';
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import { TraceSpanFeeder } from '../../query/aggregate/span-histogram.ts';
import { sumCounts } from '../../query/counts.ts';
import { sampleTraces } from '../../query/search/trace-sample.ts';
import type { Consistency, StatisticsRead } from '../../service/consistency.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import { countedBetween } from './counted-between.ts';
import { resolveRange, resolveSteps } from './time-range.ts';
import type { QueryParameters } from '../v1/route.ts';
import type { routes } from '../v1/routes.ts';

/** Throws `bad-request`. */
export async function findGroups(
  reads: TraceReads,
  query: QueryParameters<typeof routes.groupSpans>,
  nowMs: number,
  consistency: Consistency | null,
): Promise<StatisticsRead<GroupsResponse>> {
  const key = parseGroupKey(query.by);
  const asked = query.q;
  const took = buildDurationCondition({ overNs: query.over, upToNs: query.upTo });
  const traces = took === null ? asked.traces : narrowQuery(asked.traces, took);
  const steps = resolveSteps(query, resolveRange(query, nowMs, asked.lastMs));
  const grouped = { key, steps, limit: Math.min(query.limit, computeMaxGroups(steps.count)) };
  const { answer, ...freshness } = hasOnlySpanConditions(traces)
    ? await reads.statistics.groups(consistency, grouped, traces)
    : await groupsInTraces(reads, grouped, traces, consistency);
  const { groups, others, without, ...rest } = answer;
  const groupOf = (series: SpanSeries, condition: SpanCondition | null): GroupStatistics => ({
    query: condition === null ? null : queryFor(traces, condition),
    ...withQuantiles(series),
  });
  const values = groups.map(({ value }) => value);
  return {
    answer: {
      fromMs: steps.fromMs,
      stepMs: steps.stepMs,
      groups: groups.map(({ value, ...series }) => ({ value, ...groupOf(series, buildGroupCondition(key, value)) })),
      others: others === null ? null : groupOf(others, buildOtherGroupsCondition(key, values)),
      without: without === null ? null : groupOf(without, buildMissingKeyCondition(key)),
      ...rest,
    },
    ...freshness,
  };
}

/** The spans that the first group of the query is about, in traces that meet all of it. Of many traces, a sample counts. */
async function groupsInTraces(
  { searches, statistics }: TraceReads,
  grouped: GroupRequest,
  traces: TraceCondition,
  consistency: Consistency | null,
): Promise<StatisticsRead<SpanGroupsResult>> {
  const { steps } = grouped;
  const { found, isAll, ...freshness } = await searches.within(limits.sampleMs, consistency, async (options) => {
    const sums = new GroupAggregator(grouped);
    const spans = new TraceSpanFeeder(traces, steps.time, sums);

    const sample = await sampleTraces(
      { traces, time: steps.time, maxTraces: limits.sampleTracesMax, visit: (trace) => spans.add(trace) },
      options,
    );
    return { found: sums.result(1), isAll: sample.isAll };
  });
  const { hasMore, ...groups } = found;
  const rest = { summarisedFrom: null, ...(hasMore ? ({ more: true } as const) : {}) };
  if (isAll) return { answer: { ...groups, counted: 'all', ...rest }, ...freshness };
  // No more spans than these, whatever the rest of their traces is like.
  const { answer } = await statistics.histogram(consistency, steps, {
    kind: 'some',
    spans: getPrimarySpanCondition(traces),
  });
  const all = [...groups.groups, groups.others, groups.without].map((one) => sumCounts(one?.calls ?? []));
  return { answer: { ...groups, counted: countedBetween(sumCounts(all), answer), ...rest }, ...freshness };
}

const withQuantiles = ({ fineDurations, ...series }: SpanSeries): Omit<GroupStatistics, 'query'> => ({
  ...series,
  longestNs: fineDurations.longestNs,
  p50Ns: computeQuantileNs(fineDurations, 0.5),
  p95Ns: computeQuantileNs(fineDurations, 0.95),
  fineDurations,
});

/** The query, about the spans of one group. It has no brackets that it can do without: people read it. */
function queryFor(traces: TraceCondition, group: SpanCondition): string | null {
  const partsOf = (spans: SpanCondition): readonly SpanCondition[] => (spans.kind === 'and' ? spans.of : [spans]);
  const fewer: TraceCondition =
    traces.kind === 'some'
      ? { kind: 'some', spans: { kind: 'and', of: [...partsOf(traces.spans), ...partsOf(group)] } }
      : narrowQuery(traces, group);
  const text = formatQuery({ traces: fewer, lastMs: null });
  return text.length > limits.queryCharactersMax ? null : text;
}
