/**
 * Finds the traces for a query with several spansets, such as `{ a } >> { b }`. Only some of its spans must start in the
 * time range. The related ones can be anywhere in the log, so the search is a join (join/trace-join.ts).
 */
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import { getJoinSource, type JoinEnd, joinTraces } from '../join/trace-join.ts';
import { createRowSink } from '../join/trace-table.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import type { SpanSlice } from '../spans/span-slice.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import type { Stage } from './ast.ts';
import { compileStages, type SpanSet } from './pipeline.ts';
import { buildSpanTree } from './span-tree.ts';
import { toCandidateCondition } from './translate.ts';

export interface WholeTraceSearch {
  readonly stage: Stage;
  /** A trace needs a span that meets this condition and starts in `time`. */
  readonly anchor: SpanCondition;
  readonly time: TimeRangeNs;
  /** The IDs of traces that were already tested. They are not visited, but one that is undecided is still a gap. */
  readonly skippedIds?: ReadonlySet<string>;
  readonly isDone?: () => boolean;
}

export type SpanSetVisitor = (
  traceId: string,
  sets: readonly SpanSet[],
  spans: readonly SpanSlice[],
) => Generator<void, void, void>;

/** Visits each trace in which the pipeline finds any spans. The view must not include the archive. */
export async function visitWholeTraces(
  { stage, anchor, time, skippedIds = new Set(), isDone }: WholeTraceSearch,
  view: ReadView,
  visit: SpanSetVisitor,
): Promise<JoinEnd> {
  const runStages = compileStages(stage);
  const traces = { kind: 'and', operands: [{ kind: 'some', spans: anchor }, toCandidateCondition(stage)] } as const;
  let undecidedGaps: readonly Gap[] = [];
  const end = await joinTraces({ traces, time, prefersSemiJoin: true }, view, {
    isDone,
    *visitTrace(spans, id, gaps) {
      const traceId = id.toHex();
      const isSkipped = skippedIds.has(traceId);
      if (isSkipped && gaps.length === 0) return;
      const sets = yield* runStages(yield* buildSpanTree(spans));
      // An expired span may have connected the others.
      if (sets.length === 0) undecidedGaps = mergeGaps(undecidedGaps, gaps);
      else if (!isSkipped) yield* visit(traceId, sets, spans);
    },
    async visitRows(table, rows) {
      const { executor, expiry, deadlineMs } = view;
      const skipped = await executor.run(table.selectRows((row) => skippedIds.has(table.ids.getId(row).toHex()), rows));
      const isSettled = new Uint8Array(table.size);
      for (const row of skipped) isSettled[row] = 1;
      if (skipped.length > 0 && expiry?.getRetainedFromMs() !== 0) {
        const among = await executor.run(table.selectIds(skipped));
        const sink = createRowSink(table.ids, (row) => (isSettled[row] = 0));
        if (!(await getJoinSource(view).findExpired(among, sink, deadlineMs))) return rows;
      }
      return executor.run(table.selectRows((row) => isSettled[row] === 0, rows));
    },
  });
  return { ...end, gaps: mergeGaps(end.gaps, undecidedGaps) };
}
