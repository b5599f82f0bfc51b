/** Counts the spans selected by a TraceQL metric on one node. */
import { QuorateError } from '../../common/errors.ts';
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
import type { Freshness } from '../../service/consistency.ts';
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

export interface SpanCounts extends MetricResult, Freshness {
  /** True if the steps are whole minutes. */
  readonly isByMinute: boolean;
  /** Samples before this time are incomplete. Null if all samples are complete. */
  readonly wholeFromNs: bigint | null;
}

/** `getGrid` returns the requested sample grid or, if `isByMinute`, the closest grid whose steps are whole minutes. */
export type CountSpans = (metric: BaseMetric, getGrid: (isByMinute: boolean) => SampleGrid) => Promise<SpanCounts>;

/**
 * Returns a function that counts spans by a scan, unless the time range holds much data and the per-minute rollups can
 * answer. A scan also replaces rollups that include resent spans, if it is expected to finish.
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
    if (!canUseRollups(base.metric)) return scan((view) => spanMetric.scan(view, grid));
    // With a longer step the query would use rollups and cover the whole range, which a sample does too.
    if (grid.stepNs < nsPerMinute) return scan((view) => spanMetric.scan(view, grid, { allowsSample: true }));
    const { rollups, isScanPreferred, ...freshness } = await statistics.withRollupView(
      null,
      withRangeGaps(getGridTimeRange(getGrid(true)), async (view) => {
        const isSmall = estimateScanBytes(getGridTimeRange(grid), view) <= limits.countedBytesMax;
        const result = isSmall ? null : await spanMetric.readRollups(view, getGrid(true));
        const hasDuplicates = result !== null && result.repeated !== 0;
        return { rollups: result, isScanPreferred: hasDuplicates && (await spanMetric.canScanAll(view, grid)) };
      }),
    );
    if (rollups === null) return scan((view) => spanMetric.scan(view, grid));
    const scanned = isScanPreferred ? await scan((view) => spanMetric.scan(view, grid)).catch(ignoreOverload) : null;
    return scanned?.searchedToNs === null ? scanned : { ...rollups, ...freshness, isByMinute: true, wholeFromNs: null };
  };

/** For an optional scan, which can fail to get a permit or to finish. */
function ignoreOverload(error: unknown): null {
  if (error instanceof QuorateError && error.code === 'unavailable') return null;
  throw error;
}
