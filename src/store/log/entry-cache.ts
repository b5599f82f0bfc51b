/**
 * An in-memory cache of the newest entries. It always holds a contiguous suffix of the log, and all earlier entries are
 * on disk.
 *
 *   first <= written + 1,  entries [first, last] are cached
 *
 * Entries above `written` are never evicted, because the cache has the only readable copy.
 */
import type { Entry, LogIndex } from '../../raft/types.ts';
import { entryHeadBytes } from './entry.ts';
import { invariant } from '../../raft/invariant.ts';

export class EntryCache {
  readonly #maxBytes: number;
  readonly #entries = new Map<number, Entry>();
  #first: number;
  #bytes = 0;

  /** Creates an empty cache for a log that ends at `last`. */
  constructor(last: LogIndex, maxBytes: number) {
    this.#first = last + 1;
    this.#maxBytes = maxBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get(index: LogIndex): Entry | undefined {
    return this.#entries.get(index);
  }

  /** Appends the next entry. */
  push(entry: Entry): void {
    invariant(entry.index === this.#first + this.#entries.size, `entry ${entry.index} would leave a gap in the cache`);
    this.#entries.set(entry.index, entry);
    this.#bytes += getEntryBytes(entry);
  }

  /** Replaces the cached entry with the same index, if there is one. */
  replace(entry: Entry): void {
    const cached = this.#entries.get(entry.index);
    if (cached === undefined) return;
    this.#entries.set(entry.index, entry);
    this.#bytes += getEntryBytes(entry) - getEntryBytes(cached);
  }

  /** Drops the entries with an index of `from` or higher. */
  truncate(from: LogIndex): void {
    for (let index = this.#first + this.#entries.size - 1; index >= from && index >= this.#first; index -= 1)
      this.#drop(index);
    this.#first = Math.min(this.#first, from);
  }

  /** Evicts the oldest entries, but none above `written`, until the cache is within its limit. */
  evict(written: LogIndex): void {
    while (this.#bytes > this.#maxBytes && this.#first <= written && this.#entries.size > 0) {
      this.#drop(this.#first);
      this.#first += 1;
    }
  }

  #drop(index: number): void {
    const entry = this.#entries.get(index);
    invariant(entry !== undefined, `entry ${index} is missing from the cache`);
    this.#entries.delete(index);
    this.#bytes -= getEntryBytes(entry);
  }
}

function getEntryBytes(entry: Entry): number {
  return entry.payload.length + entryHeadBytes;
}
