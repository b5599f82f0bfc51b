/**
 * State of the trace search. Results stream in, in the selected order. They are kept when the user opens a trace and returns,
 * and are replaced only by a successful response, so an unreachable node does not clear the list.
 */
import { signal } from '@preact/signals';
import { hasAgents } from '../../agent-detection.ts';
import { ApiError, buildRequestPath, logOnly, streamJsonLines, type QueryParameters } from '../../api.ts';
import { onTracesDeleted } from '../../shared/deleted-traces.ts';
import { type QueryControl, runLongQuery } from '../../long-query.ts';
import { formatGapFields, parseGapFields } from '../../../src/common/gap-encoding.ts';
import { isArchivedGap, isPermanentGap } from '../../../src/common/gaps.ts';
import type { ProgressReport } from '../../../src/common/query-progress.ts';
import { recordSuccessfulSearch } from '../../search-box/saved-searches.ts';
import { getServerTimeMs } from '../../server-clock.ts';
import type { ListPosition } from './list-position.ts';
import { getListPeriod, ensureSpanCondition, hasNoStart, pinPeriod } from './search-period.ts';
import type { TraceOverview, RankedTrace } from '../../../src/common/api-types.ts';
import { getRankedDurationNs } from './trace-duration.ts';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';

/** The last line of a search response (docs/http.md). */
export type PageTrailer = Omit<ApiResponse<'searchTraces'>, 'traces'>;

export const hasExpiredGap = (trailer: PageTrailer | null): boolean =>
  trailer !== null && parseGapFields(trailer).some(isPermanentGap);

export const hasArchivedGap = (trailer: PageTrailer): boolean => parseGapFields(trailer).some(isArchivedGap);

export type TraceOrder = 'newest' | 'oldest' | 'longest';

export interface SearchCriteria {
  readonly q: string;
  /** Nanoseconds since the epoch, or null. */
  readonly from: string | null;
  readonly to: string | null;
  /** Restricts span durations to (`over`, `upTo`] ns. A null bound is unlimited. */
  readonly over: string | null;
  readonly upTo: string | null;
  readonly order: TraceOrder;
  /** Comma-separated attributes to show as columns. */
  readonly columns: string;
  /** Whether to list the matching spans instead of their traces. */
  readonly isSpanList?: boolean;
  /** The parameter `archive`. By default, the node searches the archive if the time range needs it. */
  readonly archive?: string;
}

/** Returns the query whose spans are counted. A trace list without span conditions counts root spans. */
export const getCountQuery = ({ q, isSpanList = false }: Pick<SearchCriteria, 'q' | 'isSpanList'>): string =>
  isSpanList ? q : ensureSpanCondition(q);

export const parseColumns = ({ columns }: Pick<SearchCriteria, 'columns'>): string[] =>
  columns.split(',').filter((name) => name !== '');

/** The node orders traces by the start of a matching span, but the list shows and sorts by their own start. */
export function sortTraces<Trace extends TraceOverview>(traces: readonly Trace[], order: TraceOrder): readonly Trace[] {
  if (order === 'longest') return traces.toSorted((a, b) => getRankedDurationNs(b) - getRankedDurationNs(a));
  const sign = order === 'oldest' ? -1 : 1;
  return traces.toSorted((a, b) => sign * Number(BigInt(b.startNs) - BigInt(a.startNs)));
}

export interface SearchState {
  readonly criteria: SearchCriteria;
  readonly traces: readonly RankedTrace[];
  /** The trailer of the last complete page, or null before the first. */
  readonly trailer: PageTrailer | null;
  readonly isLoading: boolean;
  /** Set while a page is loading as a long query. */
  readonly progress?: ProgressReport | null;
  /** The error of the last page request, or null. */
  readonly error: unknown;
  /** When the current results were requested. `elapsedMs` is how long the last page took. */
  readonly requestedAtMs: number;
  readonly elapsedMs: number;
  /** Like `requestedAtMs`, but a retry of the list keeps it, and so does not restart the chart's query. */
  readonly chartRequestedAtMs?: number;
  /** The server's time that the results reflect. Absent until the first page has arrived. */
  readonly atMs?: number;
  /** The position that the search restores. It ends the time range, and sets how many pages are loaded. */
  readonly start?: ListPosition | null;
}

interface PageRequest {
  readonly cursor: string | null;
  /** A search that has timed out is continued as a long query, which has progress and can be cancelled. */
  readonly isLong: boolean;
}

export const pageSize = 50;
/** Spans that arrive late can push the selected trace down. A restored list looks this far beyond its former end. */
const maxLateTraces = 10 * pageSize;
/** Maximum number of matching spans to request per trace, in a list of spans. Few traces have more. */
const maxMatchingSpans = 100;
/** Results older than this are fetched again when the user opens the list without a position. */
const maxResultAgeMs = 60_000;

export const currentSearch = signal<SearchState | null>(null);
let controller = new AbortController();
/** The most recently requested page. A null cursor stands for the first one. */
let lastPage: PageRequest = { cursor: null, isLong: false };
/** The result of `getRequestContext` when the current search started. */
let searchContext = '';

/** Identifies what the results depend on besides the criteria: the consistency level. */
const getRequestContext = (): string => buildRequestPath('');

/** Discards the results, so that they are not shown even if the next request fails. */
export function clearSearch(): void {
  controller.abort();
  currentSearch.value = null;
}
onTracesDeleted(clearSearch);

const isSameCriteria = (a: SearchCriteria, b: SearchCriteria): boolean => JSON.stringify(a) === JSON.stringify(b);

/** Returns the criteria that select the rows of a restored list. */
export const pinCriteria = (criteria: SearchCriteria, start: ListPosition | null): SearchCriteria =>
  start === null ? criteria : pinPeriod(criteria, start.atMs);

function needsMorePages(
  { traceCount, rowId }: ListPosition,
  traces: readonly RankedTrace[],
  trailer: PageTrailer,
): boolean {
  const lacksRow = rowId !== null && !traces.some(({ traceId }) => rowId.startsWith(traceId));
  return traces.length < traceCount + (lacksRow && trailer.isArchiveNext !== true ? maxLateTraces : 0);
}

export const isUnfiltered = ({ q, from, to, over, upTo }: SearchCriteria): boolean =>
  [q, from, to, over, upTo].every((value) => value === null || value === '');

/** Whether the search proves that no spans have been stored. */
export function isStoreEmpty({ criteria, traces, trailer, error }: SearchState): boolean {
  const isComplete =
    error === null &&
    trailer?.next === null &&
    !trailer.truncated &&
    !hasExpiredGap(trailer) &&
    !hasArchivedGap(trailer);
  return isComplete && traces.length === 0 && isUnfiltered(criteria);
}

/** Starts a search, unless the current results are those of `start`, or else fresh. */
export function ensureSearch(criteria: SearchCriteria, start: ListPosition | null = null): void {
  if (searchContext !== getRequestContext()) clearSearch();
  const search = currentSearch.peek();
  if (search !== null && search.error === null && isSameCriteria(search.criteria, criteria)) {
    const isFresh = search.trailer?.includesArchive === true || Date.now() - search.requestedAtMs < maxResultAgeMs;
    const hasRows = search.atMs === start?.atMs && search.traces.length >= (start?.traceCount ?? 0);
    if (start === null ? isFresh && search.start === null : hasRows || search.start === start) return;
  }
  startSearch(criteria, start);
}

/** Restarts from the first page. If the criteria are unchanged, the current results stay until new ones arrive. */
export function startSearch(criteria: SearchCriteria, start: ListPosition | null = null): void {
  searchContext = getRequestContext();
  const existingSearch = currentSearch.peek();
  if (existingSearch !== null && isSameCriteria({ ...existingSearch.criteria, columns: criteria.columns }, criteria))
    currentSearch.value = { ...existingSearch, criteria, start };
  else
    currentSearch.value = {
      criteria,
      start,
      traces: [],
      trailer: null,
      isLoading: true,
      error: null,
      requestedAtMs: 0,
      elapsedMs: 0,
    };
  void fetchPage({ cursor: null, isLong: false });
}

export function loadNextPage(): void {
  const existingSearch = currentSearch.peek();
  const { next: cursor = null, truncated = false } = existingSearch?.trailer ?? {};
  if (existingSearch?.isLoading !== false || cursor === null) return;
  // A page of a ranking cannot be continued after a timeout.
  void fetchPage({ cursor, isLong: truncated || existingSearch.criteria.order !== 'newest' });
}

export const isLoadingLaterPage = (): boolean => lastPage.cursor !== null;

/** Keeps the earlier pages, from which the search can be continued again. */
export function cancelLongPage(): void {
  const search = currentSearch.peek();
  if (search?.isLoading !== true || !lastPage.isLong) return;
  controller.abort();
  currentSearch.value = { ...search, isLoading: false, progress: null };
}

/** Yields the same lines as a streamed page. */
async function* fetchLongPage(parameters: QueryParameters, control: QueryControl): AsyncGenerator<unknown, void> {
  const path = buildRequestPath('/api/v1/traces', parameters);
  const { body, gaps } = await runLongQuery<{ traces?: readonly RankedTrace[] }>(path, control);
  const { traces = [], ...trailer } = body;
  yield* traces;
  yield { ...trailer, gaps: formatGapFields(gaps).gaps };
}

/** Requests the failed page again. */
export const retrySearch = (): void => void fetchPage(lastPage, true);

/** The first page replaces all current results. */
async function fetchPage(page: PageRequest, isRetry = false): Promise<void> {
  controller.abort();
  controller = new AbortController();
  lastPage = page;
  const { cursor, isLong } = page;
  const { signal: abortSignal } = controller;
  const existingSearch = currentSearch.peek();
  if (existingSearch === null) return;
  const { criteria, start = null } = existingSearch;
  const update = (changes: Partial<SearchState>): void => {
    const latestSearch = currentSearch.peek();
    if (!abortSignal.aborted && latestSearch !== null) currentSearch.value = { ...latestSearch, ...changes };
  };
  const requestedAtMs = Date.now();
  const requestTimes = { requestedAtMs, ...(!isRetry && { chartRequestedAtMs: requestedAtMs }) };
  update({
    isLoading: true,
    progress: null,
    error: null,
    ...(existingSearch.trailer === null ? requestTimes : {}),
  });
  const isRefresh = cursor === null && existingSearch.traces.length > 0;
  // Request turn summaries only on clusters that have agents.
  const turns = hasAgents.peek() ? 'true' : null;
  let traces = cursor === null ? [] : existingSearch.traces;
  let lastRenderMs = 0;
  try {
    let trailer: PageTrailer | null = null;
    const parameters = { ...buildSearchParameters(pinCriteria(criteria, start)), turns, after: cursor };
    const lines = isLong
      ? fetchLongPage(parameters, { signal: abortSignal, onProgress: (_path, progress) => update({ progress }) })
      : streamJsonLines('/api/v1/traces', parameters, abortSignal);
    for await (const line of lines) {
      if (!isTraceLine(line)) {
        trailer = line as PageTrailer;
        break;
      }
      // A trace that moves to the archive between two pages can be on both.
      if (cursor !== null && traces.some(({ traceId }) => traceId === line.traceId)) continue;
      traces = [...traces, line];
      // Throttle rendering. During a refresh, wait for the whole page, so that the list does not shrink first.
      if (isRefresh || performance.now() - lastRenderMs < 30) continue;
      lastRenderMs = performance.now();
      update({ traces });
    }
    if (trailer === null) throw new ApiError('cut-off', 'The search was interrupted. Try again.');
    // An empty result keeps the previous `requestedAtMs`, because changing it would refetch the chart.
    const hasNewResults = cursor === null && traces.length > 0;
    if (hasNewResults) recordSuccessfulSearch(criteria.q);
    const previouslySkippedFiles = cursor === null ? [] : (existingSearch.trailer?.skippedFiles ?? []);
    trailer = { ...trailer, skippedFiles: [...previouslySkippedFiles, ...(trailer.skippedFiles ?? [])] };
    update({
      traces,
      trailer,
      isLoading: false,
      elapsedMs: Date.now() - requestedAtMs,
      ...(hasNewResults && !isLong ? requestTimes : {}),
      ...(cursor === null && { atMs: start?.atMs ?? getServerTimeMs(requestedAtMs) }),
    });
    // A search of the archive is expensive, so the user decides whether it continues.
    const mustContinue = trailer.truncated && !isLong && trailer.includesArchive !== true;
    if (abortSignal.aborted) return;
    if (mustContinue) void fetchPage({ cursor: trailer.next, isLong: true });
    else if (start !== null && needsMorePages(start, traces, trailer)) loadNextPage();
  } catch (error) {
    update({ error, isLoading: false, traces: existingSearch.traces.length === 0 ? traces : existingSearch.traces });
  }
}

/** Returns the parameters that select the data. They do not depend on the order. */
export function buildScopeParameters(criteria: SearchCriteria): QueryParameters {
  const { q, from, to, over, upTo, columns, archive = null } = criteria;
  // An empty query lists all traces, even those without a root span. Filtering by duration requires a `root` condition.
  const query = over === null && upTo === null ? q : getCountQuery(criteria);
  return { ...getListPeriod({ q: query, from, to }), over, upTo, columns: columns || null, archive };
}

export function buildSearchParameters(criteria: SearchCriteria): QueryParameters {
  const { order, isSpanList = false } = criteria;
  const matching = isSpanList ? maxMatchingSpans : order === 'longest' ? 1 : null;
  const parameters = { ...buildScopeParameters(criteria), limit: pageSize, matching };
  if (order === 'newest') return parameters;
  return { ...parameters, order, ...(defersArchive(criteria) && logOnly) };
}

/**
 * A list without a start reads the archive only on request. The node sees to that in the newest-first order, but would
 * rank the whole archive in the others.
 */
export const defersArchive = (criteria: SearchCriteria): boolean =>
  criteria.order !== 'newest' && criteria.archive === undefined && hasNoStart(criteria);

/** Distinguishes traces from the trailer on the last line of a response. */
export const isTraceLine = (line: unknown): line is RankedTrace =>
  typeof line === 'object' && line !== null && 'traceId' in line;
