/**
 * Reads the deletions of a stopped node. A node keeps every `erase` (tombstone) entry permanently, even when its log is
 * trimmed.
 */
import type { KeyValueStore } from '../platform/key-value.ts';
import { asIndex, emptyLog, type Entry, type LogIndex, type EntryRef } from '../raft/types.ts';
import { CorruptionError } from '../store/storage-errors.ts';
import type { BaseRecord } from '../store/log/base-record.ts';
import { decodeEntry } from '../store/log/entry.ts';
import { decodeTombstoneRecord, type TombstonePart } from '../store/log/tombstone-record.ts';
import { walkHashChain } from '../store/log/hash-chain.ts';
import { entryKey, journalEndKey, journalKey } from '../store/log/log-keys.ts';

/**
 * Returns the `erase` entries in log order. If `missing` is not null, it is the index of the newest `erase` entry that
 * is absent, and no older ones are returned. The list ends at `head`, by default the newest `erase` entry of the log.
 */
export async function readStoredTombstones(
  logStore: KeyValueStore,
  base: BaseRecord,
  head?: EntryRef,
): Promise<{ readonly parts: readonly TombstonePart[]; readonly missing: LogIndex | null }> {
  const { links, stoppedAt } = await walkHashChain<TombstonePart>(head ?? (await findNewestTombstone(logStore, base)), {
    read: async ({ index, hash }) => {
      const entry = await readStoredEntry(logStore, journalKey(index, 'erase'));
      return entry?.hash === hash ? { ...decodeTombstoneRecord(entry.payload), index, hash } : null;
    },
    getPrevious: (part) => part.previous,
  });
  return { parts: links, missing: stoppedAt?.index ?? null };
}

/**
 * Returns the newest `erase` entry in the log, or else the newest trimmed one. Ignores journal copies of entries that
 * were truncated.
 */
async function findNewestTombstone(logStore: KeyValueStore, base: BaseRecord): Promise<EntryRef> {
  const keys = await logStore.keys({
    gte: journalKey(asIndex(base.position.index + 1), 'erase'),
    lt: journalEndKey,
    reverse: true,
  });
  for (const key of keys) {
    const journalCopy = await readStoredEntry(logStore, key);
    if (
      journalCopy?.kind === 'erase' &&
      (await readStoredEntry(logStore, entryKey(journalCopy.index)))?.hash === journalCopy.hash
    )
      return journalCopy;
  }
  return base.facts?.erased?.newest ?? emptyLog;
}

/** Returns null if the entry is absent or corrupt. */
export async function readStoredEntry(logStore: KeyValueStore, key: Uint8Array): Promise<Entry | null> {
  const record = await logStore.get(key);
  try {
    return record === undefined ? null : decodeEntry(record);
  } catch (error) {
    if (error instanceof CorruptionError) return null;
    throw error;
  }
}
