/** Searches with TraceQL. The native search finds candidate traces, and the pipeline then runs on each whole trace. */
import type { Gap } from '../../common/gaps.ts';
import { TraceMatcher, type TraceSummary } from '../filter/trace-matcher.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { TraceCondition } from '../language/query.ts';
import { drainSearch, search, type SearchOptions } from '../search/search.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { type ProjectedSpanSet, compileProjection } from './projection.ts';
import { compileStages, type SpanSet } from './pipeline.ts';
import { buildSpanTree } from './span-tree.ts';
import type { Stage, TraceqlQuery } from './ast.ts';
import { toCandidateCondition } from './translate.ts';
import { type SpanSetVisitor, visitWholeTraces } from './whole-traces.ts';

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

interface SearchCoverage extends SearchProgress {
  /** Reports the candidates that were left untested or undecided although the page is not full. */
  readonly gaps: readonly Gap[];
}

const fullCoverage: SearchCoverage = { searchedToNs: null, gaps: [] };

/** Returns traces in descending order of start time. */
export async function findTraces(
  request: TraceqlSearch,
  options: SearchOptions,
): Promise<SearchCoverage & { readonly traces: readonly TraceqlResult[] }> {
  const { query, time, limit, maxSpansPerSet } = request;
  const project = compileProjection(query.spans, maxSpansPerSet);
  const projections = new Map<string, { readonly sets: readonly ProjectedSpanSet[]; readonly rankNs: bigint }>();
  const testedIds = new Set<string>();
  const results = searchTraces(
    query.spans,
    { time, limit: query.isMostRecent ? Infinity : limit, testedIds },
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
    if (step.done === true) {
      const coverage =
        step.value.searchedToNs === null
          ? await addStraddlingTraces(request, options, traces, testedIds)
          : { ...step.value, gaps: [] };
      return { traces: sortNewestFirst().slice(0, limit), ...coverage };
    }
    const { sets, rankNs } = projections.get(step.value.traceId) ?? { sets: [], rankNs: 0n };
    projections.delete(step.value.traceId);
    traces.push({ summary: step.value, sets });
    // Results arrive in descending order of `rankNs`, the start of their newest matching span. A trace starts no later
    // than that, so the page is final once the rank has fallen to the start of the page's last trace.
    const lastOnPage = query.isMostRecent ? sortNewestFirst()[limit - 1] : undefined;
    if (lastOnPage === undefined || rankNs > lastOnPage.summary.startNs) continue;
    await results.return({ searchedToNs: null });
    return { traces: traces.slice(0, limit), ...fullCoverage };
  }
}

/** The number of traces that `addStraddlingTraces` tests per spanset in a search of the archive. */
const maxArchivedCandidates = 500;

const listGroups = (condition: TraceCondition): TraceCondition[] =>
  'operands' in condition ? condition.operands.flatMap(listGroups) : [condition];

const requiresSeveralGroups = (condition: TraceCondition): boolean =>
  'operands' in condition && (condition.kind === 'and' || condition.operands.some(requiresSeveralGroups));

/**
 * `searchTraces` requires all spansets of `&&` and of structural operators in the time range, which lets the rarest one
 * drive it. This fills up its `results` with the traces that have only some of them there.
 */
async function addStraddlingTraces(
  { query: { spans: stage }, time, limit, maxSpansPerSet }: TraceqlSearch,
  options: SearchOptions,
  results: TraceqlResult[],
  testedIds: Set<string>,
): Promise<SearchCoverage> {
  const condition = toCandidateCondition(stage);
  const isDone = (): boolean => results.length >= limit;
  if (!requiresSeveralGroups(condition) || isDone()) return fullCoverage;
  const groups = listGroups(condition);
  const anyGroup: TraceCondition = { kind: 'or', operands: groups };
  const project = compileProjection(stage, maxSpansPerSet);
  const addResult: SpanSetVisitor = function* (traceId, sets, spans) {
    const matcher = new TraceMatcher(anyGroup, time);
    yield* matcher.evaluate(spans);
    if (matcher.rank !== null) results.push({ summary: matcher.summarize(traceId), sets: yield* project(sets) });
  };
  if (options.remote === undefined || options.remote.join !== undefined) {
    const request = { stage, anchor: getPrimarySpanCondition(anyGroup), time, skippedIds: testedIds, isDone };
    const end = await visitWholeTraces(request, options, addResult);
    return isDone() ? fullCoverage : end;
  }

  // A join does not cover the archive. Any spanset can match every trace, so each contributes limited candidates.
  const runStages = compileStages(stage);
  const visit: SearchOptions['visit'] = function* (traceId, spans) {
    if (testedIds.has(traceId)) return;
    testedIds.add(traceId);
    const sets = yield* runStages(yield* buildSpanTree(spans));
    if (sets.length > 0) yield* addResult(traceId, sets, spans);
  };
  let hasUntested = false;
  for (const traces of groups) {
    // A full page can have a cursor although no trace remains, so the page has room for one more.
    const request = { traces, time, limit: maxArchivedCandidates + 1, after: null };
    const { isTruncated, next } = await drainSearch(search(request, { ...options, isOnlyPage: true, visit }));
    if (isDone()) return fullCoverage;
    if (isTruncated) return { searchedToNs: time.fromNs, gaps: [] };
    hasUntested ||= next !== null;
  }
  return hasUntested ? { searchedToNs: null, gaps: [{ kind: 'not-searched', reason: 'sample' }] } : fullCoverage;
}

/** Yields the traces in which the pipeline finds any spans, after passing their spansets to `visit`. Adds all traces that it has read to `testedIds`. */
export async function* searchTraces(
  stage: Stage,
  { time, limit, testedIds }: Pick<TraceqlSearch, 'time' | 'limit'> & { readonly testedIds?: Set<string> },
  options: SearchOptions,
  visit: (traceId: string, sets: readonly SpanSet[], rankNs: bigint) => Generator<void, void, void>,
): AsyncGenerator<TraceSummary, SearchProgress, void> {
  const runStages = compileStages(stage);
  const { isTruncated, searchedToNs } = yield* search(
    { traces: toCandidateCondition(stage), time, limit, after: null },
    {
      ...options,
      visit: function* (traceId, spans, rankNs) {
        testedIds?.add(traceId);
        const sets = yield* runStages(yield* buildSpanTree(spans));
        if (sets.length === 0) return false;
        yield* visit(traceId, sets, rankNs);
        return true;
      },
    },
  );
  return { searchedToNs: isTruncated ? searchedToNs : null };
}
