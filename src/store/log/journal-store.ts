/**
 * Copies of `archive` and `erase` entries, stored under separate keys so that they survive trimming. A copy is written
 * in the same batch as its entry, but is not deleted when the entry is truncated, so readers must verify its hash.
 */
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import { decodeEntry, encodeEntry } from './entry.ts';
import { parseJournalKey, type JournalKind, journalKey, getJournalKind } from './log-keys.ts';
import type { LogStorage } from './log-storage.ts';

const maxKeysPerBatch = 4_096;

export class JournalStore {
  readonly #storage: LogStorage;

  constructor(storage: LogStorage) {
    this.#storage = storage;
  }

  /** Returns the copy of the entry at `index`, or null if this disk has no intact one. */
  read(index: LogIndex, kind: JournalKind = 'archive'): Promise<Entry | null> {
    return this.#storage.readIntactRecord(journalKey(index, kind), (record) => decodeEntry(record, index));
  }

  /**
   * Returns the indexes of all `erase` entries through `lastIndex` that were ever on this disk, in ascending order.
   * Some of these entries may have been truncated since.
   */
  async listTombstoneIndexes(lastIndex: LogIndex): Promise<LogIndex[]> {
    this.#storage.assertUsable();
    const keys = await this.#storage.kvStore.keys({
      gte: journalKey(asIndex(0), 'erase'),
      lt: journalKey(asIndex(lastIndex + 1), 'erase'),
    });
    return keys.map(parseJournalKey);
  }

  /**
   * Returns the index of the newest copy of an `archive` entry before `end`, or null. The entry may have been
   * truncated.
   */
  async findNewestArchiveIndex(end: LogIndex): Promise<LogIndex | null> {
    this.#storage.assertUsable();
    const keys = await this.#storage.kvStore.keys({
      gte: journalKey(asIndex(0)),
      lt: journalKey(end),
      reverse: true,
      limit: 1,
    });
    return keys.map(parseJournalKey)[0] ?? null;
  }

  /** Stores a copy, such as one fetched from a peer. */
  async put(entry: Entry): Promise<void> {
    this.#storage.assertUsable();
    const kind = getJournalKind(entry) ?? 'archive';
    await this.#storage.write([{ type: 'put', key: journalKey(entry.index, kind), value: encodeEntry(entry) }]);
  }

  /** Deletes the copies of `archive` entries in [first, end), except those in `retainedIndexes`. */
  async deleteArchiveRange(first: LogIndex, end: LogIndex, retainedIndexes: ReadonlySet<number>): Promise<void> {
    this.#storage.assertUsable();
    if (first >= end) return;
    const keys = await this.#storage.kvStore.keys({ gte: journalKey(first), lt: journalKey(end) });
    const obsoleteKeys = keys.filter((key) => !retainedIndexes.has(parseJournalKey(key)));
    while (obsoleteKeys.length > 0)
      await this.#storage.write(obsoleteKeys.splice(0, maxKeysPerBatch).map((key) => ({ type: 'del', key })));
  }
}
