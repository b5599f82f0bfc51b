/**
 * A cluster id carries an epoch: how often the cluster was recovered. `quorate recover` continues a cluster that lost
 * its quorum under a new id, so that no old voter counts in it. The id also shows where the cluster came from: `ID` as
 * founded, `ID.1.UNIQUE` after the first recovery, `ID.2.UNIQUE` after the second. Two recoveries of the same cluster
 * differ in UNIQUE.
 */

/** The id of the cluster that a recovery makes from the cluster `before`; `unique` is random. */
export function clusterAfterRecovery(before: string, unique: string): string {
  return `${rootOf(before)}.${epochOf(before) + 1}.${unique}`;
}

/** How often the cluster was recovered. */
function epochOf(clusterId: string): number {
  return Number(clusterId.split('.')[1] ?? 0);
}

const rootOf = (clusterId: string): string => clusterId.split('.')[0] ?? clusterId;

export const isRecovered = (clusterId: string): boolean => epochOf(clusterId) > 0;

/** Whether both clusters descend from the same founding, through any number of recoveries and restores. */
export const isSameLineage = (one: string, other: string): boolean => rootOf(one) === rootOf(other);

interface Member {
  readonly node: string;
  readonly clusterId: string | null;
}

export interface OtherCluster {
  /** `recovered-without-you`: `other` still belongs to the cluster from before the recovery. */
  readonly code: 'other-cluster' | 'recovered-without-you';
  readonly sentence: string;
}

/** Why `one` and `other` must not talk, in a sentence for both. Null when they share a cluster, or one has none yet. */
export function otherCluster(one: Member, other: Member): OtherCluster | null {
  if (one.clusterId === null || other.clusterId === null || one.clusterId === other.clusterId) return null;
  if (!isSameLineage(one.clusterId, other.clusterId))
    return {
      code: 'other-cluster',
      sentence: `${other.node} belongs to cluster ${other.clusterId}, but ${one.node} to ${one.clusterId}: correct --cluster or --data of the wrong node`,
    };
  const [epoch, otherEpoch] = [epochOf(one.clusterId), epochOf(other.clusterId)];
  if (epoch === otherEpoch)
    return {
      code: 'other-cluster',
      sentence: `${one.node} and ${other.node} were both recovered from the same cluster, each for itself: keep one of them, and put the --data of the other aside`,
    };
  const [before, after] = epoch < otherEpoch ? [one, other] : [other, one];
  return {
    code: before === other ? 'recovered-without-you' : 'other-cluster',
    sentence:
      `\`quorate recover\` or \`quorate restore\` continued the cluster with the data of ${after.node}, without ${before.node}: ` +
      `put the --data of ${before.node} aside, and start ${before.node} with an empty one and --join`,
  };
}
