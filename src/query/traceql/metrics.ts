/**
 * Computes TraceQL metrics. If a query over many spans depends only on services, names, kinds and statuses, the counts
 * come from rollups. Otherwise the spans are scanned.
 */
import { nsPerMinute, nsPerMs } from '../../common/units.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { RollupLabels, Rollup } from '../../store/blocks/rollups.ts';
import type { Aggregator } from '../aggregate/aggregate.ts';
import { sumCounts } from '../counts.ts';
import { isDecidedByColumns } from '../filter/pack-selector.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import { hasOnlySpanConditions } from '../language/query-rewrites.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import type { BatchVisitor } from '../scan/pack-scan.ts';
import { sampleSpans } from '../scan/sample.ts';
import { estimateBatchScanBytes, scanSpans } from '../scan/span-scan.ts';
import type { TimeSteps } from '../scan/time-steps.ts';
import { type SearchOptions, drainSearch } from '../search/search.ts';
import { clampProgress, type TimeRangeNs, withLookback } from '../time-range.ts';
import { type EvalContext, createContext, evaluateExpression } from './evaluate.ts';
import { buildLogRecordCondition, toProjection } from './field-projection.ts';
import { type SearchProgress, searchTraces } from './find-traces.ts';
import { compileMatchSelector } from './matched-events.ts';
import type { TypedAttribute } from './pipeline.ts';
import { type SampleGrid, getLastSampleNs, MetricSeries } from './series.ts';
import {
  type TraceqlField,
  isTraceLevelField,
  type Metric,
  type Stage,
  type TraceqlQuery,
  formatField,
  allSpansStage,
} from './ast.ts';
import { toCandidateCondition, toExactCondition } from './translate.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';

export interface MetricResult extends SearchProgress {
  readonly series: MetricSeries;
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

const spansPerYield = 32;

/** Converts a grid of whole minutes into steps for rollups. */
export function toMinuteSteps(grid: SampleGrid): TimeSteps {
  const { stepNs, afterNs } = grid;
  const endNs = getLastSampleNs(grid);
  const [fromMs, stepMs] = [Number(afterNs / nsPerMs), Number(stepNs / nsPerMs)];
  return { fromMs, stepMs, count: Number((endNs - afterNs) / stepNs), time: { fromNs: afterNs, toNs: endNs - 1n } };
}

/** Returns the range of start times that the grid covers. */
export const getGridTimeRange = (grid: SampleGrid): TimeRangeNs => ({
  fromNs: grid.afterNs + 1n,
  toNs: getLastSampleNs(grid),
});

/** Computes a metric by scanning spans, newest first. */
export async function measureSpans(
  stage: Stage,
  metric: Metric,
  grid: SampleGrid,
  view: ReadView,
): Promise<MetricResult> {
  const aggregator = new MetricAggregator(stage, metric, grid);
  const time = getGridTimeRange(grid);
  const condition = getMetricSpanCondition(stage, metric);
  const visitedRecords = buildLogRecordCondition([metric.measuredField ?? [], metric.groupByFields].flat());
  const { searchedToNs } =
    condition === null
      ? await scanTraces(stage, time, view, aggregator.addDecodedSpan)
      : await scanSpans(
          { condition, time, visitedRecords, batchVisitor: aggregator.batchVisitor },
          view,
          (scope, bytes, fields) => aggregator.addSpan(scope, bytes, fields),
        );
  return { series: aggregator.result(), searchedToNs };
}

/** Estimates the cost of `measureSpans`, as the number of unpacked bytes that take equally long to scan. */
export function estimateMetricScanBytes(stage: Stage, metric: Metric, grid: SampleGrid, view: ReadView): number {
  const time = getGridTimeRange(grid);
  const condition = getMetricSpanCondition(stage, metric);
  const isInBatches =
    condition !== null &&
    isDecidedByColumns(condition) &&
    new MetricAggregator(stage, metric, grid).batchVisitor !== null;
  return isInBatches ? estimateBatchScanBytes(view.windows(time)) : estimateScanBytes(time, view);
}

const maxSampledSpansPerBlock = 256;

/**
 * Estimates a metric from an evenly spread sample, as large as the deadline allows. `sampled` is null if the deadline
 * passed before any block was read. The metric must not read events or links.
 */
export async function sampleMetric(
  condition: SpanCondition,
  metric: Metric,
  grid: SampleGrid,
  view: ReadView,
): Promise<{ readonly sampled: { readonly series: MetricSeries; readonly isSample: boolean } | null }> {
  const series = new MetricSeries(metric, grid);
  const add = createSpanAdder(allSpansStage, metric, series);
  const time = getGridTimeRange(grid);
  const request = { condition, time, maxSpans: Infinity, maxSpansPerBlock: maxSampledSpansPerBlock };
  let isSample = false;
  const sampledFraction = await sampleSpans(request, view, (slice, weight) => {
    isSample ||= weight > 1;
    add(createContext(slice), weight);
  });
  if (sampledFraction === 0) return { sampled: null };
  series.scaleFromSample(sampledFraction);
  return { sampled: { series, isSample: isSample || sampledFraction < 1 } };
}

/** Returns the condition that selects the metric's spans, or null if the metric needs whole traces. */
export function getMetricSpanCondition(stage: Stage, { measuredField, groupByFields }: Metric): SpanCondition | null {
  const isSpanLevel = ![measuredField, ...groupByFields].some((field) => field !== null && isTraceLevelField(field));
  return stage.kind === 'filter' && isSpanLevel ? toExactCondition(stage.expression) : null;
}

const isDuration = ({ kind, name }: TraceqlField): boolean => kind === 'intrinsic' && name === 'duration';

async function scanTraces(
  stage: Stage,
  time: TimeRangeNs,
  options: SearchOptions,
  add: (context: EvalContext) => void,
): Promise<SearchProgress> {
  const searchTime = hasOnlySpanConditions(toCandidateCondition(stage)) ? time : withLookback(time);
  const results = searchTraces(stage, { time: searchTime, limit: Infinity }, options, function* (_, sets) {
    for (const { spans } of sets)
      for (const [index, treeSpan] of spans.entries()) {
        if (index % spansPerYield === 0) yield;
        // Skip placeholders, which only hold the log records of missing spans.
        if (!isRecordScope(treeSpan.slice.scope)) add(createContext(treeSpan.slice, treeSpan));
      }
  });
  return { searchedToNs: clampProgress((await drainSearch(results)).searchedToNs, time) };
}

/** What one span contributes to a metric, apart from its start time. */
interface Measurement {
  readonly value: number;
  readonly labels: readonly TypedAttribute[];
  readonly weight: number;
}

/** Returns a function that measures a span. Its result is null if the measured field is not a number. */
function createSpanMeasurer(stage: Stage, metric: Metric): (context: EvalContext) => Measurement | null {
  const { measuredField, groupByFields, isExtrapolated } = metric;
  const fields = groupByFields.map((field) => ({ field, name: formatField(field) }));
  const selectMatch = compileMatchSelector([stage], [measuredField ?? [], groupByFields].flat());
  return (spanContext) => {
    const context = selectMatch(spanContext);
    let value = 0;
    if (measuredField !== null) {
      const fieldValue = evaluateExpression(measuredField, context);
      if (typeof fieldValue !== 'bigint' && typeof fieldValue !== 'number') return null;
      value = Number(fieldValue);
    }
    const labels = fields.map(({ field, name }): TypedAttribute => {
      const fieldValue = evaluateExpression(field, context);
      const labelValue = typeof fieldValue === 'object' ? fieldValue.map(normalizeZero) : normalizeZero(fieldValue);
      return { name, value: labelValue, type: field.type };
    });
    return { value, labels, weight: isExtrapolated ? computeAdjustedCount(context.span.traceState) : 1 };
  };
}

/** 0 and -0 share a series, whose label must not depend on which of them is scanned first. */
const normalizeZero = <Value>(value: Value): Value | 0 => (value === 0 ? 0 : value);

function createSpanAdder(
  stage: Stage,
  metric: Metric,
  series: MetricSeries,
): (context: EvalContext, sampleWeight?: number) => void {
  const measure = createSpanMeasurer(stage, metric);
  return (context, sampleWeight = 1) => {
    const measurement = measure(context);
    if (measurement === null) return;
    const { value, labels, weight } = measurement;
    series.add(context.span.startTimeUnixNano, value, labels, sampleWeight * weight);
  };
}

/** Accumulates a metric from spans or, if `usesRollups` is true and the grid has whole minutes, from rollups. */
export class MetricAggregator implements Aggregator<MetricSeries> {
  readonly #metric: Metric;
  readonly #series: MetricSeries;
  /** The metric needs only start times and durations, which saves decoding each span. */
  readonly #needsOnlyTimes: boolean;
  /** Null if rollups lack what the metric needs. */
  readonly #pruner: Pruner | null;
  readonly #labelReaders: readonly {
    readonly field: TraceqlField;
    readonly read: ReturnType<typeof createLabelReader>;
  }[];
  readonly addDecodedSpan: (context: EvalContext) => void;
  readonly batchVisitor: BatchVisitor | null;
  spanCount = 0;

  constructor(stage: Stage, metric: Metric, grid: SampleGrid) {
    const { kind, measuredField, groupByFields, isExtrapolated } = metric;
    this.#metric = metric;
    this.#series = new MetricSeries(metric, grid);
    this.addDecodedSpan = createSpanAdder(stage, metric, this.#series);
    this.batchVisitor = this.#createBatchVisitor(stage);
    this.#needsOnlyTimes =
      !isExtrapolated && groupByFields.length === 0 && (measuredField === null || isDuration(measuredField));
    this.#labelReaders = groupByFields.map((field) => ({ field, read: createLabelReader(field) }));
    const isCount =
      kind === 'rate' ||
      kind === 'count_over_time' ||
      (['histogram_over_time', 'quantile_over_time'].includes(kind) &&
        measuredField !== null &&
        isDuration(measuredField));
    const canUseRollups = isCount && !isExtrapolated && this.#labelReaders.every(({ read }) => read !== null);
    const condition = canUseRollups && stage.kind === 'filter' ? toExactCondition(stage.expression) : null;
    this.#pruner = condition && compilePruner(condition);
  }

  /** Returns null if the metric reads a field that a batch of packed spans lacks, such as an ID or an event. */
  #createBatchVisitor(stage: Stage): BatchVisitor | null {
    const { measuredField, groupByFields, isExtrapolated } = this.#metric;
    const measuresDuration = measuredField !== null && isDuration(measuredField);
    const fields = measuredField === null || measuresDuration ? groupByFields : [measuredField, ...groupByFields];
    const projection = toProjection(fields, { readsTraceState: isExtrapolated });
    if (projection === null) return null;
    const measure = createSpanMeasurer(
      stage,
      measuresDuration ? { ...this.#metric, measuredField: null } : this.#metric,
    );
    return {
      projection,
      addBatch: (scope, bytes, { start, end }, times) => {
        this.spanCount += times.length;
        const measurement = measure(createContext({ scope, bytes, start, end }));
        if (measurement === null) return;
        const { value, labels, weight } = measurement;
        this.#series.addBatch(times, measuresDuration ? null : value, labels, weight);
      },
    };
  }

  get usesRollups(): boolean {
    return this.#pruner !== null;
  }

  /** Returns false if the labels cannot decide the condition or the series, so that the row was not counted. */
  addRollup(labels: RollupLabels | null, row: Rollup): boolean {
    const { groupByFields } = this.#metric;
    const verdict = this.#pruner?.evaluate(labels) ?? null;
    if (verdict === false) return true;
    if (verdict === null || (labels === null && groupByFields.length > 0)) return false;
    // A truncated name can stand for several names, and the overflow series for any.
    const hasInexactName = labels !== null && (labels.isTruncated || labels.isOverflow);
    if (hasInexactName && groupByFields.some(({ name }) => name === 'name')) return false;
    const seriesLabels = this.#labelReaders.map(({ field, read }): TypedAttribute => ({
      name: formatField(field),
      value: labels === null ? undefined : read?.(labels),
      type: field.type,
    }));
    this.spanCount += sumCounts(row.counts);
    // A step includes its end, so a minute is assigned to the step that contains the minute's end.
    this.#series.addRollup(BigInt(row.minute + 1) * nsPerMinute, row, seriesLabels);
    return true;
  }

  addUnlabeled(row: Rollup): boolean {
    return this.addRollup(null, row);
  }

  addSpan(scope: BlockScope, bytes: Buffer, fields: SpanFields): void {
    const { start, end } = fields;
    this.spanCount += 1;
    if (this.#needsOnlyTimes) this.#series.add(fields.startNs, fields.durationNs, []);
    else this.addDecodedSpan(createContext({ scope, bytes, start, end }));
  }

  result(): MetricSeries {
    return this.#series;
  }
}

function createLabelReader(field: TraceqlField): ((labels: RollupLabels) => string) | null {
  if (field.kind === 'attribute')
    return field.level === 'resource' && field.name === 'service.name' ? ({ service }) => service : null;
  switch (field.name) {
    case 'name':
      return ({ operation }) => operation;
    case 'kind':
      return ({ kind }) => spanKinds[kind] ?? 'unspecified';
    case 'status':
      return ({ status }) => statuses[status] ?? 'unset';
    default:
      return null;
  }
}

/** Returns the size of the windows that may hold spans starting in `time`. */
export function estimateScanBytes(time: TimeRangeNs, view: ReadView): number {
  return sumCounts(view.windows(time).map(({ bytes }) => bytes));
}

/**
 * An OpenTelemetry sampler records its rejection threshold in the trace state, as the leading digits of a 14-digit hex
 * number. With `ot=th:c`, it drops 3 of 4 spans, so each stored span has an adjusted count of 4.
 */
const thresholdDigits = 14;
const thresholdScale = 16 ** thresholdDigits;

function computeAdjustedCount(traceState: string): number {
  const [, threshold] = /(?:^|,)\s*ot=(?:[^,]*;)?th:([\da-f]{1,14})(?:[;,\s]|$)/.exec(traceState) ?? [];
  if (threshold === undefined) return 1;
  return thresholdScale / (thresholdScale - Number.parseInt(threshold.padEnd(thresholdDigits, '0'), 16));
}
