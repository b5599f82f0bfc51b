/** Joins the windows that have no stored edge table, in slices of bounded size, and keeps the results in memory. */
import { limits } from '../../common/limits.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { Limiter } from '../../platform/semaphore.ts';
import { asIndex } from '../../raft/types.ts';
import { isValidAtBase } from '../../store/index/edge-table-store.ts';
import type { ReadView } from '../read-view.ts';
import { estimateBlockBytes } from '../scan/candidate-blocks.ts';
import { allTime, type TimeRangeNs } from '../time/time-range.ts';
import { type JoinedTable, joinEntries, type LogOrder, type OrderedLog, type WindowRange } from './edge-join.ts';

/** The tables of the first entries of each window. The owner must discard the cache after each deletion. */
export class EdgeTableCache extends BoundedCache<string, readonly JoinedTable[]> {
  constructor() {
    super(limits.mapCacheBytes);
  }
}

/** Each query adds a small table for the new entries of the open window. At this number, they are joined again as one. */
const maxSmallTables = 16;
const tableOverheadBytes = 512;

const estimateBytes = (range: WindowRange): number => (range.last - range.first + 1) * estimateBlockBytes(range);

export interface WindowJoinerOptions {
  readonly view: ReadView;
  readonly order: LogOrder;
  readonly cache: EdgeTableCache;
  /** Limits the joins that are in memory at once. */
  readonly limiter: Limiter;
}

export class WindowJoiner {
  /** The number of joins so far. */
  joinCount = 0;
  readonly #options: WindowJoinerOptions;

  constructor(options: WindowJoinerOptions) {
    this.#options = options;
  }

  /** Returns tables that together cover a whole window. Those that are not cached are divided at the ends of `time`. */
  async joinWindow(range: WindowRange, time: TimeRangeNs): Promise<readonly JoinedTable[]> {
    const { order, cache } = this.#options;
    const key = this.#toKey(range);
    const base = (order[0] as OrderedLog).log.afterIndex;
    const cached = cache.get(key) ?? [];
    const end = cached.findIndex((table) => table.last > range.last || !isValidAtBase(table, base));
    const tables = cached.slice(0, end < 0 ? cached.length : end);
    const largeCount =
      1 + tables.findLastIndex((table) => 2 * estimateBytes({ ...range, ...table }) >= limits.mapSliceBytes);
    if (tables.length - largeCount >= maxSmallTables && tables.at(-1)?.last !== range.last) tables.length = largeCount;
    const first = asIndex((tables.at(-1)?.last ?? range.first - 1) + 1);
    for await (const table of this.joinSlices({ ...range, first }, time)) {
      tables.push(table);
      // Caching each slice lets a query that times out make progress.
      const size = tables.reduce((sum, { bytes }) => sum + bytes.length + tableOverheadBytes, 0);
      if (tables.every(({ isFinal }) => isFinal)) cache.set(key, [...tables], size);
    }
    return tables;
  }

  /** Joins the first entries of a window ahead of a query, unless they are cached. */
  async prepare(range: WindowRange): Promise<void> {
    const cachedThrough = this.#options.cache.get(this.#toKey(range))?.at(-1)?.last ?? 0;
    if (cachedThrough < range.last) await this.joinWindow(range, allTime);
  }

  /** Call this once the window's table has been stored. */
  evict(range: WindowRange): void {
    this.#options.cache.delete(this.#toKey(range));
  }

  /** The positions of a local log change whenever the Raft log grows. */
  #toKey({ source: { log, offset }, first }: WindowRange): string {
    const { view, order } = this.#options;
    const state = log === order[0]?.log ? '' : `${log.afterIndex} ${offset}`;
    return `${log.name} ${state} ${first} ${view.visibility.cacheKey}`;
  }

  /** Yields tables that together cover the range, without using the cache. */
  async *joinSlices(range: WindowRange, time: TimeRangeNs): AsyncGenerator<JoinedTable, void, void> {
    const { view, order, limiter } = this.#options;
    const entriesPerSlice = Math.ceil(
      (range.last - range.first + 1) / Math.max(1, Math.round(estimateBytes(range) / limits.mapSliceBytes)),
    );
    for (let first = range.first; first <= range.last; first = asIndex(first + entriesPerSlice)) {
      const slice = { ...range, first, last: asIndex(Math.min(range.last, first + entriesPerSlice - 1)) };
      this.joinCount += 1;
      yield await limiter(() => joinEntries(view, order, slice, time));
    }
  }
}
