/**
 * The time series of a TraceQL metric. The sample at time t covers the spans that start in (t - step, t]. Durations are
 * reported in seconds, and counted in buckets whose bounds are powers of two in nanoseconds.
 */
import { nsPerMs } from '../../common/units.ts';
import { toCoarseBucket, type Rollup } from '../../store/blocks/rollups.ts';
import { getDurationBucket } from '../../store/blocks/summarizer.ts';
import { computeMaxSeries } from '../counts.ts';
import type { SpanBatchTimes } from '../scan/span-times.ts';
import { compareScalars } from './arithmetic.ts';
import type { TypedAttribute } from './pipeline.ts';
import { type SeriesFilter, type Metric, toValueKey } from './ast.ts';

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

/** Returns the first and last millisecond in which every start time has the same sample as `startNs`. */
function findSampleRangeMs(grid: SampleGrid, startNs: bigint): [firstMs: number, lastMs: number] {
  const index = findSampleIndex(grid, startNs);
  if (index === null) return [Infinity, -Infinity];
  const endNs = grid.firstNs + BigInt(index) * grid.stepNs;
  const afterNs = endNs - grid.stepNs > grid.afterNs ? endNs - grid.stepNs : grid.afterNs;
  return [Number(afterNs / nsPerMs) + 1, Number(endNs / nsPerMs) - 1];
}

export interface TimeSeries {
  readonly labels: readonly TypedAttribute[];
  readonly samples: readonly { readonly atNs: bigint; readonly value: number }[];
}

/** The spans of one series in one step. */
interface StepAccumulator {
  count: number;
  sum: number;
  min: number;
  max: number;
  /** Bucket k counts the values in (2^(k-1), 2^k]. */
  readonly buckets: number[];
}

interface SeriesAccumulator {
  readonly labels: readonly TypedAttribute[];
  readonly steps: (StepAccumulator | undefined)[];
}

/**
 * A partial aggregate, which a gateway merges with those of other clusters for the same metric and grid. Its keys are
 * serialized: `cells` holds the steps of a series, and is unrelated to a gateway's cells.
 */
export interface SeriesCounts {
  readonly series: readonly {
    readonly labels: readonly TypedAttribute[];
    /** One array per non-empty step: [index, count, sum, min, max], followed by pairs of a bucket and its count. */
    readonly cells: readonly (readonly number[])[];
  }[];
  readonly hasMore: boolean;
}

const nsPerSecond = 1e9;

const createStepAccumulator = (): StepAccumulator => ({ count: 0, sum: 0, min: Infinity, max: -Infinity, buckets: [] });

function addToStep(step: StepAccumulator, bucket: number, value: number, weight: number): void {
  step.count += weight;
  step.sum += value * weight;
  step.min = Math.min(step.min, value);
  step.max = Math.max(step.max, value);
  step.buckets[bucket] = (step.buckets[bucket] ?? 0) + weight;
}

function mergeStep(
  step: StepAccumulator,
  [, count = 0, sum = 0, min = 0, max = 0, ...buckets]: readonly number[],
): void {
  step.count += count;
  step.sum += sum;
  step.min = Math.min(step.min, min);
  step.max = Math.max(step.max, max);
  for (let i = 0; i < buckets.length; i += 2) {
    const bucket = buckets[i] as number;
    step.buckets[bucket] = (step.buckets[bucket] ?? 0) + (buckets[i + 1] as number);
  }
}

export class MetricSeries {
  readonly #metric: Metric;
  readonly #grid: SampleGrid;
  readonly #series = new Map<string, SeriesAccumulator>();
  readonly #maxSeries: number;
  /** Whether some series were dropped. */
  hasMore = false;

  constructor(metric: Metric, grid: SampleGrid) {
    this.#metric = metric;
    this.#grid = grid;
    this.#maxSeries = computeMaxSeries(grid.count);
  }

  /** Adds a span that counts `weight` times. `value` is the measured value, in ns for a duration. */
  add(startNs: bigint, value: number, labels: readonly TypedAttribute[], weight = 1): void {
    const step = this.#getStep(startNs, labels);
    if (step !== undefined) addToStep(step, getDurationBucket(Math.ceil(value)), value, weight);
  }

  /** Like `add`, for spans with the same labels. If `value` is null, each span's duration is measured. */
  addBatch(times: SpanBatchTimes, value: number | null, labels: readonly TypedAttribute[], weight: number): void {
    let step: StepAccumulator | undefined;
    // The milliseconds that lie entirely within `step`. Consecutive spans usually start in the same step.
    let [firstMs, lastMs] = [Infinity, -Infinity];
    for (let position = 0; position < times.length; position += 1) {
      const startMs = times.getStartMs(position);
      if (startMs < firstMs || startMs > lastMs) {
        const startNs = times.getStartNs(position);
        step = this.#getStep(startNs, labels);
        [firstMs, lastMs] = findSampleRangeMs(this.#grid, startNs);
      }
      const measured = value ?? times.getDurationNs(position);
      if (step !== undefined) addToStep(step, getDurationBucket(Math.ceil(measured)), measured, weight);
    }
  }

  /** Scales the counts up from a sample that covers `sampledFraction` of the spans, and rounds them. */
  scaleFromSample(sampledFraction: number): void {
    for (const { steps } of this.#series.values())
      for (const step of steps) {
        if (step === undefined) continue;
        const scaledCount = Math.max(1, Math.round(step.count / sampledFraction));
        step.sum *= scaledCount / step.count;
        step.count = scaledCount;
        for (const bucket of Object.keys(step.buckets).map(Number))
          step.buckets[bucket] = Math.round((step.buckets[bucket] ?? 0) / sampledFraction);
      }
  }

  /** Adds the spans of a rollup row as if all of them started at `startNs`. */
  addRollup(
    startNs: bigint,
    { buckets, counts }: Pick<Rollup, 'buckets' | 'counts'>,
    labels: readonly TypedAttribute[],
  ): void {
    const step = this.#getStep(startNs, labels);
    if (step === undefined) return;
    // An indexed loop, because `entries` would allocate for each of the millions of buckets in a week.
    for (let i = 0; i < buckets.length; i += 1) {
      const bucket = toCoarseBucket(buckets[i] as number);
      addToStep(step, bucket, 2 ** bucket, counts[i] as number);
    }
  }

  get counts(): SeriesCounts {
    const needsBuckets = ['histogram_over_time', 'quantile_over_time'].includes(this.#metric.kind);
    const series = [...this.#series.values()].map(({ labels, steps }) => ({
      labels,
      cells: steps.flatMap((step, index) => {
        if (step === undefined) return [];
        const { count, sum, min, max, buckets } = step;
        const pairs = needsBuckets
          ? Object.entries(buckets).flatMap(([bucket, weight]) => [Number(bucket), weight])
          : [];
        return [[index, count, sum, min, max, ...pairs]];
      }),
    }));
    return { series, hasMore: this.hasMore };
  }

  mergeCounts({ series, hasMore }: SeriesCounts): void {
    this.hasMore ||= hasMore;
    for (const { labels, cells } of series) {
      const steps = this.#getSeries(labels)?.steps;
      if (steps !== undefined)
        for (const step of cells) mergeStep((steps[step[0] as number] ??= createStepAccumulator()), step);
    }
  }

  #getStep(startNs: bigint, labels: readonly TypedAttribute[]): StepAccumulator | undefined {
    const index = findSampleIndex(this.#grid, startNs);
    if (index === null) return undefined;
    const { steps } = this.#getSeries(labels) ?? {};
    return steps && (steps[index] ??= createStepAccumulator());
  }

  #getSeries(labels: readonly TypedAttribute[]): SeriesAccumulator | undefined {
    const key = labels.map(({ value }) => toValueKey(value)).join('\0');
    let series = this.#series.get(key);
    if (series === undefined) {
      if (this.#series.size >= this.#maxSeries) {
        this.hasMore = true;
        return undefined;
      }
      this.#series.set(key, (series = { labels, steps: [] }));
    }
    return series;
  }

  /** Returns the final series. Omits the steps that start before `fromNs`, because their counts are incomplete. */
  toTimeSeries(fromNs: bigint | null): TimeSeries[] {
    const { kind, groupByFields: groupLabels, seriesFilters } = this.#metric;
    // Report zeros rather than no series if nothing matched.
    if (this.#series.size === 0 && groupLabels.length === 0 && (kind === 'rate' || kind === 'count_over_time'))
      this.#series.set('', { labels: [], steps: [] });
    // Sort by key, because the order of insertion depends on which entries a node has packed.
    let series = [...this.#series]
      .toSorted(([a], [b]) => (a < b ? -1 : 1))
      .flatMap(([, accumulator]) => this.#finalize(accumulator));
    if (fromNs !== null)
      series = series.map(({ labels, samples }) => ({
        labels,
        samples: samples.filter(({ atNs }) => atNs - this.#grid.stepNs >= fromNs),
      }));
    for (const filter of seriesFilters) series = applySeriesFilter(series, filter);
    return series.filter(({ samples }) => samples.length > 0);
  }

  #finalize({ labels, steps }: SeriesAccumulator): TimeSeries[] {
    const { kind, measuredField, quantiles } = this.#metric;
    const unitDivisor = measuredField?.type === 'duration' ? nsPerSecond : 1;
    const stepSeconds = Number(this.#grid.stepNs) / nsPerSecond;
    switch (kind) {
      case 'rate':
        return [this.#buildSeries(withDefaultName(labels, kind), steps, ({ count }) => count / stepSeconds, 0)];
      case 'count_over_time':
        return [this.#buildSeries(withDefaultName(labels, kind), steps, ({ count }) => count, 0)];
      case 'histogram_over_time': {
        const buckets = new Set(
          steps.flatMap((step) => (step === undefined ? [] : Object.keys(step.buckets).map(Number))),
        );
        buckets.delete(0);
        return [...buckets]
          .toSorted((a, b) => a - b)
          .map((bucket) => {
            const bucketLabel: TypedAttribute = { name: '__bucket', value: 2 ** bucket / unitDivisor, type: 'float' };
            return this.#buildSeries([...labels, bucketLabel], steps, (step) => step.buckets[bucket] ?? 0, 0);
          });
      }
      case 'quantile_over_time':
        return quantiles.map((quantile) => {
          const label: TypedAttribute = { name: 'p', value: quantile, type: 'float' };
          const measure = ({ buckets }: StepAccumulator): number => estimateQuantile(buckets, quantile) / unitDivisor;
          return this.#buildSeries([...labels, label], steps, measure, 0);
        });
      default: {
        const measure = {
          min_over_time: ({ min }: StepAccumulator) => min / unitDivisor,
          max_over_time: ({ max }: StepAccumulator) => max / unitDivisor,
          sum_over_time: ({ sum }: StepAccumulator) => sum / unitDivisor,
          avg_over_time: ({ sum, count }: StepAccumulator) => sum / count / unitDivisor,
        }[kind];
        return [this.#buildSeries(withDefaultName(labels, kind), steps, measure, null)];
      }
    }
  }

  /** Steps without spans get `emptyValue`, or no sample if it is null. */
  #buildSeries(
    labels: readonly TypedAttribute[],
    steps: SeriesAccumulator['steps'],
    measure: (step: StepAccumulator) => number,
    emptyValue: number | null,
  ): TimeSeries {
    const { firstNs, stepNs, count } = this.#grid;
    const samples: { atNs: bigint; value: number }[] = [];
    for (let index = 0; index < count; index += 1) {
      const step = steps[index];
      const value = step === undefined ? emptyValue : measure(step);
      if (value !== null) samples.push({ atNs: firstNs + stepNs * BigInt(index), value });
    }
    return { labels, samples };
  }
}

const withDefaultName = (labels: readonly TypedAttribute[], name: string): readonly TypedAttribute[] =>
  labels.length === 0 ? [{ name: '__name__', value: name, type: 'string' }] : labels;

/**
 * Rounds the rank up to a whole span, and interpolates logarithmically from the upper bound of the previous non-empty
 * bucket. Ignores bucket 0.
 */
function estimateQuantile(buckets: readonly number[], quantile: number): number {
  const nonEmptyBuckets = Object.keys(buckets)
    .map(Number)
    .filter((bucket) => bucket > 0);
  const [lowest] = nonEmptyBuckets;
  if (lowest === undefined) return 0;
  const getCount = (bucket: number): number => buckets[bucket] ?? 0;
  let remainingRank = Math.max(
    1,
    Math.ceil(quantile * nonEmptyBuckets.reduce((sum, bucket) => sum + getCount(bucket), 0)),
  );
  let previousBucket = lowest - 1;
  for (const bucket of nonEmptyBuckets) {
    if (remainingRank <= getCount(bucket))
      return 2 ** (previousBucket + (bucket - previousBucket) * (remainingRank / getCount(bucket)));
    remainingRank -= getCount(bucket);
    previousBucket = bucket;
  }
  return 2 ** previousBucket;
}

/** Filters each step independently, so the resulting series can have gaps. */
export function applySeriesFilter(series: readonly TimeSeries[], filter: SeriesFilter): TimeSeries[] {
  if (filter.kind === 'compare')
    return series.map(({ labels, samples }) => ({
      labels,
      samples: samples.filter(({ value }) => compareScalars(value, filter.operator, filter.value)),
    }));
  const sign = filter.kind === 'topk' ? -1 : 1;
  const allSamples = series.flatMap((item) => {
    const title = item.labels.map(({ name, value }) => `${name}="${String(value)}"`).join(',');
    return item.samples.map(({ atNs, value }) => ({ item, title, atNs, value }));
  });
  const retainedSeriesByTime = new Map<bigint, ReadonlySet<TimeSeries>>();
  for (const [atNs, entries] of Map.groupBy(allSamples, (sample) => sample.atNs)) {
    const rankedEntries = entries.toSorted((a, b) => sign * (a.value - b.value) || (a.title < b.title ? sign : -sign));
    retainedSeriesByTime.set(atNs, new Set(rankedEntries.slice(0, filter.count).map(({ item }) => item)));
  }
  return series.map((item) => ({
    labels: item.labels,
    samples: item.samples.filter(({ atNs }) => retainedSeriesByTime.get(atNs)?.has(item)),
  }));
}
