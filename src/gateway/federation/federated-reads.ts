/**
 * Implements all reads across several cells. A trace can be split over several cells, for example after a
 * failover. The gateway assembles a trace and deduplicates its spans, just as a node does with the blocks of its log.
 */
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { ReadAccess, ServiceSet } from '../../otlp/services.ts';
import { mergeTrace } from '../../otlp/trace-merge.ts';
import type { Executor } from '../../platform/executor.ts';
import { Semaphore } from '../../platform/semaphore.ts';
import { MemoryBudget } from '../../query/budget/memory-budget.ts';
import { Visibility } from '../../query/visibility.ts';
import { asIndex } from '../../raft/types.ts';
import { type Consistency, withFreshness } from '../../service/views/consistency.ts';
import { LongQueryScheduler, type QueryControl } from '../../service/views/long-query.ts';
import { createLargeLookupSemaphore, type PageCursor } from '../../service/lookup.ts';
import type { ReadOptions, TraceReadResult, TraceReadApi } from '../../service/trace-store.ts';
import type { CellTarget } from './cell-client.ts';
import { CellQueries } from './cell-queries.ts';
import { CellFanOut } from './fan-out.ts';
import { FederatedSearchService, type FederatedSearchOptions } from './federated-searches.ts';
import { createFederatedStatistics } from './federated-statistics.ts';
import { type PageCursors, readTracePage } from './trace-pages.ts';

export interface FederationOptions extends FederatedSearchOptions {
  readonly longQueries: LongQueryScheduler;
  /** The targets to query for a trace lookup; see `Cell.lookupTargets`. */
  readonly getLookupTargets: () => readonly CellTarget[];
}

/** The options that do not depend on the client. */
export type SharedFederationOptions = Omit<FederationOptions, 'client' | 'executor'> & { readonly executor: Executor };

export interface ClientOptionsProvider {
  /** Returns the options for the request that `principal` belongs to. */
  readonly getClientOptions: (principal: ReadAccess | null) => FederationOptions;
}

/** Adds the semaphores and the memory budget that all reads of a gateway share. */
export function createFederationOptions(
  options: Omit<SharedFederationOptions, 'searchSemaphore' | 'largeLookupSemaphore' | 'memoryBudget' | 'longQueries'>,
): SharedFederationOptions {
  const { clock } = options;
  const timeoutMessage = 'too many searches are running on this gateway: retry later, or use another gateway';
  return {
    ...options,
    searchSemaphore: new Semaphore({ clock, permits: limits.searchesAtOnce, timeoutMessage }),
    largeLookupSemaphore: createLargeLookupSemaphore(clock),
    longQueries: new LongQueryScheduler(clock),
    memoryBudget: new MemoryBudget(),
  };
}

export class FederatedReads implements TraceReadApi {
  readonly executor: TraceReadApi['executor'];
  readonly searches: FederatedSearchService;
  readonly statistics: TraceReadApi['statistics'];
  readonly progress: TraceReadApi['progress'];
  readonly options: FederationOptions;
  readonly #services: ServiceSet;
  readonly #visibility: Visibility;

  constructor(options: FederationOptions, services: ServiceSet) {
    this.options = options;
    this.#services = services;
    this.progress = options.cellQueries?.query.progress;
    this.executor = options.executor;
    // The cells filter by tenant.
    this.#visibility = Visibility.forServices(services);
    this.searches = new FederatedSearchService(options, this.#visibility);
    this.statistics = createFederatedStatistics(options, this.searches);
  }

  runLong<Result>(control: QueryControl, read: (reads: FederatedReads) => Promise<Result>): Promise<Result> {
    const { longQueries, client, clock, executor } = this.options;
    return longQueries.run(control, client.permitOwner, (query) => {
      const cells = this.options.cells();
      const options = {
        ...this.options,
        cells: () => cells,
        // The last line of a stream can still name the missing cells.
        client: { ...client, signal: query.signal, hasSentHeaders: false },
        executor: query.schedule(executor),
        cellQueries: new CellQueries(query, clock, cells.length),
      };
      return read(new FederatedReads(options, this.#services));
    });
  }

  /** Each page combines the next page of every cell that has one. */
  async read(
    traceId: Uint8Array,
    consistency: Consistency | null,
    { after: cursor = null, contents = 'spans' }: ReadOptions = {},
  ): Promise<TraceReadResult> {
    const fanOut = new CellFanOut({ ...this.options, cells: this.options.getLookupTargets }, consistency);
    const release = (): void => fanOut.release();
    try {
      const { slices, next, gaps } = await readTracePage(fanOut, traceId, decodePageCursors(cursor), {
        includesRecords: contents !== 'spans',
      });
      const { allowsScope } = this.#visibility.select(contents);
      const trace = await this.options.executor.run(mergeTrace(slices, traceId, allowsScope, 'first-name'));
      const isUnknown = trace.length === 0 && cursor === null && next === null;
      return {
        ...withFreshness({ gaps }, fanOut.freshness),
        trace: isUnknown ? null : trace,
        next: next === null ? null : encodePageCursors(next, (cursor?.index ?? 0) + 1),
        base: asIndex(0),
        release,
      };
    } catch (error) {
      release();
      throw error;
    }
  }
}

/**
 * Packs the cells' cursors into a node's `PageCursor`: `origin`, which would identify the node's log, holds the
 * cursors, and `index` holds the page number.
 */
const encodePageCursors = (nextCursors: PageCursors, pageNumber: number): PageCursor => ({
  origin: Buffer.from(JSON.stringify([...nextCursors])).toString('base64url'),
  index: asIndex(pageNumber),
});

function decodePageCursors(cursor: PageCursor | null): PageCursors | null {
  if (cursor === null) return null;
  try {
    return new Map(JSON.parse(Buffer.from(cursor.origin ?? '', 'base64url').toString()) as [string, string][]);
  } catch {
    throw badRequest('"after" is not a valid page cursor: use the one in the Link header of the previous page');
  }
}
