/**
 * Finds the traces for a query with several spansets, such as `{ a } >> { b }`. Only some of its spans must start in the
 * time range. The related ones can be anywhere in the log, so the search is a join (join/trace-join.ts).
 */
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import { type JoinEnd, joinTraces } from '../join/trace-join.ts';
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
  /** The IDs of traces that need not be read. */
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
      if (skippedIds.has(traceId)) return;
      const sets = yield* runStages(yield* buildSpanTree(spans));
      if (sets.length > 0) yield* visit(traceId, sets, spans);
      // An expired span may have connected the others.
      else undecidedGaps = mergeGaps(undecidedGaps, gaps);
    },
    visitRows: (table, rows) =>
      view.executor.run(table.selectRows((row) => !skippedIds.has(table.ids.getId(row).toHex()), rows)),
  });
  return { ...end, gaps: mergeGaps(end.gaps, undecidedGaps) };
}
