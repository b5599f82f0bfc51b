/**
 * Plans a recovery from the surviving directories of a cluster that has lost its quorum: finds the longest log, the
 * possible data loss, and any reason to reject the recovery. It does no I/O, and compares logs as an election does
 * (rule A2 in docs/protocol.md).
 */
import { listVoters, getVoterSets } from '../../raft/configuration.ts';
import { RaftLog } from '../../raft/log.ts';
import { countJointVotes, getQuorumSize } from '../../raft/quorum.ts';
import { type LogPosition, type NodeId, toNodeId, type ReplicaId } from '../../raft/types.ts';
import type { RecoverySource } from './recovery-source.ts';

export interface RecoveryPlan<Source extends RecoverySource = RecoverySource> {
  /** The directory whose log the new cluster starts with. */
  readonly chosen: Source;
  /** The directory with the most up-to-date log as Raft defines it: by last term, then by last index. */
  readonly longest: RecoverySource;
  /** The union of the voters in each directory's newest configuration. */
  readonly voters: readonly ReplicaId[];
  /** The addresses of the voters, if the logs record them. */
  readonly addresses: Readonly<Record<NodeId, string>>;
  /** Messages that describe what may be lost. */
  readonly losses: readonly string[];
  /** Why the recovery is rejected, or null if it is allowed. */
  readonly rejectionReason: string | null;
}

export interface RecoveryOptions {
  /** The node whose data is kept, or null for the one with the longest log. */
  readonly keep: NodeId | null;
  /** Whether a log other than the longest may be kept. */
  readonly acceptLoss: boolean;
}

const getNodeName = ({ replica, directory }: RecoverySource): string =>
  replica === null ? directory : toNodeId(replica);
const formatEntry = ({ index, term }: LogPosition): string => `entry ${index} of term ${term}`;

/** Throws if the directories belong to different clusters, or if none belongs to the node that `--keep` names. */
export function planRecovery<Source extends RecoverySource>(
  allSources: readonly Source[],
  { keep: keptNodeId, acceptLoss }: RecoveryOptions,
): RecoveryPlan<Source> {
  // An interrupted recovery must be completed, so only its directories count.
  const interruptedSources = allSources.filter(({ interruptedRecovery }) => interruptedRecovery !== null);
  const sources = interruptedSources.length > 0 ? interruptedSources : allSources;
  const [firstSource] = sources;
  if (firstSource === undefined) throw new Error('no data directory is given: give --data at least one');
  const foreignSource = sources.find(({ clusterId }) => clusterId !== firstSource.clusterId);
  if (foreignSource !== undefined)
    throw new Error(
      `${foreignSource.directory} belongs to cluster ${foreignSource.clusterId}, but ${firstSource.directory} to ${firstSource.clusterId}: give directories of one cluster`,
    );
  const longestSource = sources.reduce((best, source) => (RaftLog.isUpToDate(best.end, source.end) ? best : source));
  const chosenSource =
    keptNodeId === null
      ? longestSource
      : sources.find(({ replica }) => replica !== null && toNodeId(replica) === keptNodeId);
  if (chosenSource === undefined)
    throw new Error(`none of the given directories belongs to ${keptNodeId}: correct --keep or --data`);
  const voters = [...new Set(sources.flatMap(({ configuration }) => listVoters(configuration.configuration)))];
  const newestConfigurationSource = sources.reduce((best, source) =>
    source.configuration.index > best.configuration.index ? source : best,
  );
  const plan = {
    chosen: chosenSource,
    longest: longestSource,
    voters,
    addresses: newestConfigurationSource.configuration.configuration.addresses,
  };
  return {
    ...plan,
    losses: describeLosses(sources, chosenSource),
    rejectionReason:
      chosenSource.interruptedRecovery === null
        ? findRejectionReason(sources, { chosen: chosenSource, longest: longestSource, acceptLoss })
        : null,
  };
}

function findRejectionReason(
  sources: readonly RecoverySource[],
  {
    chosen: chosenSource,
    longest: longestSource,
    acceptLoss,
  }: Pick<RecoveryPlan, 'chosen' | 'longest'> & Pick<RecoveryOptions, 'acceptLoss'>,
): string | null {
  const electableSource = sources.find((candidate) => canWinElection(candidate, sources));
  if (electableSource !== undefined) {
    const { voters } = electableSource.configuration.configuration;
    return voters.length === 1
      ? `${getNodeName(electableSource)} is the only voter of its cluster and lost nothing: start it, no recovery is needed`
      : `the given nodes are a majority of the voters, and ${getNodeName(electableSource)} has every log entry that they confirmed: start them, no recovery is needed`;
  }
  if (chosenSource.replica === null)
    return (
      `${chosenSource.directory} does not say which node it belongs to: its file hard-state is lost, or the node never was a member. ` +
      'Give the directory of another node'
    );
  const [hole] = chosenSource.holes;
  if (hole !== undefined)
    return (
      `the log of ${getNodeName(chosenSource)} is damaged at entry ${hole.index} (${hole.reason}), and after a recovery no other node could repair it: ` +
      'add the directory of another node to --data, and keep that one'
    );
  if (chosenSource !== longestSource && !RaftLog.isUpToDate(chosenSource.end, longestSource.end) && !acceptLoss)
    return (
      `${getNodeName(longestSource)} has a longer log (up to ${formatEntry(longestSource.end)}, that of ${getNodeName(chosenSource)} up to ${formatEntry(chosenSource.end)}): ` +
      `keep ${getNodeName(longestSource)}, or accept the loss with --accept-loss`
    );
  return null;
}

/**
 * Whether the voters in `sources` would elect `candidate`. Each, including the candidate, votes according to its
 * durable tail (rule A2).
 */
function canWinElection(candidate: RecoverySource, sources: readonly RecoverySource[]): boolean {
  const votes = new Map<ReplicaId, boolean>();
  for (const { replica, state, hasDurableTail, end, holes } of sources) {
    if (replica === null || state === null) continue;
    const tail = hasDurableTail ? end : state.promised;
    votes.set(replica, holes.length === 0 && RaftLog.isUpToDate(candidate.end, tail));
  }
  if (candidate.replica === null || votes.get(candidate.replica) !== true) return false;
  return countJointVotes(getVoterSets(candidate.configuration.configuration), votes) === 'won';
}

function describeLosses(sources: readonly RecoverySource[], chosenSource: RecoverySource): string[] {
  const { end, configuration } = chosenSource;
  const losses: string[] = [];
  for (const source of sources) {
    const { state, hasDurableTail, truncationReason, holes } = source;
    if (state !== null && !hasDurableTail && !RaftLog.isUpToDate(end, state.promised)) {
      const holder = sources.find((other) => other.hasDurableTail && RaftLog.isUpToDate(other.end, state.promised));
      losses.push(
        `${getNodeName(source)} confirmed log entries up to ${formatEntry(state.promised)}, which ` +
          (holder === undefined
            ? 'no given directory has'
            : `${getNodeName(holder)} has and ${getNodeName(chosenSource)} has not`) +
          `: spans acknowledged after ${formatEntry(end)} are lost`,
      );
    }
    if (truncationReason !== null && source === chosenSource)
      losses.push(`the log of ${getNodeName(source)} ends where it is damaged: ${truncationReason}`);
    for (const { index, reason } of holes)
      losses.push(`entry ${index} of ${getNodeName(source)} is damaged: ${reason}`);
    if (source !== chosenSource && source.localBlockCount > 0)
      losses.push(
        `${getNodeName(source)} acknowledged ${source.localBlockCount} blocks of spans in mode ap that may be on its disk alone: after the recovery, ` +
          `send them with \`quorate export --data ${source.directory}\``,
      );
    if (source !== chosenSource && !RaftLog.isUpToDate(end, source.end))
      losses.push(
        `${getNodeName(source)} has log entries up to ${formatEntry(source.end)}, ${getNodeName(chosenSource)} only up to ${formatEntry(end)}: the later ones are lost`,
      );
  }
  const providedReplicas = new Set(sources.map(({ replica }) => replica));
  const absentQuorums = getVoterSets(configuration.configuration)
    .map((voters) => voters.filter((voter) => !providedReplicas.has(voter)))
    .filter(
      (absentVoters, setIndex) =>
        absentVoters.length >= getQuorumSize(getVoterSets(configuration.configuration)[setIndex]?.length ?? 0),
    );
  for (const absentVoters of absentQuorums)
    losses.push(
      `${absentVoters.map(toNodeId).join(' and ')} could acknowledge spans without the given nodes: ` +
        `those after ${formatEntry(end)} are lost, and no given directory shows how many`,
    );
  return losses;
}
