/**
 * Restores a backup into the data directory of a new single-node cluster, with everything that the old cluster had at
 * the chosen entry. It writes the log as a node of the old cluster would have had it, and then applies the procedure of
 * `quorate recover`, so the new cluster rejects the nodes of the old one. `disk` must be empty.
 */
import { limits } from '../common/limits.ts';
import type { KeyValueOperation } from '../platform/key-value.ts';
import type { Platform } from '../platform/platform.ts';
import { isSameLineage } from '../raft/cluster-id.ts';
import { createVoterConfiguration } from '../raft/configuration.ts';
import { minFormatLevelForDeletion, getRequiredFormatLevel } from '../raft/format-level.ts';
import {
  type Entry,
  type KnownBackup,
  type LogIndex,
  type LogMetadata,
  type NodeId,
  type PolicyState,
  toReplicaId,
} from '../raft/types.ts';
import type { BackupReport } from '../store/log/backup-record.ts';
import { type BaseRecord, encodeBaseRecord } from '../store/log/base-record.ts';
import type { DeletionList } from '../store/log/deletion-list.ts';
import { encodeEntry, getPosition } from '../store/log/entry.ts';
import { HardStateFile, hardStateSlots } from '../store/log/hard-state.ts';
import type { Hold } from '../store/log/archive-record.ts';
import { formatTenantSuffix } from '../store/log/hold-list.ts';
import { hasTrace, toTraceSet } from '../store/tombstone-set.ts';
import { LogMetadataTracker } from '../store/log/log-metadata.ts';
import { baseKey, entryKey, journalKey, getJournalKind } from '../store/log/log-keys.ts';
import { CorruptionError } from '../store/storage-errors.ts';
import { type BackupFile, openBackupFile, readFileBase } from './backup-file.ts';
import { BackupStateCollector } from './backup-state.ts';
import type { CarriedState } from './compliance-state.ts';
import { selectNewestPolicy } from './inherited-policy.ts';
import { type RecoveryResult, recoverDirectory } from './recover-directory.ts';
import { readAhead } from './read-ahead.ts';
import { reindexDirectory } from './reindex-directory.ts';
import {
  type CorruptFile,
  findRestoreRange,
  type RangeOptions,
  readEntriesUntil,
  type RestorePoint,
  type RestoreRange,
  skipCorruptFile,
} from './restore-range.ts';
import { RestoredMarkerCollector } from './restored-markers.ts';

export type { RestorePoint };

export interface RestoreOptions extends RangeOptions {
  readonly platform: Platform;
  readonly node: NodeId;
  /** Deleted traces, which are not restored even if they were deleted after `until`. Null if none are known. */
  readonly deletions?: DeletionList | null;
  /** The part of `deletions` that the operator supplied. */
  readonly providedDeletions?: DeletionList | null;
  /** The entries in the backup's `archive` file. */
  readonly journal?: readonly Entry[];
  /** `journal` and `deletions` were fetched after this entry was committed. */
  readonly listsThrough?: number;
  /** The backup that `files` belong to, which the new cluster then knows. */
  readonly source?: Omit<BackupReport, 'isDiscontinued'>;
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

/** Rejects if `until` is outside the backup, and without `acceptLoss`, if a needed file is missing or corrupt. */
export async function restoreBackup(options: RestoreOptions): Promise<RestoreResult> {
  const { platform, node, acceptLoss = false } = options;
  const { range, stateCollector, markerCollector, formatLevel, metadata } = await writeIntactLog(options);
  const { base, endEntry } = range;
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
  const policy = selectNewestPolicy([metadata.policy, await readLaterPolicy(options.files, endEntry)]);
  const incarnation = platform.random.bytes(16).toHex();
  const hardStateFile = await HardStateFile.open(await platform.disk.openSlotFile('hard-state', hardStateSlots));
  await hardStateFile.write({
    clusterId: base.clusterId,
    incarnation,
    term: endEntry.term,
    vote: null,
    promised: getPosition(endEntry),
    commit: endEntry.index,
    modeEpoch: metadata.modeEpoch,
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
  const recoveryResult = await recoverDirectory(platform, expectedSource, {
    ...carriedState,
    policy,
    backups: listInheritedBackups(metadata.backups?.items ?? [], options.source, endEntry),
  });
  const markers = markerCollector.finish();
  if (!markers.isEmpty) {
    // The markers are part of the trace index, which the node completes when it starts.
    let hasStarted = false;
    const onProgress = (): void => void (hasStarted = true);
    await reindexDirectory({ platform, markers, batchSize: 1, onProgress, shouldStop: () => hasStarted });
  }
  const losses = [
    ...range.losses,
    ...(isMissingHolds ? [missingHoldsMessage] : []),
    ...heldLosses,
    ...carriedState.losses,
    ...markerCollector.losses,
  ];
  const first = (base.position.index + 1) as LogIndex;
  return { ...recoveryResult, ...carriedState, policy, losses, first, endTimeMs: endEntry.timeMs };
}

/**
 * `--until` does not undo a protection that was added later. The base of a file has the policy at the time when the file
 * was copied. Corrupt files are skipped, because operators use `--until` to work around them.
 */
async function readLaterPolicy(files: readonly BackupFile[], end: Entry): Promise<PolicyState | undefined> {
  for (const file of files.filter(({ last }) => last > end.index).toReversed())
    try {
      return (await readFileBase(file)).facts?.policy;
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
    }
  return undefined;
}

/**
 * The reports in the restored log are outdated: any backup may have gone on to copy entries that the new cluster never
 * gets. Only the range of the source is known. It keeps its reported place, because it may be read from a copy.
 */
function listInheritedBackups(
  reported: readonly KnownBackup[],
  source: RestoreOptions['source'],
  end: Entry,
): KnownBackup[] {
  const copies = reported.filter(({ id }) => id === source?.id);
  const original = copies.find(({ destination }) => destination === source?.destination) ?? copies[0];
  const others = reported
    .filter((backup) => backup !== original)
    .map((backup) => ({ ...backup, isDiscontinued: true }));
  if (source === undefined) return others;
  const { destination, host } = original ?? source;
  const isDiscontinued = source.last > end.index || destination !== source.destination;
  return [...others, { ...source, destination, host, isDiscontinued, index: end.index, atMs: Math.ceil(end.timeMs) }];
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

/** A log has no gaps, so with `acceptLoss`, it starts again after each corrupt file. */
async function writeIntactLog(options: RestoreOptions) {
  const { platform, files, journal = [], deletions = null, listsThrough = 0 } = options;
  for (let range = await findRestoreRange(options, platform.clock.nowMs()); ;) {
    const { base, endEntry } = range;
    const stateCollector = new BackupStateCollector({
      files,
      base,
      endIndex: endEntry.index,
      journal,
      deletions,
      listsThrough,
    });
    const markerCollector = await RestoredMarkerCollector.load(files, base, platform.codec);
    const result = await writeLog(options, range, (entry) => {
      stateCollector.add(entry);
      markerCollector.add(entry);
    });
    if (!('corruption' in result)) return { range, stateCollector, markerCollector, ...result };
    range = await skipCorruptFile(options, range, result);
    await platform.disk.destroyKeyValue('log');
  }
}

/** Writes the entries first and the base last, because the log is not valid without a base. */
async function writeLog(
  { platform: { disk }, files, onProgress, deletions = null }: RestoreOptions,
  { base: backupBase, endEntry }: RestoreRange,
  visit: (entry: Entry) => void,
): Promise<{ formatLevel: number; metadata: LogMetadata } | CorruptFile> {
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
  const neededFiles = files.filter(({ first, last }) => last > base.position.index && first <= endEntry.index);
  let fileIndex = 0;
  try {
    for await (const file of readAhead(neededFiles)) {
      const { entries } = await openBackupFile(file, neededFiles[fileIndex - 1] ?? null);
      for await (const entry of readEntriesUntil(file, entries, { index: endEntry.index })) {
        if (entry.index <= base.position.index) continue;
        metadata.apply(entry);
        formatLevel = Math.max(formatLevel, getRequiredFormatLevel(entry));
        visit(entry);
        stageEntry(entry);
        if (batchBytes < limits.logBatchBytesMax) continue;
        await flush();
        onProgress?.(entry.index, endEntry.index);
      }
      fileIndex += 1;
    }
    batch.push({ type: 'put', key: baseKey, value: encodeBaseRecord(base) });
    await flush();
    return { formatLevel, metadata: metadata.current };
  } catch (error) {
    const file = neededFiles[fileIndex];
    if (error instanceof CorruptionError && file !== undefined) return { file, corruption: error };
    throw error;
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
