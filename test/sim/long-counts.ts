/** Runs a client's count as a long query, with a pause in which trims, purges, packing and crashes can happen. */
import { limits } from '../../src/common/limits.ts';
import { KiB } from '../../src/common/units.ts';
import { AggregatorSink } from '../../src/query/aggregators/aggregator-sink.ts';
import { toCountBounds } from '../../src/query/count-bounds.ts';
import { scanMatchingSpans } from '../../src/query/join/scan-matching-spans.ts';
import { MemoryBudget } from '../../src/query/budget/memory-budget.ts';
import { matchName, type TraceCondition } from '../../src/query/language/query.ts';
import { toStepGrid } from '../../src/query/time/step-grid.ts';
import { groupAggregation, type GroupRequest } from '../../src/query/statistics/grouped-spans.ts';
import type { Consistency } from '../../src/service/views/consistency.ts';
import type { NodeReadApi } from '../../src/service/trace-store.ts';

const timeoutMs = 20 * limits.querySliceMs;
/** On a hung disk, a long query fails in the first slice that ends a read's deadline after its timeout. */
export const longCountExtraMs = timeoutMs + limits.querySliceMs;

/** Takes the snapshot in the first slice, and calls `read` in a later one. */
export function runInLaterSlice<Result>(
  store: Pick<NodeReadApi, 'runLong'>,
  consistency: Consistency | null,
  read: (reads: NodeReadApi) => Promise<Result>,
): Promise<Result> {
  let endPause = (): void => undefined;
  return store.runLong({ timeoutMs, onProgress: () => endPause() }, async (reads) => {
    await reads.statistics.withRollupView(consistency, async () => ({}));
    await new Promise<void>((resolve) => (endPause = resolve));
    return read(reads);
  });
}

/** Groups the same spans as `groupSpans`, by a join that has so little memory that it needs partitions. */
export const groupByJoin = (
  { searches }: Pick<NodeReadApi, 'searches'>,
  request: GroupRequest,
  query: TraceCondition,
) =>
  searches.withSearchView(Infinity, null, async (view) => {
    const { time } = request.steps;
    const traces: TraceCondition = {
      kind: 'and',
      operands: [query, { kind: 'none', spans: matchName('service', 'absent') }],
    };
    const aggregator = groupAggregation.create(request);
    const { gaps, searchedToNs, maxCopies } = await scanMatchingSpans(
      { traces, time, tuning: { fewTraces: 0, trialTraces: 8 } },
      { ...view, memory: new MemoryBudget(4 * KiB).open() },
      new AggregatorSink(aggregator, toStepGrid(request.steps)),
    );
    const counted = toCountBounds(aggregator.spanCount, maxCopies);
    const summarisedFrom = searchedToNs === null && gaps.length === 0 ? null : Infinity;
    return { result: { ...aggregator.result(), counted, summarisedFrom }, gaps: view.findRangeGaps?.(time) ?? [] };
  });
