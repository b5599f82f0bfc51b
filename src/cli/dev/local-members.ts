/**
 * Derives the members of a local cluster from its remaining data directories. Nodes may have been added or removed
 * since bootstrap, and directories may be missing. A node without a directory starts empty and recovers its data from
 * the others, but only if a majority of the voters still have theirs.
 */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { readStoredHardState } from '../../recovery/stored-state.ts';
import { openRealPlatform } from '../../platform/real/platform.ts';
import { getVoterSets, listReplicas } from '../../raft/configuration.ts';
import { getQuorumSize } from '../../raft/quorum.ts';
import { asNodeId, type IndexedConfiguration, toNodeId, type ReplicaId, toReplicaId } from '../../raft/types.ts';
import { decodeBaseRecord } from '../../store/log/base-record.ts';
import { baseKey } from '../../store/log/log-keys.ts';

export interface DataDirectoryInfo {
  readonly id: string;
  /** The replica that owns this data. A directory that was wiped belongs to a new replica, which is not a member. */
  readonly replica: ReplicaId | null;
  /** The newest committed configuration in the directory, or null if it never belonged to a cluster. */
  readonly newestConfiguration: IndexedConfiguration | null;
}

export interface LocalMembers {
  /** All members, including those without data. */
  readonly ids: readonly string[];
  readonly idsWithData: readonly string[];
  readonly idsWithoutData: readonly string[];
  /** Whether the members with data form a quorum, and can therefore restore the others. */
  readonly hasQuorum: boolean;
}

/** Returns the members of the cluster that these directories belong to, or null if they belong to none. */
export function deriveMembers(directories: readonly DataDirectoryInfo[]): LocalMembers | null {
  const configurations = directories.flatMap(({ newestConfiguration }) => newestConfiguration ?? []);
  const [newest] = configurations.toSorted((a, b) => b.index - a.index);
  if (newest === undefined) return null;
  const { configuration } = newest;
  const presentReplicas = new Set(directories.map(({ replica }) => replica));
  const replicas = listReplicas(configuration);
  const toNodeIds = (subset: readonly ReplicaId[]): string[] => [...new Set(subset.map(toNodeId))].toSorted();
  const idsWithData = toNodeIds(replicas.filter((replica) => presentReplicas.has(replica)));
  const ids = toNodeIds(replicas);
  return {
    ids,
    idsWithData,
    idsWithoutData: ids.filter((id) => !idsWithData.includes(id)),
    hasQuorum: getVoterSets(configuration).every(
      (voters) => voters.filter((voter) => presentReplicas.has(voter)).length >= getQuorumSize(voters.length),
    ),
  };
}

/** Reads every data directory in `parentDir`. Rejects if a node is running on one. */
export async function readDataDirectories(parentDir: string): Promise<DataDirectoryInfo[]> {
  const names = existsSync(parentDir) ? readdirSync(parentDir) : [];
  const ids = names.filter(
    (id) => existsSync(join(parentDir, id, 'hard-state')) && existsSync(join(parentDir, id, 'log')),
  );
  return Promise.all(ids.map((id) => readDataDirectory(id, join(parentDir, id))));
}

async function readDataDirectory(id: string, dataDir: string): Promise<DataDirectoryInfo> {
  const { disk } = await openRealPlatform({ dataDir });
  // Open the log first, because its lock detects a running node.
  const logStore = await disk.openKeyValue('log');
  try {
    const state = await readStoredHardState(disk);
    const record = await logStore.get(baseKey);
    const base = record === undefined ? null : decodeBaseRecord(record);
    const baseConfiguration = base && { index: base.configurationIndex, configuration: base.configuration };
    const hardStateConfiguration = state?.configuration ?? null;
    return {
      id,
      replica: state && toReplicaId(asNodeId(id), state.incarnation),
      newestConfiguration:
        hardStateConfiguration !== null && hardStateConfiguration.index > (baseConfiguration?.index ?? 0)
          ? hardStateConfiguration
          : baseConfiguration,
    };
  } finally {
    await logStore.close();
  }
}
