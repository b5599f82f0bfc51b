/** Histograms and groups for queries with conditions on whole traces. Nodes and gateways run the same join. */
import { mergeGaps } from '../common/gaps.ts';
import { limits } from '../common/limits.ts';
import { nsPerMs } from '../common/units.ts';
import { AggregatorSink } from '../query/aggregators/aggregator-sink.ts';
import type { Aggregator } from '../query/aggregators/aggregator.ts';
import { toCountBounds } from '../query/count-bounds.ts';
import { toMoreFlag } from '../query/merge.ts';
import { scanMatchingSpans } from '../query/join/scan-matching-spans.ts';
import type { SpanCondition, TraceCondition } from '../query/language/query.ts';
import { selectKeyRecords } from '../query/language/group-key.ts';
import { toStepGrid } from '../query/time/step-grid.ts';
import type { TimeSteps } from '../query/time/time-steps.ts';
import type { SearchOptions } from '../query/search/search.ts';
import { groupAggregation, type GroupRequest, type SpanGroupsResult } from '../query/statistics/grouped-spans.ts';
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
    const { counted, completeFromMs, gaps } = await aggregateTraces(view, { traces, steps }, aggregator);
    const searchedTo = completeFromMs === null ? null : String(BigInt(completeFromMs) * nsPerMs);
    return {
      result: { fromMs: steps.fromMs, stepMs: steps.stepMs, ...aggregator.result(), counted, searchedTo },
      gaps,
    };
  });

export const groupTraceSpans = (
  views: ViewProvider,
  consistency: Consistency | null,
  request: GroupRequest,
  traces: TraceCondition,
): Promise<AggregationResult<SpanGroupsResult>> =>
  views.withSearchView(limits.searchStreamMs, consistency, async (view) => {
    const { key, steps } = request;
    const selection = { traces, steps, visitedRecords: selectKeyRecords([key]) };
    let aggregator = groupAggregation.create({ ...request, memory: view.memory });
    let end = await aggregateTraces(view, selection, aggregator);
    // A refinement counts only if it finishes.
    for (let next = aggregator.refine?.(); next != null && end.completeFromMs === null; next = next.refine?.()) {
      const refinedEnd = await aggregateTraces(view, selection, next);
      if (refinedEnd.completeFromMs !== null) break;
      [aggregator, end] = [next, refinedEnd];
    }
    const [{ hasMore, ...groups }, { counted, completeFromMs, gaps }] = [aggregator.result(), end];
    return { result: { ...groups, counted, summarisedFrom: completeFromMs, ...toMoreFlag(hasMore) }, gaps };
  });

interface TraceSelection {
  readonly traces: TraceCondition;
  readonly steps: TimeSteps;
  readonly visitedRecords?: SpanCondition | undefined;
}

async function aggregateTraces(
  view: SearchOptions,
  { steps, ...query }: TraceSelection,
  aggregator: Aggregator<unknown>,
) {
  const grid = toStepGrid(steps);
  const end = await scanMatchingSpans({ ...query, time: grid.time }, view, new AggregatorSink(aggregator, grid));
  return {
    counted: toCountBounds(aggregator.spanCount, Math.min(aggregator.spanCount, end.maxCopies)),
    completeFromMs: end.searchedToNs === null ? null : Number(end.searchedToNs / nsPerMs) + 1,
    gaps: mergeGaps(view.findRangeGaps?.(steps.time) ?? [], end.gaps),
  };
}
