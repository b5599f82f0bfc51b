/**
 * The metrics API behind Jaeger's Monitor page: call rate, error rate and latency of a service, or of each of its
 * operations. Responses are metric families, in the form in which Jaeger returns them from Prometheus.
 */
import type { FastifyInstance } from 'fastify';
import { type DurationHistogram, mergeDurations, computeQuantileNs } from '../../common/duration-histogram.ts';
import { badRequest } from '../../common/errors.ts';
import { mergeGaps } from '../../common/gaps.ts';
import { hourMs, minuteMs, nsPerMs } from '../../common/units.ts';
import { spanKinds } from '../../query/language/keywords.ts';
import { getMaxDuplicates } from '../../query/count-bounds.ts';
import { type CallRatesResult, type CallSeries, type Grouping, mergeRates } from '../../query/statistics/call-rates.ts';
import { sumCounts } from '../../query/counts.ts';
import { getStepsEndMs, createStepsBetween } from '../../query/time/time-steps.ts';
import type { AggregationResult } from '../../service/views/consistency.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { publicRoute, readRoute } from '../auth/authorizer.ts';
import { buildResentSpansHeader, setReadHeaders } from '../query/freshness.ts';
import { findCoverageGaps, markGaps } from '../query/gap-responses.ts';
import {
  type CompatibilityRequest,
  getRepeatedParameter,
  getBooleanParameter,
  getIntegerParameter,
  type RawParameters,
  getRequiredParameter,
} from '../parameters/parameters.ts';
import { parseStep } from '../parameters/time-range.ts';
import { listStoredServiceNames } from './service-names.ts';
import { buildV1Body } from './v1-response.ts';

/** Totals over one sliding window. */
interface WindowTotals {
  readonly calls: number;
  readonly errors: number;
  readonly durations: DurationHistogram;
  readonly seconds: number;
}

/** Computes a data point. Returns null if the value is undefined because the window has no calls. */
type PointFunction = (totals: WindowTotals) => number | null;

export async function jaegerMonitorRoutes(
  server: FastifyInstance,
  { store, clock }: Pick<ApiOptions, 'clock'> & QueryDeps,
): Promise<void> {
  const addMetricRoute = (
    path: string,
    name: string,
    createPointFunction: (query: RawParameters) => PointFunction,
  ): void => {
    server.get<CompatibilityRequest>(`/api/metrics/${path}`, readRoute, async ({ query, principal }, reply) => {
      const service = getRequiredParameter(query, 'service', 'a service name');
      const computePoint = createPointFunction(query);
      const isByOperation = getBooleanParameter(query, 'groupByOperation');
      const toMs = getIntegerParameter(query, 'endTs') ?? Math.floor(clock.nowMs());
      const fromMs = toMs - (getIntegerParameter(query, 'lookback') ?? hourMs);
      if (fromMs >= toMs) throw badRequest('lookback must be a positive number of milliseconds');
      const stepMs = parseStep(query['step'], { fromNs: BigInt(fromMs) * nsPerMs, toNs: BigInt(toMs) * nsPerMs });
      // Each point covers a window that ends at its timestamp, so the first point needs calls from before the range.
      const windowMs = Math.min(getIntegerParameter(query, 'ratePer') ?? 10 * minuteMs, toMs - fromMs);
      const stepsPerWindow = Math.max(1, Math.round(windowMs / stepMs));
      const steps = createStepsBetween(fromMs - (stepsPerWindow - 1) * stepMs, toMs, stepMs);
      const kinds = parseSpanKinds(query);
      const { statistics } = store.getScopedReadApi(principal);
      const ratesByService = await Promise.all(
        listStoredServiceNames(service).map((storedName) =>
          statistics.computeCallRates(null, steps, createGrouping(storedName, kinds, isByOperation)),
        ),
      );
      const { result, ...freshness } = ratesByService.reduce((a, b) => mergeServiceRates(a, b, isByOperation));
      setReadHeaders(reply, store.id, freshness);
      void reply.headers(buildResentSpansHeader(getMaxDuplicates(result)));
      markGaps(reply, findCoverageGaps(result));
      const serviceLabel = { name: 'service_name', value: service };
      return {
        name: isByOperation ? name.replace('service', 'service_operation') : name,
        type: 'GAUGE',
        help: `${path}, grouped by service${isByOperation ? ' and operation' : ''}`,
        metrics: result.series.map((series) => ({
          labels: isByOperation ? [{ name: 'operation', value: series.name }, serviceLabel] : [serviceLabel],
          metricPoints: sumSlidingWindows(series, stepsPerWindow, stepMs).map((totals, index) => ({
            // Jaeger encodes a missing value as the string "NaN".
            gaugeValue: { doubleValue: computePoint(totals) ?? 'NaN' },
            // oxlint-disable-next-line no-restricted-globals -- Formats a given time; does not read the clock.
            timestamp: new Date(getStepsEndMs({ ...steps, count: stepsPerWindow + index })).toISOString(),
          })),
        })),
      };
    });
  };
  addMetricRoute('calls', 'service_call_rate', () => computeCallRate);
  addMetricRoute('errors', 'service_error_rate', () => computeErrorRate);
  addMetricRoute('latencies', 'service_latencies', (query) => {
    const quantile = Number(getRequiredParameter(query, 'quantile', 'a number from 0 to 1'));
    if (!(quantile >= 0 && quantile <= 1)) throw badRequest('quantile must be a number from 0 to 1');
    return ({ durations }) => {
      const ns = computeQuantileNs(durations, quantile);
      return ns === null ? null : ns / Number(nsPerMs);
    };
  });
  server.get('/api/metrics/minstep', publicRoute, async () => ({ ...buildV1Body([]), data: minuteMs }));
}

const computeCallRate: PointFunction = ({ calls, seconds }) => calls / seconds;
const computeErrorRate: PointFunction = ({ calls, errors }) => (calls === 0 ? null : errors / calls);

/** Returns the requested OTLP span kind numbers. Defaults to server spans. */
function parseSpanKinds(query: RawParameters): ReadonlySet<number> {
  const kinds = getRepeatedParameter(query, 'spanKind').map((name) => spanKinds.findIndex((kind) => kind === name));
  if (kinds.includes(-1)) throw badRequest(`spanKind must be one of ${spanKinds.join(', ')}`);
  return new Set(kinds.length === 0 ? [spanKinds.indexOf('server')] : kinds);
}

const createGrouping = (service: string, kinds: ReadonlySet<number>, isByOperation: boolean): Grouping => ({
  by: isByOperation ? 'operation' : 'service',
  service,
  kinds,
  getSeries: ({ service: spanService, operation, kind }) =>
    spanService === service && kinds.has(kind) ? { name: isByOperation ? operation : service, isCall: true } : null,
});

type ServiceRates = AggregationResult<CallRatesResult>;

/** Merges the rates of two services as if they were one. The result is only as fresh as the less fresh of the two. */
function mergeServiceRates(a: ServiceRates, b: ServiceRates, isByOperation: boolean): ServiceRates {
  // Series are merged by name, so give the totals of both services the same name.
  const results = [a.result, b.result].map((result) =>
    isByOperation ? result : { ...result, series: result.series.map((series) => ({ ...series, name: '' })) },
  );
  return {
    ...(a.consistency === 'stale' ? a : b),
    applied: a.applied < b.applied ? a.applied : b.applied,
    gaps: mergeGaps(a.gaps, b.gaps),
    result: { ...a.result, ...mergeRates(results) },
  };
}

/** Sums every run of `stepsPerWindow` consecutive steps. The first window ends at step `stepsPerWindow - 1`. */
function sumSlidingWindows(
  { calls, errors, fineDurations }: CallSeries,
  stepsPerWindow: number,
  stepMs: number,
): WindowTotals[] {
  return mergeSlidingWindows(fineDurations, stepsPerWindow).map((durations, index) => ({
    calls: sumCounts(calls.slice(index, index + stepsPerWindow)),
    errors: sumCounts(errors.slice(index, index + stepsPerWindow)),
    durations,
    seconds: (stepsPerWindow * stepMs) / 1_000,
  }));
}

/**
 * Merges every run of `size` consecutive histograms in linear time (van Herk's algorithm). If the list is cut into
 * chunks of `size`, each run consists of a suffix of one chunk and a prefix of the next. Merging each run from scratch
 * could block the event loop for seconds.
 */
function mergeSlidingWindows(histograms: CallSeries['fineDurations'], size: number): DurationHistogram[] {
  const suffixes = [...histograms];
  for (let index = histograms.length - 2; index >= 0; index -= 1)
    if ((index + 1) % size !== 0) suffixes[index] = mergeDurations(suffixes.slice(index, index + 2));
  let prefix: DurationHistogram | null = null;
  return histograms.slice(size - 1).map((last, start) => {
    prefix = start % size === 0 ? null : mergeDurations([prefix, last]);
    return mergeDurations([suffixes[start] ?? null, prefix]);
  });
}
