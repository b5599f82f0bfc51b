/**
 * Runs searches on one node, and handles consistency, archive access and pagination (rules S3, S4 in docs/protocol.md).
 *
 * All pages of a search cover the snapshot that was taken when the first page started. The page token identifies it, so
 * any node that has its blocks can serve the next page, and the server keeps no state for the client.
 */
import { type ReadableArchive, requireStillArchived } from '../archive/archive-reader.ts';
import { type FileContentKind, isHeldByOtherTenant, selectFiles } from '../archive/file-name.ts';
import type { FileFault } from '../common/archive-faults.ts';
import { QuorateError, toError } from '../common/errors.ts';
import type { ArchiveScanEstimate } from '../common/api-types.ts';
import { type Gap, listFaults, mergeGaps, selectGaps, toFaultGaps } from '../common/gaps.ts';
import { limits } from '../common/limits.ts';
import { nsPerMsNumber } from '../common/units.ts';
import { type AgentUsage, computeAgentUsage, type UsageRequest } from '../query/agents/agent-usage.ts';
import { type TraceComparison, type TraceComparisonRequest, compareTraces } from '../query/compare/compare-traces.ts';
import { createNoArchiveError } from '../query/archive-support.ts';
import type { Query, TraceCondition } from '../query/language/query.ts';
import type { ReadView, TraceFinder } from '../query/read-view.ts';
import { type ExpirySource, PartialTraceFilter } from '../query/search/partial-traces.ts';
import { createMatchTest } from '../query/search/match-test.ts';
import {
  createFirstPosition,
  type RankedSummary,
  search,
  type SearchOptions,
  type SearchPosition,
  type SearchResults,
} from '../query/search/search.ts';
import { getStartUpperBound, type TimeRangeNs, toRecordTimeRange } from '../query/time/time-range.ts';
import { emptyLog, type LogIndex } from '../raft/types.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { withArchive } from './archive/archive-scan/archive-view.ts';
import { createArchiveFinder, estimateArchiveScan } from './archive/archive-finder.ts';
import {
  type Consistency,
  type Freshness,
  type ReadContext,
  readWithConsistency,
  withFreshness,
} from './views/consistency.ts';
import { decodePageToken, encodePageToken, type SearchContinuation } from './page-token.ts';
import { canMatchPartialTrace, canMissingDataPreventMatch, dependsOnWholeTrace } from './partial-match.ts';
import type { ReadSnapshot } from './views/read-snapshot.ts';
import type { OpenView, ReadViewFactory } from './views/read-views.ts';
import { TraceTail } from './trace-tail.ts';
import type { RangeCoverage } from './range-coverage.ts';
import { withRangeGaps } from './range-gaps.ts';

export interface SearchPageRequest {
  readonly query: Query;
  /** The range of span start times. Later pages reuse the range of the first page. */
  readonly time: TimeRangeNs;
  /** Maximum number of traces on a page. */
  readonly limit: number;
  /** The `next` token of the previous page. Null for the first page. */
  readonly after: string | null;
  /** The time budget, after which the page is truncated. */
  readonly timeBudgetMs: number;
  /** Receives the spans of each matching trace before it is returned. See `SearchOptions`. */
  readonly visit?: NonNullable<SearchOptions['visit']>;
  /** Receives each partly expired trace that is omitted, because its remaining spans do not decide the query. */
  readonly onUndecided?: (traceId: string) => void;
  /** Judges such a trace by its remaining spans instead. */
  readonly includesPartialTraces?: boolean;
  /** If present, the archive is searched too, and this signal aborts the search when the client disconnects. */
  readonly archive?: AbortSignal;
  /** With `archive`, omits the traces that the same search returns without it. */
  readonly omitsLogMatches?: boolean;
  /** In the log, a partly expired trace is not a match if one of its archived log records could prevent that. */
  readonly mayLackRecords?: boolean;
  /** Gives the last page a `createRestartToken`. */
  readonly isRestartable?: boolean;
}

export interface SearchPageEnd {
  /** The token for the next page. Null on the last page. */
  readonly next: string | null;
  /** Every matching trace that ranks above this time has been returned (ranking.ts). Null if the search is complete. */
  readonly searchedToNs: bigint | null;
  /** The page ended early, so more traces may match although it has fewer than `limit`. */
  readonly isTruncated: boolean;
  /** The archive files that this page could not read and, on the last page, the gaps of the time range. */
  readonly gaps: readonly Gap[];
  /** Set if the log has no further matches, and `next` leads into the archive. */
  readonly isArchiveNext?: true;
  /** Returns the token of a first page with the same snapshot and time range. */
  readonly createRestartToken?: () => string;
}

/** What a search selects. */
export interface SearchCriteria {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
}

/** Yields the traces of a page as they are found. Call `return` to abandon it. */
export type TraceStream = AsyncGenerator<RankedSummary, SearchPageEnd, void>;

/** All readable spans of a trace, from the archive and the log. */
export interface CombinedTrace {
  readonly slices: readonly Uint8Array[];
  /** True if some spans came from the archive. */
  readonly isArchived: boolean;
  readonly gaps: readonly Gap[];
}

export interface CombinedTraceOptions {
  readonly snapshot: ReadSnapshot;
  /** Whether every unreadable file is reported, however old it is. See `ArchiveLookupRequest`. */
  readonly requiresAllFiles: boolean;
}

/** Information about the archive that is collected while a page is searched. */
interface ArchivePageState {
  /** The files that are searched. */
  readonly files: readonly ArchivedFile[];
  /** The IDs of traces that have archived spans. */
  readonly archivedIds: Set<string>;
  /** The files that could not be read, by name. */
  readonly skipped: Map<string, FileFault>;
  /** By trace ID, the gaps of the traces that have lost spans from both the log and the archive. */
  readonly expiryGaps: Map<string, readonly Gap[]>;
}

interface ArchiveSourceOptions {
  readonly snapshot: ReadSnapshot;
  readonly signal: AbortSignal;
  readonly isOmitted?: ((traceId: Uint8Array) => Promise<boolean>) | undefined;
}

export interface ArchiveSearchDeps {
  /** Null if no archive is configured. */
  readonly archive: ReadableArchive | null;
  readonly coverage: RangeCoverage;
  readonly readCombinedTrace: (traceId: Uint8Array, options: CombinedTraceOptions) => Promise<CombinedTrace>;
}

export class SearchService {
  /** Whether the searches run on a gateway. */
  readonly isFederated: boolean = false;
  readonly #views: ReadViewFactory;
  readonly #archiveDeps: ArchiveSearchDeps;

  constructor(views: ReadViewFactory, archiveDeps: ArchiveSearchDeps) {
    this.#views = views;
    this.#archiveDeps = archiveDeps;
  }

  /**
   * Returns one complete page. Rejects with `bad-request` if `after` does not belong to the query, or with an error of
   * `readWithConsistency`.
   */
  readPage(
    request: SearchPageRequest,
    consistency: Consistency | null,
  ): Promise<{ readonly traces: readonly RankedSummary[]; readonly end: SearchPageEnd } & Freshness> {
    const continuation = decodePageToken(request);
    return this.#read(request, consistency, async (context) => {
      const results = this.#search(request, continuation, context);
      const traces: RankedSummary[] = [];
      for (;;) {
        const step = await results.next();
        if (step.done === true) return { traces, end: step.value };
        traces.push(step.value);
      }
    });
  }

  /**
   * Like `readPage`, but streams the traces. Resolves once the first trace is found or the page turns out to be empty,
   * and until then rejects with the same errors as `readPage`. A later failure is thrown by the generator.
   */
  streamPage(
    request: SearchPageRequest,
    consistency: Consistency | null,
  ): Promise<{ readonly results: TraceStream } & Freshness> {
    const continuation = decodePageToken(request);
    const read = async (context: ReadContext): Promise<{ readonly results: TraceStream }> => {
      const results = this.#search(request, continuation, context);
      return { results: prependResult(await results.next(), results) };
    };
    return this.#read(request, consistency, read, ({ results }) => void results.return(finalPageEnd));
  }

  /** Starts a live tail of matching traces. Throws `bad-request` if the query has an invalid pattern. */
  startTail(query: Query): TraceTail {
    return new TraceTail(query, this.#views);
  }

  /**
   * Finds what distinguishes the traces that match `inside` from those that match `outside`, using a sample of each.
   */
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

  /** Aggregates the usage of AI agents, newest calls first, until the time budget runs out. */
  aggregateUsage(request: UsageRequest, consistency: Consistency | null): Promise<AgentUsage & Freshness> {
    return this.withSearchView(
      limits.searchStreamMs,
      consistency,
      withRangeGaps(request.steps.time, (options) => computeAgentUsage(request, options)),
    );
  }

  /** Runs `read` on a view whose searches stop after `timeBudgetMs`. */
  withSearchView<Result extends object>(
    timeBudgetMs: number,
    consistency: Consistency | null,
    read: (options: SearchOptions) => Promise<Result>,
    includesArchive = false,
  ): Promise<Result & Freshness> {
    return this.#views.withView(consistency, { kind: 'search', timeBudgetMs }, async (view) => {
      if (includesArchive) return read(await this.#addArchive(view));
      const { coverage } = this.#archiveDeps;
      await coverage.prepare();
      const partialTraces = view.expiry && new PartialTraceFilter(view.expiry);
      const findRangeGaps = (time: TimeRangeNs, traces?: TraceCondition) =>
        mergeGaps(coverage.findGaps({ time, traces }), partialTraces?.gaps ?? []);
      return read({ ...view, partialTraces, findRangeGaps });
    });
  }

  /** Like `withSearchView`, for a view whose searches also find archived traces. It cannot be part of a long query. */
  withArchiveSearchView<Result extends object>(
    criteria: SearchCriteria,
    consistency: Consistency | null,
    read: (options: SearchOptions) => Promise<Result>,
  ): Promise<Result & Freshness> {
    const controller = new AbortController();
    const { signal } = controller;
    return this.#read({ archive: signal }, consistency, async (context) => {
      const opened = await this.#views.open(context, { kind: 'archive-search' });
      // A search checks its deadline only between its queries of DuckDB.
      const cancelTimer = this.#views.node.context.platform.clock.after(2 * limits.archiveSearchMs, () =>
        controller.abort(new QuorateError('unavailable', 'archive search timed out: narrow the time range')),
      );
      try {
        const state = await this.#createArchiveState();
        const remote = this.#createArchiveSource(criteria.traces, state, { snapshot: opened.snapshot, signal });
        const partialTraces = new PartialTraceFilter(toExpirySource(state));
        const result: Result & Partial<Freshness> = await read({ ...opened.view, ...remote, partialTraces });
        const faultGaps = await this.#checkArchiveSearch(state, context, opened, { ...criteria, searchedToNs: null });
        const rangeGaps = this.#archiveDeps.coverage.findGaps({ ...criteria, files: state.files });
        return { ...result, gaps: mergeGaps(result.gaps ?? [], rangeGaps, partialTraces.gaps, faultGaps) };
      } finally {
        cancelTimer();
        opened.release();
      }
    });
  }

  /** Returns the gaps that a read of the log would have because of the archive. It reads no spans. */
  async findArchivedGaps(time: TimeRangeNs): Promise<readonly Gap[]> {
    const { archive, coverage } = this.#archiveDeps;
    // A node that has copied the log can still lack part of the archive's journal.
    const baseMs = this.#views.node.context.log.base?.timeMs ?? 0;
    if (this.#baseIndex > emptyLog.index && Number(time.fromNs) < baseMs * nsPerMsNumber) await archive?.files();
    await coverage.prepare();
    return coverage.findArchivedGaps(time);
  }

  #addArchive(view: ReadView): Promise<SearchOptions> {
    const { log } = this.#views.node.context;
    const hasExpired = (): boolean => this.#baseIndex > emptyLog.index;
    return withArchive(view, {
      archive: this.#archiveDeps.archive,
      getBase: () => (hasExpired() ? { index: this.#baseIndex, timeMs: log.base?.timeMs ?? 0 } : null),
      coverage: this.#archiveDeps.coverage,
      findUnadoptedFaults: (time) => this.#findUnadoptedFaults(time),
    });
  }

  /**
   * Runs `read` on a view of the log entries that a paginated search covers, without the archive. The result has the
   * gaps of the search's time range.
   */
  withContinuationView<Result>(
    { snapshot, time }: SearchContinuation,
    timeBudgetMs: number,
    read: (view: ReadView) => Promise<Result>,
  ): Promise<{ readonly result: Result; readonly gaps: readonly Gap[] }> {
    return readWithConsistency(this.#views.node, null, async (context) => {
      const request = { kind: 'search', timeBudgetMs, snapshot } as const;
      const { view, checkCounts, release } = await this.#views.open(context, request);
      try {
        const result = await read(view);
        await checkCounts();
        return { result, gaps: this.#archiveDeps.coverage.findGaps({ time }) };
      } finally {
        release();
      }
    });
  }

  /** Returns the number and size of the archive files that a search of this time range may read. */
  async estimateArchiveSearch(time: TimeRangeNs): Promise<ArchiveScanEstimate> {
    const { archive } = this.#archiveDeps;
    // Files mix tenants, so their sizes and time ranges would reveal the activity of the others.
    if (archive !== null && this.#views.visibility.hasSelectedTenants)
      return { hasArchive: true, files: 0, bytes: 0, sizeHidden: true };
    return { hasArchive: archive !== null, ...estimateArchiveScan(await this.#listFilesBeforeLog(), time) };
  }

  /**
   * Returns whether data that exists only in the archive can affect which traces match. This covers all tenants, so the
   * result must not be sent to a client.
   */
  async needsArchive({ query, time }: Pick<SearchPageRequest, 'query' | 'time'>): Promise<boolean> {
    const files = await this.#listFilesBeforeLog();
    if (files.length === 0) return false;
    if (dependsOnWholeTrace(query.traces) || estimateArchiveScan(files, time).files > 0) return true;
    // Without its span, which may be archived and start before `time`, a log record could match through a placeholder.
    const { index, localWrites } = this.#views.node.requireGroup();
    const { localLog, replicatedThrough = emptyLog.index } = localWrites.readSource ?? {};
    return [
      ...(localLog?.getSearchableWindowsAfter(replicatedThrough) ?? []),
      ...index.getSearchableWindowsAfter(this.#baseIndex),
    ].some(({ times }) => getStartUpperBound(times, toRecordTimeRange(time), 'records') !== null);
  }

  /** Returns the live archive files that cover entries which have expired from the log, oldest first. */
  async #listFilesBeforeLog(): Promise<readonly ArchivedFile[]> {
    const files = (await this.#archiveDeps.archive?.files()) ?? [];
    return files.filter(({ first }) => first <= this.#baseIndex);
  }

  get #baseIndex(): LogIndex {
    return this.#views.node.context.log.base?.position.index ?? emptyLog.index;
  }

  /** Rejects if spans in `time` have moved from the log to files other than `searchedFiles`. */
  async #requireNoNewFiles(searchedFiles: readonly ArchivedFile[], time: TimeRangeNs): Promise<void> {
    const searchedNames = new Set(searchedFiles.map(({ name }) => name));
    const newFiles = (await this.#listFilesBeforeLog()).filter(({ name }) => !searchedNames.has(name));
    if (estimateArchiveScan(newFiles, time).files > 0)
      throw new QuorateError('unavailable', 'part of the log expired during the search: retry');
  }

  async #findUnadoptedFaults({ fromNs }: TimeRangeNs): Promise<FileFault[]> {
    const { archive } = this.#archiveDeps;
    if (archive === null) return [];
    const pendingFiles = await archive.listPendingFiles().catch((error: unknown) => {
      throw new QuorateError('unavailable', `the archive is unavailable (${toError(error).message}): retry later`);
    });
    return [...archive.getUnadoptableFiles(), ...pendingFiles]
      .filter(({ name }) => !isHeldByOtherTenant(name, this.#views.visibility.tenants))
      .filter(({ lastMs }) => lastMs * nsPerMsNumber >= Number(fromNs))
      .map(({ fault }) => fault);
  }

  /** Like `readWithConsistency`, but gives an archive search a longer deadline. */
  async #read<Result extends object>(
    { archive }: Pick<SearchPageRequest, 'archive'>,
    consistency: Consistency | null,
    read: (context: ReadContext) => Promise<Result>,
    onLateResult?: (result: Result) => void,
  ): Promise<Result & Freshness> {
    if (archive === undefined) return this.#views.withContext(consistency, read, onLateResult);
    if (this.#archiveDeps.archive === null) throw createNoArchiveError();
    const { context, ...freshness } = await readWithConsistency(this.#views.node, consistency, async (readContext) => ({
      context: readContext,
    }));
    const deadlineMs = this.#views.node.context.platform.clock.monotonicMs() + limits.archiveSearchMs;
    return withFreshness<Result>(await read({ ...context, deadlineMs }), freshness);
  }

  async #createArchiveState(): Promise<ArchivePageState> {
    return {
      files: await this.#listFilesBeforeLog(),
      archivedIds: new Set(),
      skipped: new Map(),
      expiryGaps: new Map(),
    };
  }

  /**
   * Returns the gaps of the files that a search could not read. Rejects with `unavailable` if spans have moved while it
   * ran. `searchedToNs` is null once the whole range has been searched.
   */
  async #checkArchiveSearch(
    { files, skipped }: ArchivePageState,
    { group }: ReadContext,
    { view, base }: OpenView,
    { time, searchedToNs }: { readonly time: TimeRangeNs; readonly searchedToNs: bigint | null },
  ): Promise<Gap[]> {
    // A pin keeps entries readable, but does not keep the index windows through which a search finds them.
    if (group.index.first > base + 1)
      await this.#requireNoNewFiles(files, { ...time, fromNs: searchedToNs ?? time.fromNs });
    const faults = [...skipped.values()];
    if (this.#archiveDeps.archive !== null) await requireStillArchived(this.#archiveDeps.archive, files, faults);
    if (searchedToNs === null) faults.push(...(await this.#findUnadoptedFaults(time)));
    return toFaultGaps(view.visibility.maskFaults(faults));
  }

  /** Adapts the archive to the search engine's interface for remote sources. */
  #createArchiveSource(
    traces: TraceCondition,
    { files, archivedIds, skipped, expiryGaps }: ArchivePageState,
    { snapshot, signal, isOmitted }: ArchiveSourceOptions,
  ): Pick<SearchOptions, 'remote'> {
    const { archive, readCombinedTrace } = this.#archiveDeps;
    if (archive === null) return {};
    const options = { snapshot, requiresAllFiles: canMissingDataPreventMatch(traces) };
    const read = async (traceId: Uint8Array): Promise<readonly Uint8Array[]> => {
      if ((await isOmitted?.(traceId)) === true) return [];
      const { slices, isArchived, gaps } = await readCombinedTrace(traceId, options);
      const skippedFiles = listFaults(gaps);
      if (isArchived) archivedIds.add(traceId.toHex());
      const losses = selectGaps(gaps, 'expired', 'expiry-unknown', 'lost');
      if (losses.length > 0) expiryGaps.set(traceId.toHex(), losses);
      for (const fault of skippedFiles) skipped.set(fault.name, fault);
      return skippedFiles.length === 0 || canMatchPartialTrace(traces, slices, skippedFiles) ? slices : [];
    };
    const { tenants } = this.#views.visibility;
    const createFinder = (kind: FileContentKind): TraceFinder =>
      createArchiveFinder({ files, kind, tenants, reader: archive.reader, skipped }, signal);
    const recordFinders = selectFiles(files, 'records').length === 0 ? [] : [createFinder('records')];
    return { remote: { finders: [createFinder('spans')], recordFinders, read } };
  }

  /** Holds its view until the generator ends. */
  async *#search(
    request: SearchPageRequest,
    continuation: SearchContinuation | null,
    context: ReadContext,
  ): TraceStream {
    const kind = request.archive === undefined ? 'search' : 'archive-search';
    const opened = await this.#views.open(context, {
      kind,
      timeBudgetMs: request.timeBudgetMs,
      snapshot: continuation?.snapshot,
    });
    const { view, snapshot, release } = opened;
    try {
      const { deadlineMs } = context;
      const time = continuation?.time ?? request.time;
      const startMs = view.clock.monotonicMs();
      const { coverage } = this.#archiveDeps;
      if (request.archive === undefined) await coverage.prepare();
      const criteria = { traces: request.query.traces, time };
      const archiveState = request.archive && (await this.#createArchiveState());
      const logExpiry = view.expiry && { findGaps: view.expiry.findGaps, mayLackRecords: request.mayLackRecords };
      const isOmitted =
        request.omitsLogMatches === true
          ? createMatchTest(criteria, { ...view, partialTraces: logExpiry && new PartialTraceFilter(logExpiry) })
          : undefined;
      const expiry = archiveState ? toExpirySource(archiveState) : logExpiry;
      const partialTraces =
        request.includesPartialTraces === true
          ? undefined
          : expiry && new PartialTraceFilter(expiry, request.onUndecided);
      const results = search(
        { ...criteria, limit: request.limit, after: continuation?.position ?? null },
        {
          ...view,
          partialTraces,
          canJoin: true,
          ...(request.visit === undefined ? {} : { visit: request.visit }),
          ...(request.archive &&
            archiveState &&
            this.#createArchiveSource(criteria.traces, archiveState, { snapshot, signal: request.archive, isOmitted })),
          emptyPageDeadlineMs:
            request.archive === undefined
              ? Math.max(view.deadlineMs, Math.min(startMs + limits.searchStreamMs, deadlineMs))
              : deadlineMs,
        },
      );
      const { next, ...end } = yield* markArchived(results, archiveState?.archivedIds ?? new Set());
      const progress = { time, searchedToNs: end.searchedToNs };
      const faultGaps = archiveState ? await this.#checkArchiveSearch(archiveState, context, opened, progress) : [];
      const read = { ...criteria, files: archiveState?.files };
      const encodeToken = (position: SearchPosition) => encodePageToken(request.query, { snapshot, time, position });
      return {
        ...end,
        ...toPageTokens(request, criteria, next, encodeToken),
        gaps: mergeGaps(next === null ? coverage.findGaps(read) : [], partialTraces?.gaps ?? [], faultGaps),
      };
    } finally {
      release();
    }
  }
}

/** Returns the tokens of a page that ends at `next`, which is null for the last one. */
export function toPageTokens(
  { isRestartable }: SearchPageRequest,
  criteria: SearchCriteria,
  next: SearchPosition | null,
  encodeToken: (position: SearchPosition) => string,
): Pick<SearchPageEnd, 'next' | 'createRestartToken'> {
  if (next !== null) return { next: encodeToken(next) };
  if (isRestartable !== true) return { next };
  return { next, createRestartToken: () => encodeToken(createFirstPosition(criteria)) };
}

/** A search reads each trace before it asks for its gaps. */
const toExpirySource = ({ expiryGaps }: ArchivePageState): ExpirySource => ({
  findGaps: async (traceId) => expiryGaps.get(traceId.toHex()) ?? [],
});

/** Sets `isArchived` on each trace whose ID is in `archivedIds` when it is yielded. */
export async function* markArchived(results: SearchResults, archivedIds: ReadonlySet<string>): SearchResults {
  for (;;) {
    const step = await results.next();
    if (step.done === true) return step.value;
    yield archivedIds.has(step.value.traceId) ? { ...step.value, isArchived: true } : step.value;
  }
}

const finalPageEnd: SearchPageEnd = { next: null, searchedToNs: null, isTruncated: false, gaps: [] };

/**
 * Pushes the first result back onto the generator. A wrapping generator would not work: `return` skips the body of a
 * generator that has not started, so `stream` would never release its view.
 */
export function prependResult(first: IteratorResult<RankedSummary, SearchPageEnd>, stream: TraceStream): TraceStream {
  const next = stream.next.bind(stream);
  let isFirst = true;
  stream.next = () => {
    if (!isFirst) return next();
    isFirst = false;
    return Promise.resolve(first);
  };
  return stream;
}
