/**
 * The rows of a window of which only a part counts: the log begins inside it, or the rest is in another log, too. Rows cannot be
 * taken out of a sum, so they are made again from the blocks that are left. The last ones stay in memory, because the window in
 * which the log begins is the same until the next trim, and every answer for a long time needs it.
 */
import type { LogIndex } from '../../raft/types.ts';
import { NotInLogError } from '../log/block-log.ts';
import { type CountedLog, countedRange } from './counted-blocks.ts';
import type { WindowRollups } from './window-rows.ts';

interface Part {
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly rows: Promise<WindowRollups | null>;
}

export class PartialRows {
  readonly #log: CountedLog;
  #newest: Part | null = null;

  constructor(log: CountedLog) {
    this.#log = log;
  }

  /** The rows of all blocks from `first` to `last`; null: some have expired meanwhile. */
  between(first: LogIndex, last: LogIndex): Promise<WindowRollups | null> {
    const known = this.#newest;
    if (known?.first === first && known.last === last) return known.rows;
    const part: Part = { first, last, rows: this.#count(first, last) };
    this.#newest = part;
    part.rows.catch(() => {
      // Whoever asks next tries again.
      if (this.#newest === part) this.#newest = null;
    });
    return part.rows;
  }

  async #count(first: LogIndex, last: LogIndex): Promise<WindowRollups | null> {
    try {
      return await countedRange(this.#log, first, last);
    } catch (error) {
      if (error instanceof NotInLogError) return null;
      throw error;
    }
  }
}
