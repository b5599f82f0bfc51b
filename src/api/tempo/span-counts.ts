/** Counts the spans selected by a TraceQL metric on one node. */
import { limits } from '../../common/limits.ts';
import { nsPerMinute, nsPerMs } from '../../common/units.ts';
import { countResentSpans } from '../../query/aggregate/resent-spans.ts';
import {
  estimateMetricScanBytes,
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
import type { NodeReadApi } from '../../service/trace-store.ts';
import type { TempoTimeRange } from './parameters.ts';
import { createSearchTimeoutError } from './progress.ts';

/** A parsed metrics query, with its time range and sample grid. */
export interface MetricRequest {
  /** The pipeline that selects the spans to measure. */
  readonly spans: Stage;
  readonly metric: Metric | CompareMetric | Calculation;
  readonly time: TempoTimeRange;
  readonly getGrid: (isByMinute: boolean) => SampleGrid;
}

export interface SpanCounts extends MetricResult, Freshness {
  /** True if the steps are whole minutes. */
  readonly isByMinute: boolean;
  /** Samples before this time are incomplete. Null if all samples are complete. */
  readonly wholeFromNs: bigint | null;
  /** True if the counts are estimated from a sample of the spans. */
  readonly isSample?: boolean;
  /** Number of spans that may have been counted twice because they were resent. Nodes before 0.4.0 omit it. */
  readonly repeated?: number;
}

/** `getGrid` returns the requested sample grid or, if `isByMinute`, the closest grid whose steps are whole minutes. */
export type CountSpans = (metric: BaseMetric, getGrid: (isByMinute: boolean) => SampleGrid) => Promise<SpanCounts>;

/**
 * Returns a function that counts spans with the first of these methods that applies:
 *
 * 1. A full scan, if the range holds little data or the rollups cannot evaluate the metric.
 * 2. For steps shorter than a minute, a full scan with a larger budget, or else an estimate from a sample.
 * 3. The per-minute rollups. If they turn out to lack the data, a full scan follows.
 */
export const createSpanCounter = (reads: Pick<NodeReadApi, 'searches' | 'statistics'>): CountSpans => {
  const countSpans = createCounterWithoutResendCheck(reads);
  return async ({ spans, metric }, getGrid) => {
    const counts = await countSpans({ spans, metric }, getGrid);
    const condition = getMetricSpanCondition(spans, metric);
    // Without a span condition the metric was evaluated on assembled traces, which hold no duplicate spans.
    if (condition === null) return counts;
    const time = getGridTimeRange(getGrid(counts.isByMinute));
    const { resentCount } = await reads.searches.withSearchView(limits.searchStreamMs, null, async (view) => ({
      resentCount: await countResentSpans({ condition, time }, view),
    }));
    return { ...counts, repeated: resentCount };
  };
};

/** If the alternative is a sample rather than rollups, a scan may cost this many times `countedBytesMax`. */
const subMinuteScanBudgetFactor = 4;

/** Like `createSpanCounter`, but the returned function does not check for resent spans. */
const createCounterWithoutResendCheck =
  ({ searches, statistics }: Pick<NodeReadApi, 'searches' | 'statistics'>): CountSpans =>
  async ({ spans, metric }, getGrid) => {
    const minuteGrid = getGrid(true);
    const aggregator = new MetricAggregator(spans, metric, minuteGrid);
    const { usesRollups } = aggregator;
    const grid = getGrid(false);
    /** `measured` is null if the scan was skipped because it would be too expensive. */
    const scanUnless = (timeoutMs: number, isTooExpensive: (view: Parameters<typeof measureSpans>[3]) => boolean) =>
      searches.withSearchView(timeoutMs, null, async (view) => ({
        measured: isTooExpensive(view) ? null : await measureSpans(spans, metric, grid, view),
      }));
    const scanWithinBudget = (maxBytes: number) =>
      scanUnless(limits.searchStreamMs, (view) => estimateScanBytes(getGridTimeRange(grid), view) > maxBytes);
    const exactScan = await scanWithinBudget(usesRollups ? limits.countedBytesMax : Infinity);
    if (exactScan.measured !== null)
      return { ...exactScan, ...exactScan.measured, isByMinute: false, wholeFromNs: exactScan.measured.searchedToNs };
    const condition = grid.stepNs < nsPerMinute ? getMetricSpanCondition(spans, metric) : null;
    if (usesRollups && condition !== null) {
      const maxBytes = subMinuteScanBudgetFactor * limits.countedBytesMax;
      const { measured, ...scanFreshness } = await scanUnless(
        limits.searchStreamMs - limits.sampleMs,
        (view) => estimateMetricScanBytes(spans, metric, grid, view) > maxBytes,
      );
      if (measured?.searchedToNs === null)
        return { ...scanFreshness, ...measured, isByMinute: false, wholeFromNs: null };
      const { sampled: sampledResult, ...freshness } = await searches.withSearchView(limits.sampleMs, null, (view) =>
        sampleMetric(condition, metric, grid, view),
      );
      if (sampledResult === null) throw createSearchTimeoutError();
      return { ...freshness, ...sampledResult, searchedToNs: null, isByMinute: false, wholeFromNs: null };
    }
    if (usesRollups) {
      const rollupResult = await statistics.aggregateRollups(null, toMinuteSteps(minuteGrid), aggregator);
      const { isDecided, summarisedFrom: coveredFromMs, ...freshness } = rollupResult;
      const searchedToNs = coveredFromMs === null ? null : BigInt(coveredFromMs) * nsPerMs;
      if (isDecided)
        return { ...freshness, series: aggregator.result(), searchedToNs, isByMinute: true, wholeFromNs: null };
    }
    const { measured: scanResult, ...freshness } = await scanWithinBudget(Infinity);
    if (scanResult === null) throw createSearchTimeoutError();
    return { ...freshness, ...scanResult, isByMinute: false, wholeFromNs: scanResult.searchedToNs };
  };
