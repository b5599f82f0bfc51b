/**
 * Confirms or refutes a suspected change with exact counts. The detector works on a sample, which may be uneven or out
 * of date, so none of its measurements reaches a change's summary: the start, the end, the baseline and the size of a
 * change all come from the counts. Nodes and gateways run the same code.
 */
import type { CountAccuracy, DetectedChange, LatencyChange } from '../../common/api-types.ts';
import { getBucketUpperBoundNs, toFineBucket } from '../../common/duration-buckets.ts';
import { computeQuantileNs, type DurationHistogram } from '../../common/duration-histogram.ts';
import { QuorateError } from '../../common/errors.ts';
import { minuteMs, nsPerMsNumber } from '../../common/units.ts';
import { toCountBounds } from '../../query/count-bounds.ts';
import { sumCounts } from '../../query/counts.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { type CallSeries, type CountContext, countSpans, loadCallSeries, toTimeRange } from './call-series.ts';
import type { MinuteRange } from './call-table.ts';
import { buildRequestsQuery, removeAttribute, selectFailedCalls, selectSlowCalls } from './change-queries.ts';
import {
  type Episode,
  findEpisodes,
  getReportedRange,
  isChangedOutlier,
  isSharedByOtherValues,
  isSubstantial,
  type Ratio,
  RatioSeries,
  toRate,
} from './episodes.ts';

/** Ranges are in minutes since the Unix epoch. */
export interface SuspectedChange extends Pick<
  DetectedChange,
  'kind' | 'tenant' | 'service' | 'operation' | 'to' | 'attribute' | 'tookMs' | 'usualMs' | 'alternatives'
> {
  /** Finds the calls that the change describes, regardless of their outcome. */
  readonly callsQuery: TraceCondition;
  readonly range: MinuteRange;
  /** The minutes that may be counted. */
  readonly analyzedRange: MinuteRange;
  /** Whether the attribute value was picked because of its failed or slow calls. It must then pass `isChangedOutlier`. */
  readonly isOutlier?: boolean;
}

/** The baseline is the hour before the change. It is shorter if that has enough calls, and longer if it has too few. */
const baselineMinutes = { min: 20, typical: 60 } as const;
const baselineCalls = { min: 100, enough: 5_000 } as const;
const slowQuantile = 0.95;
/** A latency percentile must grow by this factor. */
const minLatencyFactor = 1.4;
/** If the p95 has grown this many times more than the p50, the p50 would understate the change. */
const minTailFactor = 3;
/** With fewer calls, the p95 is simply the maximum. */
const minCallsForP95 = 20;
/** The attributes of versions and instances, which stop receiving calls when they are replaced. */
const replaceableKeyPattern = /^(?:service\.(?:version|instance\.id)$|k8s\.|host\.|container\.)/;

/**
 * Resolves with one change per episode, or with none if the counts refute the suspicion. Rejects with a `QuorateError`
 * if the calls cannot be counted exactly.
 */
export async function confirmChange(suspect: SuspectedChange, context: CountContext): Promise<DetectedChange[]> {
  const { kind, attribute, callsQuery } = suspect;
  const operationQuery = attribute === null ? callsQuery : removeAttribute(callsQuery, attribute);
  const countedRange = await chooseCountedRange(suspect, operationQuery, context);
  if (countedRange === null) return [];
  const operationCalls = await loadCallSeries(operationQuery, countedRange, context);
  const slowThresholdNs =
    kind === 'slow'
      ? findSlowThresholdNs(await operationCalls.readDurations({ ...countedRange, end: suspect.range.start }))
      : 0;
  const measure = (query: TraceCondition, calls: CallSeries): Promise<Measurement> =>
    measureCalls(suspect, { query, calls, countedRange, slowThresholdNs }, context);
  const operation = await measure(operationQuery, operationCalls);
  const own =
    attribute === null ? operation : await measure(callsQuery, await loadCallSeries(callsQuery, countedRange, context));
  return describeEpisodes(suspect, { own, operation, countedRange }, context);
}

/** Returns the baseline and all later minutes, or null if the operation had no calls before the change. */
async function chooseCountedRange(
  { kind, service, range, analyzedRange }: SuspectedChange,
  operationQuery: TraceCondition,
  context: CountContext,
): Promise<MinuteRange | null> {
  if (range.start <= analyzedRange.start || range.start >= analyzedRange.end) return null;
  const query = kind === 'calls' ? buildRequestsQuery(service, operationQuery) : operationQuery;
  const { calls } = await countSpans(query, { start: analyzedRange.start, end: range.start }, context);
  let [callCount, minuteCount] = [0, 0];
  for (const [ageMinutes, count] of calls.toReversed().entries()) {
    const neededCalls = ageMinutes >= baselineMinutes.typical ? baselineCalls.min : baselineCalls.enough;
    if (ageMinutes >= baselineMinutes.min && callCount >= neededCalls) break;
    callCount += count;
    if (count > 0) minuteCount = ageMinutes + 1;
  }
  return minuteCount === 0 ? null : { start: range.start - minuteCount, end: analyzedRange.end };
}

/** Returns the p95, rounded up to a bucket boundary so that rollups can count the slower calls. */
const findSlowThresholdNs = (baseline: DurationHistogram): number =>
  getBucketUpperBoundNs(toFineBucket(computeQuantileNs(baseline, slowQuantile) ?? 0));

/** The numerator and denominator of a change's ratio, with the queries that find them. */
interface Measurement {
  readonly affectedQuery: TraceCondition;
  readonly totalQuery: TraceCondition;
  readonly series: RatioSeries;
  readonly hasDuplicates: boolean;
  readonly readDurations: CallSeries['readDurations'];
}

interface CountedCalls {
  readonly query: TraceCondition;
  readonly calls: CallSeries;
  readonly countedRange: MinuteRange;
  readonly slowThresholdNs: number;
}

async function measureCalls(
  { kind, service }: SuspectedChange,
  { query, calls, countedRange, slowThresholdNs }: CountedCalls,
  context: CountContext,
): Promise<Measurement> {
  const common = { totalQuery: query, hasDuplicates: calls.maxDuplicates > 0, readDurations: calls.readDurations };
  switch (kind) {
    case 'failed':
      return { ...common, affectedQuery: selectFailedCalls(query), series: new RatioSeries(calls.failed, calls.calls) };
    case 'slow':
      return {
        ...common,
        affectedQuery: selectSlowCalls(query, slowThresholdNs),
        series: new RatioSeries(await calls.countSlow(slowThresholdNs), calls.calls),
      };
    default: {
      const totalQuery = buildRequestsQuery(service, query);
      const requests = await countSpans(totalQuery, countedRange, context);
      return {
        ...common,
        affectedQuery: query,
        totalQuery,
        series: new RatioSeries(calls.calls, requests.calls),
        hasDuplicates: common.hasDuplicates || requests.maxDuplicates > 0,
      };
    }
  }
}

interface Measurements {
  /** The calls with the suspect's attribute value. */
  readonly own: Measurement;
  /** All calls of the operation, whatever their value of that attribute. */
  readonly operation: Measurement;
  readonly countedRange: MinuteRange;
}

async function describeEpisodes(
  suspect: SuspectedChange,
  measurements: Measurements,
  context: CountContext,
): Promise<DetectedChange[]> {
  const { own, operation, countedRange } = measurements;
  const { kind, attribute, range, isOutlier = false } = suspect;
  const request = {
    kind,
    series: own.series,
    operationSeries: operation.series,
    suspected: { start: range.start - countedRange.start, end: range.end - countedRange.start },
    canBeReplaced: attribute !== null && replaceableKeyPattern.test(attribute.key),
  };
  const result = findEpisodes(request);
  if (result === null) return [];
  const episodes = result.episodes.filter(
    (episode) =>
      !isSharedByOtherValues(request, episode) &&
      (!isOutlier || isChangedOutlier(request, episode, result.baselineRange)),
  );
  if (episodes.length === 0 && isOutlier) return [];
  // If the other attribute values fared just as badly, attribute the change to the whole operation.
  const widenedSuspect = { ...suspect, attribute: null, alternatives: [] };
  if (episodes.length === 0) return describeEpisodes(widenedSuspect, { ...measurements, own: operation }, context);
  const selectPeriod = (measurement: Measurement, { start, end }: MinuteRange): Period => ({
    ...measurement,
    ratio: measurement.series.sum(start, end),
    range: { start: countedRange.start + start, end: countedRange.start + end },
  });
  const baseline = selectPeriod(result.hasOwnBaseline ? own : operation, result.baselineRange);
  const changes: DetectedChange[] = [];
  for (const episode of episodes) {
    const reportedRange = getReportedRange(request, episode);
    const observed = selectPeriod(own, reportedRange);
    // As in `findEpisodes`, inconclusive minutes count against a change even if they are not reported.
    const isShortened = reportedRange.end < episode.end;
    if (kind === 'slow' && isShortened && (await compareDurations(selectPeriod(own, episode), baseline)) === null)
      continue;
    const durations = kind === 'slow' ? await compareDurations(observed, baseline) : {};
    if (durations === null) continue;
    changes.push({
      ...describeCalls(suspect, observed, baseline),
      ...describeTimes(episode, countedRange),
      counted: await checkDuplicates(suspect, observed, baseline, context),
      ...durations,
    });
  }
  return changes;
}

/** A measurement within a range of minutes since the Unix epoch. */
interface Period extends Measurement {
  readonly range: MinuteRange;
  readonly ratio: Ratio;
}

function describeCalls(
  { kind, tenant, service, operation, to, attribute, tookMs, usualMs, alternatives = [] }: SuspectedChange,
  observed: Period,
  baseline: Period,
): Omit<DetectedChange, keyof ChangeTimes | 'counted'> {
  return {
    ...{ kind, ...(tenant !== undefined && { tenant }), service, operation, to, attribute },
    ...describePeriod(observed),
    usual: toRate(baseline.ratio),
    baseline: describePeriod(baseline),
    ...{ tookMs, usualMs, alternatives },
  };
}

/** `q` and `spans` are the query for the affected calls and their count. `qOf` and `of` are those of the total. */
function describePeriod({ affectedQuery, totalQuery, range, ratio }: Period): NonNullable<DetectedChange['baseline']> {
  const { fromNs, toNs } = toTimeRange(range);
  return {
    q: formatQuery({ traces: affectedQuery, lastMs: null }),
    qOf: formatQuery({ traces: totalQuery, lastMs: null }),
    time: { from: String(fromNs), to: String(toNs) },
    spans: ratio.affected,
    of: ratio.total,
  };
}

type ChangeTimes = Pick<DetectedChange, 'sinceMs' | 'untilMs' | 'untilRangeMs'>;

function describeTimes({ end, startRange, endRange }: Episode, countedRange: MinuteRange): ChangeTimes {
  const toEpochMs = (minute: number): number => Math.min(countedRange.start + minute, countedRange.end) * minuteMs;
  // A change point within a minute is rounded to either end of that minute.
  const widen = ([first, last]: readonly [number, number]) => [toEpochMs(first - 1), toEpochMs(last + 1)] as const;
  const sinceMs = widen(startRange);
  return endRange === null
    ? { sinceMs, untilMs: null }
    : { sinceMs, untilMs: toEpochMs(end), untilRangeMs: widen(endRange) };
}

/** Returns null if neither the p50 nor the p95 has risen substantially. */
async function compareDurations(
  observed: Period,
  baseline: Period,
): Promise<Pick<DetectedChange, 'tookMs' | 'usualMs' | 'latency'> | null> {
  const durations = await observed.readDurations(observed.range);
  const baselineDurations = await baseline.readDurations(baseline.range);
  const percentiles = observed.ratio.total >= minCallsForP95 ? ([50, 95] as const) : ([50] as const);
  const [first, second] = percentiles
    .map((percentile): LatencyChange => {
      const getMs = (histogram: DurationHistogram): number =>
        (computeQuantileNs(histogram, percentile / 100) ?? 0) / nsPerMsNumber;
      return { percentile, ms: getMs(durations), usualMs: getMs(baselineDurations) };
    })
    .filter(({ ms, usualMs }) => ms > minLatencyFactor * usualMs);
  if (first === undefined) return null;
  const getFactor = ({ ms, usualMs }: LatencyChange): number => ms / usualMs;
  const latency = second !== undefined && getFactor(second) > minTailFactor * getFactor(first) ? second : first;
  return { tookMs: computeGeometricMeanMs(durations), usualMs: computeGeometricMeanMs(baselineDurations), latency };
}

function computeGeometricMeanMs({ buckets, counts }: DurationHistogram): number {
  const logSums = Array.from(buckets, (bucket, index) => {
    const middleNs = (getBucketUpperBoundNs(Math.max(0, bucket - 1)) + getBucketUpperBoundNs(bucket)) / 2;
    return Math.log(middleNs) * (counts[index] as number);
  });
  return Math.exp(sumCounts(logSums) / Math.max(1, sumCounts(Array.from(counts)))) / nsPerMsNumber;
}

/**
 * Rollups cannot drop the spans of a resent export, so they give only bounds. Returns the accuracy of the change's
 * counts, and rejects if duplicates alone could explain the change.
 */
async function checkDuplicates(
  { kind }: SuspectedChange,
  observed: Period,
  baseline: Period,
  context: CountContext,
): Promise<CountAccuracy> {
  const countDuplicates = async ({ hasDuplicates, range }: Period, query: TraceCondition): Promise<number> =>
    hasDuplicates ? (await countSpans(query, range, context)).maxDuplicates : 0;
  const affectedDuplicates = await countDuplicates(observed, observed.affectedQuery);
  const totalDuplicates = await countDuplicates(observed, observed.totalQuery);
  const baselineDuplicates = await countDuplicates(baseline, baseline.totalQuery);
  const { affected, total } = observed.ratio;
  const lowestObserved = { affected: affected - affectedDuplicates, total };
  const highestBaseline = { ...baseline.ratio, total: Math.max(1, baseline.ratio.total - baselineDuplicates) };
  if (!isSubstantial(kind, lowestObserved, highestBaseline))
    throw new QuorateError('unavailable', 'resent exports make the counts of a change too uncertain');
  return affectedDuplicates > 0 ? toCountBounds(affected, affectedDuplicates) : toCountBounds(total, totalDuplicates);
}
