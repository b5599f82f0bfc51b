/** Groups spans on a bare read view, as a node does on its own. */
import type { TraceCondition } from '../../src/query/language/query.ts';
import { tabulateSpans } from '../../src/query/measure/tabulate-spans.ts';
import type { ReadView } from '../../src/query/read-view.ts';
import { asIndex } from '../../src/raft/types.ts';
import type { MeasureReads } from '../../src/service/measure-passes.ts';
import { type GroupRequest, groupSpans, type SpanGroupsResult } from '../../src/service/span-groups.ts';

export async function groupInView(
  view: ReadView,
  traces: TraceCondition,
  request: GroupRequest,
): Promise<SpanGroupsResult> {
  const statistics: MeasureReads['statistics'] = {
    tabulateSpans: async (_consistency, query) => ({
      result: { ...(await tabulateSpans(view, query)), retainedFromMs: 0 },
      applied: asIndex(0),
      mode: 'cp',
      consistency: 'stale',
      gaps: [],
    }),
  };
  return (await groupSpans({ statistics, executor: view.executor }, null, request, traces)).result;
}
