/**
 * State of the trace search. Results stream in, newest first. They are kept when the user opens a trace and returns,
 * and are replaced only by a successful response, so an unreachable node does not clear the list.
 */
import { signal } from '@preact/signals';
import { hasAgents } from '../../agent-detection.ts';
import { ApiError, buildRequestPath, streamJsonLines, type QueryParameters } from '../../api.ts';
import { onTracesDeleted } from '../../shared/deleted-traces.ts';
import { type QueryControl, runLongQuery } from '../../long-query.ts';
import { formatGapFields, parseGapFields } from '../../../src/common/gap-encoding.ts';
import { isPermanentGap } from '../../../src/common/gaps.ts';
import type { ProgressReport } from '../../../src/common/query-progress.ts';
import { recordSuccessfulSearch } from '../../search-box/saved-searches.ts';
import { getChartPeriod, getListPeriod, ensureSpanCondition } from './search-period.ts';
import type { TraceOverview, RankedTrace } from '../../../src/common/api-types.ts';
import { getRootDurationNs } from './trace-duration.ts';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';

/** The last line of a search response (docs/http.md). */
export type PageTrailer = Omit<ApiResponse<'searchTraces'>, 'traces'>;

export const hasExpiredGap = (trailer: PageTrailer | null): boolean =>
  trailer !== null && parseGapFields(trailer).some(isPermanentGap);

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

/** The node orders traces by their newest matching span, but the list shows and sorts by their start time. */
export function sortTraces<Trace extends TraceOverview>(traces: readonly Trace[], order: TraceOrder): readonly Trace[] {
  if (order === 'longest') return traces.toSorted((a, b) => getRootDurationNs(b) - getRootDurationNs(a));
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
}

interface PageRequest {
  readonly cursor: string | null;
  /** A search that has timed out is continued as a long query, which has progress and can be cancelled. */
  readonly isLong: boolean;
}

const pageSize = 50;
/** Maximum number of matching spans to request per trace, in a list of spans. Few traces have more. */
const maxMatchingSpans = 100;
/** Results older than this are fetched again when the user returns to the list. */
const maxResultAgeMs = 60_000;

export const currentSearch = signal<SearchState | null>(null);
/** Module-level, so that the selection survives opening a trace and returning. */
export const selectedListRow = signal(0);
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

/** Whether the list is cut off at one page. Only the newest-first order supports pagination. */
export const isCappedList = (order: TraceOrder, traces: readonly unknown[]): boolean =>
  order !== 'newest' && traces.length >= pageSize;

export const isUnfiltered = ({ q, from, to, over, upTo }: SearchCriteria): boolean =>
  [q, from, to, over, upTo].every((value) => value === null || value === '');

/** Whether the search proves that no spans have been stored. Only the newest-first order covers all times. */
export function isStoreEmpty({ criteria, traces, trailer, error }: SearchState): boolean {
  const isComplete = error === null && trailer?.next === null && !trailer.truncated && !hasExpiredGap(trailer);
  return isComplete && traces.length === 0 && isUnfiltered(criteria) && criteria.order === 'newest';
}

/** Starts a search, unless fresh results for it already exist. */
export function ensureSearch(criteria: SearchCriteria): void {
  if (searchContext !== getRequestContext()) clearSearch();
  const existingSearch = currentSearch.peek();
  const isFresh =
    existingSearch !== null &&
    (existingSearch.trailer?.includesArchive === true || Date.now() - existingSearch.requestedAtMs < maxResultAgeMs);
  if (isFresh && isSameCriteria(existingSearch.criteria, criteria) && existingSearch.error === null) return;
  startSearch(criteria);
}

/** Restarts from the first page. If the criteria are unchanged, the current results stay until new ones arrive. */
export function startSearch(criteria: SearchCriteria): void {
  searchContext = getRequestContext();
  selectedListRow.value = 0;
  const existingSearch = currentSearch.peek();
  if (existingSearch !== null && isSameCriteria({ ...existingSearch.criteria, columns: criteria.columns }, criteria))
    currentSearch.value = { ...existingSearch, criteria };
  else
    currentSearch.value = {
      criteria,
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
  if (existingSearch?.isLoading === false && cursor !== null) void fetchPage({ cursor, isLong: truncated });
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
    const parameters = { ...buildSearchParameters(existingSearch.criteria), turns, after: cursor };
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
    if (hasNewResults) recordSuccessfulSearch(existingSearch.criteria.q);
    const previouslySkippedFiles = cursor === null ? [] : (existingSearch.trailer?.skippedFiles ?? []);
    trailer = { ...trailer, skippedFiles: [...previouslySkippedFiles, ...(trailer.skippedFiles ?? [])] };
    update({
      traces,
      trailer,
      isLoading: false,
      elapsedMs: Date.now() - requestedAtMs,
      ...(hasNewResults && !isLong ? requestTimes : {}),
    });
    // A search of the archive is expensive, so the user decides whether it continues.
    const mustContinue = trailer.truncated && !isLong && trailer.includesArchive !== true;
    if (mustContinue && !abortSignal.aborted) void fetchPage({ cursor: trailer.next, isLong: true });
  } catch (error) {
    update({ error, isLoading: false, traces: existingSearch.traces.length === 0 ? traces : existingSearch.traces });
  }
}

export function buildSearchParameters(criteria: SearchCriteria): QueryParameters {
  const { q, from, to, over, upTo, order, columns, isSpanList = false, archive = null } = criteria;
  // An empty query lists all traces, even those without a root span. Filtering or sorting by duration requires a `root`
  // condition.
  const query = over === null && upTo === null && order !== 'longest' ? q : getCountQuery(criteria);
  const queryAndPeriod = { q: query, from, to };
  const matchingSpanLimit = isSpanList ? maxMatchingSpans : null;
  const options = { over, upTo, limit: pageSize, columns: columns || null, matching: matchingSpanLimit, archive };
  if (order === 'newest') return { ...getListPeriod(queryAndPeriod), ...options };
  // Other orders use the chart's period, rather than scanning all stored data.
  return { ...getListPeriod(getChartPeriod(queryAndPeriod)), ...options, order };
}

/** Distinguishes traces from the trailer on the last line of a response. */
export const isTraceLine = (line: unknown): line is RankedTrace =>
  typeof line === 'object' && line !== null && 'traceId' in line;
