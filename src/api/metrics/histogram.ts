/** Prometheus metrics whose values are collected at scrape time, and labeled duration histograms. */
import type { Metric, Registry } from '@prometheus-io/client';
import { latencyBucketsSeconds, findLatencyBucket, LatencyHistogram } from '../../platform/latency-histogram.ts';

interface Series {
  readonly labels: Readonly<Record<string, string>>;
  readonly durations: LatencyHistogram;
  /** The newest exemplar of each bucket. */
  readonly exemplars: Map<number, Exemplar>;
}

/** A sample request from a bucket, with its trace ID. */
interface Exemplar {
  readonly labelSet: Readonly<Record<string, string>>;
  /** The duration in seconds. */
  readonly value: number;
  /** Unix time in seconds. */
  readonly timestamp: number;
}

interface TrieNode {
  readonly children: Map<string, TrieNode>;
  series: Series | null;
}

/** A duration histogram with one series for each combination of label values. The cardinality must be low. */
export class LabeledHistogram {
  readonly labelNames: readonly string[];
  /** A trie with one level per label. Concatenating the values into one key would cost 0.3 µs more per lookup. */
  readonly #root: TrieNode = { children: new Map(), series: null };
  readonly series: Series[] = [];

  constructor(labelNames: readonly string[]) {
    this.labelNames = labelNames;
  }

  clear(): void {
    this.#root.children.clear();
    this.#root.series = null;
    this.series.length = 0;
  }

  /** `labelValues` are the label values, in the order of `labelNames`. Trailing labels can be omitted. */
  add(durationMs: number, ...labelValues: readonly string[]): void {
    this.getSeries(labelValues).durations.add(durationMs);
  }

  /** Attaches an exemplar to the bucket of a request that was recorded with the same label values. */
  setExemplar(exemplar: Exemplar, ...labelValues: readonly string[]): void {
    this.getSeries(labelValues).exemplars.set(findLatencyBucket(1_000 * exemplar.value), exemplar);
  }

  /** Returns true if the series for the label values exists, or if there are fewer than `maxSeries` series. */
  canAdd(labelValues: readonly string[], maxSeries: number): boolean {
    if (this.series.length < maxSeries) return true;
    let node: TrieNode | undefined = this.#root;
    for (const value of labelValues) node = node?.children.get(value);
    return node?.series != null;
  }

  /** Returns the series for the label values, and creates it if necessary. */
  getSeries(labelValues: readonly string[]): Series {
    let node = this.#root;
    for (const value of labelValues) {
      let next = node.children.get(value);
      if (next === undefined) node.children.set(value, (next = { children: new Map(), series: null }));
      node = next;
    }
    return (node.series ??= this.#createSeries(labelValues));
  }

  #createSeries(labelValues: readonly string[]): Series {
    const labels = Object.fromEntries(labelValues.map((value, index) => [this.labelNames[index] as string, value]));
    const series = { labels, durations: new LatencyHistogram(), exemplars: new Map<number, Exemplar>() };
    this.series.push(series);
    return series;
  }
}

export interface MetricDescriptor {
  readonly name: string;
  readonly help: string;
  readonly type: 'gauge' | 'counter' | 'histogram';
  readonly labelNames?: readonly string[];
}

/** Registers a metric whose samples are collected at scrape time. Each sample has a `value` and optional `labels`. */
export function registerMetric(
  registry: Pick<Registry, 'registerMetric'>,
  metric: MetricDescriptor,
  collect: () => readonly object[],
): void {
  const get = async (): Promise<object> => ({ ...metric, values: collect() });
  // The registry uses no other members of a metric.
  registry.registerMetric({ ...metric, get } as unknown as Metric);
}

/** Registers a histogram whose series are read at each scrape. */
export function registerHistogram(
  registry: Pick<Registry, 'registerMetric'>,
  { read, ...metric }: Omit<MetricDescriptor, 'type'> & { readonly read: () => readonly Series[] },
): void {
  const { name } = metric;
  registerMetric(registry, { ...metric, type: 'histogram' }, () => read().flatMap(toSamples));

  function toSamples({ labels, durations, exemplars }: Series): object[] {
    let cumulativeCount = 0;
    const buckets = Array.from(durations.counts, (bucketCount, bucket) => {
      cumulativeCount += bucketCount;
      return {
        metricName: `${name}_bucket`,
        labels: { ...labels, le: latencyBucketsSeconds[bucket] ?? '+Inf' },
        value: cumulativeCount,
        exemplar: exemplars.get(bucket),
      };
    });
    return [
      ...buckets,
      { metricName: `${name}_sum`, labels, value: durations.sumMs / 1_000 },
      { metricName: `${name}_count`, labels, value: cumulativeCount },
    ];
  }
}
