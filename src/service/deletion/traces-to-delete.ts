/**
 * Finds all traces that match the query of a deletion, in the archive and in the log up to the entry at which the
 * search started. The search is paginated, so a million traces need no more memory than a few thousand.
 */
import { type FileFault, deduplicateFaults } from '../../common/archive-faults.ts';
import { limits } from '../../common/limits.ts';
import type { Query } from '../../query/language/query.ts';
import { MatchingSpanCollector } from '../../query/search/matching-spans.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { SearchService, SearchPageRequest } from '../searches.ts';

export interface DeletionCriteria {
  readonly query: Query;
  /** A trace is selected if a matching span started in this range. The entire trace is then deleted. */
  readonly time: TimeRangeNs;
}

/** One page of matching traces. */
export interface DeletionCandidates {
  /** 32 hex digits each. */
  readonly traceIds: readonly string[];
  readonly spans: number;
  /** The number of spans that match the query. */
  readonly matching: number;
  /** All matching traces newer than this have been found. Null if the search is complete. */
  readonly searchedToNs: bigint | null;
}

/** The data that the search could not examine, up to and including this page. */
export interface SkippedData {
  readonly skippedFiles: readonly FileFault[];
  /** Whether part of the time range has expired. Known only on the last page. */
  readonly hasExpired: boolean;
}

/** After each page, the search releases its permit so that other searches can run. */
const tracesPerPage = 2_000;

/** `signal` aborts the search. Rejects with the same errors as `SearchService.readPage`. */
export async function* findTracesToDelete(
  searchService: Pick<SearchService, 'readPage' | 'estimateArchiveSearch'>,
  { query, time }: DeletionCriteria,
  signal: AbortSignal,
): AsyncGenerator<DeletionCandidates & SkippedData, void, void> {
  const needsArchive = async (): Promise<boolean> => (await searchService.estimateArchiveSearch(time)).files > 0;
  let shouldSearchArchive = await needsArchive();
  let pageToken: string | null = null;
  let skippedFiles: readonly FileFault[] = [];
  for (;;) {
    signal.throwIfAborted();
    const matchCollector = new MatchingSpanCollector(query.traces, {
      order: 'newest',
      maxSpansPerTrace: 0,
      columns: [],
    });
    const pageRequest: SearchPageRequest = {
      query,
      time,
      limit: tracesPerPage,
      after: pageToken,
      visit: matchCollector.visit,
      ...getSearchBudget(null),
    };
    const { traces, end } = await searchService.readPage(
      shouldSearchArchive ? { ...pageRequest, ...getSearchBudget(signal) } : pageRequest,
      null,
    );
    if (!shouldSearchArchive && (await needsArchive())) {
      // Traces may have expired from the log before this page reached them, so repeat it with the archive.
      shouldSearchArchive = true;
      continue;
    }
    skippedFiles = deduplicateFaults([...skippedFiles, ...(end.skippedFiles ?? [])]);
    yield {
      traceIds: traces.map(({ traceId }) => traceId),
      spans: traces.reduce((sum, { spans }) => sum + spans, 0),
      matching: traces.reduce((sum, { traceId }) => sum + matchCollector.takeMatches(traceId).matches, 0),
      searchedToNs: end.searchedToNs,
      skippedFiles,
      hasExpired: end.hasExpired,
    };
    pageToken = end.next;
    if (pageToken === null) return;
  }
}

/** `archiveSignal` is null if only the log is searched. */
const getSearchBudget = (archiveSignal: AbortSignal | null): Pick<SearchPageRequest, 'archive' | 'timeBudgetMs'> =>
  archiveSignal === null
    ? { timeBudgetMs: limits.searchStreamMs }
    : { archive: archiveSignal, timeBudgetMs: limits.archiveSearchMs / 2 };
