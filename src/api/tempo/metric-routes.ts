/** Metrics from TraceQL: as series of samples, and as one value for the whole time. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { nsPerHour, nsPerMinute, nsPerMs, nsPerSecond } from '../../common/units.ts';
import { mergeProgress } from '../../query/aggregate/merge.ts';
import { calculateSeries } from '../../query/traceql/calculate-series.ts';
import { compareSpans } from '../../query/traceql/compare.ts';
import type { SearchProgress } from '../../query/traceql/find-traces.ts';
import { isSameGrid, type SampleGrid, type Series } from '../../query/traceql/series.ts';
import type { MetricOperand } from '../../query/traceql/ast.ts';
import type { Freshness } from '../../service/consistency.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { buildFreshnessHeaders, buildResentSpansHeader } from '../query/freshness.ts';
import { type CompatibilityRequest, type RawParameters, getStringParameter } from '../query/parameters.ts';
import { anyValue } from './any-value.ts';
import { countsFor, countsIn, countsType, packCounts } from './cell-counts.ts';
import { type AskedTime, lengthIn, metricTimeIn, traceqlIn } from './parameters.ts';
import { noneInTime, progressBody } from './progress.ts';
import type { CountSpans, MetricQuestion } from './span-counts.ts';

/** Samples of a series, at most, and if the request does not say it. */
const samplesMax = 10_000;
const samplesByDefault = 240n;
/** A step that nobody gave is a multiple of the first of these that is shorter, as in Tempo. */
const roundSteps = [3_600_000n, 300_000n, 60_000n, 15_000n, 5_000n, 1_000n].map((ms) => ms * nsPerMs);
/** The same if the whole time is shorter than a minute. */
const roundShortStep = 50n * nsPerMs;

export interface MetricOptions extends Pick<ApiOptions, 'clock'>, QueryDeps {
  /** What counts the spans for a request. */
  readonly countingFor: (request: FastifyRequest<CompatibilityRequest>, question: MetricQuestion) => CountSpans;
  /** A gateway tells its cells the steps before it knows whether they count by the minute. */
  readonly isGateway: boolean;
}

export async function metricRoutes(
  server: FastifyInstance,
  { clock, store, countingFor, isGateway }: MetricOptions,
): Promise<void> {
  const questionIn = (
    query: RawParameters,
    gridFor: (time: AskedTime, isByMinute: boolean) => SampleGrid,
  ): MetricQuestion => {
    const { spans, metric } = traceqlIn(getStringParameter(query, 'q') ?? getStringParameter(query, 'query') ?? '');
    if (metric === null) throw badRequest('not a metrics query: end it with a metric such as | rate()');
    const time = metricTimeIn(query, clock.nowMs());
    return { spans, metric, time, gridOf: (isByMinute) => gridFor(time, isByMinute) };
  };
  const answer = async (
    request: FastifyRequest<CompatibilityRequest>,
    reply: FastifyReply,
    question: MetricQuestion,
    bodyOf: (series: Series) => object,
  ): Promise<unknown> => {
    const { spans, metric, time, gridOf } = question;
    const count = countingFor(request, question);
    const forGateway = countsIn(request.query);
    if (forGateway !== null) {
      const counted = await countsFor(forGateway, question, count);
      void reply.headers(buildFreshnessHeaders(store.id, counted)).type(countsType);
      return packCounts(counted);
    }
    const found =
      metric.kind === 'compare'
        ? await store
            .getScopedReads(request.principal.services)
            .searches.withSearchView(limits.searchStreamMs, null, (means) =>
              compareSpans(spans, metric, gridOf(false), means),
            )
        : await calculated(count, { spans, metric }, gridOf);
    return {
      series: found.series.map(bodyOf),
      metrics: metricsBody(reply, store.id, { searchedToNs: null, ...found, time }),
    };
  };
  const read = { config: { role: 'read' } } as const;

  server.get<CompatibilityRequest>('/api/metrics/query_range', read, async (request, reply) => {
    const question = questionIn(request.query, (time, isByMinute) => {
      const asked = stepIn(request.query, time);
      // Whole hours are counted much faster (whole-hours.ts).
      const isLong = getStringParameter(request.query, 'step') === null && 2n * asked >= nsPerHour;
      if (isLong && (isByMinute || isGateway)) return rangeGrid(time, upTo(asked, nsPerHour));
      return rangeGrid(time, isByMinute ? upTo(asked, nsPerMinute) : asked);
    });
    return answer(request, reply, question, rangeBody);
  });

  server.get<CompatibilityRequest>('/api/metrics/query', read, async (request, reply) => {
    const question = questionIn(request.query, ({ startNs, endNs }, isByMinute) => {
      const unit = isByMinute ? nsPerMinute : nsPerSecond;
      const afterNs = (startNs / unit) * unit;
      const firstNs = upTo(endNs, unit);
      return { firstNs, stepNs: firstNs - afterNs, count: 1, afterNs };
    });
    return answer(request, reply, question, instantBody);
  });
}

interface Found extends Freshness, SearchProgress {
  readonly series: readonly Series[];
  /** There are more series. */
  readonly hasMore: boolean;
  /** The steps are whole minutes. */
  readonly isByMinute: boolean;
  readonly isSample?: boolean;
  readonly repeated?: number;
}

/** A metric, or what is calculated from several. */
async function calculated(
  count: CountSpans,
  { spans, metric }: MetricOperand,
  gridOf: (isByMinute: boolean) => SampleGrid,
): Promise<Found> {
  if (metric.kind !== 'calculation') {
    const found = await count({ spans, metric }, gridOf);
    const series = found.series.result(found.wholeFromNs);
    return { ...found, series, hasMore: found.series.hasMore };
  }
  const { left: one, right: other } = metric;
  if (typeof one !== 'object' || typeof other !== 'object') {
    const found = await calculated(count, (typeof one === 'object' ? one : other) as MetricOperand, gridOf);
    const seriesOf = (side: typeof one) => (typeof side === 'object' ? found.series : side);
    return { ...found, series: calculateSeries(metric, seriesOf(one), seriesOf(other)) };
  }
  // One after the other: each can be as much work as a search.
  let left = await calculated(count, one, gridOf);
  const byMinute = (): SampleGrid => gridOf(true);
  const right = await calculated(count, other, left.isByMinute ? byMinute : gridOf);
  if (right.isByMinute && !left.isByMinute && !isSameGrid(gridOf(false), gridOf(true)))
    left = await calculated(count, one, byMinute);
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

const upTo = (ns: bigint, unit: bigint): bigint => ((ns + unit - 1n) / unit) * unit;

/** The samples stand at whole steps, so the first and the last one can reach outside of the range. */
function rangeGrid({ startNs, endNs }: AskedTime, stepNs: bigint): SampleGrid {
  const firstNs = (startNs / stepNs) * stepNs;
  const count = Number((upTo(endNs, stepNs) - firstNs) / stepNs) + 1;
  return { firstNs, stepNs, count, afterNs: firstNs === startNs ? firstNs - stepNs : firstNs };
}

/** `step` in ns. */
function stepIn(query: RawParameters, { startNs, endNs }: AskedTime): bigint {
  const text = getStringParameter(query, 'step');
  const rangeNs = endNs - startNs;
  if (text === null) {
    const least = rangeNs / samplesByDefault;
    const unit = rangeNs < nsPerMinute ? roundShortStep : (roundSteps.find((one) => one < least) ?? nsPerSecond);
    return least < unit ? unit : (least / unit) * unit;
  }
  const stepNs = lengthIn('step', text);
  if (stepNs * BigInt(samplesMax) >= rangeNs && stepNs > 0n) return stepNs;
  throw badRequest(`a step of ${text} is too small: a series has at most ${samplesMax} samples`);
}

const labelsBody = ({ labels }: Series): object[] =>
  labels.map((label) => ({ key: label.name, value: anyValue(label) }));
/** A zero is left out. */
const valueBody = (value: number): object => (value === 0 ? {} : { value });

const rangeBody = (series: Series): object => ({
  labels: labelsBody(series),
  samples: series.samples.map(({ atNs, value }) => ({ timestampMs: String(atNs / 1_000_000n), ...valueBody(value) })),
});

const instantBody = (series: Series): object => ({
  labels: labelsBody(series),
  ...valueBody(series.samples[0]?.value ?? 0),
});

function metricsBody(
  reply: FastifyReply,
  node: ApiOptions['store']['id'],
  found: Omit<Found, 'isByMinute'> & { readonly time: AskedTime },
): object {
  const { time, series, searchedToNs, hasMore, isSample = false, repeated = 0 } = found;
  if ((searchedToNs !== null || isSample) && series.length === 0) throw noneInTime();
  void reply.headers({ ...buildFreshnessHeaders(node, found), ...buildResentSpansHeader(repeated) });
  if (hasMore) void reply.header('quorate-more', 'series');
  if (isSample) void reply.header('quorate-partial', 'sample');
  return progressBody(reply, found, { fromNs: time.startNs, toNs: time.endNs });
}
