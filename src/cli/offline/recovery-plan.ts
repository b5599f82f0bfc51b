/**
 * Decides what `quorate recover` can do with some directories of a cluster that lost its quorum: which log is the
 * longest, what may be missing, and why a recovery is refused. Pure; it judges by rule A2.
 */
import { listVoters, getVoterSets } from '../../raft/configuration.ts';
import { RaftLog } from '../../raft/log.ts';
import { countJointVotes, getQuorumSize } from '../../raft/quorum.ts';
import { type LogPosition, type NodeId, toNodeId, type ReplicaId } from '../../raft/types.ts';
import type { RecoverySource } from './recovery-source.ts';

export interface RecoveryPlan<Source extends RecoverySource = RecoverySource> {
  /** The directory with whose log the new cluster begins. */
  readonly chosen: Source;
  /** The directory with the longest log in Raft's order: last term, then last index. */
  readonly longest: RecoverySource;
  /** Every voter that any of the directories knows of in its newest configuration. */
  readonly voters: readonly ReplicaId[];
  /** The addresses of the voters, as far as the logs name them. */
  readonly addresses: Readonly<Record<NodeId, string>>;
  /** What may be lost, in sentences. */
  readonly losses: readonly string[];
  /** Why this recovery is refused; null when it is allowed. */
  readonly refusal: string | null;
}

export interface RecoveryWish {
  /** The node to go on with; null for the one with the longest log. */
  readonly keep: NodeId | null;
  /** Whether a log other than the longest may be kept. */
  readonly acceptLoss: boolean;
}

const nameOf = ({ replica, where }: RecoverySource): string => (replica === null ? where : toNodeId(replica));
const entryText = ({ index, term }: LogPosition): string => `entry ${index} of term ${term}`;

/** Throws a sentence when the directories belong to different clusters, or when `keep` is none of them. */
export function planRecovery<Source extends RecoverySource>(
  given: readonly Source[],
  { keep, acceptLoss }: RecoveryWish,
): RecoveryPlan<Source> {
  // An interrupted recovery must be completed, so only its directories count.
  const cutShort = given.filter(({ unfinished }) => unfinished !== null);
  const sources = cutShort.length > 0 ? cutShort : given;
  const [first] = sources;
  if (first === undefined) throw new Error('no data directory is given: give --data at least one');
  const stranger = sources.find(({ clusterId }) => clusterId !== first.clusterId);
  if (stranger !== undefined)
    throw new Error(
      `${stranger.where} belongs to cluster ${stranger.clusterId}, but ${first.where} to ${first.clusterId}: give directories of one cluster`,
    );
  const longest = sources.reduce((best, source) => (RaftLog.isUpToDate(best.end, source.end) ? best : source));
  const chosen =
    keep === null ? longest : sources.find(({ replica }) => replica !== null && toNodeId(replica) === keep);
  if (chosen === undefined)
    throw new Error(`none of the given directories belongs to ${keep}: correct --keep or --data`);
  const voters = [...new Set(sources.flatMap(({ configuration }) => listVoters(configuration.configuration)))];
  const newest = sources.reduce((best, source) =>
    source.configuration.index > best.configuration.index ? source : best,
  );
  const plan = { chosen, longest, voters, addresses: newest.configuration.configuration.addresses };
  return {
    ...plan,
    losses: lossesOf(sources, chosen),
    refusal: chosen.unfinished === null ? refusalOf(sources, { chosen, longest, acceptLoss }) : null,
  };
}

function refusalOf(
  sources: readonly RecoverySource[],
  { chosen, longest, acceptLoss }: Pick<RecoveryPlan, 'chosen' | 'longest'> & Pick<RecoveryWish, 'acceptLoss'>,
): string | null {
  const electable = sources.find((candidate) => canLead(candidate, sources));
  if (electable !== undefined) {
    const { voters } = electable.configuration.configuration;
    return voters.length === 1
      ? `${nameOf(electable)} is the only voter of its cluster and lost nothing: start it, no recovery is needed`
      : `the given nodes are a majority of the voters, and ${nameOf(electable)} has every log entry that they confirmed: start them, no recovery is needed`;
  }
  if (chosen.replica === null)
    return (
      `${chosen.where} does not say which node it belongs to: its file hard-state is lost, or the node never was a member. ` +
      'Give the directory of another node'
    );
  const [hole] = chosen.holes;
  if (hole !== undefined)
    return (
      `the log of ${nameOf(chosen)} is damaged at entry ${hole.index} (${hole.reason}), and after a recovery no other node could repair it: ` +
      'add the directory of another node to --data, and keep that one'
    );
  if (chosen !== longest && !RaftLog.isUpToDate(chosen.end, longest.end) && !acceptLoss)
    return (
      `${nameOf(longest)} has a longer log (up to ${entryText(longest.end)}, that of ${nameOf(chosen)} up to ${entryText(chosen.end)}): ` +
      `keep ${nameOf(longest)}, or accept the loss with --accept-loss`
    );
  return null;
}

/** Whether the given voters would elect `candidate`. Each votes by its promise, the candidate too (rule A2). */
function canLead(candidate: RecoverySource, sources: readonly RecoverySource[]): boolean {
  const votes = new Map<ReplicaId, boolean>();
  for (const { replica, state, holdsPromise, end, holes } of sources) {
    if (replica === null || state === null) continue;
    const tail = holdsPromise ? end : state.promised;
    votes.set(replica, holes.length === 0 && RaftLog.isUpToDate(candidate.end, tail));
  }
  if (candidate.replica === null || votes.get(candidate.replica) !== true) return false;
  return countJointVotes(getVoterSets(candidate.configuration.configuration), votes) === 'won';
}

function lossesOf(sources: readonly RecoverySource[], chosen: RecoverySource): string[] {
  const { end, configuration } = chosen;
  const losses: string[] = [];
  for (const source of sources) {
    const { state, holdsPromise, cut, holes } = source;
    if (state !== null && !holdsPromise && !RaftLog.isUpToDate(end, state.promised)) {
      const holder = sources.find((other) => other.holdsPromise && RaftLog.isUpToDate(other.end, state.promised));
      losses.push(
        `${nameOf(source)} confirmed log entries up to ${entryText(state.promised)}, which ` +
          (holder === undefined ? 'no given directory has' : `${nameOf(holder)} has and ${nameOf(chosen)} has not`) +
          `: spans acknowledged after ${entryText(end)} are lost`,
      );
    }
    if (cut !== null && source === chosen) losses.push(`the log of ${nameOf(source)} ends where it is damaged: ${cut}`);
    for (const { index, reason } of holes) losses.push(`entry ${index} of ${nameOf(source)} is damaged: ${reason}`);
    if (source !== chosen && source.ownBlocks > 0)
      losses.push(
        `${nameOf(source)} acknowledged ${source.ownBlocks} blocks of spans in mode ap that may be on its disk alone: after the recovery, ` +
          `send them with \`quorate export --data ${source.where}\``,
      );
    if (source !== chosen && !RaftLog.isUpToDate(end, source.end))
      losses.push(
        `${nameOf(source)} has log entries up to ${entryText(source.end)}, ${nameOf(chosen)} only up to ${entryText(end)}: the later ones are lost`,
      );
  }
  const given = new Set(sources.map(({ replica }) => replica));
  const away = getVoterSets(configuration.configuration)
    .map((voters) => voters.filter((voter) => !given.has(voter)))
    .filter(
      (absent, half) => absent.length >= getQuorumSize(getVoterSets(configuration.configuration)[half]?.length ?? 0),
    );
  for (const absent of away)
    losses.push(
      `${absent.map(toNodeId).join(' and ')} could acknowledge spans without the given nodes: ` +
        `those after ${entryText(end)} are lost, and no given directory shows how many`,
    );
  return losses;
}
