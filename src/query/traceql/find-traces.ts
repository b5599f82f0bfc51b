/** Searches with TraceQL. The native search finds candidate traces, and the pipeline then runs on each whole trace. */
import type { Gap } from '../../common/gaps.ts';
import { dayMs, nsPerMs } from '../../common/units.ts';
import { TraceMatcher, type TraceSummary } from '../filter/trace-matcher.ts';
import type { TraceCondition } from '../language/query.ts';
import { drainSearch, search, type SearchOptions } from '../search/search.ts';
import { allTime, intersectTimeRanges, type TimeRangeNs } from '../time/time-range.ts';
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

interface SearchCoverage extends SearchProgress {
  /** Has `not-searched` if candidates were left untested although the page is not full. */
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
    if (step.done === true) {
      const coverage =
        step.value.searchedToNs === null
          ? await addStraddlingTraces(request, options, traces)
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

/** The number of traces that `addStraddlingTraces` tests per spanset inside the time range, and on each side of it. */
export const maxStraddlingCandidates = 500;
/** How far outside the time range a spanset may start. */
const straddlingMarginNs = BigInt(dayMs) * nsPerMs;

const listGroups = (condition: TraceCondition): TraceCondition[] =>
  'operands' in condition ? condition.operands.flatMap(listGroups) : [condition];

const requiresSeveralGroups = (condition: TraceCondition): boolean =>
  'operands' in condition && (condition.kind === 'and' || condition.operands.some(requiresSeveralGroups));

/** Whether every trace that meets `condition` meets one of the `groups`. */
function isCoveredBy(condition: TraceCondition, groups: ReadonlySet<TraceCondition>): boolean {
  if (!('operands' in condition)) return groups.has(condition);
  const isCovered = (operand: TraceCondition): boolean => isCoveredBy(operand, groups);
  return condition.kind === 'and' ? condition.operands.some(isCovered) : condition.operands.every(isCovered);
}

/**
 * `searchTraces` requires all spansets of `&&` and of structural operators in the time range, which lets the rarest one
 * drive it. This fills up its `results` with the traces that have only some of them there. Any spanset can match every
 * trace, so each contributes a limited number of candidates, which include all traces of a rare one.
 */
async function addStraddlingTraces(
  { query, time, limit, maxSpansPerSet }: TraceqlSearch,
  options: SearchOptions,
  results: TraceqlResult[],
): Promise<SearchCoverage> {
  const condition = toCandidateCondition(query.spans);
  if (!requiresSeveralGroups(condition)) return fullCoverage;
  const groups = listGroups(condition);
  const runStages = compileStages(query.spans);
  const project = compileProjection(query.spans, maxSpansPerSet);
  const testedIds = new Set(results.map(({ summary }) => summary.traceId));
  const visit: SearchOptions['visit'] = function* (traceId, spans) {
    if (testedIds.has(traceId)) return;
    testedIds.add(traceId);
    const sets = yield* runStages(yield* buildSpanTree(spans));
    if (sets.length === 0) return;
    const matcher = new TraceMatcher({ kind: 'or', operands: groups }, time);
    yield* matcher.evaluate(spans);
    if (matcher.rank !== null) results.push({ summary: matcher.summarize(traceId), sets: yield* project(sets) });
  };
  const before = intersectTimeRanges(allTime, { fromNs: time.fromNs - straddlingMarginNs, toNs: time.fromNs - 1n });
  const after = intersectTimeRanges(allTime, { fromNs: time.toNs + 1n, toNs: time.toNs + straddlingMarginNs });
  // The groups that have no untested candidates.
  const testedInside = new Set(groups);
  const testedOutside = new Set(groups);
  for (const range of [time, before, after].filter(({ fromNs, toNs }) => fromNs <= toNs)) {
    const tested = range === time ? testedInside : testedOutside;
    for (const traces of tested) {
      if (results.length >= limit) return fullCoverage;
      // A full page can have a cursor although no trace remains, so the page has room for one more.
      const request = { traces, time: range, limit: maxStraddlingCandidates + 1, after: null };
      const { isTruncated, next } = await drainSearch(search(request, { ...options, isOnlyPage: true, visit }));
      if (isTruncated) return { searchedToNs: time.fromNs, gaps: [] };
      if (next !== null) tested.delete(traces);
    }
    // Every result has a spanset in the time range, so the candidates there include them all.
    if (testedInside.size === groups.length) return fullCoverage;
  }
  // Every missing result also has a spanset outside the range, and has each spanset that the query requires.
  const isComplete =
    testedOutside.size === groups.length || isCoveredBy(condition, testedInside.intersection(testedOutside));
  return isComplete || results.length >= limit
    ? fullCoverage
    : { searchedToNs: null, gaps: [{ kind: 'not-searched', reason: 'sample' }] };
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
