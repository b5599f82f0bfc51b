/**
 * Time series of a TraceQL metric. The sample at time t counts the spans that start after t - step, and up to t. Durations
 * are in seconds, and are counted in buckets of powers of two of nanoseconds.
 */
import { limits } from '../../common/limits.ts';
import { toCoarseBucket, type Rollup } from '../../store/blocks/rollups.ts';
import { getDurationBucket } from '../../store/blocks/summarizer.ts';
import { compares } from './arithmetic.ts';
import type { Note } from './run.ts';
import type { Choice, Metric } from './syntax.ts';

/** The times of the samples. */
export interface Grid {
  /** Of the first sample: ns since the Unix epoch. */
  readonly firstNs: bigint;
  readonly stepNs: bigint;
  readonly count: number;
  /** Only spans that start after it count. */
  readonly afterNs: bigint;
}

export const lastOf = ({ firstNs, stepNs, count }: Grid): bigint => firstNs + stepNs * BigInt(count - 1);

export const areSame = (one: Grid, other: Grid): boolean =>
  one.firstNs === other.firstNs && one.stepNs === other.stepNs;

/** The number of the sample that counts spans that start then; null: there is none. */
export function sampleAt({ firstNs, stepNs, count, afterNs }: Grid, startNs: bigint): number | null {
  if (startNs <= afterNs) return null;
  const at = Number((startNs - firstNs + stepNs - 1n) / stepNs);
  return at < 0 || at >= count ? null : at;
}

export interface Series {
  readonly labels: readonly Note[];
  readonly samples: readonly { readonly atNs: bigint; readonly value: number }[];
}

/** Spans of a series in one step. */
interface Cell {
  count: number;
  sum: number;
  min: number;
  max: number;
  /** By number of the bucket: k holds what is in (2^(k-1), 2^k]. */
  readonly buckets: number[];
}

interface Cells {
  readonly labels: readonly Note[];
  readonly cells: (Cell | undefined)[];
}

/** What was counted, to be added to that of others who count for the same metric and grid. */
export interface SeriesCounts {
  readonly series: readonly {
    readonly labels: readonly Note[];
    /** Of each sample with spans: its number, spans, sum, lowest and highest value, and pairs of a bucket and its spans. */
    readonly cells: readonly (readonly number[])[];
  }[];
  readonly hasMore: boolean;
}

const nsPerSecond = 1e9;

const emptyCell = (): Cell => ({ count: 0, sum: 0, min: Infinity, max: -Infinity, buckets: [] });

function addTo(cell: Cell, bucket: number, value: number, spans: number): void {
  cell.count += spans;
  cell.sum += value * spans;
  cell.min = Math.min(cell.min, value);
  cell.max = Math.max(cell.max, value);
  cell.buckets[bucket] = (cell.buckets[bucket] ?? 0) + spans;
}

function addCounts(cell: Cell, [, count = 0, sum = 0, min = 0, max = 0, ...buckets]: readonly number[]): void {
  cell.count += count;
  cell.sum += sum;
  cell.min = Math.min(cell.min, min);
  cell.max = Math.max(cell.max, max);
  for (let at = 0; at < buckets.length; at += 2) {
    const bucket = buckets[at] as number;
    cell.buckets[bucket] = (cell.buckets[bucket] ?? 0) + (buckets[at + 1] as number);
  }
}

export class MetricSeries {
  readonly #metric: Metric;
  readonly #grid: Grid;
  readonly #series = new Map<string, Cells>();
  readonly #seriesMax: number;
  /** There are more series than those in the answer. */
  hasMore = false;

  constructor(metric: Metric, grid: Grid) {
    this.#metric = metric;
    this.#grid = grid;
    this.#seriesMax = Math.min(limits.statisticsSeriesMax, Math.ceil(limits.statisticsCellsMax / grid.count));
  }

  /** Adds a span, or as many as it stands for. `value`: what the metric measures, in ns if it is a duration. */
  add(startNs: bigint, value: number, by: readonly Note[], spans = 1): void {
    const cell = this.#cellAt(startNs, by);
    if (cell !== undefined) addTo(cell, getDurationBucket(Math.ceil(value)), value, spans);
  }

  /** Makes whole spans of what a share of them was counted for. */
  estimateFrom(share: number): void {
    for (const { cells } of this.#series.values())
      for (const cell of cells) {
        if (cell === undefined) continue;
        const whole = Math.max(1, Math.round(cell.count / share));
        cell.sum *= whole / cell.count;
        cell.count = whole;
        for (const bucket of Object.keys(cell.buckets).map(Number))
          cell.buckets[bucket] = Math.round((cell.buckets[bucket] ?? 0) / share);
      }
  }

  /** Adds the spans of a row, as if all started at this time. */
  addRow(startNs: bigint, { buckets, counts }: Pick<Rollup, 'buckets' | 'counts'>, by: readonly Note[]): void {
    const cell = this.#cellAt(startNs, by);
    if (cell === undefined) return;
    // A week has millions of buckets, and `entries` would make an object for each.
    for (let at = 0; at < buckets.length; at += 1) {
      const bucket = toCoarseBucket(buckets[at] as number);
      addTo(cell, bucket, 2 ** bucket, counts[at] as number);
    }
  }

  get counts(): SeriesCounts {
    const isByBucket = ['histogram_over_time', 'quantile_over_time'].includes(this.#metric.word);
    const series = [...this.#series.values()].map(({ labels, cells }) => ({
      labels,
      cells: cells.flatMap((cell, at) => {
        if (cell === undefined) return [];
        const { count, sum, min, max, buckets } = cell;
        const pairs = isByBucket ? Object.entries(buckets).flatMap(([bucket, spans]) => [Number(bucket), spans]) : [];
        return [[at, count, sum, min, max, ...pairs]];
      }),
    }));
    return { series, hasMore: this.hasMore };
  }

  addCounts({ series, hasMore }: SeriesCounts): void {
    this.hasMore ||= hasMore;
    for (const { labels, cells } of series) {
      const known = this.#seriesWith(labels)?.cells;
      if (known !== undefined) for (const cell of cells) addCounts((known[cell[0] as number] ??= emptyCell()), cell);
    }
  }

  #cellAt(startNs: bigint, by: readonly Note[]): Cell | undefined {
    const at = sampleAt(this.#grid, startNs);
    if (at === null) return undefined;
    const { cells } = this.#seriesWith(by) ?? {};
    return cells && (cells[at] ??= emptyCell());
  }

  #seriesWith(labels: readonly Note[]): Cells | undefined {
    const key = labels.map(({ value }) => `${typeof value} ${String(value)}`).join('\0');
    let series = this.#series.get(key);
    if (series === undefined) {
      if (this.#series.size >= this.#seriesMax) {
        this.hasMore = true;
        return undefined;
      }
      this.#series.set(key, (series = { labels, cells: [] }));
    }
    return series;
  }

  /** Without samples before `fromNs`, whose spans were not all counted. */
  result(fromNs: bigint | null): Series[] {
    const { word, by, choices } = this.#metric;
    // No span at all is a fact, too.
    if (this.#series.size === 0 && by.length === 0 && (word === 'rate' || word === 'count_over_time'))
      this.#series.set('', { labels: [], cells: [] });
    let series = [...this.#series.values()].flatMap((one) => this.#measured(one));
    if (fromNs !== null)
      series = series.map(({ labels, samples }) => ({
        labels,
        samples: samples.filter(({ atNs }) => atNs - this.#grid.stepNs >= fromNs),
      }));
    for (const choice of choices) series = chosen(series, choice);
    return series.filter(({ samples }) => samples.length > 0);
  }

  #measured({ labels, cells }: Cells): Series[] {
    const { word, of, quantiles } = this.#metric;
    const unit = of?.type === 'duration' ? nsPerSecond : 1;
    const stepSeconds = Number(this.#grid.stepNs) / nsPerSecond;
    switch (word) {
      case 'rate':
        return [this.#line(named(labels, word), cells, ({ count }) => count / stepSeconds, 0)];
      case 'count_over_time':
        return [this.#line(named(labels, word), cells, ({ count }) => count, 0)];
      case 'histogram_over_time': {
        const buckets = new Set(
          cells.flatMap((cell) => (cell === undefined ? [] : Object.keys(cell.buckets).map(Number))),
        );
        buckets.delete(0);
        return [...buckets]
          .toSorted((one, other) => one - other)
          .map((bucket) => {
            const limit: Note = { name: '__bucket', value: 2 ** bucket / unit, type: 'float' };
            return this.#line([...labels, limit], cells, (cell) => cell.buckets[bucket] ?? 0, 0);
          });
      }
      case 'quantile_over_time':
        return quantiles.map((quantile) => {
          const label: Note = { name: 'p', value: quantile, type: 'float' };
          return this.#line([...labels, label], cells, (cell) => quantileOf(cell.buckets, quantile) / unit, 0);
        });
      default: {
        const measure = {
          min_over_time: ({ min }: Cell) => min / unit,
          max_over_time: ({ max }: Cell) => max / unit,
          sum_over_time: ({ sum }: Cell) => sum / unit,
          avg_over_time: ({ sum, count }: Cell) => sum / count / unit,
        }[word];
        return [this.#line(named(labels, word), cells, measure, null)];
      }
    }
  }

  /** `empty`: the value of steps without spans; null: they have none. */
  #line(labels: readonly Note[], cells: Cells['cells'], measure: (cell: Cell) => number, empty: number | null): Series {
    const { firstNs, stepNs, count } = this.#grid;
    const samples: { atNs: bigint; value: number }[] = [];
    for (let at = 0; at < count; at += 1) {
      const cell = cells[at];
      const value = cell === undefined ? empty : measure(cell);
      if (value !== null) samples.push({ atNs: firstNs + stepNs * BigInt(at), value });
    }
    return { labels, samples };
  }
}

const named = (labels: readonly Note[], word: string): readonly Note[] =>
  labels.length === 0 ? [{ name: '__name__', value: word, type: 'string' }] : labels;

/**
 * Whole spans are counted. Inside of a bucket it goes by the logarithm, from the upper limit of the bucket before that has
 * any. Bucket 0 does not count.
 */
function quantileOf(buckets: readonly number[], quantile: number): number {
  const filled = Object.keys(buckets)
    .map(Number)
    .filter((bucket) => bucket > 0);
  const [lowest] = filled;
  if (lowest === undefined) return 0;
  const countIn = (bucket: number): number => buckets[bucket] ?? 0;
  let wanted = Math.max(1, Math.ceil(quantile * filled.reduce((sum, bucket) => sum + countIn(bucket), 0)));
  let from = lowest - 1;
  for (const bucket of filled) {
    if (wanted <= countIn(bucket)) return 2 ** (from + (bucket - from) * (wanted / countIn(bucket)));
    wanted -= countIn(bucket);
    from = bucket;
  }
  return 2 ** from;
}

/** Chooses anew at each time, so series can have gaps. */
export function chosen(series: readonly Series[], choice: Choice): Series[] {
  if (choice.kind === 'compare')
    return series.map(({ labels, samples }) => ({
      labels,
      samples: samples.filter(({ value }) => compares(value, choice.sign, choice.value)),
    }));
  const sign = choice.kind === 'topk' ? -1 : 1;
  const byTime = new Map<bigint, { readonly of: Series; readonly value: number; readonly title: string }[]>();
  for (const of of series) {
    const title = of.labels.map(({ name, value }) => `${name}="${String(value)}"`).join(',');
    for (const { atNs, value } of of.samples) {
      const others = byTime.get(atNs);
      if (others === undefined) byTime.set(atNs, [{ of, value, title }]);
      else others.push({ of, value, title });
    }
  }
  const kept = new Map<bigint, ReadonlySet<Series>>();
  for (const [atNs, all] of byTime) {
    const best = all.toSorted((a, b) => sign * (a.value - b.value) || (a.title < b.title ? sign : -sign));
    kept.set(atNs, new Set(best.slice(0, choice.count).map(({ of }) => of)));
  }
  return series.map((of) => ({ labels: of.labels, samples: of.samples.filter(({ atNs }) => kept.get(atNs)?.has(of)) }));
}
