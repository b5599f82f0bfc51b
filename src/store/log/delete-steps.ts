/**
 * Reclaims the disk space of trimmed entries in small steps (rule E2 in docs/protocol.md). Deleted keys use space until
 * LevelDB compacts them. Compacting much of the log at once stalls synced writes for over a second, while a step of
 * tens of MiB stalls them for about 50 ms. Smaller steps increase write amplification, because a compaction also
 * rewrites the data that its step does not delete.
 *
 * Splitting the log across several LevelDB directories would not help: removing one of 512 MiB also stalls writes for
 * 100 ms. In addition, a batch cannot span two directories, so a crash could leave a truncation half done.
 *
 * Keys are deleted in ascending order. A crash can resurrect deleted keys, which is harmless: no reader needs them, and
 * the next step deletes them again.
 *
 * If a compaction encounters an unreadable table block, the store rejects all further writes, and does so again after
 * every restart. Each step therefore first reads the entries that it will delete, and an equal number after them,
 * because a LevelDB table can extend beyond the step. If a read fails, nothing is deleted and the log remains usable.
 */
import { limits } from '../../common/limits.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import type { LogIndex } from '../../raft/types.ts';
import { successorKey } from '../record.ts';
import { entriesEndKey, entryKey } from './log-keys.ts';

const keysPerRead = 32;

/**
 * Returns the keys to delete next: about `limits.trimStepBytes` of the oldest entries through `lastIndex`. Returns an
 * empty list if all of them are already deleted. Rejects with `DiskError`, without changing anything, if those entries
 * or their neighbors are unreadable.
 */
export async function findNextKeysToDelete(
  kvStore: KeyValueStore,
  lastIndex: LogIndex,
): Promise<readonly Uint8Array[]> {
  const limit = limits.trimStepEntriesMax;
  const candidates = await kvStore.keys({ gte: entryKey(0), lt: entryKey(lastIndex + 1), limit });
  const keys = candidates.slice(0, await estimateEntriesPerStep(kvStore, candidates));
  const lastKey = keys.at(-1);
  if (lastKey === undefined) return [];
  const followingKeys = await kvStore.keys({ gte: successorKey(lastKey), lt: entriesEndKey, limit: keys.length });
  const keysToVerify = [...keys, ...followingKeys];
  for (let i = 0; i < keysToVerify.length; i += keysPerRead)
    await kvStore.getMany(keysToVerify.slice(i, i + keysPerRead));
  return keys;
}

/** Deletes the keys and compacts their range. After a rejection, the store is unusable (rule A5). */
export async function deleteAndCompact(kvStore: KeyValueStore, keys: readonly Uint8Array[]): Promise<void> {
  const lastKey = keys.at(-1);
  if (lastKey === undefined) return;
  await kvStore.batch(
    keys.map((key) => ({ type: 'del', key })),
    { sync: false },
  );
  await kvStore.compact({ gte: entryKey(0), lt: successorKey(lastKey) });
}

/**
 * Returns the key range of the entries [first, last] once it is known to be safe to compact. Rejects with `DiskError`
 * if those entries or their neighbors are unreadable.
 */
export async function verifyRangeReadable(
  kvStore: KeyValueStore,
  first: LogIndex,
  last: LogIndex,
): Promise<{ gte: Uint8Array; lt: Uint8Array }> {
  const [gte, lt] = [entryKey(first), entryKey(last + 1)];
  await kvStore.getMany(await kvStore.keys({ gte: entryKey(0), lt: gte, reverse: true, limit: keysPerRead }));
  for (let startKey = gte; ;) {
    const keys = await kvStore.keys({ gte: startKey, lt: entriesEndKey, limit: keysPerRead });
    await kvStore.getMany(keys);
    const lastKey = keys.at(-1);
    if (lastKey === undefined || Buffer.compare(lastKey, lt) >= 0) return { gte, lt };
    startKey = successorKey(lastKey);
  }
}

/** Estimates how many of the entries fit into one step, using the largest of three samples. */
async function estimateEntriesPerStep(kvStore: KeyValueStore, keys: readonly Uint8Array[]): Promise<number> {
  const samples = [keys[0], keys[keys.length >> 1], keys.at(-1)].filter((key) => key !== undefined);
  const records = await kvStore.getMany(samples);
  const largestBytes = Math.max(1, ...records.map((record) => record?.length ?? 0));
  return Math.max(1, Math.floor(limits.trimStepBytes / largestBytes));
}
