/**
 * Pages through the traces that match a query, newest first. A node ends each response at its time limit, and returns a
 * cursor for the next request.
 */
import { type GapFields, parseGapFields } from '../../common/gap-encoding.ts';
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import { nsPerMs } from '../../common/units.ts';
import { CommandError } from '../command.ts';
import type { ArchiveScanEstimate, TraceOverview } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { createTruncatedResponseError, fetchJson, fetchLines, clientTimeoutMs } from './fetch-json.ts';

/** The last line of a search response. */
interface PageTrailer extends GapFields {
  /** How far back the search has reached, in Unix nanoseconds. Null once it has covered the whole time range. */
  readonly searchedTo: string | null;
  /** The cursor of the next page. */
  readonly next: string | null;
  readonly patternBytes?: number;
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
  /** If set, a pattern was matched against only this many leading bytes of each value. */
  patternBytes: number | null = null;
  /** The gaps of all pages so far. */
  gaps: readonly Gap[] = [];
  /** Whether the archive has traces that have expired from the log, and that the search did not cover. */
  hasSkippedArchive = false;

  constructor(url: string, parameters: SearchParameters) {
    this.#url = url;
    this.#parameters = parameters;
  }

  /** A node sends nothing while it reads the archive, so archive searches get more time. */
  get #idleTimeoutMs(): number {
    return clientTimeoutMs + (this.#parameters['archive'] === 'true' ? limits.archiveSearchMs : 0);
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
    for (;;) {
      const limit = String(Math.min(remainingCount, maxTracesPerPage));
      const path = `/api/v1/traces${formatQueryString({ ...this.#parameters, limit, after: this.#cursor })}`;
      let trailer: PageTrailer | undefined;
      for await (const line of fetchLines(this.#url, path, { idleTimeoutMs: this.#idleTimeoutMs })) {
        if (isTrailer(line)) {
          trailer = line;
        } else {
          remainingCount -= 1;
          yield line as TraceOverview;
        }
      }
      if (trailer === undefined) throw createTruncatedResponseError(this.#url);
      if (trailer.next !== null && trailer.next === this.#cursor) {
        throw new CommandError(`the search is making no progress on ${this.#url}: use --url to select another node`);
      }
      this.#cursor = trailer.next;
      this.#searchedBackToNs = trailer.searchedTo;
      this.patternBytes = trailer.patternBytes ?? null;
      this.gaps = mergeGaps(this.gaps, parseGapFields(trailer));
      if (trailer.expired === true) this.hasSkippedArchive = await this.#hasArchivedTraces();
      if (remainingCount <= 0 || trailer.next === null) return;
      onContinue();
    }
  }

  /** Whether a search with `--archive` would cover traces that this search does not. */
  async #hasArchivedTraces(): Promise<boolean> {
    if (this.#parameters['archive'] === 'true') return false;
    // Older nodes lack this route.
    const estimate = await fetchArchiveScanEstimate(this.#url, this.#parameters).catch(() => null);
    return estimate !== null && estimate.hasArchive && (estimate.files > 0 || estimate.sizeHidden === true);
  }
}

/** Returns how much data a search with `--archive` would read. */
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
