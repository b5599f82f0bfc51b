/**
 * Searches across cells. The spans that make a trace match can be in different cells, so no cell can decide alone.
 * Instead, each cell returns candidates: traces with a span that every match must have. The gateway then assembles each
 * candidate from all cells, and evaluates it with the search that nodes use (src/query/search/search.ts). A trace is
 * also a candidate if a cell has a relevant log record of a span that it does not store.
 *
 * All pages of a search see a snapshot of the logs as of its first page. The page token carries the last index of each
 * log.
 */
import type { ArchiveScanEstimate } from '../../common/api-types.ts';
import { parseGapFields } from '../../common/gap-encoding.ts';
import { type Gap, hasGap, isPermanentGap, mergeGaps, selectGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Executor } from '../../platform/executor.ts';
import type { Semaphore } from '../../platform/semaphore.ts';
import type { MemoryBudget } from '../../query/budget/memory-budget.ts';
import type { AgentUsage, UsageRequest } from '../../query/agents/agent-usage.ts';
import {
  type TraceComparison,
  type TraceComparisonRequest,
  compareTraces,
} from '../../query/compare/compare-traces.ts';
import { createArchivedSpansError } from '../../query/archive-support.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { everySpan, type SpanCondition } from '../../query/language/query.ts';
import { toRecordCondition } from '../../query/language/record-condition.ts';
import { createReadView, type TraceIdPage } from '../../query/read-view.ts';
import type { SpanSlice } from '../../query/spans/span-slice.ts';
import { PartialTraceFilter } from '../../query/search/partial-traces.ts';
import { createMatchTest } from '../../query/search/match-test.ts';
import { type RankedSummary, search, type SearchOptions, type SearchPosition } from '../../query/search/search.ts';
import { sampleTraces, type TraceSample } from '../../query/search/trace-sample.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import type { Visibility } from '../../query/visibility.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { type Consistency, type Freshness, withFreshness } from '../../service/views/consistency.ts';
import {
  createInvalidTokenError,
  decodePageToken,
  encodePageToken,
  type SearchContinuation,
} from '../../service/page-token.ts';
import { canMissingDataPreventMatch } from '../../service/partial-match.ts';
import {
  type TraceStream,
  markArchived,
  prependResult,
  type SearchCriteria,
  type SearchPageRequest,
  toPageTokens,
} from '../../service/searches.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { toHex } from '../../store/record.ts';
import { CellFanOut, type FanOutOptions, formatRangeParameters, parseJsonBody } from './fan-out.ts';
import { computeFederatedUsage } from './federated-usage.ts';
import { selectPlaceholderSpans } from './split-records.ts';
import { readAllPages, addCellToGaps } from './trace-pages.ts';
import { withRangeGaps } from '../../service/range-gaps.ts';
import { fetchFromSources, findArchivedGapsInCells, requireArchiveOptions } from './cell-archives.ts';
import { toQueryLanguageCondition } from './cell-conditions.ts';
import type { ApiResponse } from '../../api/v1/client-types.ts';
import { getAppliedIndex, retryWhileBehind } from './cell-lag.ts';
import { FederatedJoinSource } from './federated-join.ts';

/** Number of candidates in the first page requested from a cell. Later pages are larger. */
const firstPageSize = 20;

type NodeSearches = TraceReadApi['searches'];

/** The last visible log index, keyed by cell. */
type Snapshot = Map<string, LogIndex>;

type CellPage = ApiResponse<'searchTraces'>;

/** What a search collects from the cells besides traces. */
interface SearchState {
  readonly snapshot: Snapshot;
  /** The part of `snapshot` that earlier pages have fixed. Absent on the first page. */
  readonly tokenSnapshot?: ReadonlyMap<string, LogIndex> | undefined;
  /** The gaps that any cell has reported. */
  gaps: readonly Gap[];
  /** The IDs of traces found in a cell's archive. Null if archives are not searched. */
  readonly archivedTraceIds: Set<string> | null;
  /** See `SearchPageRequest`. */
  readonly mayLackRecords?: boolean | undefined;
  /** Selects the traces that the search must not return. */
  readonly isOmitted?: ((traceId: Uint8Array) => Promise<boolean>) | undefined;
}

export interface FederatedSearchOptions extends FanOutOptions {
  readonly codec: Codec;
  readonly executor: Pick<Executor, 'run'>;
  /** Limits the number of concurrent searches. */
  readonly searchSemaphore: Semaphore;
  readonly memoryBudget: MemoryBudget;
}

export class FederatedSearchService implements NodeSearches {
  readonly isFederated = true;
  readonly #options: FederatedSearchOptions;
  readonly #visibility: Visibility;

  constructor(options: FederatedSearchOptions, visibility: Visibility) {
    this.#options = options;
    this.#visibility = visibility;
  }

  async readPage(request: SearchPageRequest, consistency: Consistency | null): ReturnType<NodeSearches['readPage']> {
    const fanOut = new CellFanOut(this.#options, consistency);
    const results = this.#search(request, fanOut);
    const traces: RankedSummary[] = [];
    for (;;) {
      const result = await results.next();
      if (result.done === true) return { traces, end: result.value, ...fanOut.freshness };
      traces.push(result.value);
    }
  }

  async streamPage(
    request: SearchPageRequest,
    consistency: Consistency | null,
  ): ReturnType<NodeSearches['streamPage']> {
    const fanOut = new CellFanOut(this.#options, consistency);
    const results = this.#search(request, fanOut);
    return { results: prependResult(await results.next(), results), ...fanOut.freshness };
  }

  async estimateArchiveSearch(time: TimeRangeNs): Promise<ArchiveScanEstimate> {
    const parameters = formatRangeParameters(time);
    const responses = await CellFanOut.run(this.#options, null, (fanOut) =>
      fanOut.fetchAll('/api/v1/traces/archived', parameters, requireArchiveOptions),
    );
    const estimates = responses.map(parseJsonBody) as ArchiveScanEstimate[];
    return {
      hasArchive: estimates.some(({ hasArchive }) => hasArchive),
      files: estimates.reduce((sum, { files }) => sum + files, 0),
      bytes: estimates.reduce((sum, { bytes }) => sum + bytes, 0),
      ...(estimates.some(({ sizeHidden }) => sizeHidden === true) && { sizeHidden: true }),
    };
  }

  findDifferences(
    request: TraceComparisonRequest,
    consistency: Consistency | null,
  ): Promise<TraceComparison & Freshness> {
    return this.withSearchView(
      limits.sampleMs,
      consistency,
      withRangeGaps(request.time, (options) => compareTraces(request, options)),
    );
  }

  aggregateUsage(request: UsageRequest, consistency: Consistency | null): Promise<AgentUsage & Freshness> {
    return computeFederatedUsage(request, consistency, this.#options, this);
  }

  /** Visits a sample of complete traces from the time range. */
  sample(
    consistency: Consistency | null,
    time: TimeRangeNs,
    maxTraces: number,
    visit: (spans: readonly SpanSlice[]) => Iterable<void>,
  ): Promise<TraceSample> {
    return this.withSearchView(limits.sampleMs, consistency, (options) =>
      sampleTraces({ traces: { kind: 'some', spans: everySpan }, time, maxTraces, visit }, options),
    );
  }

  findArchivedGaps(time: TimeRangeNs): Promise<readonly Gap[]> {
    return findArchivedGapsInCells(this.#options, time);
  }

  /** Rejects with `includesArchive`, because a gateway reads the spans of its cells through a join. */
  async withSearchView<Result extends object>(
    workMs: number,
    consistency: Consistency | null,
    run: (options: SearchOptions) => Promise<Result>,
    includesArchive = false,
  ): Promise<Result & Freshness> {
    if (includesArchive) throw createArchivedSpansError();
    return this.#withView(workMs, consistency, { snapshot: new Map(), gaps: [], archivedTraceIds: null }, run);
  }

  withArchiveSearchView<Result extends object>(
    { time }: SearchCriteria,
    consistency: Consistency | null,
    run: (options: SearchOptions) => Promise<Result>,
  ): Promise<Result & Freshness> {
    const state = { snapshot: new Map(), gaps: [], archivedTraceIds: new Set<string>() };
    return this.#withView(limits.archiveSearchMs, consistency, state, async (view) => {
      const result: Result & Partial<Freshness> = await run(view);
      return { ...result, gaps: mergeGaps(result.gaps ?? [], view.findRangeGaps?.(time) ?? []) };
    });
  }

  async #withView<Result extends object>(
    workMs: number,
    consistency: Consistency | null,
    state: SearchState,
    run: (options: SearchOptions) => Promise<Result>,
  ): Promise<Result & Freshness> {
    const fanOut = new CellFanOut(this.#options, consistency);
    const release = await this.#acquirePermit(fanOut);
    // Raise the time budget. Each trace costs a request to every cell, so the budget that suffices on a node would
    // often yield an empty sample.
    const budgetMs = Math.max(workMs, limits.searchStreamMs);
    const memory = this.#options.memoryBudget.open();
    try {
      const result = await run({ ...this.#createSearchOptions(fanOut, budgetMs, state), memory });
      return withFreshness<Result>(result, fanOut.freshness);
    } finally {
      memory.release();
      fanOut.release();
      release();
    }
  }

  /** A long query has the permits of its scheduler instead. */
  async #acquirePermit({ permitOwner }: CellFanOut): Promise<() => void> {
    const { clock, searchSemaphore, cellQueries } = this.#options;
    if (cellQueries !== undefined) return () => undefined;
    return searchSemaphore.acquire(clock.monotonicMs() + limits.readDeadlineMs, permitOwner);
  }

  async *#search(request: SearchPageRequest, fanOut: CellFanOut): TraceStream {
    const continuation = decodeFederatedToken(request);
    const criteria = { traces: request.query.traces, time: continuation?.time ?? request.time };
    const { traces, time } = criteria;
    const snapshot = new Map(continuation?.snapshot);
    const { mayLackRecords } = request;
    const logState = { snapshot, gaps: [], archivedTraceIds: null, mayLackRecords };
    const state: SearchState = {
      mayLackRecords,
      snapshot,
      tokenSnapshot: continuation?.snapshot,
      gaps: [],
      archivedTraceIds: request.archive === undefined ? null : new Set(),
      isOmitted:
        request.omitsLogMatches === true
          ? createMatchTest(criteria, this.#createSearchOptions(fanOut, request.timeBudgetMs, logState))
          : undefined,
    };
    const release = await this.#acquirePermit(fanOut);
    const memory = this.#options.memoryBudget.open();
    try {
      const options = this.#createSearchOptions(
        fanOut,
        request.timeBudgetMs,
        state,
        !canMissingDataPreventMatch(traces),
      );
      const results = search(
        { traces, time, limit: request.limit, after: continuation?.position ?? null },
        { ...options, memory, ...(request.visit && { visit: request.visit }) },
      );
      const { next, ...end } = yield* markArchived(results, state.archivedTraceIds ?? new Set());
      const encodeToken = (position: SearchPosition): string =>
        encodeFederatedToken(encodePageToken(request.query, { snapshot: emptyReadSnapshot, time, position }), snapshot);
      return {
        ...end,
        ...toPageTokens(request, criteria, next, encodeToken),
        gaps:
          next === null
            ? (options.findRangeGaps?.(time) ?? [])
            : mergeGaps(selectGaps(state.gaps, 'faulty-file'), options.partialTraces?.gaps ?? []),
      };
    } finally {
      memory.release();
      fanOut.release();
      release();
    }
  }

  /** `isPartialTraceAllowed` is true if the query may be evaluated on a trace with unreadable spans. */
  #createSearchOptions(
    fanOut: CellFanOut,
    workMs: number,
    state: SearchState,
    isPartialTraceAllowed = false,
  ): SearchOptions {
    const { clock, codec, executor } = this.#options;
    const query = this.#options.cellQueries?.query;
    const maxMs = state.archivedTraceIds === null ? limits.readDeadlineMs : limits.archiveSearchMs;
    const toDeadlineMs = (ms: number): number => query?.deadlineMs ?? clock.monotonicMs() + Math.min(ms, maxMs);
    const join = new FederatedJoinSource(fanOut, state.snapshot, { executor, visibility: this.#visibility });
    const expiryGapsByTrace = new Map<string, readonly Gap[]>();
    const partialTraces =
      state.archivedTraceIds === null
        ? this.#createPartialTraceFilter(fanOut, state, expiryGapsByTrace)
        : new PartialTraceFilter({ findGaps: async (traceId) => expiryGapsByTrace.get(toHex(traceId)) ?? [] });
    const view = createReadView({
      clock,
      codec,
      executor,
      visibility: this.#visibility,
      logs: [],
      progress: query?.progress,
      deadlineMs: toDeadlineMs(workMs),
      remote: {
        join: state.archivedTraceIds === null ? join : undefined,
        finders: fanOut.cellNames.map(
          (cell) => (spans, time) => findCandidatesInCell(cell, { spans, time }, fanOut, state),
        ),
        recordFinders: fanOut.cellNames.map(
          (cell) => (_records, time, spans) => findSplitRecordsInCell(cell, { spans, time }, fanOut, state),
        ),
        read: async (traceId) => {
          if ((await state.isOmitted?.(traceId)) === true) return [];
          const { slices, gaps } = await readAllPages(fanOut, traceId, state.snapshot, {
            // Spans that the candidate search does not cover must not count, because they could raise the rank of a
            // trace above the pages that have been returned (rule S4 in docs/protocol.md).
            archives: state.archivedTraceIds === null ? 'skipped' : 'required',
            requiresAllFiles: !isPartialTraceAllowed,
          });
          const expiryGaps = selectGaps(gaps, 'expired', 'expiry-unknown');
          if (expiryGaps.length > 0) expiryGapsByTrace.set(toHex(traceId), expiryGaps);
          if (!hasGap(gaps, 'faulty-file')) return slices;
          state.gaps = mergeGaps(state.gaps, selectGaps(gaps, 'faulty-file'));
          return isPartialTraceAllowed ? slices : [];
        },
      },
    });
    return {
      ...view,
      emptyPageDeadlineMs: toDeadlineMs(limits.searchStreamMs),
      partialTraces,
      findRangeGaps: (time) => mergeGaps(state.gaps, join.findRangeGaps(time), partialTraces?.gaps ?? []),
    };
  }

  /** A search reads each trace before it asks for its gaps, which fills `gapsByTrace`. */
  #createPartialTraceFilter(
    fanOut: CellFanOut,
    { mayLackRecords }: SearchState,
    gapsByTrace: ReadonlyMap<string, readonly Gap[]>,
  ): PartialTraceFilter {
    const source = new FederatedJoinSource(fanOut, new Map(), { ...this.#options, visibility: this.#visibility });
    let loading: Promise<void> | null = null;
    return new PartialTraceFilter({
      findGaps: (traceId) => (loading ??= source.loadExpiry()).then(() => gapsByTrace.get(toHex(traceId)) ?? []),
      mayLackSpans: (spans) => source.mayLackSpans(spans),
      mayLackRecords,
    });
  }
}

/**
 * Finds the traces in which a log record in this cell can make a span in another cell meet `spans`. The cell attaches
 * such a record to a placeholder span, which starts at the time of one of its records. If the span is in the same cell,
 * `findCandidatesInCell` finds it.
 */
async function* findSplitRecordsInCell(
  cell: string,
  { spans, time }: { readonly spans: SpanCondition; readonly time: TimeRangeNs },
  fanOut: CellFanOut,
  state: SearchState,
): AsyncGenerator<TraceIdPage, void, void> {
  const recordCondition = toRecordCondition(toQueryLanguageCondition(spans));
  if (recordCondition === null) return;
  // This time range starts before that of the search, so its expiry is not a gap.
  const isRelevant = (gap: Gap): boolean => !isPermanentGap(gap);
  yield* findCandidatesInCell(
    cell,
    { spans: selectPlaceholderSpans(recordCondition), time },
    fanOut,
    state,
    isRelevant,
  );
}

async function* findCandidatesInCell(
  cell: string,
  { spans, time }: { readonly spans: SpanCondition; readonly time: TimeRangeNs },
  fanOut: CellFanOut,
  state: SearchState,
  isRelevant: (gap: Gap) => boolean = () => true,
): AsyncGenerator<TraceIdPage, void, void> {
  const { fromNs, toNs } = time;
  const parameters = {
    q: formatQuery({ traces: { kind: 'some', spans: toQueryLanguageCondition(spans) }, lastMs: null }),
    // Nodes reject an empty time range.
    ...formatRangeParameters({ fromNs, toNs: fromNs < toNs ? toNs : fromNs + 1n }),
  };
  let after: string | null = null;
  for (let limit = firstPageSize; ; limit = Math.min(2 * limit, limits.searchResultsMax)) {
    // A node checks that it has the snapshot of its own page token, but knows nothing of the gateway's.
    const minIndex = after === null ? (state.tokenSnapshot?.get(cell) ?? 0) : 0;
    const request = { ...parameters, limit, after };
    const send = () => fetchFromSources(fanOut, cell, '/api/v1/traces', request, state.archivedTraceIds !== null);
    const response = await retryWhileBehind(send, minIndex, fanOut.clock);
    if (response === null) return;
    const { traces, searchedTo, next, ...gapFields } = parseJsonBody(response) as CellPage;
    // The cell's search covered the log at least up to this index. Spans that arrive later appear on no page.
    if (!state.snapshot.has(cell)) state.snapshot.set(cell, getAppliedIndex(response));
    state.gaps = mergeGaps(state.gaps, addCellToGaps(cell, parseGapFields(gapFields).filter(isRelevant)));
    for (const { traceId, archived } of traces) if (archived === true) state.archivedTraceIds?.add(traceId);
    yield {
      traces: traces.map(({ traceId, rankNs }) => ({
        id: Buffer.from(traceId, 'hex').toString('latin1'),
        newestNs: BigInt(rankNs),
      })),
      searchedToNs: next === null ? null : BigInt(searchedTo ?? 0),
    };
    if (next === null) return;
    after = next;
  }
}

/** A gateway has no logs of its own. */
const emptyReadSnapshot = { lastIndex: asIndex(0), localEnds: null };

const encodeFederatedToken = (token: string, snapshot: Snapshot): string =>
  Buffer.from(JSON.stringify([token, ...snapshot])).toString('base64url');

/** Returns where the page starts, or null for the first page. Throws `bad-request`. */
function decodeFederatedToken({
  query,
  after,
}: SearchPageRequest): (Omit<SearchContinuation, 'snapshot'> & { readonly snapshot: Snapshot }) | null {
  if (after === null) return null;
  const [token, ...entries] = parseTokenArray(after);
  const snapshot = new Map(entries as [string, LogIndex][]);
  const continuation = typeof token === 'string' ? decodePageToken({ query, after: token }) : null;
  const isValid = [...snapshot].every(([cell, index]) => typeof cell === 'string' && Number.isSafeInteger(index));
  if (continuation === null || !isValid) throw createInvalidTokenError();
  return { ...continuation, snapshot };
}

function parseTokenArray(encoded: string): unknown[] {
  try {
    const list: unknown = JSON.parse(Buffer.from(encoded, 'base64url').toString());
    return Array.isArray(list) && list.slice(1).every(Array.isArray) ? list : [];
  } catch {
    return [];
  }
}
