/**
 * Finds the end of the log on disk at startup (rule F3 in docs/protocol.md). LevelDB can lose or alter data without
 * reporting an error, so the tail of the log is verified: checksums, indexes, both hashes, the hash chain and the
 * absence of gaps. `VerifiedTail` decides which entries to keep. Entries after the verified end are durably deleted and
 * reported. The rest of the log is verified when it is read.
 */
import { limits } from '../../common/limits.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { asIndex, type Entry, type LogIndex, type LogPosition } from '../../raft/types.ts';
import type { BaseRecord } from './base-record.ts';
import { CorruptionError } from '../storage-errors.ts';
import { decodeVerifiedEntry, getPosition } from './entry.ts';
import { entriesEndKey, entryKey, parseEntryKey } from './log-keys.ts';
import type { PackedEntries } from './packed-entries.ts';
import { createReplacedMarker } from './replaced-entries.ts';
import { type LogHole, type DurableTail, VerifiedTail } from './verified-tail.ts';

export interface LogRecoveryResult {
  /** The last verified entry, or the base if there is none. */
  readonly verifiedEnd: LogPosition;
  /** The entry time at `verifiedEnd`. */
  readonly timeMs: number;
  /** The number of entries deleted after `verifiedEnd`. */
  readonly droppedCount: number;
  /** The problem with the first deleted entry, or null. */
  readonly reason: string | null;
  /** Committed entries inside the log that are corrupt or missing, in descending order. */
  readonly holes: readonly LogHole[];
  /** The verified configuration entries in ascending order. They include all that are not known to be committed. */
  readonly configurations: readonly Entry[];
  /** The verified entries that raise the format level, in ascending order. */
  readonly formatLevelEntries: readonly Entry[];
  /** The newest trim entries in ascending order. The disk may have lost their base records (rule F1). */
  readonly trims: readonly Entry[];
  /** The newest verified `policy` entry. */
  readonly newestPolicy: Entry | null;
}

export interface LogRecoveryOptions {
  readonly base: BaseRecord;
  /** From the hard state. If null, any corruption in the verified range truncates the log. */
  readonly durableTail: DurableTail | null;
  readonly verifyBytes: number;
  readonly packs?: PackedEntries | null;
}

const targetReadBytes = 4 * 1024 * 1024;
const maxEntriesPerRead = 1_024;
const maxDeletesPerBatch = 10_000;

/**
 * Verifies entries backward from the end of the log: the last `verifyBytes`, all entries above the hard state's commit
 * index, and another `verifyBytes` below each corrupt entry. Throws `UnsupportedFormatError`, without deleting
 * anything, if a newer version wrote an entry.
 *
 * Verification stops at the last pack if its entries are known to be committed. Packs were never in the log store's
 * write-ahead log, and rebuilding their entries would make startup slow.
 */
export async function recoverLog(kvStore: KeyValueStore, options: LogRecoveryOptions): Promise<LogRecoveryResult> {
  const { base, durableTail, packs = null } = options;
  const packedEnd = packs?.end ?? null;
  const lastPackedIndex = packedEnd?.position.index ?? 0;
  if (
    packs === null ||
    packedEnd === null ||
    lastPackedIndex <= base.position.index ||
    lastPackedIndex > (durableTail?.commit ?? 0)
  )
    return recoverAboveBase(kvStore, options);
  const { position, timeMs, trimIndex } = packedEnd;
  const result = await recoverAboveBase(kvStore, { ...options, base: { ...base, position, timeMs } });
  const trims = trimIndex > base.position.index ? await readIntactEntry(kvStore, trimIndex) : [];
  // The catalog records only the trim entries inside packs, so also search the gaps between them. Corruption that loses
  // a base record can also undo the packing of its trim entry, while a later pack survives.
  const uncatalogedIndex = packs.findLastUncatalogedIndex(
    Math.max(base.position.index, trimIndex) + 1,
    lastPackedIndex,
  );
  if (uncatalogedIndex !== null) trims.push(...(await findOlderTrim(packs.unpackedStore, base, uncatalogedIndex)));
  return { ...result, trims: [...trims.toSorted((a, b) => a.index - b.index), ...result.trims] };
}

/** Returns a list with the entry, or an empty list if the entry is missing or corrupt. */
async function readIntactEntry(kvStore: KeyValueStore, index: LogIndex): Promise<Entry[]> {
  const [pair] = await kvStore.range({ gte: entryKey(index), lt: entryKey(index + 1) });
  const entry = pair === undefined ? null : tryDecodeEntry(index, pair[1]);
  return entry === null || 'fault' in entry ? [] : [entry];
}

async function recoverAboveBase(
  kvStore: KeyValueStore,
  { base, durableTail, verifyBytes }: LogRecoveryOptions,
): Promise<LogRecoveryResult> {
  const tail = new VerifiedTail(base.position, durableTail);
  let verifiedBytes = 0;
  /** The index that the next lower key should have. */
  let nextIndex = 0;
  let hasReachedBase = true;
  for await (const [key, value] of scanBackward(kvStore, base)) {
    // Peers cannot repair entries that are not known to be committed, so verify all of those entries now.
    if (verifiedBytes >= verifyBytes && nextIndex <= (durableTail?.commit ?? Infinity)) {
      hasReachedBase = false;
      break;
    }
    const index = parseEntryKey(key);
    nextIndex = (index ?? nextIndex) - 1;
    const decoded = tryDecodeEntry(index, value);
    if (!tail.add(index, decoded)) verifiedBytes = 0;
    if (!('fault' in decoded)) verifiedBytes += value.length;
  }
  if (hasReachedBase) tail.finishAtBase();

  const { end, reason, holes, staleIndexes: staleEntries, configurations, formatLevelEntries, newestPolicy } = tail;
  const mayHaveLostTrim = tail.hasLostSyncedEntries && !hasReachedBase;
  const trims = [...(mayHaveLostTrim ? await findOlderTrim(kvStore, base, asIndex(nextIndex)) : []), ...tail.trims];
  const verifiedEnd = end === null ? base.position : getPosition(end);
  const timeMs = end === null ? base.timeMs : end.timeMs;
  if (staleEntries.length > 0) {
    await kvStore.batch(
      staleEntries.flatMap((index) => [{ type: 'del', key: entryKey(index) }, createReplacedMarker(index, index)]),
      { sync: true },
    );
  }
  const droppedCount = await deleteEntriesAbove(kvStore, verifiedEnd.index);
  return { verifiedEnd, timeMs, droppedCount, reason, holes, configurations, formatLevelEntries, trims, newestPolicy };
}

/**
 * Returns the newest trim entry at or below `lastIndex`, as a list of at most one entry. A base record is written only
 * when its trim entry is applied, by which time the log can have grown by `limits.uncommittedBytesMax`, so the search
 * goes back that far. Corrupt entries are skipped, because this search must never shorten the log.
 */
async function findOlderTrim(kvStore: KeyValueStore, base: BaseRecord, lastIndex: LogIndex): Promise<Entry[]> {
  let scannedBytes = 0;
  for await (const [key, value] of scanBackward(kvStore, base, entryKey(lastIndex + 1))) {
    const entry = tryDecodeEntry(parseEntryKey(key), value);
    if (!('fault' in entry) && entry.kind === 'trim') return [entry];
    scannedBytes += value.length;
    if (scannedBytes > limits.uncommittedBytesMax) break;
  }
  return [];
}

/** Returns the verified entry, or a description of the corruption. */
function tryDecodeEntry(index: LogIndex | null, value: Uint8Array): Entry | { readonly fault: string } {
  if (index === null) return { fault: 'invalid key' };
  try {
    return decodeVerifiedEntry(value, `entry ${index}`, index);
  } catch (error) {
    if (error instanceof CorruptionError) return { fault: error.reason };
    throw error;
  }
}

/** Yields the keys and records above the base, newest first, reading about `targetReadBytes` at a time. */
async function* scanBackward(
  kvStore: KeyValueStore,
  base: BaseRecord,
  endKey: Uint8Array = entriesEndKey,
): AsyncGenerator<[Uint8Array, Uint8Array]> {
  const gte = entryKey(base.position.index + 1);
  let lt = endKey;
  let limit = 1;
  for (;;) {
    const pairs = await kvStore.range({ gte, lt, reverse: true, limit });
    yield* pairs;
    const lowestPair = pairs.at(-1);
    if (lowestPair === undefined || pairs.length < limit) return;
    lt = lowestPair[0];
    const meanBytes = 1 + pairs.reduce((sum, [, value]) => sum + value.length, 0) / pairs.length;
    limit = Math.max(1, Math.min(maxEntriesPerRead, limit * 4, Math.floor(targetReadBytes / meanBytes)));
  }
}

/**
 * Deletes in descending order, so that a crash partway through leaves no new gap. Returns the number of deleted
 * entries.
 */
export async function deleteEntriesAbove(kvStore: KeyValueStore, lastIndex: number): Promise<number> {
  let droppedCount = 0;
  for (;;) {
    const keys = await kvStore.keys({
      gte: entryKey(lastIndex + 1),
      lt: entriesEndKey,
      reverse: true,
      limit: maxDeletesPerBatch,
    });
    const [highestKey] = keys;
    if (highestKey === undefined) return droppedCount;
    const marker = createReplacedMarker(lastIndex + 1, parseEntryKey(highestKey) ?? Number.MAX_SAFE_INTEGER - 1);
    await kvStore.batch([...keys.map((key) => ({ type: 'del' as const, key })), marker], { sync: true });
    droppedCount += keys.length;
  }
}
