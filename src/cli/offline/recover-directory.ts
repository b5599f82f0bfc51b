/**
 * Makes a stopped node's directory the only voter of a new cluster, in this order:
 *
 *   1. one synced batch of the log: the base record of the new cluster, the entries that carry over deletions, holds and
 *      the archive, and a configuration entry. That entry makes the new incarnation the only voter, and names the old
 *      cluster and the old replica
 *   2. the hard state of the new incarnation, synced
 *
 * Before 1 the directory belongs to the old cluster. Between 1 and 2 no node starts with it, and a second call finishes
 * what the entry says. All entries of the log are kept: any of them may have been acknowledged.
 *
 * It is another cluster because old voters may hold other entries at the same indices, so they must never be counted with
 * the recovered one; the handshake already refuses nodes of other clusters. The epoch in its id lets every node say that a
 * stranger is from before the recovery, without a new field in any format.
 */
import type { KeyValueOperation } from '../../platform/key-value.ts';
import type { Platform } from '../../platform/platform.ts';
import { deriveRecoveredClusterId } from '../../raft/cluster-epoch.ts';
import { createVoterConfiguration } from '../../raft/configuration.ts';
import {
  encodeFormatLevel,
  formatLevelOfDeletion,
  formatLevelOfTakeOver,
  getRequiredFormatLevel,
} from '../../raft/format-level.ts';
import {
  asIndex,
  asTerm,
  type Configuration,
  type Entry,
  type LogMetadata,
  type LogPosition,
  toNodeId,
  type ReplicaId,
  toReplicaId,
} from '../../raft/types.ts';
import { type BaseRecord, encodeBaseRecord } from '../../store/log/base-record.ts';
import { decodeConfiguration, encodeConfiguration } from '../../store/log/configuration-record.ts';
import { encodeEntry, getPosition } from '../../store/log/entry.ts';
import { HardStateFile, hardStateSlots } from '../../store/log/hard-state.ts';
import { toStoredMetadata } from '../../store/log/log-metadata.ts';
import { baseKey, entryKey, journalKey, getJournalKind } from '../../store/log/log-keys.ts';
import { AppendedEntries } from './appended-entries.ts';
import { type CarriedState, readComplianceState } from './compliance-state.ts';
import { appendInheritance } from './inherited-archive.ts';
import { openWholeLog, type RecoverySource, requireBase, sourceOf } from './recovery-source.ts';

export interface Recovered {
  readonly clusterId: string;
  readonly replica: ReplicaId;
  /** The last entry that was kept. */
  readonly kept: LogPosition;
}

/**
 * Rejects with a sentence, before anything is changed, when the directory no longer is as `expected` says. Without `given`, the new cluster
 * inherits the state that this directory has.
 */
export async function recoverDirectory(
  { disk, clock, random }: Pick<Platform, 'disk' | 'clock' | 'random'>,
  expected: Pick<RecoverySource, 'where' | 'end' | 'clusterId' | 'ownBlocks'>,
  given?: CarriedState,
): Promise<Recovered> {
  // The log first: its lock keeps a node from starting meanwhile.
  const keyValue = await disk.openKeyValue('log');
  const slots = await disk.openSlotFile('hard-state', hardStateSlots);
  try {
    const hardState = await HardStateFile.open(slots);
    const log = await openWholeLog(keyValue, hardState.state);
    const source = await sourceOf(log, {
      state: hardState.state,
      where: expected.where,
      ownBlocks: expected.ownBlocks,
    });
    if (source.end.hash !== expected.end.hash || source.clusterId !== expected.clusterId)
      throw new Error(`${expected.where} has changed in the meantime: run \`quorate recover\` again`);
    const unique = (): string => Buffer.from(random.bytes(16)).toString('hex');
    const old = requireBase(log);
    const raises = log.opened.formatLevelEntries.map(getRequiredFormatLevel);
    const level = Math.max(old.formatLevel, hardState.state?.formatLevel ?? 1, ...raises);
    if (source.unfinished === null) {
      const carried = given ?? {
        archive: (await readComplianceState(keyValue, old, log.last.index)).archive,
        deletions: null,
      };
      const clusterId = deriveRecoveredClusterId(source.clusterId, unique().slice(0, 16));
      const nowMs = clock.nowMs();
      // The entries have a term of their own, above every term that this directory has seen.
      const term = asTerm(Math.max(log.last.term, source.state?.term ?? 0, source.state?.promised.term ?? 0) + 1);
      const appended = new AppendedEntries(log.last, { term, timeMs: Math.max(log.lastTimeMs, nowMs) });
      if (levelFor(carried) > level) appended.append('format-level', encodeFormatLevel(levelFor(carried)));
      appended.appendDeletions(carried.deletions ?? []);
      if (carried.archive !== null)
        appendInheritance(appended, carried.archive, { previousCluster: source.clusterId, cluster: clusterId, nowMs });
      const entry = appended.append('configuration', encodeRecovery(source, unique()));
      const configuration = createVoterConfiguration(configurationIn(entry).voters);
      const base = { ...old, clusterId, configuration, facts: factsForNewCluster(old, carried) };
      await keyValue.batch(
        [
          { type: 'put', key: baseKey, value: encodeBaseRecord(base) },
          ...(carried.archive?.chain?.entries ?? []).map(
            (one) => ({ type: 'put', key: journalKey(one.index), value: encodeEntry(one) }) as const,
          ),
          ...appended.entries.flatMap(putEntry),
        ],
        { sync: true },
      );
      return await finishRecovery(hardState, {
        clusterId,
        entry,
        kept: source.end,
        level: Math.max(level, levelFor(carried)),
      });
    }
    const entry = await log.read(log.last.index);
    const kept = (await log.positionAt(asIndex(entry.index - 1))) ?? source.end;
    return await finishRecovery(hardState, { clusterId: source.clusterId, entry, kept, level });
  } finally {
    await keyValue.close();
    await slots.close();
  }
}

/**
 * Without the facts that appended entries replace. The base of a backup may name a later entry than the log has, which would hide those of
 * the new cluster.
 */
function factsForNewCluster({ facts }: BaseRecord, { deletions }: CarriedState): LogMetadata | undefined {
  if (facts === undefined) return undefined;
  const { archive: _, erased, ...others } = facts;
  return toStoredMetadata(deletions === null && erased !== undefined ? { ...others, erased } : others);
}

/** The format level that the carried entries need. */
function levelFor({ archive, deletions }: CarriedState): number {
  if (archive !== null) return formatLevelOfTakeOver;
  return deletions === null ? 1 : formatLevelOfDeletion;
}

/** A journal's entry also gets its copy, by which the node knows the state before it has read its log up to there. */
function putEntry(entry: Entry): readonly KeyValueOperation[] {
  const kind = getJournalKind(entry);
  const keys = [entryKey(entry.index), ...(kind === null ? [] : [journalKey(entry.index, kind)])];
  return keys.map((key) => ({ type: 'put', key, value: encodeEntry(entry) }));
}

const configurationIn = (entry: Entry): Configuration => decodeConfiguration(entry.payload).configuration;

/** The payload of the configuration entry that makes the new incarnation the only voter. */
function encodeRecovery(source: RecoverySource, incarnation: string): Uint8Array {
  const { replica, state, configuration } = source;
  if (replica === null || state === null) throw new Error(`${source.where} does not say which node it belongs to`);
  const node = toNodeId(replica);
  const address = configuration.configuration.addresses[node];
  const addresses: Configuration['addresses'] = address === undefined ? {} : { [node]: address };
  return encodeConfiguration(
    { ...createVoterConfiguration([toReplicaId(node, incarnation)]), addresses },
    configuration.index,
    {
      clusterId: source.clusterId,
      replica,
    },
  );
}

/** Step 2: writes the hard state of the new incarnation. It promises a log that ends with the recovery entry. */
async function finishRecovery(
  hardState: HardStateFile,
  { clusterId, entry, kept, level }: { clusterId: string; entry: Entry; kept: LogPosition; level: number },
): Promise<Recovered> {
  const configuration = configurationIn(entry);
  const [replica] = configuration.voters;
  if (replica === undefined) throw new Error('a recovery leaves one voter');
  await hardState.reinitialize({
    clusterId,
    incarnation: replica.slice(replica.indexOf('#') + 1),
    term: entry.term,
    vote: null,
    promised: getPosition(entry),
    commit: entry.index,
    modeEpoch: hardState.state?.modeEpoch ?? 0,
    own: hardState.state?.own ?? null,
    configuration: { index: entry.index, configuration },
    formatLevel: level,
    formatLevelWritten: Math.max(level, hardState.state?.formatLevelWritten ?? 1),
  });
  return { clusterId, replica, kept };
}
