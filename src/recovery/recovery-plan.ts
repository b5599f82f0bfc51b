/**
 * Plans a recovery from the surviving directories of a cluster that has lost its quorum: finds the longest log, the
 * possible data loss, and any reason to reject the recovery. It does no I/O, and compares logs as an election does
 * (rule A2 in docs/protocol.md).
 */
import { quoteForShell } from '../common/shell-words.ts';
import { pluralize } from '../common/format.ts';
import { listVoters, getVoterSets } from '../raft/configuration.ts';
import { RaftLog } from '../raft/log.ts';
import { countJointVotes, getQuorumSize } from '../raft/quorum.ts';
import { type LogPosition, type NodeId, toNodeId, type ReplicaId } from '../raft/types.ts';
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
const formatPosition = ({ index, term }: LogPosition): string => `entry ${index} of term ${term}`;

/** Throws if the directories belong to different clusters, or if none belongs to the node that `--keep` names. */
export function planRecovery<Source extends RecoverySource>(
  allSources: readonly Source[],
  { keep: keptNodeId, acceptLoss }: RecoveryOptions,
): RecoveryPlan<Source> {
  // An interrupted recovery must be completed, so only its directories count.
  const interruptedSources = allSources.filter(({ interruptedRecovery }) => interruptedRecovery !== null);
  const sources = interruptedSources.length > 0 ? interruptedSources : allSources;
  const [firstSource] = sources;
  if (firstSource === undefined) throw new Error('--data requires at least one directory');
  const foreignSource = sources.find(({ clusterId }) => clusterId !== firstSource.clusterId);
  if (foreignSource !== undefined)
    throw new Error(
      `${foreignSource.directory} belongs to cluster ${foreignSource.clusterId}, but ${firstSource.directory} belongs to ${firstSource.clusterId}: all directories must be from the same cluster`,
    );
  const longestSource = sources.reduce((best, source) => (RaftLog.isUpToDate(best.end, source.end) ? best : source));
  const chosenSource =
    keptNodeId === null
      ? longestSource
      : sources.find(({ replica }) => replica !== null && toNodeId(replica) === keptNodeId);
  if (chosenSource === undefined)
    throw new Error(`none of the provided directories belongs to ${keptNodeId}: check --keep and --data`);
  const voters = [...new Set(sources.flatMap(({ configuration }) => listVoters(configuration.configuration)))];
  const newestConfigurationSource = sources.reduce((best, source) =>
    source.configuration.index > best.configuration.index ? source : best,
  );
  return {
    chosen: chosenSource,
    longest: longestSource,
    voters,
    addresses: newestConfigurationSource.configuration.configuration.addresses,
    losses: describeLosses(sources, chosenSource),
    rejectionReason:
      chosenSource.interruptedRecovery === null
        ? findRejectionReason(sources, chosenSource, longestSource, acceptLoss)
        : null,
  };
}

function findRejectionReason(
  sources: readonly RecoverySource[],
  chosenSource: RecoverySource,
  longestSource: RecoverySource,
  acceptLoss: boolean,
): string | null {
  const electableSource = sources.find((candidate) => canWinElection(candidate, sources));
  if (electableSource !== undefined && chosenSource.needsNewClusterId !== true) {
    const { voters } = electableSource.configuration.configuration;
    return voters.length === 1
      ? `${getNodeName(electableSource)} is the cluster's only voter and has lost no data: start it; no recovery is needed`
      : `the provided nodes form a quorum, and ${getNodeName(electableSource)} has every log entry that they acknowledged: start them; no recovery is needed`;
  }
  if (chosenSource.replica === null)
    return (
      `cannot determine which node ${chosenSource.directory} belongs to: its hard-state file is missing, or the node was never a member; ` +
      "use another node's directory"
    );
  const [hole] = chosenSource.holes;
  if (hole !== undefined)
    return (
      `${getNodeName(chosenSource)}'s log is corrupt at entry ${hole.index} (${hole.reason}), and could not be repaired after a recovery: ` +
      "add another node's directory to --data, and keep that node"
    );
  if (chosenSource !== longestSource && !RaftLog.isUpToDate(chosenSource.end, longestSource.end) && !acceptLoss)
    return (
      `${getNodeName(longestSource)} has a longer log (up to ${formatPosition(longestSource.end)}, while ${getNodeName(chosenSource)} ends at ${formatPosition(chosenSource.end)}): ` +
      `keep ${getNodeName(longestSource)}, or accept the loss with --accept-loss`
    );
  return null;
}

/**
 * Whether the voters in `sources` would elect `candidate`. Each, including the candidate, votes according to its
 * durable tail, even if its log no longer reaches that far (rule A2).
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
        `${getNodeName(source)} acknowledged log entries up to ${formatPosition(state.promised)}, which ` +
          (holder === undefined
            ? 'no provided directory has'
            : `${getNodeName(holder)} has but ${getNodeName(chosenSource)} does not`) +
          `: spans acknowledged after ${formatPosition(end)} are lost`,
      );
    }
    if (truncationReason !== null && source === chosenSource)
      losses.push(`${getNodeName(source)}'s log is truncated at a corrupt entry: ${truncationReason}`);
    for (const { index, reason } of holes)
      losses.push(`entry ${index} on ${getNodeName(source)} is corrupt: ${reason}`);
    if (source.isLocalLogIncomplete === true)
      losses.push(
        `${getNodeName(source)}'s local log is missing or truncated: any unreplicated spans in the missing part are lost`,
      );
    if (source !== chosenSource && source.localBlockCount > 0)
      losses.push(
        `${getNodeName(source)} acknowledged ${pluralize(source.localBlockCount, 'block')} in ap mode that may exist only on its disk: after the recovery, ` +
          `send the spans with \`quorate export --data ${quoteForShell(source.directory)}\``,
      );
    if (source !== chosenSource && !RaftLog.isUpToDate(end, source.end))
      losses.push(
        `${getNodeName(source)} has log entries up to ${formatPosition(source.end)}, ${getNodeName(chosenSource)} only up to ${formatPosition(end)}: the later ones are lost`,
      );
  }
  const providedReplicas = new Set(sources.map(({ replica }) => replica));
  for (const voters of getVoterSets(configuration.configuration)) {
    const absentVoters = voters.filter((voter) => !providedReplicas.has(voter));
    if (absentVoters.length >= getQuorumSize(voters.length))
      losses.push(
        `${absentVoters.map(toNodeId).join(' and ')} could have acknowledged spans without the provided nodes: ` +
          `any after ${formatPosition(end)} are lost, and their number is unknown`,
      );
  }
  return losses;
}
