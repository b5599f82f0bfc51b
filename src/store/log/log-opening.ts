/**
 * Finds the end of a log on disk (rule F3). LevelDB can lose or alter data without an error, so the end of the log is
 * read and checked: checksum, index, both hashes, the chain and the absence of gaps. `VerifiedTail` decides which
 * entries are kept. Entries behind the verified end are deleted, synced, and reported. The rest of the log is checked
 * when it is read.
 */
import { limits } from '../../common/limits.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import type { Entry, LogIndex, LogPosition } from '../../raft/types.ts';
import { asIndex } from '../../raft/types.ts';
import type { BaseRecord } from './base-record.ts';
import { CorruptionError } from '../storage-errors.ts';
import { decodeEntry, findHashError, getPosition } from './entry.ts';
import { entriesEnd, entryKey, parseEntryKey } from './log-keys.ts';
import { createReplacedMarker } from './replaced-entries.ts';
import { type Hole, type LogPromise, VerifiedTail } from './verified-tail.ts';

export interface OpenedLog {
  /** The last entry of the verified log; the base when it holds none. */
  readonly verifiedEnd: LogPosition;
  /** Entry time at `verifiedEnd`. */
  readonly timeMs: number;
  /** The number of entries deleted behind it. */
  readonly dropped: number;
  /** What was wrong with the first of them, or null. */
  readonly reason: string | null;
  /** Committed entries inside the log that are damaged or missing, highest first. */
  readonly holes: readonly Hole[];
  /** The verified configuration entries, lowest first. All those that are not known to be committed are among them. */
  readonly configurations: readonly Entry[];
  /** The verified entries that raise the format level, lowest first. */
  readonly raises: readonly Entry[];
  /** The newest trim entries, lowest first. Their base records may be among what the disk lost (rule F1). */
  readonly trims: readonly Entry[];
}

export interface Opening {
  readonly base: BaseRecord;
  /** What the hard state says. Without it, any fault in the verified part ends the log. */
  readonly promise: LogPromise | null;
  readonly verifyBytes: number;
}

const readBytesTarget = 4 * 1024 * 1024;
const readEntriesMax = 1_024;
const deletesMax = 10_000;

/**
 * Verifies entries from the end of the log downwards: the last `verifyBytes`, all entries above the commit index of the
 * promise, and `verifyBytes` more below every fault.
 * Throws `UnsupportedFormatError` at an entry of a newer version; then nothing is deleted.
 */
export async function openEntries(
  keyValue: KeyValueStore,
  { base, promise, verifyBytes }: Opening,
): Promise<OpenedLog> {
  const tail = new VerifiedTail(base.position, promise);
  let verified = 0;
  /** The index that the next key downwards should have. */
  let next = 0;
  let reachedBase = true;
  for await (const [key, value] of entriesBackwards(keyValue, base)) {
    // Other nodes cannot repair entries that are not known to be committed, so all of these are verified now.
    if (verified >= verifyBytes && next <= (promise?.commit ?? Infinity)) {
      reachedBase = false;
      break;
    }
    const at = parseEntryKey(key);
    const index = at === null ? null : asIndex(at);
    next = (at ?? next) - 1;
    const found = tryDecode(index, value);
    if (!tail.take(index, found)) verified = 0;
    if (!('fault' in found)) verified += value.length;
  }
  if (reachedBase) tail.reachedBase();

  const { end, reason, holes, strangers, configurations, raises } = tail;
  const mayLackTrim = tail.lostSyncedEntries && !reachedBase;
  const trims = [...(mayLackTrim ? await findOlderTrim(keyValue, base, asIndex(next)) : []), ...tail.trims];
  const verifiedEnd = end === null ? base.position : getPosition(end);
  const timeMs = end === null ? base.timeMs : end.timeMs;
  if (strangers.length > 0) {
    await keyValue.batch(
      strangers.flatMap((index) => [{ type: 'del', key: entryKey(index) }, createReplacedMarker(index, index)]),
      { sync: true },
    );
  }
  const dropped = await deleteEntriesAbove(keyValue, verifiedEnd.index);
  return { verifiedEnd, timeMs, dropped, reason, holes, configurations, raises, trims };
}

/**
 * Returns the newest trim at or below `last`, as a list of at most one. A base record is written when its trim is applied, which
 * can be `uncommittedBytesMax` after the entry. Damaged entries are skipped: this search never shortens the log.
 */
async function findOlderTrim(keyValue: KeyValueStore, base: BaseRecord, last: LogIndex): Promise<Entry[]> {
  let bytes = 0;
  for await (const [key, value] of entriesBackwards(keyValue, base, entryKey(last + 1))) {
    const index = parseEntryKey(key);
    const entry = tryDecode(index === null ? null : asIndex(index), value);
    if (!('fault' in entry) && entry.kind === 'trim') return [entry];
    bytes += value.length;
    if (bytes > limits.uncommittedBytesMax) break;
  }
  return [];
}

/** The verified entry, or what is wrong with it. */
function tryDecode(index: LogIndex | null, value: Uint8Array): Entry | { readonly fault: string } {
  if (index === null) return { fault: 'its key is damaged' };
  try {
    const entry = decodeEntry(value, index);
    const fault = findHashError(entry);
    return fault === null ? entry : { fault };
  } catch (error) {
    if (error instanceof CorruptionError) return { fault: error.reason };
    throw error;
  }
}

/** Entries above the base, newest first, read in pieces of about `readBytesTarget`. */
async function* entriesBackwards(
  keyValue: KeyValueStore,
  base: BaseRecord,
  end: Uint8Array = entriesEnd,
): AsyncGenerator<[Uint8Array, Uint8Array]> {
  const gte = entryKey(base.position.index + 1);
  let lt = end;
  let limit = 1;
  for (;;) {
    const pairs = await keyValue.range({ gte, lt, reverse: true, limit });
    yield* pairs;
    const lowest = pairs.at(-1);
    if (lowest === undefined || pairs.length < limit) return;
    lt = lowest[0];
    const meanBytes = 1 + pairs.reduce((sum, [, value]) => sum + value.length, 0) / pairs.length;
    limit = Math.max(1, Math.min(readEntriesMax, limit * 4, Math.floor(readBytesTarget / meanBytes)));
  }
}

/** Deletes from the top down, so that a crash in between leaves no new gap. */
export async function deleteEntriesAbove(keyValue: KeyValueStore, end: number): Promise<number> {
  let dropped = 0;
  for (;;) {
    const keys = await keyValue.keys({ gte: entryKey(end + 1), lt: entriesEnd, reverse: true, limit: deletesMax });
    const [highest] = keys;
    if (highest === undefined) return dropped;
    const note = createReplacedMarker(end + 1, parseEntryKey(highest) ?? Number.MAX_SAFE_INTEGER - 1);
    await keyValue.batch([...keys.map((key) => ({ type: 'del' as const, key })), note], { sync: true });
    dropped += keys.length;
  }
}
