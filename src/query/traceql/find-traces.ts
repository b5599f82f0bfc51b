/** Searches with TraceQL. The native search finds candidate traces, and the pipeline then runs on each whole trace. */
import type { TraceSummary } from '../filter/trace-matcher.ts';
import { search, type SearchOptions } from '../search/search.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { type ProjectedSpanSet, compileProjection } from './projection.ts';
import { compileStages, type SpanSet } from './pipeline.ts';
import { buildSpanTree } from './span-tree.ts';
import type { Stage, TraceqlQuery } from './ast.ts';
import { toCandidateCondition } from './translate.ts';

export interface TraceqlResult {
  readonly summary: TraceSummary;
  readonly sets: readonly ProjectedSpanSet[];
}

export interface SearchProgress {
  /** All spans that start after this time were searched. Null if the search is complete. */
  readonly searchedToNs: bigint | null;
}

export interface TraceqlSearch {
  readonly query: TraceqlQuery;
  /** A trace must have a matching span that starts in this range. */
  readonly time: TimeRangeNs;
  /** Maximum number of traces. */
  readonly limit: number;
  readonly maxSpansPerSet: number;
}

/** Returns traces in descending order of start time. */
export async function findTraces(
  { query, time, limit, maxSpansPerSet }: TraceqlSearch,
  options: SearchOptions,
): Promise<SearchProgress & { readonly traces: readonly TraceqlResult[] }> {
  const project = compileProjection(query.spans, maxSpansPerSet);
  const projections = new Map<string, { readonly sets: readonly ProjectedSpanSet[]; readonly rankNs: bigint }>();
  const results = searchTraces(
    query.spans,
    { time, limit: query.isMostRecent ? Infinity : limit },
    options,
    function* (traceId, sets, rankNs) {
      projections.set(traceId, { sets: yield* project(sets), rankNs });
    },
  );
  const traces: TraceqlResult[] = [];
  const sortNewestFirst = (): TraceqlResult[] =>
    traces.sort((a, b) => (a.summary.startNs > b.summary.startNs ? -1 : 1));
  for (;;) {
    const step = await results.next();
    if (step.done === true) return { traces: sortNewestFirst().slice(0, limit), searchedToNs: step.value.searchedToNs };
    const { sets, rankNs } = projections.get(step.value.traceId) ?? { sets: [], rankNs: 0n };
    projections.delete(step.value.traceId);
    traces.push({ summary: step.value, sets });
    // Results arrive in descending order of `rankNs`, the start of their newest matching span. A trace starts no later
    // than that, so the page is final once the rank has fallen to the start of the page's last trace.
    const lastOnPage = query.isMostRecent ? sortNewestFirst()[limit - 1] : undefined;
    if (lastOnPage === undefined || rankNs > lastOnPage.summary.startNs) continue;
    await results.return({ searchedToNs: null });
    return { traces: traces.slice(0, limit), searchedToNs: null };
  }
}

/** Yields the traces in which the pipeline finds any spans, after passing their spansets to `visit`. */
export async function* searchTraces(
  stage: Stage,
  { time, limit }: Pick<TraceqlSearch, 'time' | 'limit'>,
  options: SearchOptions,
  visit: (traceId: string, sets: readonly SpanSet[], rankNs: bigint) => Generator<void, void, void>,
): AsyncGenerator<TraceSummary, SearchProgress, void> {
  const runStages = compileStages(stage);
  const { isTruncated, searchedToNs } = yield* search(
    { traces: toCandidateCondition(stage), time, limit, after: null },
    {
      ...options,
      visit: function* (traceId, spans, rankNs) {
        const sets = yield* runStages(yield* buildSpanTree(spans));
        if (sets.length === 0) return false;
        yield* visit(traceId, sets, rankNs);
        return true;
      },
    },
  );
  return { searchedToNs: isTruncated ? searchedToNs : null };
}
