/** The headline of the cluster view, and the status text of each member. */
import type { ClusterInfo, ClusterMember } from '../../cluster-status.ts';
import { formatBytes, formatCount } from '../../format.ts';
import { formatMs } from './cluster-history.ts';
import { joinNames, computeQuorumSize, evaluateQuorum, describeFaultTolerance } from './failure-impact.ts';

/**
 * Whether the configuration lists the node as a voter. A node that lost its disk stays listed, but cannot vote until it
 * has recovered its data.
 */
const isInVoterSet = ({ voterSets }: ClusterInfo, { id }: ClusterMember): boolean =>
  voterSets.some((set) => set.includes(id));

/** Returns the nodes that are unreachable from this one, and the configured voters that currently cannot vote. */
export const getUnavailableNodes = (cluster: ClusterInfo): ReadonlySet<string> =>
  new Set([...cluster.members.filter(({ connected }) => !connected).map(({ id }) => id), ...getWipedVoters(cluster)]);

/** In AP mode, spans that stay unreplicated for this long are reported. */
const backlogWarningMs = 1_000;

export interface ClusterSummary {
  readonly text: string;
  /** The fault tolerance that remains, or the consequence of the current failure. */
  readonly outlook: string;
  readonly isHealthy: boolean;
}

/**
 * Describes the leader, the meaning and latency of an acknowledgement, and the fault tolerance. `leaderSinceLabel` is
 * the formatted time of the last election.
 */
export function describeCluster(cluster: ClusterInfo, leaderSinceLabel: string | null): ClusterSummary {
  const { mode, id, acks, voterSets, members } = cluster;
  const downNodes = getUnavailableNodes(cluster);
  const leader = cluster.leader !== null && !downNodes.has(cluster.leader) ? cluster.leader : null;
  const { hasQuorum, faultTolerance, shortfall, liveVoters } = evaluateQuorum(voterSets, downNodes);
  const voterCount = new Set(voterSets.flat()).size;
  if (voterCount === 0) return { text: `${id} belongs to no cluster yet.`, outlook: '', isHealthy: false };
  const latencyClause =
    acks === null
      ? '.'
      : `: half of the time within ${formatMs(acks.p50Ms)}, 99 of 100 times within ${formatMs(acks.p99Ms)}.`;
  const leaderSentence =
    leader === null
      ? 'No node leads.'
      : `${leader} leads${leaderSinceLabel === null ? '' : ` since ${leaderSinceLabel}`}.`;
  if (mode === 'ap') {
    const backloggedMembers = members.filter(({ uncopied: backlog }) => (backlog?.ageMs ?? 0) >= backlogWarningMs);
    const backlogLabels = backloggedMembers.map(
      ({ id: node, uncopied: backlog }) =>
        `${node} ${formatBytes(backlog?.bytes ?? 0)}, the oldest ${formatMs(backlog?.ageMs ?? 0)}`,
    );
    return {
      text: `${leaderSentence} An export is acknowledged when the node that took it has it on disk${latencyClause}`,
      outlook:
        backloggedMembers.length === 0
          ? 'The others have it within a second.'
          : `Only there right now: ${backlogLabels.join('; ')}.`,
      isHealthy: backloggedMembers.length === 0 && leader !== null && hasQuorum,
    };
  }
  if (!hasQuorum)
    return {
      text: `${liveVoters.length} of ${voterCount} voters ${liveVoters.length === 1 ? 'is' : 'are'} here, and ${liveVoters.length + shortfall} are needed.`,
      outlook: `Writes wait. Reads show what ${id} has, perhaps without the newest spans.`,
      isHealthy: false,
    };
  if (leader === null)
    return {
      text: cluster.leader === null ? 'No node leads.' : `${cluster.leader} is gone.`,
      outlook: `Writes wait until ${joinNames(liveVoters, 'or')} is elected.`,
      isHealthy: false,
    };
  const quorumLabel =
    voterSets.length > 1
      ? 'a majority of the old and of the new nodes'
      : `${computeQuorumSize(voterCount)} of ${voterCount} nodes`;
  return {
    text: `${leaderSentence} An export is acknowledged when ${voterCount === 1 ? 'this one node has' : `${quorumLabel} have`} it on disk${latencyClause}`,
    outlook: voterCount === 1 ? 'No other node has a copy.' : describeFaultTolerance(faultTolerance),
    isHealthy: faultTolerance > 0 || voterCount === 1,
  };
}

/** Returns the reason that leadership cannot be transferred to the member, or null if it can. */
export function getTransferBlocker({ leader }: ClusterInfo, { id, voter, connected }: ClusterMember): string | null {
  if (leader === id) return `${id} leads already`;
  if (!connected) return `${id} is gone`;
  if (!voter) return `${id} has no vote`;
  return leader === null ? 'No node leads, so none can hand over' : null;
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
  const {
    voterSets,
    ready,
    waiting: notReadyReason,
    leader,
    stalledMs,
    applicants,
    unsettled: undrainedMembers,
    clockAlarm,
    members,
  } = cluster;
  // Most elections finish before a note could be read.
  const isBriefElection = leader === null && (stalledMs ?? 0) < electionGraceMs;
  return [
    ...applicants.map(({ id: node, peer }) =>
      voterSets.flat().includes(node)
        ? `${node} has lost its data. The others give it all again, as soon as a majority is there.`
        : members.some((member) => member.id === node && isRemoved(cluster, member))
          ? `${node} does not belong to the cluster any more: stop it, and delete its data.`
          : `${node} at ${peer} waits to be added: \`quorate cluster add ${node}\``,
    ),
    ...(undrainedMembers.length === 0
      ? []
      : [
          `${joinNames(undrainedMembers)} may still have spans from mode ap that the others lack. They are being copied.`,
        ]),
    ...(clockAlarm === null ? [] : [clockAlarm]),
    ...(ready || notReadyReason === null || isBriefElection
      ? []
      : [`${notReadyReason.charAt(0).toUpperCase()}${notReadyReason.slice(1)}.`]),
  ];
}

/** Returns the configured voters that are connected but cannot vote, because they lost their data. */
export const getWipedVoters = (cluster: ClusterInfo): ReadonlySet<string> =>
  new Set(
    cluster.members
      .filter((member) => member.connected && !member.voter && isInVoterSet(cluster, member))
      .map(({ id }) => id),
  );

/** Returns a short status such as `leads`, `follows` or `gone`. */
export function describeRole(member: ClusterMember, cluster: ClusterInfo): string {
  const { id, connected, role, voter, learner, replaces: replacedId, recovering, ready } = member;
  if (!connected) return 'gone';
  if (role === 'leader') return 'leads';
  if (!voter && isInVoterSet(cluster, member)) return 'has a new disk';
  if (learner) return replacedId === null || replacedId === id ? 'is joining' : `replaces ${replacedId}`;
  if (recovering === true) return 'gets lost entries';
  if (cluster.leader === null) return cluster.mode === 'ap' ? 'takes spans' : 'waits';
  return ready ? 'follows' : 'is not ready';
}

export function describeLag(member: ClusterMember, commitIndex: number): string {
  const missingCount = countMissingEntries(member, commitIndex);
  if (missingCount === null) return '';
  if (missingCount === 0) return member.connected ? 'up to date' : '';
  const { connected, behindMs } = member;
  return `${formatCount(missingCount)} behind${behindMs === null || !connected ? '' : `, ${formatMs(behindMs)}`}`;
}

/**
 * Returns the number of committed entries that the member lacks. Uses the reported lag for a connected member, because
 * its `lastIndex` is slightly staler than `commitIndex`.
 */
export const countMissingEntries = (
  { connected, behind: reportedLag, lastIndex }: ClusterMember,
  commitIndex: number,
): number | null => (connected || lastIndex === null ? reportedLag : Math.max(0, commitIndex - lastIndex));
