/** Tempo's TraceQL metrics routes: range queries return series of samples, and instant queries one value per series. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { nsPerHour, nsPerMinute, nsPerMs, nsPerSecond } from '../../common/units.ts';
import { mergeProgress } from '../../query/aggregate/merge.ts';
import { calculateSeries } from '../../query/traceql/calculate-series.ts';
import { compareSpans } from '../../query/traceql/compare.ts';
import type { SearchProgress } from '../../query/traceql/find-traces.ts';
import { isSameGrid, type SampleGrid, type TimeSeries } from '../../query/traceql/series.ts';
import type { MetricOperand } from '../../query/traceql/ast.ts';
import type { Freshness } from '../../service/consistency.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { readRoute } from '../auth/authorizer.ts';
import { buildFreshnessHeaders, buildResentSpansHeader } from '../query/freshness.ts';
import { type CompatibilityRequest, type RawParameters, getStringParameter } from '../query/parameters.ts';
import { toAnyValue, toJsonDouble } from './any-value.ts';
import { computeCellCounts, parseCellCountsRequest, cellCountsContentType, encodeCellCounts } from './cell-counts.ts';
import {
  type TempoTimeRange,
  parseTempoDurationNs,
  parseMetricTimeRange,
  parseTraceqlParameter,
} from './parameters.ts';
import { createSearchTimeoutError, reportSearchProgress } from './progress.ts';
import type { CountSpans, MetricRequest, SpanCounts } from './span-counts.ts';

/** Maximum number of samples per series, and the target number if the request has no step. */
const maxSamples = 10_000;
const defaultSampleCount = 240n;
/** As in Tempo, the default step is rounded down to a multiple of the first of these units that it exceeds. */
const stepUnitsNs = [3_600_000n, 300_000n, 60_000n, 15_000n, 5_000n, 1_000n].map((ms) => ms * nsPerMs);
/** The rounding unit for ranges shorter than a minute. */
const shortRangeStepUnitNs = 50n * nsPerMs;

export interface MetricRouteOptions extends Pick<ApiOptions, 'clock'>, QueryDeps {
  /** Creates the function that counts spans for a request. */
  readonly createCounter: (request: FastifyRequest<CompatibilityRequest>, metricRequest: MetricRequest) => CountSpans;
  /** True on a gateway, which must choose the step before it knows whether its cells will use per-minute rollups. */
  readonly isGateway: boolean;
}

export async function tempoMetricRoutes(
  server: FastifyInstance,
  { clock, store, createCounter, isGateway }: MetricRouteOptions,
): Promise<void> {
  const parseMetricRequest = (
    query: RawParameters,
    buildGrid: (time: TempoTimeRange, isByMinute: boolean) => SampleGrid,
  ): MetricRequest => {
    const { spans, metric } = parseTraceqlParameter(
      getStringParameter(query, 'q') ?? getStringParameter(query, 'query') ?? '',
    );
    if (metric === null) throw badRequest('not a metrics query: end it with a metric such as | rate()');
    const time = parseMetricTimeRange(query, clock.nowMs());
    return { spans, metric, time, getGrid: (isByMinute) => buildGrid(time, isByMinute) };
  };
  const respond = async (
    request: FastifyRequest<CompatibilityRequest>,
    reply: FastifyReply,
    metricRequest: MetricRequest,
    formatSeries: (series: TimeSeries) => object,
  ): Promise<unknown> => {
    const { spans, metric, time, getGrid } = metricRequest;
    const countSpans = createCounter(request, metricRequest);
    const countsRequest = parseCellCountsRequest(request.query);
    if (countsRequest !== null) {
      const counts = await computeCellCounts(countsRequest, metricRequest, countSpans);
      void reply.headers(buildFreshnessHeaders(store.id, counts)).type(cellCountsContentType);
      return encodeCellCounts(counts);
    }
    const result =
      metric.kind === 'compare'
        ? await store
            .getScopedReadApi(request.principal)
            .searches.withSearchView(limits.searchStreamMs, null, (view) =>
              compareSpans(spans, metric, getGrid(false), view),
            )
        : await evaluateMetric(countSpans, { spans, metric }, getGrid);
    return {
      series: result.series.map(formatSeries),
      metrics: reportCompleteness(reply, store.id, { searchedToNs: null, ...result, time }),
    };
  };

  server.get<CompatibilityRequest>('/api/metrics/query_range', readRoute, async (request, reply) => {
    const metricRequest = parseMetricRequest(request.query, (time, isByMinute) => {
      const stepNs = parseStepNs(request.query, time);
      // Hour-aligned steps are counted much faster, from hourly rollups.
      const isLongDefaultStep = getStringParameter(request.query, 'step') === null && 2n * stepNs >= nsPerHour;
      if (isLongDefaultStep && (isByMinute || isGateway)) return buildRangeGrid(time, roundUp(stepNs, nsPerHour));
      return buildRangeGrid(time, isByMinute ? roundUp(stepNs, nsPerMinute) : stepNs);
    });
    return respond(request, reply, metricRequest, formatRangeSeries);
  });

  server.get<CompatibilityRequest>('/api/metrics/query', readRoute, async (request, reply) => {
    const metricRequest = parseMetricRequest(request.query, ({ startNs, endNs }, isByMinute) => {
      const unitNs = isByMinute ? nsPerMinute : nsPerSecond;
      const afterNs = (startNs / unitNs) * unitNs;
      const firstNs = roundUp(endNs, unitNs);
      return { firstNs, stepNs: firstNs - afterNs, count: 1, afterNs };
    });
    return respond(request, reply, metricRequest, formatInstantSeries);
  });
}

interface MetricResult extends Freshness, SearchProgress, Pick<SpanCounts, 'isByMinute' | 'isSample' | 'repeated'> {
  readonly series: readonly TimeSeries[];
  /** True if some series were omitted. */
  readonly hasMore: boolean;
}

/** Evaluates a metric, or an arithmetic expression over metrics. */
async function evaluateMetric(
  countSpans: CountSpans,
  { spans, metric }: MetricOperand,
  getGrid: (isByMinute: boolean) => SampleGrid,
): Promise<MetricResult> {
  if (metric.kind !== 'calculation') {
    const result = await countSpans({ spans, metric }, getGrid);
    const series = result.series.toTimeSeries(result.wholeFromNs);
    return { ...result, series, hasMore: result.series.hasMore };
  }
  const { left: leftOperand, right: rightOperand } = metric;
  if (typeof leftOperand !== 'object' || typeof rightOperand !== 'object') {
    // One operand is a constant.
    const metricOperand = (typeof leftOperand === 'object' ? leftOperand : rightOperand) as MetricOperand;
    const result = await evaluateMetric(countSpans, metricOperand, getGrid);
    const resolveOperand = (operand: typeof leftOperand) => (typeof operand === 'object' ? result.series : operand);
    return { ...result, series: calculateSeries(metric, resolveOperand(leftOperand), resolveOperand(rightOperand)) };
  }
  // Evaluate the operands sequentially, since each can cost as much as a search.
  let left = await evaluateMetric(countSpans, leftOperand, getGrid);
  const getMinuteGrid = (): SampleGrid => getGrid(true);
  const right = await evaluateMetric(countSpans, rightOperand, left.isByMinute ? getMinuteGrid : getGrid);
  if (right.isByMinute && !left.isByMinute && !isSameGrid(getGrid(false), getGrid(true)))
    left = await evaluateMetric(countSpans, leftOperand, getMinuteGrid);
  return {
    ...right,
    series: calculateSeries(metric, left.series, right.series),
    hasMore: left.hasMore || right.hasMore,
    searchedToNs: mergeProgress([left.searchedToNs, right.searchedToNs]),
    isByMinute: left.isByMinute || right.isByMinute,
    isSample: left.isSample === true || right.isSample === true,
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

const formatLabels = ({ labels }: TimeSeries): object[] =>
  labels.map((label) => ({ key: label.name, value: toAnyValue(label) }));
/** Omits a value of zero, as protobuf JSON does. */
const formatValue = (value: number): object => (value === 0 ? {} : { value: toJsonDouble(value) });

const formatRangeSeries = (series: TimeSeries): object => ({
  labels: formatLabels(series),
  samples: series.samples.map(({ atNs, value }) => ({ timestampMs: String(atNs / nsPerMs), ...formatValue(value) })),
});

const formatInstantSeries = (series: TimeSeries): object => ({
  labels: formatLabels(series),
  ...formatValue(series.samples[0]?.value ?? 0),
});

/**
 * Sets the freshness and partial-result headers, and returns the `metrics` field of the response. Throws if an
 * incomplete result is empty.
 */
function reportCompleteness(
  reply: FastifyReply,
  nodeId: ApiOptions['store']['id'],
  result: Omit<MetricResult, 'isByMinute'> & { readonly time: TempoTimeRange },
): object {
  const { time, series, searchedToNs, hasMore, isSample = false, repeated: resentSpanCount = 0 } = result;
  if ((searchedToNs !== null || isSample) && series.length === 0) throw createSearchTimeoutError();
  void reply.headers({ ...buildFreshnessHeaders(nodeId, result), ...buildResentSpansHeader(resentSpanCount) });
  if (hasMore) void reply.header('quorate-more', 'series');
  if (isSample) void reply.header('quorate-partial', 'sample');
  return reportSearchProgress(reply, result, { fromNs: time.startNs, toNs: time.endNs });
}
