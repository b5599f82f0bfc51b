/**
 * Turns a batch of staged writes into one atomic write to the key-value store. A batch is written only if it continues
 * the hash chain on disk, so a diverged log is never extended or trimmed.
 */
import type { KeyValueOperation } from '../../platform/key-value.ts';
import { asIndex, type Entry, type LogIndex, type LogPosition } from '../../raft/types.ts';
import { encodeBaseRecord } from './base-record.ts';
import { getEntryRecord } from './entry.ts';
import { invariant, InvariantError } from '../../raft/invariant.ts';
import { baseKey, entryKey, journalKey, getJournalKind } from './log-keys.ts';
import type { WriteBatch } from './staged-writes.ts';
import { createReplacedMarker } from './replaced-entries.ts';
import type { LogStorage } from './log-storage.ts';

/** The log on disk before the batch is written. */
export interface DurableLog {
  readonly storage: LogStorage;
  readonly base: LogPosition;
  readonly last: LogPosition;
}

/**
 * Asserts that the first entry of a batch chains to its predecessor on disk. A mismatch means that this log has
 * diverged.
 */
export async function assertBatchExtendsChain(
  { puts, base, previous, position }: WriteBatch,
  durableLog: DurableLog,
): Promise<void> {
  if (base !== null && previous === durableLog.last) await assertBaseMatches(durableLog.storage, base.position, puts);
  const [firstEntry] = puts;
  if (firstEntry === undefined) return;
  invariant(puts.length === position.index - firstEntry.index + 1, 'a batch must not have gaps');
  if (firstEntry.index === previous.index + 1) {
    invariant(
      firstEntry.previousHash === previous.hash,
      `entry ${firstEntry.index} does not chain to the last entry on disk`,
    );
    return;
  }
  const index = asIndex(firstEntry.index - 1);
  const previousHash =
    index === durableLog.base.index ? durableLog.base.hash : await durableLog.storage.readEntryHash(index);
  if (previousHash !== null && previousHash !== firstEntry.previousHash) {
    throw new InvariantError(`logs have diverged: entry ${firstEntry.index} does not chain to local entry ${index}`);
  }
}

/**
 * Asserts that the local entry at the new base matches the cluster's. A diverged log must not be trimmed (rule E1 in
 * docs/protocol.md).
 */
async function assertBaseMatches(
  storage: LogStorage,
  { index, hash }: LogPosition,
  puts: readonly Entry[],
): Promise<void> {
  const localHash = puts.find((entry) => entry.index === index)?.hash ?? (await storage.readEntryHash(index));
  if (localHash !== null && localHash !== hash) {
    throw new InvariantError(`logs have diverged: local entry ${index} does not match the cluster's trim point`);
  }
}

export function encodeBatch(
  { puts, base, position }: WriteBatch,
  lastDurableIndex: LogIndex,
  clusterId: string,
): KeyValueOperation[] {
  const operations: KeyValueOperation[] = [];
  if (base !== null) operations.push({ type: 'put', key: baseKey, value: encodeBaseRecord({ clusterId, ...base }) });
  for (let index = position.index + 1; index <= lastDurableIndex; index += 1) {
    operations.push({ type: 'del', key: entryKey(index) });
  }
  for (const entry of puts) {
    operations.push({ type: 'put', key: entryKey(entry.index), value: getEntryRecord(entry) });
    const kind = getJournalKind(entry);
    if (kind !== null)
      operations.push({ type: 'put', key: journalKey(entry.index, kind), value: getEntryRecord(entry) });
  }
  return operations;
}

/** Returns the marker for the entries on disk that a batch replaces or deletes, if there are any. */
export function createBatchReplacedMarkers(
  { puts, position, sequence }: WriteBatch,
  lastDurableIndex: LogIndex,
): KeyValueOperation[] {
  const firstIndex = puts[0]?.index ?? position.index + 1;
  return firstIndex <= lastDurableIndex ? [createReplacedMarker(firstIndex, lastDurableIndex, sequence)] : [];
}
