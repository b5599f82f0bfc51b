/**
 * Rollups for part of a window, needed when the log starts inside the window or when the rest is also in another log.
 * Blocks cannot be subtracted from a window's rollups, so these are recomputed from the remaining blocks. The last
 * result is cached, because the log starts in the same window until the next trim, and every long-range query needs
 * that window.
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

export class PartialRollups {
  readonly #log: RollupSource;
  #cached: CachedRange | null = null;

  constructor(log: RollupSource) {
    this.#log = log;
  }

  /** Returns the rollups of the blocks in [first, last], or null if any of them have expired. */
  getRange(first: LogIndex, last: LogIndex): Promise<WindowRollups | null> {
    const cached = this.#cached;
    if (cached?.first === first && cached.last === last) return cached.rollups;
    const range: CachedRange = { first, last, rollups: this.#compute(first, last) };
    this.#cached = range;
    range.rollups.catch(() => {
      // Do not cache a failure.
      if (this.#cached === range) this.#cached = null;
    });
    return range.rollups;
  }

  async #compute(first: LogIndex, last: LogIndex): Promise<WindowRollups | null> {
    try {
      return await computeRangeRollups(this.#log, first, last);
    } catch (error) {
      if (error instanceof NotInLogError) return null;
      throw error;
    }
  }
}
