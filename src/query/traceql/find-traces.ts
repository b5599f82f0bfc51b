/** Searches with TraceQL: the search finds traces that may match, and the query then runs over each whole trace. */
import type { TraceSummary } from '../filter/trace-matcher.ts';
import { search, type SearchOptions } from '../search/search.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { type AnsweredSet, answerFor } from './answer.ts';
import { compileStages, type SpanSet } from './run.ts';
import { placing } from './span-tree.ts';
import type { Stage, TraceqlQuery } from './syntax.ts';
import { traceCondition } from './translate.ts';

export interface FoundTrace {
  readonly summary: TraceSummary;
  readonly sets: readonly AnsweredSet[];
}

/** How far a search got. null: it is done. */
export interface Progress {
  /** Everything that starts later was searched: ns since the Unix epoch. */
  readonly searchedToNs: bigint | null;
}

export interface TraceqlSearch {
  readonly query: TraceqlQuery;
  /** Traces with a matching span that starts in this time count. */
  readonly time: TimeRangeNs;
  /** Traces, at most. */
  readonly limit: number;
  /** Spans of each set, at most. */
  readonly spansMax: number;
}

/** Those that start last come first. */
export async function findTraces(
  { query, time, limit, spansMax }: TraceqlSearch,
  options: SearchOptions,
): Promise<Progress & { readonly traces: readonly FoundTrace[] }> {
  const answer = answerFor(query.spans, spansMax);
  const answers = new Map<string, { readonly sets: readonly AnsweredSet[]; readonly rankNs: bigint }>();
  const found = searchTraces(
    query.spans,
    { time, limit: query.isMostRecent ? Infinity : limit },
    options,
    function* (traceId, sets, rankNs) {
      answers.set(traceId, { sets: yield* answer(sets), rankNs });
    },
  );
  const traces: FoundTrace[] = [];
  const newestFirst = (): FoundTrace[] => traces.sort((a, b) => (a.summary.startNs > b.summary.startNs ? -1 : 1));
  for (;;) {
    const step = await found.next();
    if (step.done === true) return { traces: newestFirst().slice(0, limit), searchedToNs: step.value.searchedToNs };
    const { sets, rankNs } = answers.get(step.value.traceId) ?? { sets: [], rankNs: 0n };
    answers.delete(step.value.traceId);
    traces.push({ summary: step.value, sets });
    // No trace starts after its rank, and those that follow rank lower.
    const last = query.isMostRecent ? newestFirst()[limit - 1] : undefined;
    if (last === undefined || rankNs > last.summary.startNs) continue;
    await found.return({ searchedToNs: null });
    return { traces: traces.slice(0, limit), searchedToNs: null };
  }
}

/** Calls `take` with what the stages find in each trace, and yields the traces in which they find anything. */
export async function* searchTraces(
  stage: Stage,
  { time, limit }: Pick<TraceqlSearch, 'time' | 'limit'>,
  options: SearchOptions,
  take: (traceId: string, sets: readonly SpanSet[], rankNs: bigint) => Generator<void, void, void>,
): AsyncGenerator<TraceSummary, Progress, void> {
  const run = compileStages(stage);
  const { isCut, searchedToNs } = yield* search(
    { traces: traceCondition(stage), time, limit, after: null },
    {
      ...options,
      visit: function* (traceId, spans, rankNs) {
        const sets = yield* run(yield* placing(spans));
        if (sets.length === 0) return false;
        yield* take(traceId, sets, rankNs);
        return true;
      },
    },
  );
  return { searchedToNs: isCut ? searchedToNs : null };
}
