/**
 * Counts the calls that match a query, minute by minute, through the ordinary read operations of a node or a gateway.
 * A count is never partial: a range that is too large for one read is split, and if the deadline passes
 * first, the count rejects with `unavailable`.
 */
import {
  type DurationHistogram,
  HistogramAccumulator,
  mergeDurations,
  toSingleValueHistogram,
} from '../../common/duration-histogram.ts';
import { toFineBucket } from '../../common/duration-buckets.ts';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { minuteMs, nsPerMinute } from '../../common/units.ts';
import { statusCode } from '../../otlp/constants.ts';
import type { Clock } from '../../platform/clock.ts';
import { getMaxDuplicates } from '../../query/count-bounds.ts';
import { TraceSpanFeeder } from '../../query/aggregators/trace-span-feeder.ts';
import { hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { createStepsWithin } from '../../query/time/time-steps.ts';
import type { SpanSlice } from '../../query/spans/span-slice.ts';
import { type TimeRangeNs, toTimeRangeNs } from '../../query/time/time-range.ts';
import type { MeasureReads } from '../measure-passes.ts';
import type { SearchService } from '../searches.ts';
import { groupSpans } from '../span-groups.ts';
import type { StatisticsService } from '../statistics.ts';
import type { MinuteRange } from './call-table.ts';
import { selectSlowCalls } from './change-queries.ts';

/** The read operations of one client, limited to the services that it may see. */
export interface ChangeReads extends Pick<MeasureReads, 'executor'> {
  readonly searches: Pick<SearchService, 'readPage'>;
  readonly statistics: Pick<StatisticsService, 'computeHistogram' | 'tabulateSpans'>;
}

export interface CountContext {
  readonly reads: ChangeReads;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  /** No read starts after this monotonic time. */
  readonly deadlineMs: number;
}

/** One count per minute of a range. */
export interface CallCounts {
  readonly calls: readonly number[];
  readonly failed: readonly number[];
  /** An upper bound on the calls that were counted twice because their export was resent. */
  readonly maxDuplicates: number;
}

export interface CallSeries extends CallCounts {
  /** `thresholdNs` must be the upper bound of a duration bucket. */
  readonly countSlow: (thresholdNs: number) => Promise<readonly number[]>;
  /** `range` must lie within the range of the series. */
  readonly readDurations: (range: MinuteRange) => Promise<DurationHistogram>;
}

/** Converts a range of minutes since the Unix epoch to nanoseconds. */
export const toTimeRange = ({ start, end }: MinuteRange): TimeRangeNs =>
  toTimeRangeNs({ fromMs: start * minuteMs, toMs: end * minuteMs });

/** `range` is in minutes since the Unix epoch. */
export async function loadCallSeries(
  query: TraceCondition,
  range: MinuteRange,
  context: CountContext,
): Promise<CallSeries> {
  if (!hasOnlySpanConditions(query)) return loadFromTraces(query, range, context);
  return {
    ...(await countSpans(query, range, context)),
    countSlow: async (thresholdNs) => (await countSpans(selectSlowCalls(query, thresholdNs), range, context)).calls,
    readDurations: (part) => readDurations(query, part, context),
  };
}

/** `query` must have only span conditions. */
export async function countSpans(
  query: TraceCondition,
  range: MinuteRange,
  context: CountContext,
): Promise<CallCounts> {
  requireTimeLeft(context);
  const steps = createStepsWithin(toTimeRange(range), minuteMs);
  const { result } = await context.reads.statistics.computeHistogram(null, steps, query);
  const { counts, errors, searchedTo } = result;
  // A scan that times out has counted the newest minutes.
  const firstCountedMinute = searchedTo === null ? range.start : Number(BigInt(searchedTo) / nsPerMinute) + 1;
  if (firstCountedMinute >= range.end) {
    const [older, newer] = splitRange(range);
    return concatCounts(await countSpans(query, older, context), await countSpans(query, newer, context));
  }
  const skippedMinutes = Math.max(0, firstCountedMinute - range.start);
  const newestCounts = {
    calls: counts.slice(skippedMinutes),
    failed: errors.slice(skippedMinutes),
    maxDuplicates: getMaxDuplicates(result),
  };
  if (skippedMinutes === 0) return newestCounts;
  return concatCounts(await countSpans(query, { start: range.start, end: firstCountedMinute }, context), newestCounts);
}

const concatCounts = (older: CallCounts, newer: CallCounts): CallCounts => ({
  calls: [...older.calls, ...newer.calls],
  failed: [...older.failed, ...newer.failed],
  maxDuplicates: older.maxDuplicates + newer.maxDuplicates,
});

async function readDurations(
  query: TraceCondition,
  range: MinuteRange,
  context: CountContext,
): Promise<DurationHistogram> {
  requireTimeLeft(context);
  const steps = createStepsWithin(toTimeRange(range), minuteMs);
  const request = { key: { field: 'service' }, steps, limit: 1 } as const;
  const { result } = await groupSpans(context.reads, null, request, query);
  const { groups, others, without, summarisedFrom } = result;
  if (summarisedFrom === null || summarisedFrom <= steps.fromMs)
    return mergeDurations([...groups, others, without].map((group) => group?.fineDurations ?? null));
  const [older, newer] = splitRange(range);
  return mergeDurations([await readDurations(query, older, context), await readDurations(query, newer, context)]);
}

/** Reads every matching trace, because the query has conditions on spans other than the calls themselves. */
async function loadFromTraces(query: TraceCondition, range: MinuteRange, context: CountContext): Promise<CallSeries> {
  const time = toTimeRange(range);
  const minutes = Array.from({ length: range.end - range.start }, () => ({
    calls: 0,
    failed: 0,
    durations: new HistogramAccumulator(),
  }));
  const feeder = new TraceSpanFeeder(query, time, {
    addSpan: (_scope, _bytes, fields) => {
      const minute = minutes[Number(fields.startNs / nsPerMinute) - range.start] as (typeof minutes)[number];
      minute.calls += 1;
      if (fields.statusCode === statusCode.error) minute.failed += 1;
      minute.durations.add(toSingleValueHistogram(fields.durationNs));
    },
  });
  // A search also visits some traces of the next page.
  const visitedTraceIds = new Set<string>();
  const visit = (traceId: string, spans: readonly SpanSlice[]): Iterable<void> => {
    if (visitedTraceIds.has(traceId)) return [];
    visitedTraceIds.add(traceId);
    return feeder.add(spans);
  };
  // Of two conditions that look equally selective, a search scans for the first. Reversing them puts the condition on
  // the request's attribute first, which matches fewer spans.
  const traces = query.kind === 'and' ? { ...query, operands: query.operands.toReversed() } : query;
  let after: string | null = null;
  do {
    const timeBudgetMs = Math.min(requireTimeLeft(context), limits.searchStreamMs);
    const request = { query: { traces, lastMs: null }, time, limit: limits.searchResultsMax, timeBudgetMs, visit };
    ({ next: after } = (await context.reads.searches.readPage({ ...request, after }, null)).end);
  } while (after !== null);
  return {
    calls: minutes.map(({ calls }) => calls),
    failed: minutes.map(({ failed }) => failed),
    maxDuplicates: 0,
    countSlow: async (thresholdNs) => minutes.map(({ durations }) => countLongerThan(durations, thresholdNs)),
    readDurations: async ({ start, end }) =>
      mergeDurations(minutes.slice(start - range.start, end - range.start).map(({ durations }) => durations)),
  };
}

function countLongerThan({ buckets, counts }: HistogramAccumulator, thresholdNs: number): number {
  const thresholdBucket = toFineBucket(thresholdNs);
  return counts.reduce((sum, count, index) => sum + ((buckets[index] as number) > thresholdBucket ? count : 0), 0);
}

function splitRange({ start, end }: MinuteRange): readonly [MinuteRange, MinuteRange] {
  if (end - start < 2)
    throw new QuorateError('unavailable', 'cannot compute exact counts: too many spans in a one-minute interval');
  const middle = Math.floor((start + end) / 2);
  return [
    { start, end: middle },
    { start: middle, end },
  ];
}

/** Returns the remaining time in ms. */
function requireTimeLeft({ clock, deadlineMs }: CountContext): number {
  const remainingMs = deadlineMs - clock.monotonicMs();
  if (remainingMs <= 0) throw new QuorateError('unavailable', 'timed out while counting the calls of a change');
  return remainingMs;
}
