/** Predicts the effect of node failures from quorum arithmetic. It has no effect on the cluster. */
import type { ClusterInfo } from '../../cluster-status.ts';

export interface QuorumState {
  /** Whether the remaining nodes can elect a leader and commit. */
  readonly hasQuorum: boolean;
  /** Number of additional voter failures that the cluster can tolerate. */
  readonly faultTolerance: number;
  /** Number of voters that must return to restore a quorum. */
  readonly shortfall: number;
  /** The voters that are up, and those that are down. */
  readonly liveVoters: readonly string[];
  readonly failedVoters: readonly string[];
}

export const computeQuorumSize = (voterCount: number): number => Math.floor(voterCount / 2) + 1;

/** During a membership change there are two voter sets, and a quorum needs a majority of each (joint consensus). */
export function evaluateQuorum(voterSets: ClusterInfo['voterSets'], downNodes: ReadonlySet<string>): QuorumState {
  const surpluses = voterSets.map(
    (set) => set.filter((id) => !downNodes.has(id)).length - computeQuorumSize(set.length),
  );
  const minSurplus = Math.min(...surpluses);
  const voters = [...new Set(voterSets.flat())];
  return {
    hasQuorum: voters.length > 0 && minSurplus >= 0,
    faultTolerance: voters.length > 0 ? Math.max(0, minSurplus) : 0,
    shortfall: Math.max(0, -minSurplus),
    liveVoters: voters.filter((id) => !downNodes.has(id)),
    failedVoters: voters.filter((id) => downNodes.has(id)),
  };
}

/** Returns `n1, n2 and n3`. */
export const joinNames = (names: readonly string[], conjunction = 'and'): string =>
  names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} ${conjunction} ${names.at(-1)}`;

/**
 * Returns a sentence such as `The cluster can tolerate two failures.` A cluster has at most seven voters, so
 * `faultTolerance` is at most 3.
 */
export function describeFaultTolerance({ faultTolerance, failedVoters }: QuorumState): string {
  const isDegraded = failedVoters.length > 0;
  if (faultTolerance === 0) return `The cluster cannot tolerate ${isDegraded ? 'another' : 'a'} failure.`;
  const count = ['one', 'two'][faultTolerance - 1] ?? 'three';
  return `The cluster can tolerate ${count}${isDegraded ? ' more' : ''} failure${faultTolerance === 1 ? '' : 's'}.`;
}

/** The effect of a failure on writes and reads, and how to recover. Commands are in backticks. */
export interface FailureImpact {
  readonly hasQuorum: boolean;
  readonly writes: string;
  readonly reads: string;
  readonly remedy: string;
}

export function describeFailureImpact(
  { voterSets, mode, leader }: Pick<ClusterInfo, 'voterSets' | 'mode' | 'leader'>,
  downNodes: ReadonlySet<string>,
  /** Nodes that are running, but have lost their data or filled their disk. */
  impairedNodes: ReadonlySet<string> = new Set(),
): FailureImpact {
  const quorum = evaluateQuorum(voterSets, downNodes);
  const { hasQuorum, shortfall, liveVoters, failedVoters } = quorum;
  if (failedVoters.length === 0)
    return {
      hasQuorum: true,
      writes: `Available. ${describeFaultTolerance(quorum)}`,
      reads: 'Available.',
      remedy: 'The quorum is not affected, so no action is required.',
    };
  const stoppedVoters = failedVoters.filter((id) => !impairedNodes.has(id));
  const remedy = describeRemedy(quorum, stoppedVoters);
  if (liveVoters.length === 0 && stoppedVoters.length === failedVoters.length)
    return {
      hasQuorum: false,
      writes: 'Unavailable. Exporters buffer spans for a limited time and retry.',
      reads: 'Unavailable.',
      remedy: 'Restart the nodes. They resume from the data on their disks.',
    };
  if (mode === 'ap')
    return {
      hasQuorum,
      writes: `Available on the remaining nodes.${hasQuorum ? '' : ' New spans are not replicated until the quorum is restored.'}`,
      reads: `Served from each node's local data. Unreplicated spans on ${joinNames(failedVoters)} are missing until ${failedVoters.length === 1 ? 'it returns' : 'they return'}.`,
      remedy,
    };
  if (shortfall > 0)
    return {
      hasQuorum: false,
      writes: 'Blocked until the quorum is restored. Exporters buffer spans for a limited time and retry.',
      reads: `Blocked, except for stale reads (\`consistency=stale\`) from ${joinNames(liveVoters, 'or') || 'a running node'}.`,
      remedy,
    };
  const needsElection = leader !== null && downNodes.has(leader);
  const pauseNote = `Paused briefly, until ${joinNames(liveVoters, 'or')} is elected leader.`;
  return {
    hasQuorum: true,
    writes: `${needsElection ? pauseNote : 'Available.'} ${describeFaultTolerance(quorum)}`,
    reads: `${needsElection ? 'Paused during the election.' : 'Available.'} No acknowledged spans are lost.`,
    remedy,
  };
}

function describeRemedy({ hasQuorum, shortfall, failedVoters }: QuorumState, stoppedVoters: readonly string[]): string {
  if (stoppedVoters.length === 0)
    return `Check the disk on ${joinNames(failedVoters)}: a voter needs free space and a complete log.`;
  if (hasQuorum)
    return `Restart ${joinNames(stoppedVoters)}, with an empty disk if the data is lost. To replace a node permanently, run \`quorate cluster replace ${stoppedVoters[0]} NEW\`.`;
  const nodesToStart =
    shortfall < stoppedVoters.length && shortfall > 1
      ? `${shortfall} of ${joinNames(stoppedVoters)}`
      : joinNames(stoppedVoters, shortfall === 1 ? 'or' : 'and');
  return `Restart ${nodesToStart}. Run \`quorate recover\` only if the disks are permanently lost.`;
}
