/** The spans that a metric of TraceQL is about, counted on one node. */
import { limits } from '../../common/limits.ts';
import { nsPerMinute, nsPerMs } from '../../common/units.ts';
import { countResentSpans } from '../../query/aggregate/resent-spans.ts';
import {
  estimateScanBytes,
  type BaseMetric,
  type MetricResult,
  measureSpans,
  MetricAggregator,
  toMinuteSteps,
  sampleMetric,
  getMetricSpanCondition,
  getGridTimeRange,
} from '../../query/traceql/metrics.ts';
import type { SampleGrid } from '../../query/traceql/series.ts';
import type { Calculation, CompareMetric, Metric, Stage } from '../../query/traceql/ast.ts';
import type { Freshness } from '../../service/consistency.ts';
import type { NodeReads } from '../../service/trace-store.ts';
import type { AskedTime } from './parameters.ts';
import { noneInTime } from './progress.ts';

/** What a query asks for, and the samples that the answer has. */
export interface MetricQuestion {
  readonly spans: Stage;
  readonly metric: Metric | CompareMetric | Calculation;
  readonly time: AskedTime;
  readonly gridOf: (isByMinute: boolean) => SampleGrid;
}

export interface SpanCounts extends MetricResult, Freshness {
  /** The steps are whole minutes. */
  readonly isByMinute: boolean;
  /** Earlier samples lack spans; null: none does. */
  readonly wholeFromNs: bigint | null;
  /** The counts are estimated from some of the spans. */
  readonly isSample?: boolean;
  /** So many of the spans may count twice. Nodes before version 0.4.0 do not say it. */
  readonly repeated?: number;
}

/** `gridOf`: the samples that were asked for, or the nearest ones whose steps are whole minutes. */
export type CountSpans = (of: BaseMetric, gridOf: (isByMinute: boolean) => SampleGrid) => Promise<SpanCounts>;

/**
 * Few spans are counted one by one. Many are too, if the index has not counted what is asked for. The index counts by the minute,
 * so shorter steps are estimated.
 */
export const countingOn = (reads: Pick<NodeReads, 'searches' | 'statistics'>): CountSpans => {
  const count = countingOnce(reads);
  return async ({ spans, metric }, gridOf) => {
    const found = await count({ spans, metric }, gridOf);
    const condition = getMetricSpanCondition(spans, metric);
    // A span is only once in a whole trace.
    if (condition === null) return found;
    const time = getGridTimeRange(gridOf(found.isByMinute));
    const { repeated } = await reads.searches.withSearchView(limits.searchStreamMs, null, async (means) => ({
      repeated: await countResentSpans({ condition, time }, means),
    }));
    return { ...found, repeated };
  };
};

const countingOnce =
  ({ searches, statistics }: Pick<NodeReads, 'searches' | 'statistics'>): CountSpans =>
  async ({ spans, metric }, gridOf) => {
    const coarse = gridOf(true);
    const aggregator = new MetricAggregator(spans, metric, coarse);
    const { usesRollups } = aggregator;
    const grid = gridOf(false);
    const countSpans = (bytesMax: number) =>
      searches.withSearchView(
        limits.searchStreamMs,
        null,
        async (means): Promise<{ readonly found: MetricResult | null }> => ({
          found:
            estimateScanBytes(getGridTimeRange(grid), means) > bytesMax
              ? null
              : await measureSpans(spans, metric, grid, means),
        }),
      );
    const exact = await countSpans(usesRollups ? limits.countedBytesMax : Infinity);
    if (exact.found !== null)
      return { ...exact, ...exact.found, isByMinute: false, wholeFromNs: exact.found.searchedToNs };
    const condition = grid.stepNs < nsPerMinute ? getMetricSpanCondition(spans, metric) : null;
    if (usesRollups && condition !== null) {
      const { sampled, ...freshness } = await searches.withSearchView(limits.sampleMs, null, (means) =>
        sampleMetric(condition, metric, grid, means),
      );
      if (sampled === null) throw noneInTime();
      return { ...freshness, ...sampled, searchedToNs: null, isByMinute: false, wholeFromNs: null };
    }
    if (usesRollups) {
      const { isDecided, summarisedFrom, ...freshness } = await statistics.rollups(
        null,
        toMinuteSteps(coarse),
        aggregator,
      );
      const searchedToNs = summarisedFrom === null ? null : BigInt(summarisedFrom) * nsPerMs;
      if (isDecided)
        return { ...freshness, series: aggregator.result(), searchedToNs, isByMinute: true, wholeFromNs: null };
    }
    const { found, ...freshness } = await countSpans(Infinity);
    if (found === null) throw noneInTime();
    return { ...freshness, ...found, isByMinute: false, wholeFromNs: found.searchedToNs };
  };
