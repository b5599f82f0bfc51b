/**
 * An in-memory cache of the newest entries. It always holds a contiguous suffix of the log, and all earlier entries are
 * on disk. With `writtenIndex` as the last index that is on disk:
 *
 *   firstIndex <= writtenIndex + 1,  entries [firstIndex, lastIndex] are cached
 *
 * Entries above `writtenIndex` are never evicted, because the cache has the only readable copy.
 */
import { limits } from '../../common/limits.ts';
import type { Entry, LogIndex } from '../../raft/types.ts';
import { getEntryBytes } from './entry.ts';
import { invariant } from '../../raft/invariant.ts';

export class EntryCache {
  readonly #maxBytes: number;
  readonly #entries = new Map<number, Entry>();
  #firstIndex: number;
  #totalBytes = 0;

  /** Creates an empty cache for a log that ends at `lastIndex`. */
  constructor(lastIndex: LogIndex, maxBytes: number) {
    this.#firstIndex = lastIndex + 1;
    this.#maxBytes = maxBytes;
  }

  get(index: LogIndex): Entry | undefined {
    return this.#entries.get(index);
  }

  /** Appends the next entry. */
  push(entry: Entry): void {
    invariant(
      entry.index === this.#firstIndex + this.#entries.size,
      `entry ${entry.index} would leave a gap in the cache`,
    );
    this.#entries.set(entry.index, entry);
    this.#totalBytes += getEntryBytes(entry);
  }

  /** Replaces the cached entry with the same index, if there is one. */
  replace(entry: Entry): void {
    const cached = this.#entries.get(entry.index);
    if (cached === undefined) return;
    this.#entries.set(entry.index, entry);
    this.#totalBytes += getEntryBytes(entry) - getEntryBytes(cached);
  }

  /** Drops the entries with an index of `fromIndex` or higher. */
  truncate(fromIndex: LogIndex): void {
    const end = this.#firstIndex + this.#entries.size;
    for (let index = Math.max(fromIndex, this.#firstIndex); index < end; index += 1) this.#drop(index);
    this.#firstIndex = Math.min(this.#firstIndex, fromIndex);
  }

  /**
   * Evicts the expired entries, up to `baseIndex`, and then the oldest entries until the cache is within its limits.
   * Evicts nothing above `writtenIndex`.
   */
  evict(baseIndex: LogIndex, writtenIndex: LogIndex): void {
    while (this.#firstIndex <= writtenIndex && this.#entries.size > 0) {
      const isWithinLimits = this.#totalBytes <= this.#maxBytes && this.#entries.size <= limits.entryCacheEntriesMax;
      if (this.#firstIndex > baseIndex && isWithinLimits) return;
      this.#drop(this.#firstIndex);
      this.#firstIndex += 1;
    }
  }

  #drop(index: number): void {
    const entry = this.#entries.get(index);
    invariant(entry !== undefined, `entry ${index} is missing from the cache`);
    this.#entries.delete(index);
    this.#totalBytes -= getEntryBytes(entry);
  }
}
