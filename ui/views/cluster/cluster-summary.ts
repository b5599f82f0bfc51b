/** The headline of the cluster view, and the status text of each member. */
import { describeBrokenLink } from '../../../src/common/broken-link.ts';
import type { ClusterInfo, ClusterMember } from '../../cluster-status.ts';
import { capitalize, formatBytes, pluralize } from '../../format.ts';
import { formatMs } from './cluster-history.ts';
import {
  joinNames,
  computeQuorumSize,
  evaluateQuorum,
  describeFailureImpact,
  describeFaultTolerance,
  type QuorumState,
} from './failure-impact.ts';

/**
 * Whether the configuration lists the node as a voter. A node that lost its disk stays listed, but cannot vote until it
 * has recovered its data.
 */
const isInVoterSet = ({ voterSets }: ClusterInfo, { id }: ClusterMember): boolean =>
  voterSets.some((set) => set.includes(id));

/** Returns the nodes that do not count toward a quorum: those that are unreachable from this one, or impaired. */
export const getUnavailableNodes = (cluster: ClusterInfo): ReadonlySet<string> =>
  new Set([
    ...cluster.members.filter(({ connected }) => !connected).map(({ id }) => id),
    ...getImpairedVoters(cluster),
  ]);

/** In AP mode, spans that stay unreplicated for this long are reported. */
const backlogWarningMs = 1_000;

export interface ClusterSummary {
  /** The state of the leader and of the quorum. */
  readonly text: string;
  /** The fault tolerance that remains, or the consequence of the current failure. */
  readonly outlook: string;
  /** What an acknowledgement guarantees, or what still works during an outage. */
  readonly detail: string;
  readonly isHealthy: boolean;
}

/** Describes the cluster as the reporting node sees it. `leaderSinceLabel` is the time of the last election. */
export function describeCluster(cluster: ClusterInfo, leaderSinceLabel: string | null): ClusterSummary {
  const { mode, id, voterSets, members } = cluster;
  const voterCount = new Set(voterSets.flat()).size;
  if (voterCount === 0)
    return { text: `${id} has not joined a cluster yet.`, outlook: '', detail: '', isHealthy: false };
  const quorum = evaluateQuorum(voterSets, getUnavailableNodes(cluster));
  const { hasQuorum, faultTolerance, shortfall, liveVoters } = quorum;
  const isLeaderDown = members.some((member) => member.id === cluster.leader && !member.connected);
  const leader = isLeaderDown ? null : cluster.leader;
  const leaderSentence =
    leader !== null
      ? `${leader} ${leaderSinceLabel === null ? 'is the leader' : `has been leader since ${leaderSinceLabel}`}.`
      : isLeaderDown
        ? `The leader, ${cluster.leader}, is unreachable.`
        : `${id} has no leader.`;
  const text = hasQuorum
    ? leaderSentence
    : `${id} has no quorum: ${liveVoters.length} of ${pluralize(voterCount, 'voter')} ${liveVoters.length === 1 ? 'is' : 'are'} available, but it needs ${liveVoters.length + shortfall}.`;
  if (mode === 'ap')
    return {
      text,
      ...describeReplication(cluster, leader !== null && hasQuorum, quorum),
      detail: 'Writes are acknowledged once the receiving node has them on disk, and are replicated afterward.',
    };
  const staleReadNote = `Stale reads from ${id} still work, but may miss the newest spans.`;
  if (!hasQuorum) return { text, outlook: `Writes to ${id} are blocked.`, detail: staleReadNote, isHealthy: false };
  if (leader === null)
    return { text, outlook: 'Writes are blocked until a leader is elected.', detail: staleReadNote, isHealthy: false };
  const quorumLabel =
    voterCount === 1
      ? `${leader} has`
      : voterSets.length > 1
        ? 'majorities of both the old and the new voters have'
        : `${computeQuorumSize(voterCount)} of ${voterCount} voters have`;
  return {
    text,
    outlook: voterCount === 1 ? 'It is the only voter, so there is no failover.' : describeFaultTolerance(quorum),
    detail: `Writes are acknowledged once ${quorumLabel} them on disk.`,
    isHealthy: faultTolerance > 0 || voterCount === 1,
  };
}

/** Returns what the operator should do about the voters that are unavailable, or null if there are none. */
export function describeNextStep(cluster: ClusterInfo): string | null {
  const unavailableNodes = getUnavailableNodes(cluster);
  const impairedVoters = getImpairedVoters(cluster);
  const { failedVoters } = evaluateQuorum(cluster.voterSets, unavailableNodes);
  if (failedVoters.length === 0) return null;
  const { remedy } = describeFailureImpact(cluster, unavailableNodes, impairedVoters);
  // A node cannot distinguish a stopped peer from a partition.
  const mayBePartitioned = failedVoters.some((id) => !impairedVoters.has(id));
  return mayBePartitioned ? `${remedy} If a node is running but unreachable, check the network instead.` : remedy;
}

/** Describes how quickly acknowledged spans reach other disks in AP mode. */
function describeReplication(
  { members }: ClusterInfo,
  canCommit: boolean,
  { liveVoters, failedVoters }: QuorumState,
): Pick<ClusterSummary, 'outlook' | 'isHealthy'> {
  if (!canCommit) return { outlook: 'Replication is paused, so new spans are on one disk only.', isHealthy: false };
  const backlogs = members.flatMap(({ id, uncopied: backlog }) =>
    backlog === null || backlog.ageMs < backlogWarningMs
      ? []
      : [`${formatBytes(backlog.bytes)} on ${id} (up to ${formatMs(backlog.ageMs)} old)`],
  );
  if (backlogs.length > 0) return { outlook: `Unreplicated spans: ${joinNames(backlogs)}.`, isHealthy: false };
  if (failedVoters.length > 0)
    return {
      outlook: `${joinNames(failedVoters)} ${failedVoters.length === 1 ? 'is' : 'are'} unavailable, and may hold unreplicated spans.`,
      isHealthy: false,
    };
  return {
    outlook:
      liveVoters.length === 1
        ? 'It is the only voter, so there is no failover.'
        : 'Spans reach a quorum within a second.',
    isHealthy: true,
  };
}

/** Returns the reason that leadership cannot be transferred to the member, or null if it can. */
export function getTransferBlocker({ leader }: ClusterInfo, { id, voter, connected }: ClusterMember): string | null {
  if (leader === id) return `${id} is already the leader`;
  if (!connected) return `${id} is unreachable`;
  if (!voter) return `${id} is not a voter`;
  return leader === null ? 'There is no leader to transfer from' : null;
}

/**
 * Whether the member has been removed from the cluster. It is still reported, because it keeps running until an
 * operator stops it.
 */
const isRemoved = (cluster: ClusterInfo, member: ClusterMember): boolean =>
  cluster.voterSets.length > 0 && !member.learner && !isInVoterSet(cluster, member);

export const excludeRemovedMembers = (cluster: ClusterInfo): ClusterInfo => ({
  ...cluster,
  members: cluster.members.filter((member) => !isRemoved(cluster, member)),
});

const electionGraceMs = 3_000;

/** Returns warnings and required actions for the operator, with commands in backticks. */
export function getClusterNotes(cluster: ClusterInfo): string[] {
  const { voterSets, ready, leader, stalledMs, applicants, clockAlarm, members } = cluster;
  const { waiting: notReadyReason, unsettled: undrainedMembers } = cluster;
  // Most elections finish before a note could be read.
  const isBriefElection = leader === null && (stalledMs ?? 0) < electionGraceMs;
  const ownReason = ready || isBriefElection ? null : omitStatedFindings(notReadyReason, cluster);
  return [
    // `applicants` lists the nodes that are waiting to be added to the cluster.
    ...applicants.map(({ id: node, peer }) =>
      voterSets.flat().includes(node)
        ? `${node} has lost its data. It is restored from the other nodes once they have a quorum.`
        : members.some((member) => member.id === node && isRemoved(cluster, member))
          ? `${node} is no longer a member: stop it and delete its data.`
          : `${node} at ${peer} is waiting to join. To add it, run \`quorate cluster add ${node}\`.`,
    ),
    ...(undrainedMembers.length === 0
      ? []
      : [`${joinNames(undrainedMembers)} may still hold unreplicated spans from mode ap.`]),
    ...members
      .filter(({ connected, disk }) => connected && disk !== null && disk.level !== 'ample')
      .map(({ id, disk }) =>
        disk?.level === 'low'
          ? `${id} is low on disk space, and rejects exports.`
          : `${id} is out of disk space, and stores no new spans.`,
      ),
    ...describeBrokenLinks(cluster),
    ...(isBriefElection ? [] : members).flatMap(({ id, connected, waiting }) => {
      const reason = id === cluster.id || !connected ? null : omitStatedFindings(waiting, cluster);
      return reason === null ? [] : [`${id} is not ready: ${reason}.`];
    }),
    ...(clockAlarm === null ? [] : [clockAlarm]),
    ...(cluster.policy?.conflicts ?? []).map(({ message }) => `${message}.`),
    ...cluster.disagreements.map(({ message }) => `${capitalize(message)}.`),
    ...(ownReason === null ? [] : [`${capitalize(ownReason)}.`]),
  ];
}

/** Returns one note for all broken links, in which nodes that fail to reach a peer in the same way share a sentence. */
function describeBrokenLinks({ brokenLinks }: ClusterInfo): string[] {
  const groups = Map.groupBy(brokenLinks, ({ to, channel, error }) => JSON.stringify([to, channel, error]));
  const sentences = [...groups.values()].flatMap((links) =>
    links
      .slice(0, 1)
      .map((link) => `${describeBrokenLink({ ...link, from: joinNames(links.map(({ from }) => from)) })}.`),
  );
  return sentences.length === 0 ? [] : [sentences.join(' ')];
}

/**
 * A node without a leader explains that by its connections (`explainNoLeader`), which the page already shows as broken
 * links and unreachable members. Returns the rest of the reason, or null if nothing remains.
 */
function omitStatedFindings(reason: string | null, { brokenLinks, members }: ClusterInfo): string | null {
  const prefix = 'no leader: ';
  if (reason?.startsWith(prefix) !== true) return reason;
  const isStated = (finding: string): boolean =>
    brokenLinks.some((link) => finding === describeBrokenLink(link)) ||
    members.some(({ id, connected }) => !connected && finding.endsWith(` is not connected to ${id}`));
  const findings = reason
    .slice(prefix.length)
    .split('; ')
    .filter((finding) => !isStated(finding));
  return findings.length === 0 ? null : prefix + findings.join('; ');
}

/**
 * Returns the configured voters that are connected but do not count toward a write quorum, because they lost their data
 * or their disk is full (the level `reserve`).
 */
export const getImpairedVoters = (cluster: ClusterInfo): ReadonlySet<string> =>
  new Set(
    cluster.members
      .filter((member) => member.connected && isInVoterSet(cluster, member))
      .filter(({ voter, disk }) => !voter || disk?.level === 'reserve')
      .map(({ id }) => id),
  );

export interface RoleBadge {
  readonly label: string;
  /** The class of the badge. */
  readonly tone: 'accent' | 'warn' | 'error' | '';
}

/** Returns the member's Raft role, or the problem that overrides it. */
export function describeRole(member: ClusterMember, cluster: ClusterInfo): RoleBadge {
  const { id, connected, role, voter, learner, replaces: replacedId, recovering, ready } = member;
  if (!connected) return { label: 'Unreachable', tone: 'error' };
  if (role === 'leader') return { label: 'Leader', tone: 'accent' };
  if (!voter && isInVoterSet(cluster, member)) return { label: 'Data lost', tone: 'warn' };
  if (learner)
    return { label: replacedId === null || replacedId === id ? 'Learner' : `Replacing ${replacedId}`, tone: '' };
  if (recovering === true) return { label: 'Recovering', tone: 'warn' };
  return ready || cluster.leader === null ? { label: 'Follower', tone: '' } : { label: 'Not ready', tone: 'warn' };
}

/** Returns an empty string if the lag is unknown. */
export function describeLag(member: ClusterMember, commitIndex: number): string {
  const missingCount = countMissingEntries(member, commitIndex);
  if (missingCount === null) return '';
  if (missingCount === 0) return member.connected ? 'None' : '';
  const { connected, behindMs } = member;
  return `${pluralize(missingCount, 'entry', 'entries')}${behindMs === null || !connected ? '' : `, ${formatMs(behindMs)}`}`;
}

/**
 * Returns the number of committed entries that the member lacks. Uses the reported lag for a connected member, because
 * its `lastIndex` is slightly staler than `commitIndex`.
 */
export const countMissingEntries = (
  { connected, behind: reportedLag, lastIndex }: ClusterMember,
  commitIndex: number,
): number | null => (connected || lastIndex === null ? reportedLag : Math.max(0, commitIndex - lastIndex));
