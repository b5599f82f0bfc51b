/**
 * Finds all traces that a deletion is about: those that match a query, up to the log entry at which the search began, and in the
 * archive. It goes page by page, so a million traces need no more memory than a few thousand.
 */
import { type FileFault, deduplicateFaults } from '../../common/archive-faults.ts';
import { limits } from '../../common/limits.ts';
import type { Query } from '../../query/language/query.ts';
import { MatchingSpanCollector } from '../../query/search/matching-spans.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { Searches, SearchRequest } from '../searches.ts';

export interface ToDelete {
  readonly query: Query;
  /** A trace counts if a span that matches started in this time. It is deleted whole. */
  readonly time: TimeRangeNs;
}

/** Some of the traces. */
export interface TracesToDelete {
  /** 32 hex digits each. */
  readonly traceIds: readonly string[];
  readonly spans: number;
  /** Those that the query is about. */
  readonly matching: number;
  /** All traces that are newer than this have been found; null: all traces. */
  readonly searchedToNs: bigint | null;
}

/** What the search could not examine, up to and including this part. */
export interface SkippedData {
  readonly skippedFiles: readonly FileFault[];
  /** Whether a part of the time range has expired. Only the last part can tell. */
  readonly hasExpired: boolean;
}

/** Traces that are found before the search lets others have their turn. */
const pageTraces = 2_000;

/** `signal` ends the search. Rejects as `Searches.page` does. */
export async function* tracesToDelete(
  searches: Pick<Searches, 'page' | 'reach'>,
  { query, time }: ToDelete,
  signal: AbortSignal,
): AsyncGenerator<TracesToDelete & SkippedData, void, void> {
  const needsArchive = async (): Promise<boolean> => (await searches.reach(time)).files > 0;
  let isArchived = await needsArchive();
  let after: string | null = null;
  let skippedFiles: readonly FileFault[] = [];
  for (;;) {
    signal.throwIfAborted();
    const matching = new MatchingSpanCollector(query.traces, { order: 'newest', maxSpansPerTrace: 0, columns: [] });
    const page: SearchRequest = { query, time, limit: pageTraces, after, visit: matching.visit, ...worksFor(null) };
    const { traces, end } = await searches.page(isArchived ? { ...page, ...worksFor(signal) } : page, null);
    if (!isArchived && (await needsArchive())) {
      // Traces may have left the log before this page came to them.
      isArchived = true;
      continue;
    }
    skippedFiles = deduplicateFaults([...skippedFiles, ...(end.skippedFiles ?? [])]);
    yield {
      traceIds: traces.map(({ traceId }) => traceId),
      spans: traces.reduce((sum, { spans }) => sum + spans, 0),
      matching: traces.reduce((sum, { traceId }) => sum + matching.take(traceId).matches, 0),
      searchedToNs: end.searchedToNs,
      skippedFiles,
      hasExpired: end.hasExpired,
    };
    after = end.next;
    if (after === null) return;
  }
}

/** `archive`: null if only the log is searched. */
const worksFor = (archive: AbortSignal | null): Pick<SearchRequest, 'archive' | 'workMs'> =>
  archive === null ? { workMs: limits.searchStreamMs } : { archive, workMs: limits.archiveSearchMs / 2 };
