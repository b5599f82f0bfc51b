/** The deleted traces that a stopped node knows of: it keeps every `erase` entry for ever, also when the log is trimmed. */
import type { KeyValueStore } from '../../platform/key-value.ts';
import { asIndex, emptyLog, type Entry, type LogIndex, type EntryRef } from '../../raft/types.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { BaseRecord } from '../../store/log/base-record.ts';
import { decodeEntry } from '../../store/log/entry.ts';
import { decodeTombstoneRecord, type TombstonePart } from '../../store/log/tombstone-record.ts';
import { walkHashChain } from '../../store/log/hash-chain.ts';
import { entryKey, journalEnd, journalKey } from '../../store/log/log-keys.ts';

/** Returns the `erase` entries in log order. If `missing` is not null, that entry and all before it are absent. */
export async function readStoredErasures(
  log: KeyValueStore,
  base: BaseRecord,
): Promise<{ readonly parts: readonly TombstonePart[]; readonly missing: LogIndex | null }> {
  const { links, stoppedAt } = await walkHashChain<TombstonePart>(await newestErase(log, base), {
    read: async ({ index, hash }) => {
      const entry = await readStoredEntry(log, journalKey(index, 'erase'));
      return entry?.hash === hash ? { ...decodeTombstoneRecord(entry.payload), index, hash } : null;
    },
    previous: (part) => part.previous,
  });
  return { parts: links, missing: stoppedAt?.index ?? null };
}

/** That of the log, or else the newest one that was trimmed. A copy of an entry that was truncated may still be there, too. */
async function newestErase(log: KeyValueStore, base: BaseRecord): Promise<EntryRef> {
  const keys = await log.keys({
    gte: journalKey(asIndex(base.position.index + 1), 'erase'),
    lt: journalEnd,
    reverse: true,
  });
  for (const key of keys) {
    const copy = await readStoredEntry(log, key);
    if (copy?.kind === 'erase' && (await readStoredEntry(log, entryKey(copy.index)))?.hash === copy.hash) return copy;
  }
  return base.facts?.erased?.newest ?? emptyLog;
}

/** Returns null if the entry is absent or damaged. */
export async function readStoredEntry(log: KeyValueStore, key: Uint8Array): Promise<Entry | null> {
  const record = await log.get(key);
  try {
    return record === undefined ? null : decodeEntry(record);
  } catch (error) {
    if (error instanceof CorruptionError) return null;
    throw error;
  }
}
