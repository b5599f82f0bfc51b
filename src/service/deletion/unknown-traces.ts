/** Searches for the traces that redaction leaves unknown for a deletion (search-plan.ts). */
import type { TraceCondition } from '../../query/language/query.ts';
import { includePlaceholderSpans } from '../../query/language/record-condition.ts';
import { isTraceIdLookup } from '../../query/language/trace-id-conditions.ts';
import { allTime, type TimeRangeNs } from '../../query/time/time-range.ts';
import { dependsOnWholeTrace } from '../partial-match.ts';
import type { SearchPageRequest } from '../searches.ts';
import type { DeletionSearchPlan } from './search-plan.ts';
import { type DeletionSearchService, readSearchPages } from './traces-to-delete.ts';

/** One unknown trace makes the deletion incomplete. A few more can reveal further causes. */
const maxUnknownTraces = 20;

/** Adds gaps to the plan if any trace is unknown. Yields between pages, so that the caller can report progress. */
export async function* reportUnknownTraces(
  searches: DeletionSearchService,
  plan: DeletionSearchPlan,
  time: TimeRangeNs,
  signal: AbortSignal,
): AsyncGenerator<void, void, void> {
  async function* hasResults(
    traces: TraceCondition,
    range: TimeRangeNs,
    options: Pick<SearchPageRequest, 'limit' | 'visit'>,
  ): AsyncGenerator<void, boolean, void> {
    for await (const page of readSearchPages(
      searches,
      { query: { traces, lastMs: null }, time: range },
      signal,
      options,
    )) {
      if (page.traces.length > 0) return true;
      if (page.end.next !== null) yield;
    }
    return false;
  }
  if (plan.unknownStamps.length === 0) return;
  const stamped = includePlaceholderSpans({ kind: 'some', spans: { kind: 'or', operands: plan.unknownStamps } });
  const possible = includePlaceholderSpans(plan.possibleTraces);
  // Usually no span has such a stamp. Showing that takes a scan of the resources, but no lookups.
  const stampTime = dependsOnWholeTrace(possible) ? allTime : time;
  if (!isTraceIdLookup(possible) && !(yield* hasResults(stamped, stampTime, { limit: 1 }))) return;
  const candidates: TraceCondition =
    possible.kind === 'some' && stamped.kind === 'some'
      ? { kind: 'some', spans: { kind: 'and', operands: [possible.spans, stamped.spans] } }
      : possible;
  yield* hasResults(candidates, time, { limit: maxUnknownTraces, visit: plan.createUnknownCheck(time) });
}
