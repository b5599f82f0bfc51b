/** Measures the spans of a TraceQL metric, and adds them to its series. */
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import type { SpanProjection } from '../../store/segments/class-column.ts';
import {
  type Aggregator,
  type BucketResolution,
  type Group,
  needsSpans,
  type SpanClass,
  type SpanSummary,
  type SummarizedAmount,
} from '../aggregators/aggregator.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import { formatField, type Metric, type Stage, type TraceqlField } from './ast.ts';
import { createContext, type EvalContext, evaluateExpression } from './evaluate.ts';
import { listScopeKeys, toProjection } from './field-projection.ts';
import { compileMatchSelector } from './matched-events.ts';
import type { TypedAttribute } from './pipeline.ts';
import { MetricSeries, type SampleGrid, type SeriesKey, toSeriesKey } from './series.ts';

/** What one span contributes to a metric, apart from its start time. */
interface Measurement {
  readonly value: number;
  readonly labels: readonly TypedAttribute[];
  readonly weight: number;
}

/** Returns a function that measures a span. Its result is null if the measured field is not a number. */
export function createSpanMeasurer(stage: Stage, metric: Metric): (context: EvalContext) => Measurement | null {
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

const isDuration = (field: TraceqlField | null): boolean => field?.kind === 'intrinsic' && field.name === 'duration';

const hasBuckets = (kind: Metric['kind']): boolean => kind === 'histogram_over_time' || kind === 'quantile_over_time';

/** Whether the rollups hold what the metric measures and groups by. They may still fail to decide its filter. */
export function canUseRollups({ kind, measuredField, groupByFields, isExtrapolated }: Metric): boolean {
  const isCount = kind === 'rate' || kind === 'count_over_time' || (hasBuckets(kind) && isDuration(measuredField));
  return isCount && !isExtrapolated && groupByFields.every((field) => createLabelReader(field) !== null);
}

interface MetricGroup extends Group, Omit<Measurement, 'labels'> {
  readonly series: SeriesKey;
  /** If true, the summaries of the spans have their values. */
  readonly isSummarized: boolean;
}

function toGroup({ value, labels, weight }: Measurement, isSummarized = false): MetricGroup {
  const series = toSeriesKey(labels);
  return { key: `${isSummarized ? '' : value} ${weight} ${series.id}`, series, value, weight, isSummarized };
}

/** Returns undefined unless the metric measures an attribute of the span, and counts each span once. */
function findAmount({ kind, measuredField, groupByFields, isExtrapolated }: Metric): SummarizedAmount | undefined {
  const projection = toProjection(groupByFields);
  if (measuredField?.kind !== 'attribute' || projection === null || isExtrapolated) return undefined;
  if (measuredField.level !== 'span' && measuredField.level !== '') return undefined;
  const values = kind === 'sum_over_time' || kind === 'avg_over_time' ? 'integers' : 'numbers';
  return { key: measuredField.name, values, projection };
}

const ungrouped = toGroup({ value: 0, labels: [], weight: 1 });

export class MetricAggregator implements Aggregator<{ readonly series: MetricSeries }, MetricGroup> {
  readonly projection: SpanProjection | null;
  readonly scopeKeys: readonly string[];
  readonly measure: 'count' | 'durations';
  readonly resolution: BucketResolution;
  readonly amount: SummarizedAmount | undefined;
  spanCount = 0;
  readonly #metric: Metric;
  readonly #series: MetricSeries;
  /** Null if all spans belong to the same group, which saves decoding them. */
  readonly #measureSpan: ReturnType<typeof createSpanMeasurer> | null;
  /** For the spans whose amount is summarized. */
  readonly #labelSpan: ReturnType<typeof createSpanMeasurer>;

  constructor({ spans, metric }: { readonly spans: Stage; readonly metric: Metric }, grid: SampleGrid) {
    const { groupByFields, isExtrapolated } = metric;
    // The engine summarizes durations itself.
    const measuredField = isDuration(metric.measuredField) ? null : metric.measuredField;
    const fields = [measuredField ?? [], groupByFields].flat();
    this.projection = toProjection(fields, { readsTraceState: isExtrapolated });
    this.scopeKeys = listScopeKeys(fields);
    this.measure = isDuration(metric.measuredField) ? 'durations' : 'count';
    this.resolution = hasBuckets(metric.kind) ? 'coarse' : 'none';
    this.amount = findAmount(metric);
    this.#metric = metric;
    this.#labelSpan = createSpanMeasurer(spans, { ...metric, measuredField: null });
    this.#series = new MetricSeries(metric, grid);
    this.#measureSpan =
      fields.length === 0 && !isExtrapolated ? null : createSpanMeasurer(spans, { ...metric, measuredField });
  }

  classify(spans: SpanClass): MetricGroup | null | typeof needsSpans {
    if (spans.kind === 'series') return this.#classifySeries(spans.labels);
    if (this.#measureSpan === null) return ungrouped;
    const { scope, bytes, fields, hasSummarizedAmount = false } = spans;
    const measureSpan = hasSummarizedAmount ? this.#labelSpan : this.#measureSpan;
    const measurement = measureSpan(createContext({ scope, bytes, start: fields.start, end: fields.end }));
    return measurement && toGroup(measurement, hasSummarizedAmount);
  }

  #classifySeries(labels: RollupLabels | null): MetricGroup | typeof needsSpans {
    const { groupByFields } = this.#metric;
    if (!canUseRollups(this.#metric)) return needsSpans;
    if (groupByFields.length === 0) return ungrouped;
    if (labels === null) return needsSpans;
    // A truncated name can stand for several names, and the overflow series for any.
    if ((labels.isTruncated || labels.isOverflow) && groupByFields.some(({ name }) => name === 'name'))
      return needsSpans;
    const seriesLabels = groupByFields.map((field): TypedAttribute => ({
      name: formatField(field),
      value: createLabelReader(field)?.(labels),
      type: field.type,
    }));
    return toGroup({ value: 0, labels: seriesLabels, weight: 1 });
  }

  add({ series, value, weight, isSummarized }: MetricGroup, step: number, spans: SpanSummary): void {
    this.spanCount += spans.count;
    if (isSummarized || this.measure === 'durations') this.#series.addDurations(series, step, spans, weight);
    else this.#series.addValue(series, step, value, weight * spans.count);
  }

  result(): { readonly series: MetricSeries } {
    return { series: this.#series };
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
