/**
 * Restores a backup into the data directory of a new single-node cluster, with everything that the old cluster had at
 * the chosen entry. It writes the log as a node of the old cluster would have had it, and then applies the procedure of
 * `quorate recover`, so the new cluster rejects the nodes of the old one. `disk` must be empty.
 */
import { limits } from '../../common/limits.ts';
import type { KeyValueOperation } from '../../platform/key-value.ts';
import type { Platform } from '../../platform/platform.ts';
import { isSameLineage } from '../../raft/cluster-id.ts';
import { createVoterConfiguration } from '../../raft/configuration.ts';
import { minFormatLevelForDeletion, getRequiredFormatLevel } from '../../raft/format-level.ts';
import { type Entry, type LogIndex, type NodeId, toReplicaId } from '../../raft/types.ts';
import { type BaseRecord, encodeBaseRecord } from '../../store/log/base-record.ts';
import type { DeletionList } from '../../store/log/deletion-list.ts';
import { encodeEntry, getPosition } from '../../store/log/entry.ts';
import { HardStateFile, hardStateSlots } from '../../store/log/hard-state.ts';
import type { Hold } from '../../store/log/archive-record.ts';
import { formatTenantSuffix } from '../../store/log/hold-list.ts';
import { hasTrace, toTraceSet } from '../../store/tombstone-set.ts';
import { LogMetadataTracker } from '../../store/log/log-metadata.ts';
import { baseKey, entryKey, journalKey, getJournalKind } from '../../store/log/log-keys.ts';
import { decodeTrim } from '../../store/log/trim-record.ts';
import { type BackupFile, openBackupFile } from './backup-file.ts';
import { BackupStateCollector } from './backup-state.ts';
import type { CarriedState } from './compliance-state.ts';
import { type RecoveryResult, recoverDirectory } from './recover-directory.ts';

/**
 * Selects the last entry to restore, by its index or by the time up to which entries were written. Null restores the
 * whole backup.
 */
export type RestorePoint = { readonly index: number } | { readonly timeMs: number } | null;

export interface RestoreOptions {
  readonly platform: Platform;
  /** Must be nonempty and in log order (`sortBackupFiles`). */
  readonly files: readonly BackupFile[];
  readonly node: NodeId;
  readonly until: RestorePoint;
  /** Deleted traces, which are not restored even if they were deleted after `until`. Null if none are known. */
  readonly deletions?: DeletionList | null;
  /** The part of `deletions` that the operator supplied. */
  readonly providedDeletions?: DeletionList | null;
  /** The entries in the backup's `archive` file. */
  readonly journal?: readonly Entry[];
  /** Restores even if legal holds may be missing, or held traces would lose spans. */
  readonly acceptLoss?: boolean;
  /** Called after each write. */
  readonly onProgress?: (index: LogIndex, last: LogIndex) => void;
}

export interface RestoreResult extends RecoveryResult, CarriedState {
  /** Messages that describe what could not be preserved. */
  readonly losses: readonly string[];
  /** The first restored entry. Earlier ones had expired. */
  readonly first: LogIndex;
  /** When the last entry was written. */
  readonly endTimeMs: number;
}

const missingHoldsMessage = 'the backup is missing the list of legal holds, so held traces could expire or be deleted';

/** Rejects if `until` is outside the backup, and with `CorruptionError` at the first corrupt byte. */
export async function restoreBackup(options: RestoreOptions): Promise<RestoreResult> {
  const { platform, node, files, journal = [], deletions = null, acceptLoss = false } = options;
  const range = await findRestoreRange(options);
  const { base, endEntry } = range;
  const stateCollector = new BackupStateCollector({ files, base, endIndex: endEntry.index, journal, deletions });
  const { formatLevel, modeEpoch } = await writeLog(options, range, stateCollector);
  const { droppedHolds, ...carriedState } = await stateCollector.finish();
  const isMissingHolds = carriedState.archive?.hasAllHolds === false;
  if (isMissingHolds && !acceptLoss)
    throw new Error(
      `${missingHoldsMessage}: if the backup had an \`archive\` file, copy it back into the backup directory; otherwise, restore with --accept-loss and place the holds again`,
    );
  const truncatedHolds = await stateCollector.findTruncatedHolds(carriedState.archive?.holds ?? [], platform.codec);
  const heldLosses = [
    ...truncatedHolds.map((hold) => `${formatHeldTrace(hold)} has unarchived spans or log records after --until`),
    ...selectUnreleasedHolds(droppedHolds, options, base).map(
      (hold) => `${formatHeldTrace(hold)} is in the --deletions file of an unrelated cluster`,
    ),
  ];
  if (heldLosses.length > 0 && !acceptLoss)
    throw new Error(
      `${heldLosses[0]}: change that flag, or restore with --accept-loss, which lists all affected holds`,
    );
  const incarnation = Buffer.from(platform.random.bytes(16)).toString('hex');
  const hardStateFile = await HardStateFile.open(await platform.disk.openSlotFile('hard-state', hardStateSlots));
  await hardStateFile.write({
    clusterId: base.clusterId,
    incarnation,
    term: endEntry.term,
    vote: null,
    promised: getPosition(endEntry),
    commit: endEntry.index,
    modeEpoch,
    own: null,
    configuration: {
      index: base.configurationIndex,
      configuration: createVoterConfiguration([toReplicaId(node, incarnation)]),
    },
    formatLevel,
    formatLevelWritten: formatLevel,
  });
  await hardStateFile.close();
  // `recoverDirectory` reads and verifies the whole log once more.
  const expectedSource = {
    directory: 'the restored directory',
    end: getPosition(endEntry),
    clusterId: base.clusterId,
    localBlockCount: 0,
  };
  const recoveryResult = await recoverDirectory(platform, expectedSource, carriedState);
  const losses = [...(isMissingHolds ? [missingHoldsMessage] : []), ...heldLosses, ...carriedState.losses];
  const first = (base.position.index + 1) as LogIndex;
  return { ...recoveryResult, ...carriedState, losses, first, endTimeMs: endEntry.timeMs };
}

const formatHeldTrace = (hold: Hold): string =>
  `trace ${hold.traceId}${formatTenantSuffix(hold)}, which is held for ${JSON.stringify(hold.ticket)},`;

/** A deletion shows that a hold was released only if it comes from the cluster that had the hold. */
function selectUnreleasedHolds(
  droppedHolds: readonly Hold[],
  { providedDeletions = null }: RestoreOptions,
  { clusterId }: BaseRecord,
): readonly Hold[] {
  if (providedDeletions === null || isSameLineage(providedDeletions.clusterId, clusterId)) return [];
  const deletedTraces = toTraceSet(providedDeletions.parts);
  return droppedHolds.filter((hold) => hasTrace(deletedTraces, hold));
}

interface RestoreRange {
  readonly base: BaseRecord;
  readonly endEntry: Entry;
}

const isAtOrBefore = ({ index, timeMs }: Entry, until: RestorePoint): boolean =>
  until === null || ('index' in until ? index <= until.index : timeMs <= until.timeMs);

/** Yields the entries up to `until`. If that is an index, the next entry is not read, because it may be corrupt. */
async function* readEntriesUntil(
  file: BackupFile,
  entries: AsyncIterable<Entry>,
  until: RestorePoint,
  onFirstOmitted?: (entry: Entry) => unknown,
): AsyncGenerator<Entry, void, void> {
  for await (const entry of entries) {
    if (!isAtOrBefore(entry, until)) {
      onFirstOmitted?.(entry);
      return;
    }
    yield entry;
    // At the end of a file, continue so that its last entry is checked against the file name.
    if (until !== null && 'index' in until && entry.index === until.index && entry.index < file.last) return;
  }
}

/**
 * Finds the last entry to restore, and the base as of that entry. The newest trim up to that entry defines the base, so
 * the files are scanned backward until one contains a trim. Entries that the cluster had trimmed by then are not
 * restored.
 */
async function findRestoreRange({ files, until, platform }: RestoreOptions): Promise<RestoreRange> {
  const [firstIndex, lastIndex] = [files[0]?.first ?? 0, files.at(-1)?.last ?? 0];
  if (until !== null && 'index' in until && until.index > lastIndex)
    throw new Error(`the backup ends at entry ${lastIndex}: --until must not exceed it`);
  let endEntry: Entry | null = null;
  const omitted: { first?: Entry } = {};
  let base: BaseRecord | null = null;
  let clusterId: string | null = null;
  for (const [fileIndex, file] of [...files.entries()].toReversed()) {
    if (until !== null && 'index' in until && file.first > until.index) continue;
    const openedFile = await openBackupFile(file, files[fileIndex - 1] ?? null);
    let [lastEntry, trimEntry] = [null, null] as [Entry | null, Entry | null];
    for await (const entry of readEntriesUntil(file, openedFile.entries, until, (next) => (omitted.first = next))) {
      lastEntry = entry;
      if (entry.kind === 'trim') trimEntry = entry;
    }
    if (lastEntry === null) continue;
    endEntry ??= lastEntry;
    clusterId ??= openedFile.base.clusterId;
    base = { ...openedFile.base, clusterId };
    if (trimEntry === null) continue;
    const trimmedBase = decodeTrim(trimEntry.payload);
    // This base is usable only if the backup has all entries after it, because older files may have been deleted.
    if (trimmedBase.position.index + 1 >= firstIndex) return { base: { ...trimmedBase, clusterId }, endEntry };
  }
  // Later entries inherit a wrong timestamp (rule E3), so any number of them may have been written before `until`.
  if (omitted.first !== undefined && omitted.first.timeMs > platform.clock.nowMs() + 2 * limits.clockToleranceMs)
    throw new Error(
      `entry ${omitted.first.index} has a timestamp in the future, so --until cannot select entries by time: check this machine's clock, or pass an entry index`,
    );
  if (endEntry === null || base === null)
    throw new Error(`the backup starts at entry ${firstIndex}, which is after --until: use a later --until`);
  return { base, endEntry };
}

/** Writes the entries first and the base last, because the log is not valid without a base. */
async function writeLog(
  { platform: { disk }, files, onProgress, deletions = null }: RestoreOptions,
  { base: backupBase, endEntry }: RestoreRange,
  stateCollector: BackupStateCollector,
): Promise<{ formatLevel: number; modeEpoch: number }> {
  const hasDeletionList = deletions !== null && deletions.parts.length > 0;
  const base = prepareBase(backupBase, hasDeletionList);
  const kvStore = await disk.openKeyValue('log');
  const metadata = new LogMetadataTracker();
  metadata.merge(base.facts);
  let formatLevel = base.formatLevel;
  let batch: KeyValueOperation[] = [];
  let batchBytes = 0;
  const flush = async (): Promise<void> => {
    if (batch.length > 0) await kvStore.batch(batch, { sync: true });
    [batch, batchBytes] = [[], 0];
  };
  const stageEntry = (entry: Entry): void => {
    const value = encodeEntry(entry);
    batch.push({ type: 'put', key: entryKey(entry.index), value });
    // The copy under the journal key lets the node hide deleted traces as soon as it starts, before it has replayed the
    // log this far.
    const kind = getJournalKind(entry);
    if (kind !== null) batch.push({ type: 'put', key: journalKey(entry.index, kind), value });
    batchBytes += value.length;
  };
  try {
    for (const [fileIndex, file] of files.entries()) {
      if (file.last <= base.position.index || file.first > endEntry.index) continue;
      const { entries } = await openBackupFile(file, files[fileIndex - 1] ?? null);
      for await (const entry of readEntriesUntil(file, entries, { index: endEntry.index })) {
        if (entry.index <= base.position.index) continue;
        metadata.apply(entry);
        formatLevel = Math.max(formatLevel, getRequiredFormatLevel(entry));
        stateCollector.add(entry);
        stageEntry(entry);
        if (batchBytes < limits.logBatchBytesMax) continue;
        await flush();
        onProgress?.(entry.index, endEntry.index);
      }
    }
    batch.push({ type: 'put', key: baseKey, value: encodeBaseRecord(base) });
    await flush();
    return { formatLevel, modeEpoch: metadata.current.modeEpoch };
  } finally {
    await kvStore.close();
  }
}

/**
 * Removes the base's reference to the tombstone journal (`facts.erased`). The tombstones that the old cluster had
 * trimmed are not in the backup's log files, so a new journal is built from the backup's list of deletions.
 */
function prepareBase(base: BaseRecord, hasDeletionList: boolean): BaseRecord {
  if (base.facts?.erased === undefined && !hasDeletionList) return base;
  if (!hasDeletionList)
    throw new Error(
      'the backup is missing its `deletions` file, so deleted traces would be restored: put the file back, or pass --deletions FILE',
    );
  const { erased: _, ...facts } = base.facts ?? { modeEpoch: 0, early: {} };
  return { ...base, facts, formatLevel: Math.max(base.formatLevel, minFormatLevelForDeletion) };
}
