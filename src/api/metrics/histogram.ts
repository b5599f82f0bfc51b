/** Metrics that are read at each scrape, and durations by labels, which become histograms. */
import type { Metric, Registry } from 'prom-client';
import { latencyBucketsSeconds, findLatencyBucket, LatencyHistogram } from '../../platform/latency-histogram.ts';

interface Series {
  readonly labels: Readonly<Record<string, string>>;
  readonly durations: LatencyHistogram;
  /** The newest exemplar of each bucket. */
  readonly exemplars: Map<number, Exemplar>;
}

/** One request of a bucket, and its trace. */
interface Exemplar {
  readonly labelSet: Readonly<Record<string, string>>;
  /** Seconds that it took. */
  readonly value: number;
  /** Unix time in seconds. */
  readonly timestamp: number;
}

interface Branch {
  readonly branches: Map<string, Branch>;
  series: Series | null;
}

/** One series for each combination of values, which must be few. */
export class DurationsByLabels {
  readonly labelNames: readonly string[];
  /** By the value of the first label, then by that of the second, and so on. A joined key would cost 0.3 us more. */
  readonly #root: Branch = { branches: new Map(), series: null };
  readonly all: Series[] = [];

  constructor(labelNames: readonly string[]) {
    this.labelNames = labelNames;
  }

  clear(): void {
    this.#root.branches.clear();
    this.#root.series = null;
    this.all.length = 0;
  }

  /** `values` are those of the labels, in their order. */
  add(tookMs: number, ...values: readonly string[]): void {
    this.at(values).durations.add(tookMs);
  }

  /** Names the trace of a request that was counted with the same values. */
  exemplify(exemplar: Exemplar, ...values: readonly string[]): void {
    this.at(values).exemplars.set(findLatencyBucket(1_000 * exemplar.value), exemplar);
  }

  /** The series of these values, also if nothing was added to it. */
  at(values: readonly string[]): Series {
    let branch = this.#root;
    for (const value of values) {
      let next = branch.branches.get(value);
      if (next === undefined) branch.branches.set(value, (next = { branches: new Map(), series: null }));
      branch = next;
    }
    return (branch.series ??= this.#open(values));
  }

  #open(values: readonly string[]): Series {
    const labels = Object.fromEntries(this.labelNames.map((name, index) => [name, values[index] ?? '']));
    const series = { labels, durations: new LatencyHistogram(), exemplars: new Map<number, Exemplar>() };
    this.all.push(series);
    return series;
  }
}

interface ReadMetric {
  readonly name: string;
  readonly help: string;
  readonly type: 'gauge' | 'counter' | 'histogram';
  readonly labelNames?: readonly string[];
}

/** Registers a metric whose samples are made at each scrape: objects with `value`, and perhaps `labels`. */
export function registerMetric(
  registry: Pick<Registry, 'registerMetric'>,
  metric: ReadMetric,
  read: () => readonly object[],
): void {
  const get = async (): Promise<object> => ({ ...metric, values: read() });
  // The registry uses nothing else of a metric.
  registry.registerMetric({ ...metric, get } as unknown as Metric);
}

/** Registers a histogram whose series are read at each scrape. */
export function registerHistogram(
  registry: Pick<Registry, 'registerMetric'>,
  { name, help, read }: { readonly name: string; readonly help: string; readonly read: () => readonly Series[] },
): void {
  registerMetric(registry, { name, help, type: 'histogram' }, () => read().flatMap(samplesOf));

  function samplesOf({ labels, durations, exemplars }: Series): object[] {
    let count = 0;
    const buckets = Array.from(durations.counts, (more, bucket) => {
      count += more;
      return {
        metricName: `${name}_bucket`,
        labels: { ...labels, le: latencyBucketsSeconds[bucket] ?? '+Inf' },
        value: count,
        exemplar: exemplars.get(bucket),
      };
    });
    return [
      ...buckets,
      { metricName: `${name}_sum`, labels, value: durations.sumMs / 1_000 },
      { metricName: `${name}_count`, labels, value: count },
    ];
  }
}
