/** Counts the spans selected by a TraceQL metric on one node. */
import { limits } from '../../common/limits.ts';
import { nsPerMinute } from '../../common/units.ts';
import type { ReadView } from '../../query/read-view.ts';
import { canUseRollups } from '../../query/traceql/metric-aggregator.ts';
import {
  type BaseMetric,
  estimateScanBytes,
  getGridTimeRange,
  measureTraces,
  type MetricResult,
  SpanMetric,
} from '../../query/traceql/metrics.ts';
import type { SampleGrid } from '../../query/traceql/series.ts';
import type { Calculation, CompareMetric, Metric, Stage } from '../../query/traceql/ast.ts';
import type { Freshness } from '../../service/views/consistency.ts';
import type { NodeReadApi } from '../../service/trace-store.ts';
import type { TempoTimeRange } from './parameters.ts';
import { withRangeGaps } from '../../service/range-gaps.ts';

/** A parsed metrics query, with its time range and sample grid. */
export interface MetricRequest {
  /** The pipeline that selects the spans to measure. */
  readonly spans: Stage;
  readonly metric: Metric | CompareMetric | Calculation;
  readonly time: TempoTimeRange;
  /** Null selects the default. */
  readonly exemplarCount: number | null;
  readonly getGrid: (isByMinute: boolean) => SampleGrid;
}

export interface SpanCounts extends Omit<MetricResult, 'gaps'>, Freshness {
  /** True if the steps are whole minutes. */
  readonly isByMinute: boolean;
  /** Samples before this time are incomplete. Null if all samples are complete. */
  readonly wholeFromNs: bigint | null;
}

/** `getGrid` returns the requested sample grid or, if `isByMinute`, the closest grid whose steps are whole minutes. */
export type CountSpans = (metric: BaseMetric, getGrid: (isByMinute: boolean) => SampleGrid) => Promise<SpanCounts>;

/**
 * Returns a function that counts spans by a scan, unless the time range holds much data and the per-minute rollups can
 * answer.
 */
export const createSpanCounter =
  ({ searches, statistics }: Pick<NodeReadApi, 'searches' | 'statistics'>): CountSpans =>
  async (base, getGrid) => {
    const spanMetric = SpanMetric.from(base);
    const grid = getGrid(false);
    const scan = async (read: (view: ReadView) => Promise<MetricResult>): Promise<SpanCounts> => {
      const result = await searches.withSearchView(
        limits.searchStreamMs,
        null,
        withRangeGaps(getGridTimeRange(grid), read),
      );
      return { ...result, isByMinute: false, wholeFromNs: result.searchedToNs };
    };
    if (spanMetric === null) return scan((view) => measureTraces(base, grid, view));
    if (!canUseRollups(base.metric) || grid.stepNs < nsPerMinute) return scan((view) => spanMetric.scan(view, grid));
    const { rollups, ...freshness } = await statistics.withRollupView(
      null,
      withRangeGaps(getGridTimeRange(getGrid(true)), async (view) => {
        const isSmall = estimateScanBytes(getGridTimeRange(grid), view) <= limits.countedBytesMax;
        return { rollups: isSmall ? null : await spanMetric.readRollups(view, getGrid(true)) };
      }),
    );
    if (rollups === null) return scan((view) => spanMetric.scan(view, grid));
    return { ...rollups, ...freshness, isByMinute: true, wholeFromNs: null };
  };
