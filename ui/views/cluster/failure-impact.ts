/** Predicts the effect of node failures from quorum arithmetic. It has no effect on the cluster. */
import type { Cluster } from '../../cluster-status.ts';

export interface QuorumState {
  /** Whether the remaining nodes can elect a leader and commit. */
  readonly hasMajority: boolean;
  /** Number of additional voter failures that the cluster can tolerate. */
  readonly spare: number;
  /** Number of voters that must return to restore a quorum. */
  readonly missing: number;
  /** The voters that are up, and those that are down. */
  readonly alive: readonly string[];
  readonly failed: readonly string[];
}

export const getQuorumSize = (count: number): number => Math.floor(count / 2) + 1;

/** During a membership change there are two voter sets, and a quorum needs a majority of each (joint consensus). */
export function evaluateQuorum(voterSets: Cluster['voterSets'], down: ReadonlySet<string>): QuorumState {
  const spares = voterSets.map((set) => set.filter((id) => !down.has(id)).length - getQuorumSize(set.length));
  const spare = Math.min(...spares);
  const voters = [...new Set(voterSets.flat())];
  return {
    hasMajority: voters.length > 0 && spare >= 0,
    spare: voters.length > 0 ? Math.max(0, spare) : 0,
    missing: Math.max(0, -spare),
    alive: voters.filter((id) => !down.has(id)),
    failed: voters.filter((id) => down.has(id)),
  };
}

export const joinNames = (names: readonly string[], conjunction = 'and'): string =>
  names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} ${conjunction} ${names.at(-1)}`;

/**
 * Returns a sentence such as `Two more nodes may fail.` A cluster has at most seven voters, so `spare` is at most 3.
 */
export const describeFaultTolerance = (spare: number): string =>
  ['No other node may fail.', 'One more node may fail.', 'Two more nodes may fail.'][spare] ??
  'Three more nodes may fail.';

/** The effect of a failure on writes and reads, and how to recover. Commands are in backticks. */
export interface FailureImpact {
  readonly isHealthy: boolean;
  readonly writes: string;
  readonly reads: string;
  readonly remedy: string;
}

export function describeFailureImpact(
  { voterSets, mode, leader }: Pick<Cluster, 'voterSets' | 'mode' | 'leader'>,
  down: ReadonlySet<string>,
  /** Nodes that are running but have lost their data. */
  wiped: ReadonlySet<string> = new Set(),
): FailureImpact {
  const { hasMajority, spare, missing, alive, failed } = evaluateQuorum(voterSets, down);
  const names = joinNames(failed);
  const [pronoun, verb] = failed.length === 1 ? ['it', 'is'] : ['they', 'are'];
  if (failed.length === 0)
    return {
      isHealthy: true,
      writes: `They go on. ${describeFaultTolerance(spare)}`,
      reads: 'They go on.',
      remedy: 'Nothing to do.',
    };
  if (alive.length === 0)
    return {
      isHealthy: false,
      writes: 'No node takes spans. Exporters keep them for a while, and try again.',
      reads: 'No node answers.',
      remedy: 'Start the nodes again. They go on with the data on their disks.',
    };
  const stopped = failed.filter((id) => !wiped.has(id));
  const nodesToStart =
    missing < stopped.length && missing > 1
      ? `${missing} of ${joinNames(stopped)}`
      : joinNames(stopped, missing === 1 ? 'or' : 'and');
  const remedy = hasMajority
    ? `Start ${names} again. If a disk is lost, an empty one will do. To give the place to a new node: \`quorate cluster replace ${failed[0]} NEW\``
    : `Start ${nodesToStart || 'more nodes'} again. Only if the disks are lost for good: \`quorate recover\``;
  if (mode === 'ap')
    return {
      isHealthy: hasMajority,
      writes: `They go on at every node that is left.${hasMajority ? '' : ' The spans stay on the disk of that node until a majority is back.'}`,
      reads: `They show what the asked node has. Spans that only ${joinNames(failed, 'or')} has are missing until ${pronoun} ${verb} back.`,
      remedy,
    };
  if (!hasMajority)
    return {
      isHealthy: false,
      writes: 'They wait for a majority. Exporters keep the spans for a while, and try again.',
      reads: `With \`consistency=stale\` they show what ${joinNames(alive, 'or')} has. Others wait.`,
      remedy,
    };
  const isElection = leader !== null && down.has(leader);
  const election = `They wait for about half a second, until ${alive.length === 1 ? `${alive[0]} leads` : `${joinNames(alive, 'or')} is elected`}.`;
  return {
    isHealthy: true,
    writes: `${isElection ? election : 'They go on.'} ${describeFaultTolerance(spare)}`,
    reads: `${isElection ? 'They wait as long. ' : 'They go on. '}Nothing that was acknowledged is missing.`,
    remedy,
  };
}
