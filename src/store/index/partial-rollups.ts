/**
 * Rollups for part of a window. They are needed when the log starts inside the window, or when a caller needs only the
 * entries after a given log index. Blocks cannot be subtracted from a window's rollups, so partial rollups
 * are recomputed from the remaining blocks. The last result is cached, because the log starts in the same window until
 * the next trim, and every long-range query needs that window.
 */
import type { LogIndex } from '../../raft/types.ts';
import { NotInLogError } from '../log/block-log.ts';
import { type RollupSource, computeRangeRollups } from './rollup-source.ts';
import type { WindowRollups } from './window-rollups.ts';

interface CachedRange {
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly rollups: Promise<WindowRollups | null>;
}

export class PartialRollupCache {
  readonly #source: RollupSource;
  #cachedRange: CachedRange | null = null;

  constructor(source: RollupSource) {
    this.#source = source;
  }

  /** Returns the rollups of the blocks in [first, last], or null if any of them have expired. */
  getRange(first: LogIndex, last: LogIndex): Promise<WindowRollups | null> {
    const cached = this.#cachedRange;
    if (cached?.first === first && cached.last === last) return cached.rollups;
    const range: CachedRange = { first, last, rollups: this.#compute(first, last) };
    this.#cachedRange = range;
    range.rollups.catch(() => {
      // Do not cache a failure.
      if (this.#cachedRange === range) this.#cachedRange = null;
    });
    return range.rollups;
  }

  /** Call this when blocks have been purged. */
  clear(): void {
    this.#cachedRange = null;
  }

  async #compute(first: LogIndex, last: LogIndex): Promise<WindowRollups | null> {
    try {
      return await computeRangeRollups(this.#source, first, last);
    } catch (error) {
      if (error instanceof NotInLogError) return null;
      throw error;
    }
  }
}
