/**
 * Recognizes the states that a crash leaves between the steps of a write that spans several stores. The log, the hard
 * state and the trace index then disagree although none is corrupt, and the next start completes the write.
 *
 * Each state is accepted only with the evidence that its write leaves behind, so that `verify` still reports lost data.
 */
import { DiskError } from '../platform/disk-error.ts';
import type { KeyValueStore } from '../platform/key-value.ts';
import type { Entry, LogIndex, EntryRef } from '../raft/types.ts';
import { CorruptionError } from '../store/storage-errors.ts';
import type { FlushRecord } from '../store/index/index-records.ts';
import { getPurgedIndex, decodePurgeRecord } from '../store/log/purge-record.ts';
import type { HardState } from '../store/log/hard-state.ts';
import type { LogVerifier } from '../store/log/log-verifier.ts';
import { purgeKey, entryKey, journalKey } from '../store/log/log-keys.ts';
import { listReplacedMarkers } from '../store/log/replaced-entries.ts';
import { readStoredEntry } from './stored-deletions.ts';

export interface StoredNode {
  /** The key-value store that holds the log. */
  readonly kvStore: KeyValueStore;
  readonly log: Pick<LogVerifier, 'base' | 'last'>;
  /** Its `promised` field is the durable tail: the last log position that the node synced and acknowledged. */
  readonly state: HardState | null;
}

/**
 * Whether a crash interrupted the bootstrap. Bootstrap writes the base record before it stores the cluster ID in the
 * hard state, and appends no entry in between.
 */
export const isBootstrapInterrupted = ({ log, state: hardState }: StoredNode): boolean =>
  hardState?.clusterId === null && log.last === 0;

/**
 * Whether a new leader has replaced the durable tail that the hard state records. The log is written first, so the hard
 * state briefly records the old tail. Only uncommitted entries can be replaced.
 */
export async function isDurableTailReplaced(node: StoredNode): Promise<boolean> {
  const { kvStore, log, state: hardState } = node;
  if (
    hardState === null ||
    hardState.promised.index <= hardState.commit ||
    (await containsEntry(node, hardState.promised))
  )
    return false;
  const { promised: durableTail, commit } = hardState;
  const logTail = log.last === log.base.position.index ? log.base.position : await readEntry(kvStore, log.last);
  if (logTail === null) return false;
  if (logTail.term > durableTail.term) return true;
  // A leader can also replace entries with entries of an older term (figure 8 of the Raft paper). The batch that does
  // so records the replaced range, and ends with an entry or a base. A log that was truncated because of corruption
  // also has such a record, but nothing replaces its entries.
  const replacedRanges = (await listReplacedMarkers(kvStore).catch(ignoreCorruption)) ?? [];
  return replacedRanges.some(
    ({ first, last }) =>
      first > commit &&
      first <= durableTail.index &&
      durableTail.index <= last &&
      (first <= log.last || first === log.base.position.index + 1),
  );
}

/**
 * Whether the trace index was flushed with entries that had not reached this node's log. A node applies entries as soon
 * as a quorum has them, and rebuilds such an index when it starts.
 */
export async function isTraceIndexAhead(node: StoredNode, { applied, hash }: FlushRecord): Promise<boolean> {
  const { state: hardState } = node;
  if (hardState === null || applied <= hardState.commit || (await containsEntry(node, { index: applied, hash })))
    return false;
  return (await containsEntry(node, hardState.promised)) || isDurableTailReplaced(node);
}

/**
 * Whether the node has yet to finish purging the traces that were deleted through the entry `tombstonedThrough`. A
 * purge rewrites blocks first and their index windows afterward, so until it finishes, the index may describe a block's
 * previous contents.
 */
export async function isPurgePending({ kvStore }: StoredNode, tombstonedThrough: LogIndex): Promise<boolean> {
  const record = await kvStore
    .get(purgeKey)
    .then((stored) => (stored === undefined ? null : decodePurgeRecord(stored)))
    .catch(ignoreCorruption);
  return getPurgedIndex(record) < tombstonedThrough;
}

/**
 * Whether the tombstone entry at `index` is missing because the node has yet to fetch it. A lagging node installs the
 * leader's base first, and then requests the trimmed entries that the base refers to.
 */
export async function isTombstoneUnfetched(node: StoredNode, index: LogIndex): Promise<boolean> {
  const { kvStore, log } = node;
  if (index > log.base.position.index || !(await isPurgePending(node, index))) return false;
  const key = journalKey(index, 'erase');
  // An intact copy with a different hash belongs to a replaced entry.
  return (await kvStore.get(key)) === undefined || (await readStoredEntry(kvStore, key)) !== null;
}

/** Whether the log has this entry. An entry below the base has expired, and counts as present. */
async function containsEntry({ kvStore, log }: StoredNode, { index, hash }: EntryRef): Promise<boolean> {
  const { position } = log.base;
  if (index < position.index) return true;
  return (index === position.index ? position : await readEntry(kvStore, index))?.hash === hash;
}

const readEntry = (kvStore: KeyValueStore, index: LogIndex): Promise<Entry | null> =>
  readStoredEntry(kvStore, entryKey(index)).catch(ignoreCorruption);

/** Corruption is not evidence of a crash, and the other checks report it. */
function ignoreCorruption(error: unknown): null {
  if (error instanceof DiskError || error instanceof CorruptionError) return null;
  throw error;
}
