/**
 * Copies of `archive` and `erase` entries, stored under keys of their own so that they survive trimming. A copy is written in the same
 * batch as its entry, but is not deleted when the entry is truncated, so readers must check its hash.
 */
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import { decodeEntry, encodeEntry } from './entry.ts';
import { indexOfJournalKey, type JournalKind, journalKey, journalKindOf } from './log-keys.ts';
import type { LogStorage } from './log-storage.ts';

export class JournalStore {
  readonly #storage: LogStorage;

  constructor(storage: LogStorage) {
    this.#storage = storage;
  }

  /** Returns the copy of the entry at `index`, or null if this disk has no intact one. */
  read(index: LogIndex, kind: JournalKind = 'archive'): Promise<Entry | null> {
    return this.#storage.readIntact(journalKey(index, kind), (record) => decodeEntry(record, index));
  }

  /** The indexes of all `erase` entries up to `last` that were ever on this disk, ascending. Some may have been truncated. */
  async listEraseIndexes(last: LogIndex): Promise<LogIndex[]> {
    this.#storage.assertUsable();
    const keys = await this.#storage.keyValue.keys({
      gte: journalKey(asIndex(0), 'erase'),
      lt: journalKey(asIndex(last + 1), 'erase'),
    });
    return keys.map(indexOfJournalKey);
  }

  /** The index of the newest copy of an `archive` entry before `end`, or null if there is none. It may have been truncated. */
  async findNewestArchiveIndex(end: LogIndex): Promise<LogIndex | null> {
    this.#storage.assertUsable();
    const keys = await this.#storage.keyValue.keys({
      gte: journalKey(asIndex(0)),
      lt: journalKey(end),
      reverse: true,
      limit: 1,
    });
    return keys.map(indexOfJournalKey)[0] ?? null;
  }

  /** Keeps a copy that came from another node. */
  async put(entry: Entry): Promise<void> {
    this.#storage.assertUsable();
    const kind = journalKindOf(entry) ?? 'archive';
    await this.#storage.write([{ type: 'put', key: journalKey(entry.index, kind), value: encodeEntry(entry) }]);
  }

  /** Deletes the copies of `archive` entries in [first, end), but for those in `kept`. */
  async deleteArchiveRange(first: LogIndex, end: LogIndex, kept: ReadonlySet<number>): Promise<void> {
    this.#storage.assertUsable();
    const keys = await this.#storage.keyValue.keys({ gte: journalKey(first), lt: journalKey(end) });
    const others = keys.filter((key) => !kept.has(indexOfJournalKey(key)));
    if (others.length > 0) await this.#storage.write(others.map((key) => ({ type: 'del', key })));
  }
}
