/** Tempo's TraceQL metrics routes: range queries return series of samples, and instant queries one value per series. */
import { toCandidateCondition } from '../../query/traceql/translate.ts';
import { setTranslatedQueryWarnings } from '../query/translated-warnings.ts';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { nsPerHour, nsPerMinute, nsPerMs, nsPerSecond } from '../../common/units.ts';
import { mergeProgress } from '../../query/merge.ts';
import { calculateSeries } from '../../query/traceql/calculate-series.ts';
import { compareSpans } from '../../query/traceql/compare.ts';
import type { SearchProgress } from '../../query/traceql/find-traces.ts';
import { collectSeries, type SeriesJob, type SeriesTable, type TimeSeries } from '../../query/traceql/series-table.ts';
import { isSameGrid, type SampleGrid, type SeriesWarning } from '../../query/traceql/series.ts';
import type { MetricOperand } from '../../query/traceql/ast.ts';
import type { Freshness } from '../../service/views/consistency.ts';
import type { LongQueryRunner, TraceReadApi } from '../../service/trace-store.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { type Principal, readRoute } from '../auth/authorizer.ts';
import { buildResentSpansHeader, setReadHeaders } from '../query/freshness.ts';
import { type HeaderSink, markNotSearched } from '../query/gap-responses.ts';
import { acceptsLines, serveLongQuery } from '../query/long-query.ts';
import { parseQueryTimeout } from '../parameters/time-range.ts';
import { type CompatibilityRequest, type RawParameters, getStringParameter } from '../parameters/parameters.ts';
import { toAnyValue, toJsonDouble } from './any-value.ts';
import { computeCellCounts, parseCellCountsRequest, cellCountsContentType, encodeCellCounts } from './cell-counts.ts';
import { formatExemplar, readExemplars } from './exemplars.ts';
import {
  createDroppedSpansError,
  createMetricTimeoutError,
  createMissingCellError,
  createSearchTimeoutError,
  createTooManySeriesError,
} from './incomplete-results.ts';
import {
  type TempoTimeRange,
  parseTempoDurationNs,
  parseMetricTimeRange,
  parseTraceqlParameter,
} from './parameters.ts';
import type { CountSpans, MetricRequest, SpanCounts } from './span-counts.ts';
import { withRangeGaps } from '../../service/range-gaps.ts';
import { describeGaps, hasGap, mergeGaps } from '../../common/gaps.ts';
import { getGridTimeRange } from '../../query/traceql/metrics.ts';
import { hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import { readFromLog, toCompatibilityMode } from '../../service/read-sources.ts';

/** Maximum number of samples per series, and the target number if the request has no step. */
const maxSamples = 10_000;
const defaultSampleCount = 240n;
/** As in Tempo, the default step is rounded down to a multiple of the first of these units that it exceeds. */
const stepUnitsNs = [3_600_000n, 300_000n, 60_000n, 15_000n, 5_000n, 1_000n].map((ms) => ms * nsPerMs);
/** The rounding unit for ranges shorter than a minute. */
const shortRangeStepUnitNs = 50n * nsPerMs;

export interface MetricRouteOptions<Reads> extends Pick<ApiOptions, 'checkQuery' | 'clock' | 'executor'>, QueryDeps {
  readonly getReads: (principal: Principal) => Reads;
  /** Creates the function that counts spans for a request. */
  readonly createCounter: (
    reads: Reads,
    request: FastifyRequest<CompatibilityRequest>,
    metricRequest: MetricRequest,
  ) => CountSpans;
  /** True on a gateway, which must choose the step before it knows whether its cells will use per-minute rollups. */
  readonly isGateway: boolean;
}

const hasExplicitRange = (query: RawParameters): boolean =>
  ['start', 'end', 'since'].some((name) => getStringParameter(query, name) !== null);

const hasRelation = ({ spans, metric }: Pick<MetricRequest, 'spans' | 'metric'>): boolean =>
  metric.kind === 'calculation'
    ? [metric.left, metric.right].some((operand) => typeof operand === 'object' && hasRelation(operand))
    : !hasOnlySpanConditions(toCandidateCondition(spans));

export async function tempoMetricRoutes<Reads extends Pick<TraceReadApi, 'searches'> & LongQueryRunner<Reads>>(
  server: FastifyInstance,
  { checkQuery, clock, executor, store, getReads, createCounter, isGateway }: MetricRouteOptions<Reads>,
): Promise<void> {
  const parseMetricRequest = (
    query: RawParameters,
    buildGrid: (time: TempoTimeRange, isByMinute: boolean) => SampleGrid,
  ): MetricRequest => {
    const {
      spans,
      metric,
      exemplarCount = parseExemplarCount(query),
    } = parseTraceqlParameter(getStringParameter(query, 'q') ?? getStringParameter(query, 'query') ?? '');
    if (metric === null) throw badRequest('not a metrics query: end it with a metric such as | rate()');
    const time = parseMetricTimeRange(query, clock.nowMs());
    return { spans, metric, time, exemplarCount, getGrid: (isByMinute) => buildGrid(time, isByMinute) };
  };
  /** Filters and arithmetic take time for every series and step, and a query can chain hundreds of them. */
  const runJob: RunJob = (job) => {
    const deadlineMs = clock.monotonicMs() + limits.searchStreamMs;
    return executor.run({
      next: () => {
        if (clock.monotonicMs() < deadlineMs) return job.next();
        throw new QuorateError(
          'unavailable',
          'query timed out while computing series: use a longer step, or group by fewer values',
        );
      },
    });
  };
  const computeResult = async (
    { principal }: FastifyRequest<CompatibilityRequest>,
    { spans, metric, getGrid }: MetricRequest,
    countSpans: CountSpans,
  ): Promise<MetricResult> => {
    if (metric.kind === 'compare') {
      const { hasMore, ...result } = await store.getScopedReadApi(principal).searches.withSearchView(
        limits.searchStreamMs,
        null,
        withRangeGaps(getGridTimeRange(getGrid(false)), (view) => compareSpans(spans, metric, getGrid(false), view)),
      );
      if (result.isSample && result.series.length === 0) throw createSearchTimeoutError();
      return { ...result, searchedToNs: null, isByMinute: false, warnings: hasMore ? ['dropped-values'] : [] };
    }
    const { table, ...result } = await evaluateMetric({ countSpans, runJob }, { spans, metric }, getGrid);
    if (result.searchedToNs !== null) throw createMetricTimeoutError();
    if (result.warnings.includes('dropped-spans')) throw createDroppedSpansError();
    const series = await runJob(collectSeries(table));
    if (series === null) throw createTooManySeriesError();
    return { ...result, series };
  };
  const respond = async (
    request: FastifyRequest<CompatibilityRequest>,
    reply: FastifyReply,
    metricRequest: MetricRequest,
    formatSeries: (series: TimeSeries) => object,
  ): Promise<unknown> => {
    const countsRequest = parseCellCountsRequest(request.query);
    if (countsRequest === null) {
      const { spans, metric } = metricRequest;
      const fields = 'groupByFields' in metric ? [metric.measuredField, ...metric.groupByFields] : [];
      const keys = fields.flatMap((field) => (field?.kind === 'attribute' ? [JSON.stringify(field.name)] : []));
      await setTranslatedQueryWarnings(reply, checkQuery, {
        traces: toCandidateCondition(spans),
        keys,
        traceql: { spans, metric },
      });
    }
    const shortReads = getReads(request.principal);
    // A comparison reads a sample of limited size.
    const timeoutMs =
      metricRequest.metric.kind === 'compare'
        ? null
        : (parseQueryTimeout(request.query['timeout']) ?? limits.traceqlQueryMs);
    return serveLongQuery(reply, shortReads, timeoutMs, async (reads, headers) => {
      const countSpans = createCounter(reads, request, metricRequest);
      if (countsRequest !== null) {
        const counts = await computeCellCounts(countsRequest, metricRequest, countSpans);
        setReadHeaders(headers, store.id, counts);
        headers.headers({ 'content-type': cellCountsContentType });
        return encodeCellCounts(counts, executor);
      }
      const sources = {
        archive: toCompatibilityMode({ hasStart: hasExplicitRange(request.query) }),
        time: getGridTimeRange(metricRequest.getGrid(false)),
        dependsOnWholeTraces: hasRelation(metricRequest),
        subject: 'TraceQL metrics',
      };
      const result = await readFromLog(reads.searches, sources, () =>
        computeResult(request, metricRequest, countSpans),
      );
      if (result.warnings.includes('missing-cell') || hasGap(result.gaps, 'cell-unreachable', 'cell-gone'))
        throw createMissingCellError();
      const chart = { query: metricRequest, series: result.series, grid: metricRequest.getGrid(result.isByMinute) };
      const exemplars = Map.groupBy(
        await readExemplars(shortReads.searches, chart, metricRequest.exemplarCount),
        ({ series }) => series,
      );
      const message = reportCompleteness(headers, store.id, result);
      return {
        series: result.series.map((series) => ({
          ...formatSeries(series),
          exemplars: exemplars.get(series)?.map(formatExemplar),
        })),
        metrics: {},
        ...(message !== '' && { status: 'PARTIAL', message }),
        ...(acceptsLines(reply) && 'quorate-more' in headers.getHeaders() && { more: true }),
      };
    });
  };

  server.get<CompatibilityRequest>('/api/metrics/query_range', readRoute, async (request, reply) => {
    const metricRequest = parseMetricRequest(request.query, (time, isByMinute) => {
      const stepNs = parseStepNs(request.query, time);
      // Hour-aligned steps are counted much faster, from hourly rollups.
      const isLongDefaultStep = getStringParameter(request.query, 'step') === null && 2n * stepNs >= nsPerHour;
      if (isLongDefaultStep && (isByMinute || isGateway)) return buildRangeGrid(time, roundUp(stepNs, nsPerHour));
      return buildRangeGrid(time, isByMinute ? roundUp(stepNs, nsPerMinute) : stepNs);
    });
    return respond(request, reply, metricRequest, createRangeSeriesFormatter());
  });

  server.get<CompatibilityRequest>('/api/metrics/query', readRoute, async (request, reply) => {
    const metricRequest = parseMetricRequest(request.query, ({ startNs, endNs }, isByMinute) => {
      const unitNs = isByMinute ? nsPerMinute : nsPerSecond;
      const afterNs = (startNs / unitNs) * unitNs;
      const firstNs = roundUp(endNs, unitNs);
      return { firstNs, stepNs: firstNs - afterNs, count: 1, afterNs };
    });
    return respond(request, reply, { ...metricRequest, exemplarCount: 0 }, formatInstantSeries);
  });
}

type RunJob = <Result>(job: SeriesJob<Result>) => Promise<Result>;
type MetricWarning = SeriesWarning | 'dropped-values';

interface Completeness extends Freshness, SearchProgress, Pick<SpanCounts, 'repeated'> {
  /** Only `compare()` samples. */
  readonly isSample?: boolean;
  readonly warnings: readonly MetricWarning[];
}

interface MetricResult extends Completeness, Pick<SpanCounts, 'isByMinute'> {
  readonly series: readonly TimeSeries[];
}

/** A metric to which the limits of a response have not been applied yet. */
interface EvaluatedMetric extends Completeness, Pick<SpanCounts, 'isByMinute'> {
  readonly table: SeriesTable;
}

/** Evaluates a metric, or an arithmetic expression over metrics. */
async function evaluateMetric(
  evaluator: { readonly countSpans: CountSpans; readonly runJob: RunJob },
  { spans, metric }: MetricOperand,
  getGrid: (isByMinute: boolean) => SampleGrid,
): Promise<EvaluatedMetric> {
  const { countSpans, runJob } = evaluator;
  if (metric.kind !== 'calculation') {
    const { series, ...result } = await countSpans({ spans, metric }, getGrid);
    return { ...result, table: await runJob(series.toTable(result.wholeFromNs)), warnings: [...series.warnings] };
  }
  const { left: leftOperand, right: rightOperand } = metric;
  if (typeof leftOperand !== 'object' || typeof rightOperand !== 'object') {
    // One operand is a constant.
    const metricOperand = (typeof leftOperand === 'object' ? leftOperand : rightOperand) as MetricOperand;
    const result = await evaluateMetric(evaluator, metricOperand, getGrid);
    const resolveOperand = (operand: typeof leftOperand) => (typeof operand === 'object' ? result.table : operand);
    const table = await runJob(calculateSeries(metric, resolveOperand(leftOperand), resolveOperand(rightOperand)));
    return { ...result, table };
  }
  // Evaluate the operands sequentially, since each can cost as much as a search.
  let left = await evaluateMetric(evaluator, leftOperand, getGrid);
  const getMinuteGrid = (): SampleGrid => getGrid(true);
  const right = await evaluateMetric(evaluator, rightOperand, left.isByMinute ? getMinuteGrid : getGrid);
  if (right.isByMinute && !left.isByMinute && !isSameGrid(getGrid(false), getGrid(true)))
    left = await evaluateMetric(evaluator, leftOperand, getMinuteGrid);
  return {
    ...right,
    gaps: mergeGaps(left.gaps, right.gaps),
    table: await runJob(calculateSeries(metric, left.table, right.table)),
    warnings: [...new Set([...left.warnings, ...right.warnings])],
    searchedToNs: mergeProgress([left.searchedToNs, right.searchedToNs]),
    isByMinute: left.isByMinute || right.isByMinute,
    repeated: (left.repeated ?? 0) + (right.repeated ?? 0),
  };
}

const roundUp = (ns: bigint, unitNs: bigint): bigint => ((ns + unitNs - 1n) / unitNs) * unitNs;

/** Samples are aligned to multiples of the step, so the first and last may extend beyond the range. */
function buildRangeGrid({ startNs, endNs }: TempoTimeRange, stepNs: bigint): SampleGrid {
  const firstNs = (startNs / stepNs) * stepNs;
  const count = Number((roundUp(endNs, stepNs) - firstNs) / stepNs) + 1;
  return { firstNs, stepNs, count, afterNs: firstNs === startNs ? firstNs - stepNs : firstNs };
}

/** Returns the `step` parameter in nanoseconds, or a default that depends on the range. */
function parseStepNs(query: RawParameters, { startNs, endNs }: TempoTimeRange): bigint {
  const text = getStringParameter(query, 'step');
  const rangeNs = endNs - startNs;
  if (text === null) {
    const rawStepNs = rangeNs / defaultSampleCount;
    const unit =
      rangeNs < nsPerMinute ? shortRangeStepUnitNs : (stepUnitsNs.find((unitNs) => unitNs < rawStepNs) ?? nsPerSecond);
    return rawStepNs < unit ? unit : (rawStepNs / unit) * unit;
  }
  const stepNs = parseTempoDurationNs('step', text);
  if (stepNs * BigInt(maxSamples) >= rangeNs && stepNs > 0n) return stepNs;
  throw badRequest(`step ${text} is too small: a series can have at most ${maxSamples} samples`);
}

/** An invalid value selects the default. */
const parseExemplarCount = ({ exemplars }: RawParameters): number | null =>
  typeof exemplars === 'string' && /^\d+$/.test(exemplars) ? Number(exemplars) : null;

const formatLabels = ({ labels }: TimeSeries): object[] =>
  labels.map((label) => ({ key: label.name, value: toAnyValue(label) }));
/** Omits a value of zero, as protobuf JSON does. */
const formatValue = (value: number): object => (value === 0 ? {} : { value: toJsonDouble(value) });

/** A response has up to a million samples, but few timestamps, which the function formats once. */
function createRangeSeriesFormatter(): (series: TimeSeries) => object {
  const zeroSamples = new Map<bigint, { readonly timestampMs: string }>();
  const formatZeroSample = (atNs: bigint) => ({ timestampMs: String(atNs / nsPerMs) });
  const formatSample = ({ atNs, value }: TimeSeries['samples'][number]): object => {
    const zeroSample = zeroSamples.getOrInsertComputed(atNs, formatZeroSample);
    return value === 0 ? zeroSample : { timestampMs: zeroSample.timestampMs, value: toJsonDouble(value) };
  };
  return (series) => ({ labels: formatLabels(series), samples: series.samples.map(formatSample) });
}

const formatInstantSeries = (series: TimeSeries): object => ({
  labels: formatLabels(series),
  ...formatValue(series.samples[0]?.value ?? 0),
});

/** Sets the freshness and partial-result headers. Returns the same information as text, which is empty if complete. */
function reportCompleteness(reply: HeaderSink, nodeId: ApiOptions['store']['id'], result: Completeness): string {
  const { warnings, isSample = false, repeated: resentSpanCount = 0 } = result;
  setReadHeaders(reply, nodeId, result);
  void reply.headers(buildResentSpansHeader(resentSpanCount));
  const messages = [...describeGaps(result.gaps, 'time range')];
  if (warnings.includes('dropped-values')) {
    void reply.headers({ 'quorate-more': 'series' });
    markNotSearched(reply, 'limit');
    messages.push('The spans have too many distinct values, so some were not counted: use a longer step.');
  }
  if (isSample) markNotSearched(reply, 'sample');
  if (isSample) messages.push('The values are estimated from a sample of the spans.');
  if (resentSpanCount > 0) messages.push(`Resent spans may have been counted twice (up to ${resentSpanCount}).`);
  return messages.join(' ');
}
