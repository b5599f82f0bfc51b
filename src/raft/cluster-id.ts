/**
 * A cluster ID contains the recovery epoch: the number of times that the cluster has been recovered or restored.
 * `quorate recover` gives a new ID to a cluster that has lost its quorum, so that the votes of its former members no
 * longer count. The ID also records the lineage: `ID` at bootstrap, `ID.1.UNIQUE` after the first recovery, and
 * `ID.2.UNIQUE` after the second. Independent recoveries of the same cluster differ in UNIQUE.
 */

/** Returns the ID of the cluster that results from recovering `previousId`. `uniqueSuffix` must be random. */
export function deriveRecoveredClusterId(previousId: string, uniqueSuffix: string): string {
  return `${parseRootId(previousId)}.${parseRecoveryEpoch(previousId) + 1}.${uniqueSuffix}`;
}

function parseRecoveryEpoch(clusterId: string): number {
  return Number(clusterId.split('.')[1] ?? 0);
}

const parseRootId = (clusterId: string): string => clusterId.split('.')[0] ?? clusterId;

export const isRecovered = (clusterId: string): boolean => parseRecoveryEpoch(clusterId) > 0;

/** Returns whether both clusters descend from the same bootstrap, through any number of recoveries and restores. */
export const isSameLineage = (a: string, b: string): boolean => parseRootId(a) === parseRootId(b);

interface Member {
  readonly node: string;
  readonly clusterId: string | null;
}

export interface ClusterMismatch {
  /** `recovered-without-you` means that the peer still belongs to the cluster as it was before the recovery. */
  readonly code: 'other-cluster' | 'recovered-without-you';
  /** The error message, worded so that both nodes can log it. */
  readonly sentence: string;
}

/** Returns why the two nodes must not communicate, or null if they share a cluster or either has none yet. */
export function findClusterMismatch(local: Member, peer: Member): ClusterMismatch | null {
  if (local.clusterId === null || peer.clusterId === null || local.clusterId === peer.clusterId) return null;
  if (!isSameLineage(local.clusterId, peer.clusterId))
    return {
      code: 'other-cluster',
      sentence: `cluster ID mismatch: ${peer.node} belongs to cluster ${peer.clusterId}, but ${local.node} belongs to ${local.clusterId}. Check --cluster and --data on both nodes`,
    };
  const [localEpoch, peerEpoch] = [parseRecoveryEpoch(local.clusterId), parseRecoveryEpoch(peer.clusterId)];
  if (localEpoch === peerEpoch)
    return {
      code: 'other-cluster',
      sentence: `${local.node} and ${peer.node} were recovered independently from the same cluster: keep one of them, and move the other's data directory aside`,
    };
  const [older, newer] = localEpoch < peerEpoch ? [local, peer] : [peer, local];
  return {
    code: older === peer ? 'recovered-without-you' : 'other-cluster',
    sentence:
      `the cluster was recovered or restored on ${newer.node} and no longer includes ${older.node}: ` +
      `move the data directory of ${older.node} aside, then start it with an empty one and --join`,
  };
}
