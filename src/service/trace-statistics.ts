/** Histograms for queries with conditions on whole traces. Nodes and gateways run the same join. */
import { mergeGaps } from '../common/gaps.ts';
import { limits } from '../common/limits.ts';
import { nsPerMs } from '../common/units.ts';
import { AggregatorSink } from '../query/aggregators/aggregator-sink.ts';
import { toCountBounds } from '../query/count-bounds.ts';
import { scanMatchingSpans } from '../query/join/scan-matching-spans.ts';
import type { TraceCondition } from '../query/language/query.ts';
import { toStepGrid } from '../query/time/step-grid.ts';
import type { TimeSteps } from '../query/time/time-steps.ts';
import { histogramAggregation, type HistogramResult } from '../query/statistics/span-histogram.ts';
import type { AggregationResult, Consistency } from './views/consistency.ts';
import type { SearchService } from './searches.ts';

type ViewProvider = Pick<SearchService, 'withSearchView'>;

export const computeTraceHistogram = (
  views: ViewProvider,
  consistency: Consistency | null,
  steps: TimeSteps,
  traces: TraceCondition,
): Promise<AggregationResult<HistogramResult>> =>
  views.withSearchView(limits.searchStreamMs, consistency, async (view) => {
    const aggregator = histogramAggregation.create(steps);
    const grid = toStepGrid(steps);
    const end = await scanMatchingSpans({ traces, time: grid.time }, view, new AggregatorSink(aggregator, grid));
    const counted = toCountBounds(aggregator.spanCount, Math.min(aggregator.spanCount, end.maxCopies));
    const searchedTo = end.searchedToNs === null ? null : String((end.searchedToNs / nsPerMs + 1n) * nsPerMs);
    return {
      result: { fromMs: steps.fromMs, stepMs: steps.stepMs, ...aggregator.result(), counted, searchedTo },
      gaps: mergeGaps(view.findRangeGaps?.(steps.time) ?? [], end.gaps),
    };
  });
