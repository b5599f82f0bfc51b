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

export const joinNames = (failedNames: readonly string[], conjunction = 'and'): string =>
  failedNames.length < 2
    ? failedNames.join('')
    : `${failedNames.slice(0, -1).join(', ')} ${conjunction} ${failedNames.at(-1)}`;

/**
 * Returns a sentence such as `Two more nodes may fail.` A cluster has at most seven voters, so `faultTolerance` is at
 * most 3.
 */
export const describeFaultTolerance = (faultTolerance: number): string =>
  ['No other node may fail.', 'One more node may fail.', 'Two more nodes may fail.'][faultTolerance] ??
  'Three more nodes may fail.';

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
  /** Nodes that are running but have lost their data. */
  wipedNodes: ReadonlySet<string> = new Set(),
): FailureImpact {
  const { hasQuorum, faultTolerance, shortfall, liveVoters, failedVoters } = evaluateQuorum(voterSets, downNodes);
  const failedNames = joinNames(failedVoters);
  const [pronoun, verb] = failedVoters.length === 1 ? ['it', 'is'] : ['they', 'are'];
  if (failedVoters.length === 0)
    return {
      hasQuorum: true,
      writes: `They go on. ${describeFaultTolerance(faultTolerance)}`,
      reads: 'They go on.',
      remedy: 'Nothing to do.',
    };
  if (liveVoters.length === 0)
    return {
      hasQuorum: false,
      writes: 'No node takes spans. Exporters keep them for a while, and try again.',
      reads: 'No node answers.',
      remedy: 'Start the nodes again. They go on with the data on their disks.',
    };
  const stoppedVoters = failedVoters.filter((id) => !wipedNodes.has(id));
  const nodesToStart =
    shortfall < stoppedVoters.length && shortfall > 1
      ? `${shortfall} of ${joinNames(stoppedVoters)}`
      : joinNames(stoppedVoters, shortfall === 1 ? 'or' : 'and');
  const remedy = hasQuorum
    ? `Start ${failedNames} again. If a disk is lost, an empty one will do. To give the place to a new node: \`quorate cluster replace ${failedVoters[0]} NEW\``
    : `Start ${nodesToStart || 'more nodes'} again. Only if the disks are lost for good: \`quorate recover\``;
  if (mode === 'ap')
    return {
      hasQuorum,
      writes: `They go on at every node that is left.${hasQuorum ? '' : ' The spans stay on the disk of that node until a majority is back.'}`,
      reads: `They show what the asked node has. Spans that only ${joinNames(failedVoters, 'or')} has are missing until ${pronoun} ${verb} back.`,
      remedy,
    };
  if (!hasQuorum)
    return {
      hasQuorum: false,
      writes: 'They wait for a majority. Exporters keep the spans for a while, and try again.',
      reads: `With \`consistency=stale\` they show what ${joinNames(liveVoters, 'or')} has. Others wait.`,
      remedy,
    };
  const needsElection = leader !== null && downNodes.has(leader);
  const electionSentence = `They wait for about half a second, until ${liveVoters.length === 1 ? `${liveVoters[0]} leads` : `${joinNames(liveVoters, 'or')} is elected`}.`;
  return {
    hasQuorum: true,
    writes: `${needsElection ? electionSentence : 'They go on.'} ${describeFaultTolerance(faultTolerance)}`,
    reads: `${needsElection ? 'They wait as long. ' : 'They go on. '}Nothing that was acknowledged is missing.`,
    remedy,
  };
}
