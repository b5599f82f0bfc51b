/** Explains why this node sees no leader, from its connections and its peers' reports (rule A2 in docs/protocol.md). */
import { describeBrokenLink } from '../../common/broken-link.ts';
import { listVoters } from '../../raft/configuration.ts';
import { type NodeId, toNodeId } from '../../raft/types.ts';
import type { ReplicaStatus } from '../replica/replica.ts';
import type { LinkMap } from './link-map.ts';
import type { PeerRegistry } from './peers.ts';

export interface NoLeaderEvidence {
  readonly node: NodeId;
  readonly status: Pick<ReplicaStatus, 'lostTail' | 'configuration'>;
  readonly peers: Pick<PeerRegistry, 'get' | 'currentReports' | 'recoveringNodes'>;
  readonly linkMap: Pick<LinkMap, 'findBrokenLink'>;
}

export function explainNoLeader(evidence: NoLeaderEvidence): string {
  const { node, status, peers } = evidence;
  const reports = [...peers.currentReports];
  const [witness] = reports.find(([, { unlistedAt = 0 }]) => unlistedAt > status.configuration.index) ?? [];
  if (witness !== undefined)
    return `this node was removed from the cluster, according to ${witness}: stop it, and delete its data directory once \`quorate cluster status\` shows no unreplicated spans`;
  const findings = [...describeLostEntries(evidence), ...describeUnreachableVoters(evidence)];
  const [follower, { leader = null } = {}] =
    reports.find(([other, report]) => peers.get(other)?.connected === true && (report.leader ?? node) !== node) ?? [];
  if (leader !== null) findings.push(`${follower} reports that ${leader} is the leader`);
  if (findings.length === 0) return 'no leader: all voters are connected, and an election is in progress';
  const recoveryAdvice =
    status.lostTail === null
      ? ''
      : '. Use `quorate recover` only if the nodes that have the entries are permanently lost';
  return `no leader: ${findings.join('; ')}${recoveryAdvice}`;
}

function describeLostEntries({ status: { lostTail }, peers: { recoveringNodes } }: NoLeaderEvidence): string[] {
  const consequence = 'which only an intact node can restore';
  if (lostTail !== null)
    return [
      `this node lost acknowledged log entries up to index ${lostTail.index} (term ${lostTail.term}), ${consequence}`,
    ];
  return recoveringNodes.length === 0
    ? []
    : [`${recoveringNodes.join(' and ')} lost acknowledged log entries, ${consequence}`];
}

function describeUnreachableVoters({ node, status, peers, linkMap }: NoLeaderEvidence): string[] {
  return listVoters(status.configuration.configuration).flatMap((voter) => {
    const other = toNodeId(voter);
    if (other === node) return [];
    const link = linkMap.findBrokenLink(node, other);
    if (link !== null) return [describeBrokenLink(link)];
    const peer = peers.get(other);
    if (peer?.connected !== true) return [`${node} is not connected to ${other}`];
    return peer.hello.replica === voter ? [] : [`${other} has lost its data directory, and cannot vote`];
  });
}
