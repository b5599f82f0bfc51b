/** Runs a client's count as a long query, with a pause in which trims, purges, packing and crashes can happen. */
import { limits } from '../../src/common/limits.ts';
import { KiB } from '../../src/common/units.ts';
import { scanMatchingSpans } from '../../src/query/join/scan-matching-spans.ts';
import { MemoryBudget } from '../../src/query/budget/memory-budget.ts';
import { matchName, type TraceCondition } from '../../src/query/language/query.ts';
import { getPrimarySpanCondition } from '../../src/query/language/query-rewrites.ts';
import { planMeasures } from '../../src/query/measure/measure-plan.ts';
import { MeasureSink } from '../../src/query/measure/measure-sink.ts';
import { MeasureTable } from '../../src/query/measure/measure-table.ts';
import type { MeasureReads } from '../../src/service/measure-passes.ts';
import { type GroupRequest, groupSpans } from '../../src/service/span-groups.ts';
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
export function groupByJoin({ searches, executor }: NodeReadApi, request: GroupRequest, query: TraceCondition) {
  const traces: TraceCondition = {
    kind: 'and',
    operands: [query, { kind: 'none', spans: matchName('service', 'absent') }],
  };
  const tabulateSpans: MeasureReads['statistics']['tabulateSpans'] = (_consistency, measureQuery) =>
    searches.withSearchView(Infinity, null, async (view) => {
      const { time } = measureQuery;
      const table = new MeasureTable(planMeasures(measureQuery));
      const { gaps, searchedToNs, maxCopies } = await scanMatchingSpans(
        { traces, time, tuning: { fewTraces: 0, trialTraces: 8 } },
        { ...view, memory: new MemoryBudget(4 * KiB).open() },
        new MeasureSink(table, { condition: getPrimarySpanCondition(traces), roots: undefined }),
      );
      const completeFromMs = searchedToNs === null && gaps.length === 0 ? 0 : Infinity;
      return {
        result: { table, maxDuplicates: maxCopies, completeFromMs, retainedFromMs: 0 },
        gaps: view.findRangeGaps?.(time) ?? [],
      };
    });
  return groupSpans({ statistics: { tabulateSpans }, executor }, null, request, traces);
}
