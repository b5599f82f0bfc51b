/**
 * Finds the members of a local cluster in the data directories that are left. Nodes may have been added or removed
 * since the cluster was founded, and directories may be missing. A node without its directory starts empty and gets its
 * data back from the others, but only if a majority of the voters still has its data.
 */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { readStoredHardState } from '../src/cli/offline/stored-state.ts';
import { openRealPlatform } from '../src/platform/real/platform.ts';
import { getVoterSets, listReplicas } from '../src/raft/configuration.ts';
import { getQuorumSize } from '../src/raft/quorum.ts';
import { asNodeId, type IndexedConfiguration, toNodeId, type ReplicaId, toReplicaId } from '../src/raft/types.ts';
import { decodeBaseRecord } from '../src/store/log/base-record.ts';
import { baseKey } from '../src/store/log/log-keys.ts';

/** What one data directory says. */
export interface LocalData {
  readonly id: string;
  /** The replica whose data this is. After a directory was emptied, its replica is a new one, and not the member. */
  readonly replica: ReplicaId | null;
  /** The newest configuration that the directory knows to be committed; null when it never belonged to a cluster. */
  readonly newest: IndexedConfiguration | null;
}

export interface LocalMembers {
  /** All members, including those without data. */
  readonly ids: readonly string[];
  /** Members whose data is here. */
  readonly kept: readonly string[];
  readonly lost: readonly string[];
  /** Whether the kept members can go on, and give the lost ones their data back. */
  readonly hasMajority: boolean;
}

/** The members of the cluster that these directories belong to; null when they belong to none. */
export function membersIn(found: readonly LocalData[]): LocalMembers | null {
  const known = found.flatMap(({ newest }) => newest ?? []);
  const [newest] = known.toSorted((left, right) => right.index - left.index);
  if (newest === undefined) return null;
  const { configuration } = newest;
  const here = new Set(found.map(({ replica }) => replica));
  const replicas = listReplicas(configuration);
  const idsOf = (some: readonly ReplicaId[]): string[] => [...new Set(some.map(toNodeId))].toSorted();
  const kept = idsOf(replicas.filter((replica) => here.has(replica)));
  const ids = idsOf(replicas);
  return {
    ids,
    kept,
    lost: ids.filter((id) => !kept.includes(id)),
    hasMajority: getVoterSets(configuration).every(
      (half) => half.filter((voter) => here.has(voter)).length >= getQuorumSize(half.length),
    ),
  };
}

/** Reads every data directory in `data`. Rejects with a sentence when a node is running on one. */
export async function readLocalData(data: string): Promise<LocalData[]> {
  const names = existsSync(data) ? readdirSync(data) : [];
  const ids = names.filter((id) => existsSync(join(data, id, 'hard-state')) && existsSync(join(data, id, 'log')));
  return Promise.all(ids.map((id) => readData(id, join(data, id))));
}

async function readData(id: string, dataDir: string): Promise<LocalData> {
  const { disk } = await openRealPlatform({ dataDir });
  // The log is opened first, because its lock tells whether a node is running.
  const log = await disk.openKeyValue('log');
  try {
    const state = await readStoredHardState(disk);
    const record = await log.get(baseKey);
    const base = record === undefined ? null : decodeBaseRecord(record);
    const founding = base && { index: base.configurationIndex, configuration: base.configuration };
    const changed = state?.configuration ?? null;
    return {
      id,
      replica: state && toReplicaId(asNodeId(id), state.incarnation),
      newest: changed !== null && changed.index > (founding?.index ?? 0) ? changed : founding,
    };
  } finally {
    await log.close();
  }
}
