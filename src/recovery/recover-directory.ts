/**
 * Turns a stopped node's directory into the only voter of a new cluster, in two steps:
 *
 * 1. Write one synced batch to the log: the base record of the new cluster, the entries that carry over deletions,
 *    holds, the archive and the safety policy, and a configuration entry. That entry makes the new incarnation the only voter, and records
 *    the old cluster and the old replica.
 * 2. Write and sync the hard state of the new incarnation.
 *
 * Before step 1, the directory belongs to the old cluster. Between the steps, no node can start on it, and a second
 * call completes the recovery from the configuration entry. All log entries are kept, because any of them may have been
 * acknowledged.
 *
 * The cluster gets a new ID because the old voters may hold different entries at the same indexes, and so must never
 * form a quorum with the recovered node. The handshake already rejects nodes of other clusters. The recovery epoch in
 * the ID lets a node report that a rejected peer predates the recovery, without a new field in any format.
 */
import { PackedLogStore } from '../store/packs/packed-log-store.ts';
import type { KeyValueOperation } from '../platform/key-value.ts';
import type { Platform } from '../platform/platform.ts';
import { deriveRecoveredClusterId } from '../raft/cluster-id.ts';
import { createVoterConfiguration } from '../raft/configuration.ts';
import { encodeFormatLevel, minFormatLevelForTenants, getRequiredFormatLevel } from '../raft/format-level.ts';
import {
  asIndex,
  asTerm,
  type BackupList,
  type Configuration,
  type Entry,
  type LogMetadata,
  type LogPosition,
  type EntryRef,
  entryKinds,
  toNodeId,
  type ReplicaId,
  toReplicaId,
} from '../raft/types.ts';
import { type BaseRecord, encodeBaseRecord } from '../store/log/base-record.ts';
import { decodeConfiguration, encodeConfiguration } from '../store/log/configuration-record.ts';
import { encodeEntry, getPosition } from '../store/log/entry.ts';
import { HardStateFile, hardStateSlots } from '../store/log/hard-state.ts';
import { toStoredMetadata } from '../store/log/log-metadata.ts';
import { baseKey, entryKey, journalKey, getJournalKind } from '../store/log/log-keys.ts';
import { encodePolicyRecord } from '../store/log/policy-record.ts';
import { RecoveryEntryBuilder } from './recovery-entry-builder.ts';
import { type CarriedState, readComplianceState } from './compliance-state.ts';
import { appendInheritedArchive } from './inherited-archive.ts';
import { clampPolicy, inheritPolicy, readNewestPolicy, selectNewestPolicy } from './inherited-policy.ts';
import { openVerifiedLog, type RecoverySource, requireBase, buildRecoverySource } from './recovery-source.ts';

export interface RecoveryResult {
  readonly clusterId: string;
  readonly replica: ReplicaId;
  /** The last entry retained from the old cluster. */
  readonly lastRetained: LogPosition;
}

/**
 * Rejects before changing anything if the directory no longer matches `expectedSource`. Without `carriedState`, the new
 * cluster inherits the state of this directory.
 */
export async function recoverDirectory(
  platform: Platform,
  expectedSource: Pick<RecoverySource, 'directory' | 'end' | 'clusterId' | 'localBlockCount'>,
  carriedState?: CarriedState,
): Promise<RecoveryResult> {
  const { disk, clock, random } = platform;
  // Open the log first, because its lock prevents a node from starting in the meantime.
  const kvStore = await PackedLogStore.open(platform);
  const slotFile = await disk.openSlotFile('hard-state', hardStateSlots);
  try {
    const hardStateFile = await HardStateFile.open(slotFile);
    const log = await openVerifiedLog(kvStore, hardStateFile.state);
    const source = await buildRecoverySource(log, {
      state: hardStateFile.state,
      directory: expectedSource.directory,
      localBlockCount: expectedSource.localBlockCount,
    });
    if (source.end.hash !== expectedSource.end.hash || source.clusterId !== expectedSource.clusterId)
      throw new Error(`${expectedSource.directory} changed during the recovery: run \`quorate recover\` again`);
    const generateRandomHex = (): string => random.bytes(16).toHex();
    const oldBase = requireBase(log);
    const requiredLevels = log.recoveryResult.formatLevelEntries.map(getRequiredFormatLevel);
    const formatLevel = Math.max(oldBase.formatLevel, hardStateFile.state?.formatLevel ?? 1, ...requiredLevels);
    if (source.interruptedRecovery === null) {
      const carried: CarriedState = carriedState ?? {
        archive: (await readComplianceState(kvStore, oldBase, log.last.index)).archive,
        deletions: null,
      };
      const clusterId = deriveRecoveredClusterId(source.clusterId, generateRandomHex().slice(0, 16));
      const nowMs = clock.nowMs();
      // The new entries get a term above every term that this directory has seen.
      const term = asTerm(Math.max(log.last.term, source.state?.term ?? 0, source.state?.promised.term ?? 0) + 1);
      const entryBuilder = new RecoveryEntryBuilder(log.last, { term, timeMs: Math.max(log.lastTimeMs, nowMs) });
      const policy = inheritPolicy(selectNewestPolicy([readNewestPolicy(log), carried.policy]), clusterId, log.last);
      // The directory may predate the formats of the carried entries (rule B4).
      const hasCarriedEntries = carried.archive !== null || carried.deletions !== null;
      const newFormatLevel = Math.max(
        formatLevel,
        hasCarriedEntries ? minFormatLevelForTenants : 0,
        policy === null ? 0 : entryKinds.policy.formatLevel,
      );
      if (newFormatLevel !== formatLevel) entryBuilder.append('format-level', encodeFormatLevel(newFormatLevel));
      entryBuilder.appendTombstones(carried.deletions ?? []);
      if (carried.archive !== null)
        appendInheritedArchive(entryBuilder, carried.archive, {
          previousCluster: source.clusterId,
          cluster: clusterId,
          nowMs,
        });
      const policyEntry = policy && entryBuilder.append('policy', encodePolicyRecord(policy));
      const recoveryEntry = entryBuilder.append('configuration', encodeRecovery(source, generateRandomHex()));
      const configuration = createVoterConfiguration(readConfiguration(recoveryEntry).voters);
      const logMetadata = deriveNewClusterMetadata(oldBase, carried, log.last);
      const base = { ...oldBase, clusterId, configuration, facts: logMetadata };
      await kvStore.batch(
        [
          { type: 'put', key: baseKey, value: encodeBaseRecord(base) },
          ...(carried.archive?.chain?.entries ?? []).map(
            (journalEntry) =>
              ({ type: 'put', key: journalKey(journalEntry.index), value: encodeEntry(journalEntry) }) as const,
          ),
          ...entryBuilder.entries.flatMap(toPutOperations),
        ],
        { sync: true },
      );
      return await finishRecovery(hardStateFile, { recoveryEntry, policyEntry }, newFormatLevel, {
        clusterId,
        lastRetained: source.end,
      });
    }
    const recoveryEntry = await log.read(log.last.index);
    const lastRetained = (await log.positionAt(asIndex(recoveryEntry.index - 1))) ?? source.end;
    const policyEntry = log.recoveryResult.newestPolicy;
    return await finishRecovery(hardStateFile, { recoveryEntry, policyEntry }, formatLevel, {
      clusterId: source.clusterId,
      lastRetained,
    });
  } finally {
    await kvStore.close();
    await slotFile.close();
  }
}

/**
 * Drops the log metadata (`facts`) that the appended entries replace. A base from a backup or from the leader may refer
 * to an entry beyond the end of the log, which would shadow the entries of the new cluster. `early` has each disk's
 * newest replicated local block, which must be replicated again if it is beyond the end (rule H10 in docs/protocol.md).
 */
function deriveNewClusterMetadata(
  { facts = { modeEpoch: 0, early: {} } }: BaseRecord,
  { deletions, backups: carriedBackups = [] }: CarriedState,
  end: LogPosition,
): LogMetadata | undefined {
  const { modeEpoch, erased, policy, alerts, backups } = facts;
  const early = Object.fromEntries(Object.entries(facts.early).filter(([, { index }]) => index <= end.index));
  return toStoredMetadata({
    modeEpoch,
    early,
    ...(deletions === null && erased !== undefined && { erased }),
    ...(alerts !== undefined && alerts.newest.index <= end.index && { alerts }),
    ...(backups !== undefined && { backups: clampBackups(backups, end) }),
    ...(carriedBackups.length > 0 && {
      backups: { newest: { index: end.index, hash: end.hash }, items: carriedBackups },
    }),
    ...(policy !== undefined && {
      policy: clampPolicy(policy, end),
    }),
  });
}

/** The new cluster never has the entries beyond the end of the log, so a backup that has them cannot continue. */
function clampBackups(list: BackupList, { index, hash }: LogPosition): BackupList {
  if (list.newest.index <= index) return list;
  const items = list.items.map((item) => ({ ...item, isDiscontinued: item.isDiscontinued || item.last > index }));
  return { newest: { index, hash }, items };
}

/**
 * A journal entry is also stored under its journal key, so that the node has this state before it has replayed the log
 * that far.
 */
function toPutOperations(entry: Entry): readonly KeyValueOperation[] {
  const kind = getJournalKind(entry);
  const keys = [entryKey(entry.index), ...(kind === null ? [] : [journalKey(entry.index, kind)])];
  return keys.map((key) => ({ type: 'put', key, value: encodeEntry(entry) }));
}

const readConfiguration = (entry: Entry): Configuration => decodeConfiguration(entry.payload).configuration;

/** Encodes the configuration entry that makes the new incarnation the only voter. */
function encodeRecovery(source: RecoverySource, incarnation: string): Uint8Array {
  const { replica, state, configuration } = source;
  if (replica === null || state === null) throw new Error(`cannot determine which node ${source.directory} belongs to`);
  const node = toNodeId(replica);
  const address = configuration.configuration.addresses[node];
  const addresses: Configuration['addresses'] = address === undefined ? {} : { [node]: address };
  const newConfiguration = { ...createVoterConfiguration([toReplicaId(node, incarnation)]), addresses };
  return encodeConfiguration(newConfiguration, configuration.index, { clusterId: source.clusterId, replica });
}

/**
 * Step 2: writes the hard state of the new incarnation. Its durable tail (`promised`) is the recovery entry, and the
 * end of its local log (`own`) is unchanged. It refers to the policy, which thus applies before the log is replayed.
 */
async function finishRecovery(
  hardStateFile: HardStateFile,
  { recoveryEntry, policyEntry }: { readonly recoveryEntry: Entry; readonly policyEntry: EntryRef | null },
  formatLevel: number,
  { clusterId, lastRetained }: Omit<RecoveryResult, 'replica'>,
): Promise<RecoveryResult> {
  const configuration = readConfiguration(recoveryEntry);
  const [replica] = configuration.voters;
  if (replica === undefined) throw new Error('a recovery entry must have one voter');
  await hardStateFile.reinitialize({
    clusterId,
    incarnation: replica.slice(replica.indexOf('#') + 1),
    term: recoveryEntry.term,
    vote: null,
    promised: getPosition(recoveryEntry),
    commit: recoveryEntry.index,
    modeEpoch: hardStateFile.state?.modeEpoch ?? 0,
    own: hardStateFile.state?.own ?? null,
    configuration: { index: recoveryEntry.index, configuration },
    formatLevel,
    formatLevelWritten: Math.max(formatLevel, hardStateFile.state?.formatLevelWritten ?? 1),
    ...(policyEntry !== null && { policy: { index: policyEntry.index, hash: policyEntry.hash } }),
  });
  return { clusterId, replica, lastRetained };
}
