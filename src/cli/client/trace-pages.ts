/**
 * Pages through the traces that match a query, newest first. A node ends each response at its time limit, and returns a
 * cursor for the next request. A page that is a long query arrives only when it is finished, so it is used only if all
 * traces are wanted, or after a page has timed out.
 */
import { parseGapFields } from '../../common/gap-encoding.ts';
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import { nsPerMs } from '../../common/units.ts';
import { CommandError } from '../command.ts';
import type { ArchiveScanEstimate, TraceOverview } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import type { ApiResponse } from '../../api/v1/client-types.ts';
import {
  createNotANodeError,
  createTruncatedResponseError,
  fetchJson,
  fetchLines,
  clientTimeoutMs,
} from './fetch-json.ts';
import { fetchLongQuery } from './long-query.ts';

/** The last line of a search response. */
type PageTrailer = Omit<ApiResponse<'searchTraces'>, 'traces'>;

interface PageSummary {
  readonly trailer: PageTrailer;
  readonly gaps: readonly Gap[];
  readonly traceCount: number;
}

/** The query parameters that are the same for all pages. */
export type SearchParameters = Readonly<Record<string, string | null>>;

/** The page size, which is usually more than a node finds within its time limit. */
const maxTracesPerPage = 100;

export class TracePager {
  readonly #url: string;
  readonly #parameters: SearchParameters;
  /** The cursor of the next page. Null before the first page and after the last. */
  #cursor: string | null = null;
  #searchedBackToNs: string | null = null;
  #usesLongQueries = false;
  /** Why the query may miss traces. */
  warnings: readonly string[] = [];
  /** The gaps of all pages so far. */
  gaps: readonly Gap[] = [];
  /** Whether the log has no further matches, and the next page comes from the archive. */
  isArchiveNext = false;
  /** Whether a search with `order` has timed out. It cannot be continued. */
  isRankingIncomplete = false;

  constructor(url: string, parameters: SearchParameters) {
    this.#url = url;
    this.#parameters = parameters;
  }

  /** A node sends nothing while it reads the archive, so a search that may do so gets more time. */
  get #idleTimeoutMs(): number {
    return clientTimeoutMs + (this.#parameters['archive'] === 'false' ? 0 : limits.archiveSearchMs);
  }

  get hasMore(): boolean {
    return this.#cursor !== null;
  }

  /** All traces that started after this time have been searched. Null if the whole time range has been searched. */
  get searchedBackToMs(): number | null {
    return this.#searchedBackToNs === null ? null : Number(BigInt(this.#searchedBackToNs) / nsPerMs);
  }

  /** Yields up to `maxTraces` more traces. Calls `onContinue` before each follow-up request. */
  async *fetchNext(maxTraces: number, onContinue: () => void): AsyncGenerator<TraceOverview, void, undefined> {
    let remainingCount = maxTraces;
    const isRanked = (this.#parameters['order'] ?? null) !== null;
    this.#usesLongQueries ||= maxTraces === Infinity || isRanked;
    for (;;) {
      const pageSize = this.#usesLongQueries ? limits.searchResultsMax : maxTracesPerPage;
      const limit = String(Math.min(remainingCount, pageSize));
      const path = `/api/v1/traces${formatQueryString({ ...this.#parameters, limit, after: this.#cursor })}`;
      const { trailer, gaps, traceCount } = yield* this.#usesLongQueries
        ? this.#fetchLongPage(path)
        : this.#streamPage(path);
      remainingCount -= traceCount;
      this.#usesLongQueries ||= trailer.truncated;
      this.isRankingIncomplete = isRanked && trailer.truncated;
      if (trailer.next !== null && trailer.next === this.#cursor)
        throw new CommandError(`the search is making no progress on ${this.#url}: use --url to select another node`);
      this.#cursor = trailer.next;
      this.#searchedBackToNs = trailer.searchedTo;
      this.warnings = trailer.warnings ?? this.warnings;
      this.gaps = mergeGaps(this.gaps, gaps);
      this.isArchiveNext = trailer.isArchiveNext === true;
      if (remainingCount <= 0 || trailer.next === null) return;
      onContinue();
    }
  }

  async *#streamPage(path: string): AsyncGenerator<TraceOverview, PageSummary, undefined> {
    let trailer: PageTrailer | undefined;
    let traceCount = 0;
    for await (const line of fetchLines(this.#url, path, { idleTimeoutMs: this.#idleTimeoutMs })) {
      if (isTrailer(line)) {
        trailer = line;
      } else {
        traceCount += 1;
        yield line as TraceOverview;
      }
    }
    if (trailer === undefined) throw createTruncatedResponseError(this.#url);
    return { trailer, gaps: parseGapFields(trailer), traceCount };
  }

  /** Yields nothing until the page is complete, so repeating it after a lost connection yields no trace twice. */
  async *#fetchLongPage(path: string): AsyncGenerator<TraceOverview, PageSummary, undefined> {
    type Page = PageTrailer & { readonly traces?: readonly TraceOverview[] };
    const { body, gaps } = await fetchLongQuery<Page>(this.#url, path, { idleTimeoutMs: this.#idleTimeoutMs });
    if (!isTrailer(body)) throw createNotANodeError(this.#url, 'a page of traces');
    const { traces = [] } = body;
    yield* traces;
    return { trailer: body, gaps: gaps.filter(({ kind }) => kind !== 'more-pages'), traceCount: traces.length };
  }
}

/** Returns how much data a search of the archive would read. */
export async function fetchArchiveScanEstimate(
  url: string,
  { q = null, from = null, to = null }: SearchParameters,
): Promise<ArchiveScanEstimate> {
  return (await fetchJson(url, `/api/v1/traces/archived${formatQueryString({ q, from, to })}`)) as ArchiveScanEstimate;
}

const isTrailer = (line: unknown): line is PageTrailer => typeof line === 'object' && line !== null && 'next' in line;

/** Formats `?name=value&...`, omitting null and empty parameters. */
export function formatQueryString(parameters: SearchParameters): string {
  const entries = Object.entries(parameters).filter((entry): entry is [string, string] => (entry[1] ?? '') !== '');
  return entries.length === 0 ? '' : `?${new URLSearchParams(entries).toString()}`;
}
