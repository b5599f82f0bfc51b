/**
 * Reads what `quorate recover` needs from the directory of a stopped node: its replica ID, its durable tail and the
 * extent of its log. Opening a log truncates a corrupt tail, and LevelDB rewrites files, so pass a copy
 * (src/platform/real/directory-copy.ts).
 */
import { isBehindArchive } from '../archive/ownership.ts';
import { PackedLogStore } from '../store/packs/packed-log-store.ts';
import { openLocalBlockLog, localStoreNames } from '../replication/ap/local-log.ts';
import type { KeyValueStore } from '../platform/key-value.ts';
import type { Disk, Platform } from '../platform/platform.ts';
import { listReplicas } from '../raft/configuration.ts';
import type { IndexedConfiguration, LogPosition, PolicyState, ReplicaId } from '../raft/types.ts';
import { BlockLog } from '../store/log/block-log.ts';
import { decodeConfiguration, type RecoveryOrigin } from '../store/log/configuration-record.ts';
import type { HardState } from '../store/log/hard-state.ts';
import type { LogHole } from '../store/log/verified-tail.ts';
import { type ComplianceState, readComplianceState } from './compliance-state.ts';
import { decodeInheritedJournal } from './inherited-archive.ts';
import { readNewestPolicy } from './inherited-policy.ts';
import { readStoredHardState } from './stored-state.ts';

export interface RecoverySource {
  readonly directory: string;
  /** Null if no member has this incarnation, because the hard state is lost or the node was never a member. */
  readonly replica: ReplicaId | null;
  /** The hard state, or null if it is lost. Its `promised` field is the durable tail. */
  readonly state: HardState | null;
  readonly clusterId: string;
  /** The last entry of the intact log. */
  readonly end: LogPosition;
  readonly endTimeMs: number;
  /** Why the log was truncated at `end`, or null if it was not. */
  readonly truncationReason: string | null;
  /** Corrupt entries before `end`. */
  readonly holes: readonly LogHole[];
  /** Whether the log contains the durable tail that the hard state records (rule A2 in docs/protocol.md). */
  readonly hasDurableTail: boolean;
  /** The newest configuration, committed or not. */
  readonly configuration: IndexedConfiguration;
  /** The number of blocks that the node acknowledged in AP mode, and that the other nodes may lack. */
  readonly localBlockCount: number;
  /** Whether the local log ends before the position that the hard state records as `own` (rule H12). */
  readonly isLocalLogIncomplete?: boolean;
  /** Whether the cluster is behind its archive, and needs a new ID to take it over (rule J9). */
  readonly needsNewClusterId?: boolean;
  /** The marker left by an interrupted recovery of this directory, or null. */
  readonly interruptedRecovery: RecoveryOrigin | null;
}

/** Reads the whole log. Rejects if there is no log. */
export async function readRecoverySource(
  platform: Pick<Platform, 'disk' | 'codec' | 'executor'>,
  directory: string,
): Promise<RecoverySource & { readonly compliance: ComplianceState; readonly policy: PolicyState | null }> {
  const { disk } = platform;
  const kvStore = await PackedLogStore.open(platform);
  try {
    const state = await readStoredHardState(disk);
    const log = await openVerifiedLog(kvStore, state);
    const { localBlockCount, isLocalLogIncomplete } = await inspectLocalLog(disk, state);
    const source = await buildRecoverySource(log, { state, directory, localBlockCount });
    const compliance = await readComplianceState(kvStore, requireBase(log), log.last.index);
    const needsNewClusterId = isBehindArchive(decodeInheritedJournal(compliance.archive), source.clusterId);
    return { ...source, isLocalLogIncomplete, needsNewClusterId, compliance, policy: readNewestPolicy(log) };
  } finally {
    await kvStore.close();
  }
}

/**
 * Opens the log and verifies all of it, because after a recovery no other node can repair corruption that is found
 * later.
 */
export function openVerifiedLog(kvStore: KeyValueStore, state: HardState | null): Promise<BlockLog> {
  const durableTail = state && { tail: state.promised, commit: state.commit };
  return BlockLog.open({ kvStore, durableTail, verifyBytes: Infinity });
}

export function requireBase({ base }: BlockLog): NonNullable<BlockLog['base']> {
  if (base === null) throw new Error('there is no log to recover');
  return base;
}

/** Opens the local log even if the hard state records none, because that state may have been lost. */
async function inspectLocalLog(
  disk: Disk,
  state: HardState | null,
): Promise<{ readonly localBlockCount: number; readonly isLocalLogIncomplete: boolean }> {
  const localLog = await openLocalBlockLog(await disk.openKeyValue(localStoreNames.log));
  const { last, base } = localLog;
  await localLog.close();
  return {
    localBlockCount: last.index - (base?.position.index ?? 0),
    isLocalLogIncomplete: last.index < (state?.own?.index ?? 0),
  };
}

export async function buildRecoverySource(
  log: BlockLog,
  { state, directory, localBlockCount }: Pick<RecoverySource, 'state' | 'directory' | 'localBlockCount'>,
): Promise<RecoverySource> {
  const { base, recoveryResult } = log;
  if (base === null) {
    const reason = recoveryResult.reason ?? 'it never belonged to a cluster';
    throw new Error(`${directory} has no log to recover from (${reason}): use another node's directory`);
  }
  const decodedConfigurations = recoveryResult.configurations.map(({ index, payload }) => ({
    index,
    ...decodeConfiguration(payload),
  }));
  const baseConfiguration: IndexedConfiguration = { index: base.configurationIndex, configuration: base.configuration };
  const configurations: readonly IndexedConfiguration[] = [
    baseConfiguration,
    ...(state?.configuration ? [state.configuration] : []),
    ...decodedConfigurations,
  ];
  const [configuration = baseConfiguration] = configurations.toSorted((a, b) => b.index - a.index);
  const lastConfigurationInLog = decodedConfigurations.at(-1);
  const recoveryMarker = lastConfigurationInLog?.index === log.last.index ? lastConfigurationInLog.recovery : null;
  const interruptedRecovery =
    recoveryMarker !== null && recoveryMarker.clusterId === state?.clusterId ? recoveryMarker : null;
  return {
    directory,
    replica: interruptedRecovery?.replica ?? (state === null ? null : findReplica(configurations, state.incarnation)),
    state,
    clusterId: base.clusterId,
    end: log.last,
    endTimeMs: log.lastTimeMs,
    truncationReason: recoveryResult.reason,
    holes: recoveryResult.holes,
    hasDurableTail: state !== null && (await log.contains(state.promised)),
    configuration: { index: configuration.index, configuration: configuration.configuration },
    localBlockCount,
    interruptedRecovery,
  };
}

function findReplica(configurations: readonly IndexedConfiguration[], incarnation: string): ReplicaId | null {
  const replicas = configurations.flatMap(({ configuration }) => listReplicas(configuration));
  return replicas.find((replica) => replica.endsWith(`#${incarnation}`)) ?? null;
}
