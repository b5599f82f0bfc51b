/**
 * Gives back the space of trimmed entries, one step at a time (rule E2). Deleted keys take as much room as before until
 * LevelDB compacts them away. Compacting much of the log at once holds up synced writes for over a second, a step of
 * tens of MiB for some 50 ms. Smaller steps write more: a compaction also rewrites what its step does not delete.
 *
 * A log of several LevelDB directories, dropped one by one, would be no better: removing one of 512 MiB holds up writes for
 * 100 ms, too. And no batch spans two of them, so a crash could leave a truncation half done.
 *
 * Keys are deleted from the lowest on. A crash may bring deleted keys back: no reader needs them, and the next step
 * finds them.
 *
 * When a compaction meets an unreadable block, the store takes no more writes, and the same happens after every start.
 * So a step first reads the entries that it deletes, and as many behind them, because a table of LevelDB may reach
 * beyond the step. If a read fails, nothing is deleted, and the log stays usable.
 */
import { limits } from '../../common/limits.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import type { LogIndex } from '../../raft/types.ts';
import { entriesEnd, entryKey } from './log-keys.ts';

const keysPerRead = 32;

/**
 * The keys of the next step: the lowest entries up to `end`, about `limits.trimStepBytes` of them; none when nothing is
 * left. Rejects with a `DiskError` when these entries, or those next to them, cannot be read; nothing has changed then.
 */
export async function nextStep(keyValue: KeyValueStore, end: LogIndex): Promise<readonly Uint8Array[]> {
  const limit = limits.trimStepEntriesMax;
  const found = await keyValue.keys({ gte: entryKey(0), lt: entryKey(end + 1), limit });
  const keys = found.slice(0, await entriesOfStep(keyValue, found));
  const last = keys.at(-1);
  if (last === undefined) return [];
  const behind = await keyValue.keys({ gte: after(last), lt: entriesEnd, limit: keys.length });
  const looked = [...keys, ...behind];
  for (let at = 0; at < looked.length; at += keysPerRead) await keyValue.getMany(looked.slice(at, at + keysPerRead));
  return keys;
}

/** Deletes a step. After a rejection the store cannot be used any more (rule A5). */
export async function deleteStep(keyValue: KeyValueStore, keys: readonly Uint8Array[]): Promise<void> {
  const last = keys.at(-1);
  if (last === undefined) return;
  await keyValue.batch(
    keys.map((key) => ({ type: 'del', key })),
    { sync: false },
  );
  await keyValue.compact({ gte: entryKey(0), lt: after(last) });
}

/** The range of some entries, to compact it. Rejects with a `DiskError` when they, or those next to them, cannot be read: see above. */
export async function readableRange(
  keyValue: KeyValueStore,
  first: LogIndex | number,
  last: LogIndex | number,
): Promise<{ gte: Uint8Array; lt: Uint8Array }> {
  const [gte, lt] = [entryKey(first), entryKey(last + 1)];
  await keyValue.getMany(await keyValue.keys({ gte: entryKey(0), lt: gte, reverse: true, limit: keysPerRead }));
  let read: Uint8Array | undefined = gte;
  for (let from = gte; read !== undefined && Buffer.compare(read, lt) < 0; from = after(read ?? lt)) {
    const keys = await keyValue.keys({ gte: from, lt: entriesEnd, limit: keysPerRead });
    await keyValue.getMany(keys);
    read = keys.at(-1);
  }
  return { gte, lt };
}

/** The least key above this one. */
const after = (key: Uint8Array): Uint8Array => Uint8Array.of(...key, 0);

/** How many of these entries make a step, estimated from the largest of three. */
async function entriesOfStep(keyValue: KeyValueStore, keys: readonly Uint8Array[]): Promise<number> {
  const samples = [keys[0], keys[keys.length >> 1], keys.at(-1)].filter((key) => key !== undefined);
  const records = await keyValue.getMany(samples);
  const largest = Math.max(1, ...records.map((record) => record?.length ?? 0));
  return Math.max(1, Math.floor(limits.trimStepBytes / largest));
}
