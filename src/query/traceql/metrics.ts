/**
 * Computes TraceQL metrics. A metric that depends only on single spans is an aggregation, which reads rollups or scans
 * segments. Any other metric is evaluated on assembled traces.
 */
import type { Gap } from '../../common/gaps.ts';
import { minuteMs, nsPerMs } from '../../common/units.ts';
import { aggregate, type Aggregated, type AggregateRequest, aggregateRollups } from '../aggregators/aggregate.ts';
import { getMaxDuplicates } from '../count-bounds.ts';
import { sumCounts } from '../counts.ts';
import { hasOnlySpanConditions } from '../language/query-rewrites.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { computeCompleteFromMs } from '../rollups/rollups.ts';
import type { TimeSteps } from '../time/time-steps.ts';
import { drainSearch, type SearchOptions } from '../search/search.ts';
import { clampProgress, type TimeRangeNs } from '../time/time-range.ts';
import { isTraceLevelField, type Metric, type Stage, type TraceqlQuery } from './ast.ts';
import { createContext } from './evaluate.ts';
import { buildLogRecordCondition } from './field-projection.ts';
import { type SearchProgress, searchTraces } from './find-traces.ts';
import { createSpanMeasurer, MetricAggregator } from './metric-aggregator.ts';
import type { SpanSet } from './pipeline.ts';
import { getLastSampleNs, MetricSeries, type SampleGrid } from './series.ts';
import { isCountedInMetrics } from './span-tree.ts';
import { toCandidateCondition, toExactCondition, toResultCondition } from './translate.ts';
import { visitWholeTraces } from './whole-traces.ts';

export interface MetricResult extends SearchProgress {
  readonly series: MetricSeries;
  /** Number of spans that may have been counted twice because they were resent. */
  readonly repeated?: number;
  /** Reports the partly expired traces whose match is undecided. */
  readonly gaps?: readonly Gap[];
}

/** A metric that is computed from spans, rather than calculated from other metrics. */
export interface BaseMetric {
  readonly spans: Stage;
  readonly metric: Metric;
}

/** Returns the base metrics of a query, from left to right. */
export function listBaseMetrics({ spans, metric }: Pick<TraceqlQuery, 'spans' | 'metric'>): BaseMetric[] {
  if (metric === null || metric.kind === 'compare') return [];
  if (metric.kind !== 'calculation') return [{ spans, metric }];
  return [metric.left, metric.right].flatMap((side) => (typeof side === 'object' ? listBaseMetrics(side) : []));
}

/** Returns the condition that selects the metric's spans, or null if the metric needs whole traces. */
export function getMetricSpanCondition(stage: Stage, { measuredField, groupByFields }: Metric): SpanCondition | null {
  const isSpanLevel = ![measuredField, ...groupByFields].some((field) => field !== null && isTraceLevelField(field));
  return stage.kind === 'filter' && isSpanLevel ? toExactCondition(stage.expression) : null;
}

/** Returns the range of start times that the grid covers. */
export const getGridTimeRange = (grid: SampleGrid): TimeRangeNs => ({
  fromNs: grid.afterNs + 1n,
  toNs: getLastSampleNs(grid),
});

/** Returns the size of the windows that may hold spans starting in `time`. */
export const estimateScanBytes = (time: TimeRangeNs, view: ReadView): number =>
  sumCounts(view.windows(time).map(({ bytes }) => bytes));

/** A metric that depends only on single spans. */
export class SpanMetric {
  readonly #base: BaseMetric;
  readonly #condition: SpanCondition;

  private constructor(base: BaseMetric, condition: SpanCondition) {
    this.#base = base;
    this.#condition = condition;
  }

  /** Returns null if the metric needs whole traces. */
  static from(base: BaseMetric): SpanMetric | null {
    const condition = getMetricSpanCondition(base.spans, base.metric);
    return condition && new SpanMetric(base, condition);
  }

  /** If the scan times out, the result omits the oldest spans. */
  async scan(view: ReadView, grid: SampleGrid): Promise<MetricResult> {
    const request = this.#toScanRequest(grid);
    const result = toMetricResult(await aggregate(view, request, () => new MetricAggregator(this.#base, grid)), 1);
    const { searchedToNs } = result;
    const progressNs = searchedToNs === null ? null : view.visibility.roundProgress(searchedToNs);
    return { ...result, searchedToNs: clampProgress(progressNs, request.grid.time) };
  }

  #toScanRequest(grid: SampleGrid): AggregateRequest {
    const { firstNs, stepNs, count } = grid;
    const { measuredField, groupByFields } = this.#base.metric;
    return {
      condition: this.#condition,
      grid: { originNs: firstNs - stepNs + 1n, stepNs, count, time: getGridTimeRange(grid) },
      visitedRecords: buildLogRecordCondition([measuredField ?? [], groupByFields].flat()),
      source: 'spans',
    };
  }

  /**
   * Resolves with null if the rollups lack what the metric needs. The steps must be whole minutes. A minute belongs to
   * the step that has its end, so a span that starts exactly at the time of a sample counts in the next one.
   */
  async readRollups(view: ReadView, grid: SampleGrid): Promise<MetricResult | null> {
    const { firstNs, stepNs, count, afterNs } = grid;
    const time = { fromNs: afterNs, toNs: getLastSampleNs(grid) - 1n };
    const originNs = firstNs - stepNs;
    const steps: TimeSteps = { fromMs: Number(originNs / nsPerMs), stepMs: Number(stepNs / nsPerMs), count, time };
    const request = { condition: this.#condition, grid: { originNs, stepNs, count, time }, steps };
    const result = await aggregateRollups(view, request, () => new MetricAggregator(this.#base, grid));
    return result && toMetricResult(result, minuteMs);
  }
}

function toMetricResult(result: Aggregated<{ readonly series: MetricSeries }>, unitMs: number): MetricResult {
  const completeFromMs = computeCompleteFromMs(result.uncountedWindows, unitMs);
  return {
    series: result.series,
    searchedToNs: completeFromMs === null ? null : BigInt(completeFromMs) * nsPerMs,
    repeated: getMaxDuplicates(result),
  };
}

const spansPerYield = 32;

/** Computes a metric from assembled traces, which hold no duplicate spans. */
export async function measureTraces(
  { spans: stage, metric }: BaseMetric,
  grid: SampleGrid,
  options: SearchOptions,
): Promise<MetricResult> {
  const series = new MetricSeries(metric, grid);
  const measure = createSpanMeasurer(stage, metric);
  const time = getGridTimeRange(grid);
  function* addSpans(_: string, sets: readonly SpanSet[]): Generator<void, void, void> {
    for (const { spans } of sets)
      for (const [index, treeSpan] of spans.entries()) {
        if (index % spansPerYield === 0) yield;
        const measurement = isCountedInMetrics(treeSpan) ? measure(createContext(treeSpan.slice, treeSpan)) : null;
        if (measurement !== null)
          series.add(treeSpan.startNs, measurement.value, measurement.labels, measurement.weight);
      }
  }
  if (!hasOnlySpanConditions(toCandidateCondition(stage)))
    return {
      series,
      ...(await visitWholeTraces({ stage, anchor: toResultCondition(stage), time }, options, addSpans)),
    };
  const results = searchTraces(stage, { time, limit: Infinity }, { ...options, isOnlyPage: true }, addSpans);
  return { series, searchedToNs: clampProgress((await drainSearch(results)).searchedToNs, time) };
}
