/**
 * Accumulates the time series of a TraceQL metric. The sample at time t covers the spans that start in (t - step, t].
 * Durations are reported in seconds, and counted in buckets whose bounds are powers of two in nanoseconds.
 *
 * All series are kept, up to `metricPointsMax`. The much lower limits of a response apply last, in `collectSeries`,
 * because merging, arithmetic and filters such as `topk` are correct only if they see every series.
 */
import { limits } from '../../common/limits.ts';
import { runSync } from '../../platform/executor.ts';
import { type Metric, toGroupValue, toValueKey } from './ast.ts';
import {
  applySeriesFilters,
  bucketLabel,
  collectSeries,
  createColumn,
  joinKeys,
  type Labels,
  nameLabel,
  quantileLabel,
  rowsPerYield,
  type SeriesJob,
  type SeriesTable,
  type TimeSeries,
} from './series-table.ts';
import {
  createStepAccumulator,
  type DurationStats,
  type EncodedStep,
  type ExtremesAccumulator,
  type HistogramAccumulator,
  measuresDuration,
  type StepAccumulator,
  type SumAccumulator,
} from './step-accumulators.ts';
import { estimateQuantile, getValueBucketBound } from './value-buckets.ts';

/** The timestamps of the samples. */
export interface SampleGrid {
  /** The time of the first sample, in ns since the Unix epoch. */
  readonly firstNs: bigint;
  readonly stepNs: bigint;
  readonly count: number;
  /** Only spans that start after this time count. */
  readonly afterNs: bigint;
}

export const getLastSampleNs = ({ firstNs, stepNs, count }: SampleGrid): bigint => firstNs + stepNs * BigInt(count - 1);

export const isSameGrid = (a: SampleGrid, b: SampleGrid): boolean => a.firstNs === b.firstNs && a.stepNs === b.stepNs;

/** Returns the index of the sample that covers a start time, or null if none does. */
export function findSampleIndex({ firstNs, stepNs, count, afterNs }: SampleGrid, startNs: bigint): number | null {
  if (startNs <= afterNs) return null;
  const index = Number((startNs - firstNs + stepNs - 1n) / stepNs);
  return index < 0 || index >= count ? null : index;
}

/** The `by()` values of a series. Create it once, and reuse it for all spans that have these values. */
export interface SeriesKey {
  readonly id: string;
  readonly labels: Labels;
}

export const toSeriesKey = (labels: Labels): SeriesKey => ({
  id: joinKeys(labels.map(({ value }) => toValueKey(value))),
  labels,
});

/**
 * A partial aggregate, which a gateway merges with those of other clusters for the same metric and grid. Its keys are
 * serialized: `cells` holds the steps of a series, and is unrelated to a gateway's cells.
 */
export interface SeriesCounts {
  readonly series: readonly {
    readonly labels: Labels;
    /** One element per non-empty step. */
    readonly cells: readonly EncodedStep[];
    /** The result of `encodeDetails` for each element of `cells`. Absent if all are empty. */
    readonly details?: readonly (readonly number[])[];
  }[];
  readonly hasMore: boolean;
}

/** A reason why the accumulated series are incomplete or imprecise. */
export type SeriesWarning = 'dropped-spans' | 'missing-cell';

interface Series extends SeriesKey {
  readonly steps: Map<number, StepAccumulator>;
}

/** The rows of the table that one series fills, such as its quantiles. */
interface SeriesRows {
  readonly rows: readonly Labels[];
  /** Writes the values of a step, starting at `firstRow`. */
  readonly write: (step: StepAccumulator, values: Float64Array, firstRow: number) => void;
}

const nsPerSecond = 1e9;

/** Approximate costs in memory or in filtering time, relative to one non-empty step of one series. */
const costs = { series: 8, labelCharacter: 1 / 32, emptyStep: 1 / 32, bucket: 1 / 4 } as const;

export class MetricSeries {
  readonly #metric: Metric;
  readonly #grid: SampleGrid;
  readonly #series = new Map<string, Series>();
  #cost = 0;
  readonly warnings = new Set<SeriesWarning>();

  constructor(metric: Metric, grid: SampleGrid) {
    this.#metric = metric;
    this.#grid = grid;
  }

  /** Adds a measured value, in ns for a duration, that counts `weight` times. A count or rate ignores the value. */
  addValue(key: SeriesKey, stepIndex: number, value: number, weight: number): void {
    const step = this.#getStep(key, stepIndex);
    if (step === undefined) return;
    const { bucketCount } = step;
    step.addValue(value, weight);
    this.#cost += (step.bucketCount - bucketCount) * costs.bucket;
  }

  /** Adds spans that count `weight` times each. `stats` must describe the field that the metric measures, if any. */
  addDurations(key: SeriesKey, stepIndex: number, stats: DurationStats, weight: number): void {
    const step = stats.count === 0 ? undefined : this.#getStep(key, stepIndex);
    if (step === undefined) return;
    const { bucketCount } = step;
    step.addDurations(stats, weight);
    this.#cost += (step.bucketCount - bucketCount) * costs.bucket;
  }

  /** Like `addValue`, for the step that covers `startNs`. */
  add(startNs: bigint, value: number, labels: Labels, weight = 1): void {
    const stepIndex = findSampleIndex(this.#grid, startNs);
    if (stepIndex !== null) this.addValue(toSeriesKey(labels), stepIndex, value, weight);
  }

  *encodeCounts(): SeriesJob<SeriesCounts> {
    const series: SeriesCounts['series'][number][] = [];
    for (const { labels, steps } of this.#listSeries()) {
      yield;
      const sortedSteps = [...steps].sort(([a], [b]) => a - b);
      const cells = sortedSteps.map(([stepIndex, step]) => step.encode(stepIndex));
      const details = sortedSteps.map(([, step]) => step.encodeDetails()).filter((item) => item !== null);
      series.push({ labels, cells, ...(details.some(({ length }) => length > 0) && { details }) });
    }
    return { series, hasMore: this.warnings.has('dropped-spans') };
  }

  *mergeCounts({ series, hasMore }: SeriesCounts): SeriesJob<void> {
    if (hasMore) this.warnings.add('dropped-spans');
    for (const { labels, cells, details } of series) {
      yield;
      const key = toSeriesKey(labels);
      for (const [position, encoded] of cells.entries()) {
        const step = this.#getStep(key, encoded[0] as number);
        if (step === undefined) continue;
        const { bucketCount } = step;
        step.merge(encoded, details?.[position] ?? []);
        this.#cost += (step.bucketCount - bucketCount) * costs.bucket;
      }
    }
  }

  /** Sorted by key, because the order of insertion depends on how a node stores its spans. */
  #listSeries(): Series[] {
    return [...this.#series.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  /** Returns undefined if the step is empty so far, and there is no room for it. */
  #getStep(key: SeriesKey, stepIndex: number): StepAccumulator | undefined {
    let series = this.#series.get(key.id);
    let step = series?.steps.get(stepIndex);
    if (step !== undefined) return step;
    if (this.#cost >= limits.metricPointsMax) {
      this.warnings.add('dropped-spans');
      return undefined;
    }
    if (series === undefined) {
      // Equal values can differ in form, and the label must not depend on which span came first.
      const labels = key.labels.map((label) => ({ ...label, value: toGroupValue(label.value) }));
      this.#series.set(key.id, (series = { id: key.id, labels, steps: new Map() }));
      const rowCost = costs.series + this.#grid.count * costs.emptyStep + key.id.length * costs.labelCharacter;
      this.#cost += rowCost * Math.max(1, this.#metric.quantiles.length);
    }
    series.steps.set(stepIndex, (step = createStepAccumulator(this.#metric)));
    this.#cost += 1;
    return step;
  }

  /** Returns the series of a response that consists of this metric alone, without yielding. See `toTable`. */
  toTimeSeries(fromNs: bigint | null): TimeSeries[] {
    return runSync(collectSeries(runSync(this.toTable(fromNs)))) ?? [];
  }

  /** Returns the filtered series. Omits the steps that start before `fromNs`, because their counts are incomplete. */
  *toTable(fromNs: bigint | null): SeriesJob<SeriesTable> {
    const { kind, groupByFields, seriesFilters } = this.#metric;
    const { firstNs, stepNs, count } = this.#grid;
    const isCount = kind === 'rate' || kind === 'count_over_time';
    const allSeries = this.#listSeries();
    // Report zeros rather than no series if nothing matched.
    if (allSeries.length === 0 && groupByFields.length === 0 && isCount)
      allSeries.push({ ...toSeriesKey([]), steps: new Map() });
    const rows: Labels[] = [];
    const timesNs = Array.from({ length: count }, (_, stepIndex) => firstNs + stepNs * BigInt(stepIndex));
    // For each step: the series that have spans in it, and their accumulators.
    const writersByStep = timesNs.map((): { readonly write: SeriesRows['write']; readonly firstRow: number }[] => []);
    const accumulatorsByStep = timesNs.map((): StepAccumulator[] => []);
    for (const [index, series] of allSeries.entries()) {
      if (index % rowsPerYield === 0 || series.steps.size > rowsPerYield) yield;
      const { rows: seriesRows, write } = this.#getRows(series);
      const writer = { write, firstRow: rows.length };
      series.steps.forEach((step, stepIndex) => {
        writersByStep[stepIndex]?.push(writer);
        accumulatorsByStep[stepIndex]?.push(step);
      });
      rows.push(...seriesRows);
    }
    const isZeroIfEmpty = isCount || kind === 'histogram_over_time' || kind === 'quantile_over_time';
    const readStep: SeriesTable['readStep'] = function* (stepIndex) {
      const column = createColumn(rows.length);
      if (fromNs !== null && (timesNs[stepIndex] as bigint) - stepNs < fromNs) return column;
      if (isZeroIfEmpty) column.isPresent.fill(1);
      const accumulators = accumulatorsByStep[stepIndex] ?? [];
      let index = 0;
      for (const { write, firstRow } of writersByStep[stepIndex] ?? []) {
        write(accumulators[index] as StepAccumulator, column.values, firstRow);
        index += 1;
        if (index % rowsPerYield === 0) yield;
        if (!isZeroIfEmpty) column.isPresent[firstRow] = 1;
      }
      return column;
    };
    return applySeriesFilters({ rows, timesNs, readStep }, seriesFilters);
  }

  #getRows({ labels, steps }: Series): SeriesRows {
    const { kind, quantiles } = this.#metric;
    const isDuration = measuresDuration(this.#metric);
    const unitDivisor = isDuration ? nsPerSecond : 1;
    const withLabel = (name: string, value: number): Labels => [...labels, { name, value, type: 'float' }];
    switch (kind) {
      case 'histogram_over_time': {
        const histograms = [...steps.values()] as HistogramAccumulator[];
        const bucketSet = new Set<number>();
        for (const { buckets } of histograms) for (const bucket of buckets) bucketSet.add(bucket);
        const allBuckets = [...bucketSet].sort((a, b) => a - b);
        return {
          rows: allBuckets.map((bucket) => withLabel(bucketLabel, getValueBucketBound(bucket) / unitDivisor)),
          write: (step, values, firstRow) => {
            const { buckets, counts } = step as HistogramAccumulator;
            for (let position = 0, offset = 0; position < buckets.length; position += 1) {
              while (allBuckets[offset] !== buckets[position]) offset += 1;
              values[firstRow + offset] = counts[position] as number;
            }
          },
        };
      }
      case 'quantile_over_time':
        return {
          rows: quantiles.map((quantile) => withLabel(quantileLabel, quantile)),
          write: (step, values, firstRow) => {
            const { buckets, counts } = step as HistogramAccumulator;
            let row = firstRow;
            for (const quantile of quantiles) {
              values[row] = estimateQuantile(buckets, counts, quantile, !isDuration) / unitDivisor;
              row += 1;
            }
          },
        };
      default: {
        const measure = measurers[kind];
        const divisor = kind === 'rate' ? Number(this.#grid.stepNs) / nsPerSecond : unitDivisor;
        return {
          rows: [labels.length === 0 ? [{ name: nameLabel, value: kind, type: 'string' }] : labels],
          write: (step, values, row) => {
            values[row] = measure(step) / divisor;
          },
        };
      }
    }
  }
}

/** `createStepAccumulator` determines the type of the accumulator for each metric function. */
const measurers = {
  rate: ({ count }) => count,
  count_over_time: ({ count }) => count,
  min_over_time: (step) => (step as ExtremesAccumulator).min,
  max_over_time: (step) => (step as ExtremesAccumulator).max,
  sum_over_time: (step) => (step as SumAccumulator).total,
  avg_over_time: (step) => (step as SumAccumulator).mean,
} satisfies Record<string, (step: StepAccumulator) => number>;
