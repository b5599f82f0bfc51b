/**
 * Finds all traces that match the query of a deletion, in the archive and in the log up to the entry at which the
 * search started.
 *
 * The search begins as a ranked search, which is paginated and looks up each trace. Once enough traces have matched to
 * justify a scan of the log, it finds the rest as a set (trace-set-search.ts), which takes about 64 bytes per trace. It
 * stays with the ranked search, or returns to it, if it needs the archive, if a partly expired trace could be
 * undecided, or if the set search gives up.
 */
import { createBugError } from '../../common/errors.ts';
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import type { Query, TraceCondition } from '../../query/language/query.ts';
import type { ReadView } from '../../query/read-view.ts';
import { MatchingSpanCollector } from '../../query/search/matching-spans.ts';
import {
  canSearchAsSet,
  defaultBytesPerLookup,
  estimateScanCost,
  type TraceSetOptions,
  TraceSetSearch,
} from '../../query/search/trace-set-search.ts';
import type { SpanSlice } from '../../query/spans/span-slice.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import { isMonotoneCondition } from '../partial-match.ts';
import { decodePageToken, type SearchContinuation } from '../page-token.ts';
import type { SearchService, SearchPageRequest } from '../searches.ts';
import { maxUndecidedIds } from './location-gaps.ts';
import { SupersededMatchFilter } from './superseded-matches.ts';

export interface DeletionCriteria {
  readonly query: Query;
  /** A trace is selected if a matching span started in this range. The entire trace is then deleted. */
  readonly time: TimeRangeNs;
  /** Whether the condition also tests the resource and scope of log records (log-sources.ts). */
  readonly includesLogSources?: boolean;
}

/** One page of matching traces. */
export interface DeletionCandidates {
  /** 32 hex digits each. */
  readonly traceIds: readonly string[];
  /** The number of spans in these traces. */
  readonly spans: number;
  /** The number of those spans that match the query. */
  readonly matching: number;
  /** All matching traces newer than this have been found. Null if the search is complete. */
  readonly searchedToNs: bigint | null;
}

/** The data that the search could not examine, up to and including this page. */
export interface SkippedData {
  /** The gaps of the time range are known only on the last page. */
  readonly gaps: readonly Gap[];
  /** Some of the traces that were left out, because their match depends on expired spans or a superseded version. */
  readonly undecidedIds: readonly string[];
}

export type DeletionSearchService = Pick<SearchService, 'readPage' | 'needsArchive' | 'withContinuationView'>;

export interface DeletionSearchTuning extends TraceSetOptions {
  /** After each page, the search releases its permit so that other searches can run. */
  readonly tracesPerPage: number;
}

type DeletionPages<Result> = AsyncGenerator<DeletionCandidates & SkippedData, Result, void>;

const defaultTuning: DeletionSearchTuning = {
  tracesPerPage: 2_000,
  maxTraces: limits.deletionTracesMax,
  bytesPerLookup: defaultBytesPerLookup,
};

/**
 * The set search starts once the ranked search has cost this fraction of a scan of the log. Starting earlier would
 * suspend the progress reports of a long search for rare traces, without making it faster.
 */
const rankedCostFraction = 1 / 8;

/** Collects examples of the traces that a search leaves out. */
class UndecidedTraces {
  /** The lowest IDs, so that they do not depend on the order of the search. */
  ids: readonly string[] = [];
  readonly #filter: SupersededMatchFilter;

  constructor({ query, time }: DeletionCriteria) {
    this.#filter = new SupersededMatchFilter(query.traces, time);
  }

  add(traceId: string): void {
    this.ids = [...new Set([...this.ids, traceId])].toSorted().slice(0, maxUndecidedIds);
  }

  /** Returns whether a matching trace may be deleted, and adds it otherwise. */
  *confirmMatch(traceId: string, spans: readonly SpanSlice[]): Generator<void, boolean, void> {
    if (!(yield* this.#filter.isUndecided(spans))) return true;
    this.add(traceId);
    return false;
  }
}

/** `signal` aborts the search. Rejects with the same errors as `SearchService.readPage`. */
export async function* findTracesToDelete(
  searchService: DeletionSearchService,
  { query, time }: DeletionCriteria,
  signal: AbortSignal,
  tuning = defaultTuning,
): DeletionPages<void> {
  let canUseSetSearch = canSearchAsSet(query.traces);
  let setSearch: TraceSetSearch | null = null;
  let scanCost: number | null = null;
  let traceCount = 0;
  const undecided = new UndecidedTraces({ query, time });
  const confirmMatch = (traceId: string, spans: readonly SpanSlice[]) => undecided.confirmMatch(traceId, spans);
  for await (const { page, logToken } of readRankedPages(searchService, { query, time }, undecided, signal, tuning)) {
    yield page;
    if (!canUseSetSearch || logToken === null) continue;
    setSearch ??= new TraceSetSearch({ traces: query.traces, time, confirmMatch }, tuning);
    setSearch.exclude(page.traceIds);
    traceCount += page.traceIds.length;
    if (traceCount < tuning.tracesPerPage) continue;
    const continuation = decodePageToken({ query, after: logToken });
    if (continuation === null) throw createBugError('a page token has no continuation');
    scanCost ??= await measureScanCost(searchService, continuation, tuning);
    if (traceCount < rankedCostFraction * scanCost) continue;
    const state = { query, setSearch, continuation, undecided, lastPage: page };
    if (yield* readSetPages(searchService, state, signal, tuning)) return;
    canUseSetSearch = false;
    setSearch = null;
  }
}

async function measureScanCost(
  searchService: DeletionSearchService,
  continuation: SearchContinuation,
  { bytesPerLookup }: TraceSetOptions,
): Promise<number> {
  const estimate = async (view: ReadView): Promise<number> => estimateScanCost(view, bytesPerLookup);
  return (await searchService.withContinuationView(continuation, limits.searchWorkMs, estimate)).result;
}

/** The state with which the set search continues a ranked search. */
interface SetSearchState {
  readonly query: Query;
  readonly setSearch: TraceSetSearch;
  readonly continuation: SearchContinuation;
  readonly undecided: UndecidedTraces;
  /** The last page of the ranked search. */
  readonly lastPage: DeletionCandidates & SkippedData;
}

/** Yields the remaining traces. Returns false, without having yielded any, if the ranked search must find them. */
async function* readSetPages(
  searchService: DeletionSearchService,
  { query, setSearch, continuation, undecided, lastPage }: SetSearchState,
  signal: AbortSignal,
  { tracesPerPage }: DeletionSearchTuning,
): DeletionPages<boolean> {
  const { position, time } = continuation;
  const runStep = <Result>(step: (view: ReadView) => Promise<Result>) => {
    signal.throwIfAborted();
    return searchService.withContinuationView(continuation, limits.searchWorkMs, step);
  };
  let gaps: readonly Gap[];
  for (;;) {
    const step = await runStep(async (view) => {
      const state = await setSearch.advance(view, position);
      const hasExpired = (view.expiry?.getRetainedFromMs() ?? 0) > 0;
      return hasExpired && !isMonotoneCondition(query.traces) ? 'abandoned' : state;
    });
    // Traces may have expired from the log into the archive before the step reached them.
    if (step.result === 'abandoned' || (await searchService.needsArchive({ query, time }))) return false;
    gaps = mergeGaps(lastPage.gaps, step.gaps);
    if (step.result === 'finished') break;
    // An empty page keeps the client's connection from timing out.
    yield { ...lastPage, traceIds: [], spans: 0, matching: 0 };
  }
  for (;;) {
    const { result } = await runStep((view) => view.executor.run(setSearch.takeResults(tracesPerPage, view.isDeleted)));
    const { isLast, ...batch } = result;
    yield { ...lastPage, ...batch, undecidedIds: undecided.ids, ...(isLast && { searchedToNs: null, gaps }) };
    if (isLast) return true;
  }
}

/** `logToken` is the token of the next page. It is null after the last page, and once the archive is being searched. */
async function* readRankedPages(
  searchService: DeletionSearchService,
  { query, time }: DeletionCriteria,
  undecided: UndecidedTraces,
  signal: AbortSignal,
  { tracesPerPage }: DeletionSearchTuning,
): AsyncGenerator<{ readonly page: DeletionCandidates & SkippedData; readonly logToken: string | null }, void, void> {
  const createCollector = (): MatchingSpanCollector =>
    new MatchingSpanCollector(query.traces, { order: 'newest', maxSpansPerTrace: 0, columns: [] });
  let collector = createCollector();
  let gaps: readonly Gap[] = [];
  for await (const { traces, end, includesArchive } of readSearchPages(searchService, { query, time }, signal, {
    limit: tracesPerPage,
    *visit(traceId, spans, rankNs, range): Generator<void, boolean, void> {
      if (!(yield* undecided.confirmMatch(traceId, spans))) return false;
      yield* collector.visit(traceId, spans, rankNs, range);
      return true;
    },
    onUndecided: (traceId) => undecided.add(traceId),
  })) {
    gaps = mergeGaps(gaps, end.gaps);
    const page = {
      traceIds: traces.map(({ traceId }) => traceId),
      spans: traces.reduce((sum, { spans }) => sum + spans, 0),
      matching: traces.reduce((sum, { traceId }) => sum + collector.takeMatches(traceId).matches, 0),
      searchedToNs: end.searchedToNs,
      gaps,
      undecidedIds: undecided.ids,
    };
    collector = createCollector();
    yield { page, logToken: includesArchive ? null : end.next };
  }
}

type SearchPage = Awaited<ReturnType<SearchService['readPage']>> & { readonly includesArchive: boolean };

/** Resolves with the ID of one matching trace, or with none. A partly expired trace counts by its remaining spans. */
export async function findExampleTraces(
  searchService: DeletionSearchService,
  { traces, time }: { readonly traces: TraceCondition; readonly time: TimeRangeNs },
  signal: AbortSignal,
): Promise<string[]> {
  const criteria = { query: { traces, lastMs: null }, time };
  for await (const page of readSearchPages(searchService, criteria, signal, { limit: 1 }))
    if (page.traces.length > 0) return page.traces.map(({ traceId }) => traceId);
  return [];
}

/**
 * Yields all pages of a search, which includes the archive if that can affect the result. Without `onUndecided`, a
 * partly expired trace is judged by its remaining spans.
 */
export async function* readSearchPages(
  searchService: DeletionSearchService,
  criteria: DeletionCriteria,
  signal: AbortSignal,
  options: Pick<SearchPageRequest, 'limit' | 'visit' | 'onUndecided'>,
): AsyncGenerator<SearchPage, void, void> {
  let includesArchive = await searchService.needsArchive(criteria);
  let pageToken: string | null = null;
  for (;;) {
    signal.throwIfAborted();
    const pageRequest: SearchPageRequest = {
      ...criteria,
      ...options,
      after: pageToken,
      includesPartialTraces: options.onUndecided === undefined,
      timeBudgetMs: includesArchive ? limits.archiveSearchMs / 2 : limits.searchStreamMs,
      ...(includesArchive && { archive: signal }),
    };
    const page = await searchService.readPage(pageRequest, null);
    if (!includesArchive && (await searchService.needsArchive(criteria))) {
      // Traces may have expired from the log before this page reached them, so repeat it with the archive.
      includesArchive = true;
      continue;
    }
    pageToken = page.end.next;
    yield { ...page, includesArchive };
    if (pageToken === null) return;
  }
}
