/**
 * Everything that can be read, from several cells at once. Exports can go to any cell, so the spans of a trace can lie in
 * all of them. A trace is put together here by the identity of its spans, as a node does it with the blocks of its log.
 */
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Services } from '../../otlp/services.ts';
import { mergeTrace } from '../../otlp/trace-merge.ts';
import { Semaphore } from '../../platform/semaphore.ts';
import { CalleeResolver } from '../../query/analysis/callee-resolver.ts';
import { Visibility } from '../../query/visibility.ts';
import { asIndex } from '../../raft/types.ts';
import type { Consistency } from '../../service/consistency.ts';
import { createLargeLookupSemaphore, type PageCursor } from '../../service/lookup.ts';
import type { ReadOptions, TraceReadResult, TraceReads } from '../../service/trace-store.ts';
import { type AskedCell, AskedCells } from './asked-cells.ts';
import { JoinedSearches, type JoinedSearchOptions } from './joined-searches.ts';
import { joinedStatistics } from './joined-statistics.ts';
import { type Places, readPage } from './read-page.ts';

export interface JoinOptions extends JoinedSearchOptions {
  readonly names: CalleeResolver;
  /** Who must be asked for one trace: see `Cell.holders`. */
  readonly holders: () => readonly AskedCell[];
}

/** Adds the bounds that all reads of a gateway share. */
export function boundedReads(options: Omit<JoinOptions, 'turns' | 'large' | 'names'>): JoinOptions {
  const { clock } = options;
  const timeoutMessage = 'too many searches are running on this gateway: retry later, or ask another one';
  return {
    ...options,
    turns: new Semaphore({ clock, permits: limits.searchesAtOnce, timeoutMessage }),
    large: createLargeLookupSemaphore(clock),
    names: new CalleeResolver(clock),
  };
}

export class JoinedReads implements TraceReads {
  readonly searches: JoinedSearches;
  readonly statistics: TraceReads['statistics'];
  readonly #options: JoinOptions;
  readonly #visibility: Visibility;

  constructor(options: JoinOptions, services: Services) {
    this.#options = options;
    const visibility = Visibility.forServices(services);
    this.#visibility = visibility;
    this.searches = new JoinedSearches(options, visibility);
    this.statistics = joinedStatistics({ ...options, visibility }, this.searches);
  }

  /** A page has the next page of each cell that has more. */
  async read(
    traceId: Uint8Array,
    asked: Consistency | null,
    { after = null }: ReadOptions = {},
  ): Promise<TraceReadResult> {
    const cells = new AskedCells({ ...this.#options, cells: this.#options.holders }, asked);
    const release = (): void => cells.release();
    try {
      const { slices, next, ...gaps } = await readPage(cells, traceId, placesIn(after));
      const trace = await this.#options.executor.run(mergeTrace(slices, traceId, this.#visibility.allowsScope));
      const isUnknown = trace.length === 0 && after === null && next.size === 0;
      return {
        ...cells.freshness,
        trace: isUnknown ? null : trace,
        next: next.size === 0 ? null : pageEnd(next, (after?.index ?? 0) + 1),
        base: asIndex(0),
        ...gaps,
        release,
      };
    } catch (error) {
      release();
      throw error;
    }
  }
}

/** The places stand where a node names its own log, and the number is that of the page. */
const pageEnd = (next: Places, page: number): PageCursor => ({
  origin: Buffer.from(JSON.stringify([...next])).toString('base64url'),
  index: asIndex(page),
});

function placesIn(after: PageCursor | null): Places | null {
  if (after === null) return null;
  try {
    return new Map(JSON.parse(Buffer.from(after.origin ?? '', 'base64url').toString()) as [string, string][]);
  } catch {
    throw badRequest('after is not the start of a page: take it from the Link header of the page before');
  }
}
