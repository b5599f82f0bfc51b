/**
 * The traces that match a query, newest first, from as many requests as it takes: a node ends an answer at its time
 * limit, and says where to go on.
 */
import { type FileFault, deduplicateFaults } from '../../common/archive-faults.ts';
import { nsPerMs } from '../../common/units.ts';
import { CommandError } from '../command.ts';
import type { ArchiveScanEstimate, TraceOverview } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { brokenOff, fetchJson, fetchLines, timeoutMs } from './fetch-json.ts';

/** The last line. */
interface PageEnd {
  readonly searchedTo: string | null;
  readonly next: string | null;
  readonly patternBytes?: number;
  readonly expired?: true;
  readonly skippedFiles?: readonly FileFault[];
}

/** What to search: the parameters of the request that stay the same on all pages. */
export type SearchParameters = Readonly<Record<string, string | null>>;

/** More than a node finds before its time limit, as a rule. */
const pageTracesMax = 100;

export class TracePages {
  readonly #url: string;
  readonly #parameters: SearchParameters;
  /** Where the next page begins; null: at the newest trace, or, after a page, there is none. */
  #next: string | null = null;
  #searchedToNs: string | null = null;
  /** A pattern saw only this many bytes at the beginning of each value; null: all patterns saw all. */
  patternBytes: number | null = null;
  /** What became of a part of the time that the search could not cover; null: there is none. */
  older: 'expired' | 'archived' | null = null;
  /** The archive files that any page so far could not read. */
  skippedFiles: readonly FileFault[] = [];

  constructor(url: string, parameters: SearchParameters) {
    this.#url = url;
    this.#parameters = parameters;
  }

  /** While a node reads the archive, it has nothing to say. */
  get #silenceMs(): number {
    return timeoutMs + (this.#parameters['archive'] === 'true' ? limits.archiveSearchMs : 0);
  }

  get hasMore(): boolean {
    return this.#next !== null;
  }

  /** Every trace that started after this time was looked at; null: all were. */
  get searchedToMs(): number | null {
    return this.#searchedToNs === null ? null : Number(BigInt(this.#searchedToNs) / nsPerMs);
  }

  /** The next `count` traces, or fewer at the end. `onWait` is called when a node has to be asked again for them. */
  async *take(count: number, onWait: () => void): AsyncGenerator<TraceOverview, void, undefined> {
    let left = count;
    for (;;) {
      const limit = String(Math.min(left, pageTracesMax));
      const path = `/api/v1/traces${queryString({ ...this.#parameters, limit, after: this.#next })}`;
      let end: PageEnd | undefined;
      for await (const line of fetchLines(this.#url, path, { silenceMs: this.#silenceMs })) {
        if (isEnd(line)) {
          end = line;
        } else {
          left -= 1;
          yield line as TraceOverview;
        }
      }
      if (end === undefined) throw brokenOff(this.#url);
      if (end.next !== null && end.next === this.#next) {
        throw new CommandError(
          `The node at ${this.#url} does not get on with this search. Ask another node with --url URL.`,
        );
      }
      this.#next = end.next;
      this.#searchedToNs = end.searchedTo;
      this.patternBytes = end.patternBytes ?? null;
      this.skippedFiles = deduplicateFaults([...this.skippedFiles, ...(end.skippedFiles ?? [])]);
      if (end.expired === true) this.older = (await this.#isArchived()) ? 'archived' : 'expired';
      if (left <= 0 || end.next === null) return;
      onWait();
    }
  }

  /** Whether a search with --archive would read more. */
  async #isArchived(): Promise<boolean> {
    if (this.#parameters['archive'] === 'true') return false;
    // An older node does not know this request.
    const reach = await archiveReach(this.#url, this.#parameters).catch(() => null);
    return reach !== null && reach.hasArchive && reach.files > 0;
  }
}

/** What a search with --archive would read. */
export async function archiveReach(
  url: string,
  { q = null, from = null, to = null }: SearchParameters,
): Promise<ArchiveScanEstimate> {
  return (await fetchJson(url, `/api/v1/traces/archived${queryString({ q, from, to })}`)) as ArchiveScanEstimate;
}

const isEnd = (line: unknown): line is PageEnd => typeof line === 'object' && line !== null && 'next' in line;

/** `?name=value&...` without the parameters that are null or empty. */
export function queryString(parameters: SearchParameters): string {
  const given = Object.entries(parameters).filter((entry): entry is [string, string] => (entry[1] ?? '') !== '');
  return given.length === 0 ? '' : `?${new URLSearchParams(given).toString()}`;
}
