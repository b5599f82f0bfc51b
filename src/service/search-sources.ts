/**
 * Applies the rule of read-sources.ts to the pages of a search. Each page belongs to a *stage*, which its token names:
 *
 * - `log`: the matches of the log. If the archive may have more, the last page has a cursor into `remainder`.
 * - `undecided`: like `log`, after a page has omitted a trace whose archived spans or log records decide whether it matches.
 * - `both`: the matches of both sources, newest first. A search begins here if its start needs the archive.
 * - `remainder`: like `both`, without the traces that `log` has returned.
 *
 * A search without a start therefore costs nothing extra until its client has read all matches of the log.
 */
import { findLogRange, hasGap, isArchivedGap, isPermanentGap } from '../common/gaps.ts';
import { limits } from '../common/limits.ts';
import { nsPerMs } from '../common/units.ts';
import { canRecordPreventMatch } from '../query/language/record-condition.ts';
import { allTime } from '../query/time/time-range.ts';
import { createInvalidTokenError } from './page-token.ts';
import { dependsOnWholeTrace } from './partial-match.ts';
import { type ArchiveMode, type ArchivePredictor, expectsArchive, readArchive } from './read-sources.ts';
import type { SearchPageEnd, SearchPageRequest, SearchService } from './searches.ts';
import type { Consistency } from './views/consistency.ts';

/** A token of the stage `log` has no prefix. */
const prefixedStages = ['undecided', 'both', 'remainder'] as const;
type Stage = 'log' | (typeof prefixedStages)[number];
type Searches = ArchivePredictor & Pick<SearchService, 'readPage' | 'streamPage'>;

export interface SearchSources {
  readonly archive: ArchiveMode;
  /** Whether the client has given the range a start. */
  readonly hasStart: boolean;
}

/** A node that is still fetching the archive's journal cannot tell, which must not fail a search that the log decides. */
const mayHaveArchive = (searches: ArchivePredictor): Promise<boolean> =>
  searches.findArchivedGaps(allTime).then(
    (gaps) => gaps.length > 0,
    () => true,
  );

/** The sources of one page of a search. */
export class PageSources {
  readonly #mode: ArchiveMode;
  readonly #stage: Stage;
  /** The page token without its stage. */
  readonly #after: string | null;

  private constructor(mode: ArchiveMode, stage: Stage, after: string | null) {
    this.#mode = mode;
    this.#stage = stage;
    this.#after = after;
  }

  /** Rejects with `bad-request` if the token leads into the archive, but the client has opted out. */
  static async choose(
    searches: ArchivePredictor,
    { time, after }: Pick<SearchPageRequest, 'time' | 'after'>,
    { archive, hasStart }: SearchSources,
  ): Promise<PageSources> {
    const stage = prefixedStages.find((name) => after?.startsWith(`${name}.`));
    if (after !== null && stage !== undefined) {
      if (archive === 'never') throw createInvalidTokenError();
      return new PageSources(archive, stage, after.slice(stage.length + 1));
    }
    const includesArchive =
      archive === 'always' || (after === null && hasStart && (await expectsArchive(searches, { archive, time })));
    return new PageSources(archive, includesArchive ? 'both' : 'log', after);
  }

  get includesArchive(): boolean {
    return this.#stage === 'both' || this.#stage === 'remainder';
  }

  /** A stream can only be aborted, so it could not explain why the archive has failed a client that did not ask for it. */
  get canStream(): boolean {
    return !this.includesArchive || this.#mode === 'always';
  }

  /** Like `SearchService.readPage`. If `request` has the signal `archive`, it cancels the work in the archive. */
  async readPage(
    searches: Searches,
    request: SearchPageRequest,
    consistency: Consistency | null,
  ): ReturnType<SearchService['readPage']> {
    const pageRequest = await this.#toRequest(searches, request);
    const page = await this.#explainFailure(searches, request, () => searches.readPage(pageRequest, consistency));
    return { ...page, end: await this.#finishPage(searches, pageRequest, page.end) };
  }

  /** Like `SearchService.streamPage`. */
  async streamPage(
    searches: Searches,
    request: SearchPageRequest,
    consistency: Consistency | null,
  ): ReturnType<SearchService['streamPage']> {
    const pageRequest = await this.#toRequest(searches, request);
    const page = await this.#explainFailure(searches, request, () => searches.streamPage(pageRequest, consistency));
    // A wrapping generator would not release the view if it is abandoned before it starts. See `prependResult`.
    const next = page.results.next.bind(page.results);
    page.results.next = async () => {
      const step = await next();
      // A stream that was abandoned ends without a value.
      const end = step.done === true ? (step.value as SearchPageEnd | undefined) : undefined;
      return end === undefined ? step : { done: true, value: await this.#finishPage(searches, pageRequest, end) };
    };
    return page;
  }

  #explainFailure<Page>(searches: Searches, { time }: SearchPageRequest, read: () => Promise<Page>): Promise<Page> {
    return this.includesArchive ? readArchive(searches, { archive: this.#mode, time }, read) : read();
  }

  async #toRequest(searches: Searches, { archive: signal, ...request }: SearchPageRequest): Promise<SearchPageRequest> {
    const mayLackRecords =
      this.#mode !== 'never' &&
      this.#stage !== 'both' &&
      canRecordPreventMatch(request.query.traces) &&
      (await mayHaveArchive(searches));
    const after = this.#after;
    if (!this.includesArchive) return { ...request, after, mayLackRecords, isRestartable: this.#mode !== 'never' };
    const archive = signal ?? new AbortController().signal;
    const omitsLogMatches = this.#stage === 'remainder';
    return { ...request, after, archive, timeBudgetMs: limits.archiveSearchMs / 2, omitsLogMatches, mayLackRecords };
  }

  async #finishPage(searches: Searches, request: SearchPageRequest, page: SearchPageEnd): Promise<SearchPageEnd> {
    const { createRestartToken, ...end } = page;
    if (this.#mode === 'never') return end;
    if (this.includesArchive) {
      // With `archive=true`, the parameter names the stage, so the token also works on a node of release 1.2.0.
      const needsStage = end.next !== null && (this.#mode !== 'always' || this.#stage === 'remainder');
      return needsStage ? { ...end, next: `${this.#stage}.${end.next}` } : end;
    }
    const { query, time, mayLackRecords = false } = request;
    const mayOmitTraces = (mayLackRecords || dependsOnWholeTrace(query.traces)) && hasGap(end.gaps, 'expired');
    const isUndecided =
      this.#stage === 'undecided' || (mayOmitTraces && (await searches.findArchivedGaps(allTime)).length > 0);
    // The stage `remainder` reports what neither source has.
    const gaps = end.gaps.filter((gap) => !isPermanentGap(gap));
    if (createRestartToken === undefined)
      return isUndecided && end.next !== null ? { ...end, next: `undecided.${end.next}`, gaps } : end;
    // A gateway lacks this gap if it has used a join, or has only looked up trace IDs.
    const archivedGaps = end.gaps.some(isArchivedGap) ? end.gaps : await searches.findArchivedGaps(time);
    if (archivedGaps.length === 0 && !isUndecided) return end;
    const logRange = isUndecided ? null : findLogRange(archivedGaps);
    const logFromNs = logRange === null ? time.toNs : BigInt(logRange.logFromMs) * nsPerMs;
    return {
      next: `remainder.${createRestartToken()}`,
      isArchiveNext: true,
      searchedToNs: logFromNs < time.toNs ? logFromNs : time.toNs,
      isTruncated: false,
      gaps,
    };
  }
}
