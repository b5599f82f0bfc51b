/** One node's view of the cluster, for status pages and operators. These objects are serialized into API responses. */
import { listReplicas, isVoter } from '../../raft/configuration.ts';
import {
  type Configuration,
  type LogIndex,
  type Mode,
  type NodeId,
  toNodeId,
  type ReplicaId,
  toReplicaId,
} from '../../raft/types.ts';
import type { SpaceStatus } from '../maintenance/disk-space-monitor.ts';
import type { RetentionStatus } from '../maintenance/expiry.ts';
import type { Replica, ReplicaStatus } from '../replica/replica.ts';
import type { UnreplicatedSpans, NodeStats, TransferProgress } from '../transport/transport.ts';
import { type AckSummary, summarizeAcks } from './ack-times.ts';
import type { ClusterLink } from './link-map.ts';
import type { LeadershipTransfer, Peer, PeerRegistry } from './peers.ts';

export interface MemberStatus {
  readonly id: NodeId;
  readonly replica: ReplicaId;
  readonly connected: boolean;
  /** The member's peer address, as `host:port`. `http` is the base URL of its HTTP API. */
  readonly peer: string;
  readonly http: string | null;
  /** The release that the member runs or last ran, or null if it has never connected. */
  readonly version: string | null;
  /** Present if the member was started with `--max-format-level`. */
  readonly maxFormatLevel?: number;
  readonly role: 'leader' | 'follower' | 'unknown';
  readonly voter: boolean;
  /** A learner becomes a voter once it has caught up, and then replaces the voter `replaces`, if that is set. */
  readonly learner: boolean;
  readonly replaces: NodeId | null;
  /** The last entry known to be durable on the member, or null unless this node is the leader. */
  readonly matchIndex: LogIndex | null;
  /** The time since the member last had all committed entries, or null if unknown. */
  readonly lagMs: number | null;
  readonly appliedIndex: LogIndex | null;
  readonly ready: boolean | null;
  /** Why the member is not ready. Null if it is ready, or if the reason is unknown. */
  readonly waiting: string | null;
  readonly recovering: boolean | null;
  /** Present while the member copies its data from a donor. */
  readonly stateTransfer?: TransferProgress;
  /** The mode epoch in which the member acknowledges, or null if unknown. */
  readonly modeEpoch: number | null;
  /** The member's `--mode` flag, or null if it is unset or unknown. */
  readonly askedMode: Mode | null;
  /** The member's unreplicated spans as of its last report, or null if unknown. */
  readonly uncopied: UnreplicatedSpans | null;
  /** The range of entries on the member's disk at its last report. This and the next fields are null if unknown. */
  readonly firstIndex: LogIndex | null;
  readonly lastIndex: LogIndex | null;
  /**
   * `behind` is the number of committed entries that the member lacked at its last report. `behindMs` is the time since
   * it last had all committed entries.
   */
  readonly behind: number | null;
  readonly behindMs: number | null;
  readonly disk: Pick<SpaceStatus, 'freeBytes' | 'totalBytes' | 'level'> | null;
  /** The median latency of the member's synced log writes, or null if there were none recently. */
  readonly syncP50Ms: number | null;
  /** The records with a trace ID that the `--logs` policy has dropped since the member started. */
  readonly droppedLogRecords: number | null;
  /** The member's recent acknowledgements, or null if there were none. */
  readonly acks: AckSummary | null;
}

/** The mode, which determines what an acknowledgement guarantees. */
export interface ModeStatus {
  /** This node's mode, which persists across crashes (rule H6 in docs/protocol.md). */
  readonly mode: Mode;
  /** Incremented by every mode switch. An operator can pass it as the expected epoch of the next switch. */
  readonly epoch: number;
  /** After a switch to CP, the members that may still have unreplicated spans (rule H7). */
  readonly unsettled: readonly NodeId[];
}

export interface StoreStatus {
  readonly id: NodeId;
  readonly mode: ModeStatus;
  readonly clusterId: string | null;
  /** Null until the cluster is bootstrapped (rule B4). */
  readonly formatLevel: number | null;
  readonly ready: boolean;
  /** The reason why this node is not ready, or null if it is. */
  readonly waiting: string | null;
  readonly replica: ReplicaStatus | null;
  readonly members: readonly MemberStatus[];
  /** The broken connections between members, as far as this node knows. */
  readonly brokenLinks: readonly ClusterLink[];
  /** Nodes that are waiting to be added. */
  readonly applicants: readonly { readonly id: NodeId; readonly peer: string }[];
  /** The most recent leadership transfer that this node has learned of since it started, or null. */
  readonly lastHandOver: LeadershipTransfer | null;
  readonly retention: RetentionStatus;
  /** A description of the clock problem and its remedy, or null if there is none (rule E3). */
  readonly clockAlarm: string | null;
  /** When the leader was elected, on its wall clock. Null if there is no leader or it has not reported yet. */
  readonly leaderSinceMs: number | null;
  /** How long commits have been stalled from this node's perspective, or null if they are not. */
  readonly stalledMs: number | null;
  readonly acks: AckSummary | null;
  /** The leader's timeline of a recent sampled write, or null if there is none. */
  readonly lastWrite: NodeStats['write'];
}

type PeerState = Pick<Peer, 'hello' | 'connected' | 'report' | 'behind' | 'upToDateMs'>;

export interface MemberStatusInputs {
  /** This node, represented like a peer. */
  readonly self: PeerState;
  readonly nowMs: number;
  /** The peer address of every known node, including this one. */
  readonly members: ReadonlyMap<NodeId, string>;
  readonly peers: PeerRegistry;
  /** Null until the cluster is bootstrapped. */
  readonly configuration: Configuration | null;
  readonly replica: Pick<Replica, 'status' | 'followers'> | null;
}

export function buildMemberStatuses(inputs: MemberStatusInputs): MemberStatus[] {
  const { self, nowMs, members, peers, configuration, replica } = inputs;
  const replicas = configuration === null ? [] : listReplicas(configuration);
  const leader = replica?.status.leader;
  // Only the leader tracks follower progress.
  const followers = replica?.followers;
  return [...members].map(([id, address]): MemberStatus => {
    const peer = id === self.hello.node ? self : peers.get(id);
    const member =
      peer?.hello.replica ?? replicas.find((candidate) => toNodeId(candidate) === id) ?? toReplicaId(id, '');
    const { connected = false, report = null, behind = null, upToDateMs = null } = peer ?? {};
    const { vitals: stats = null } = report ?? {};
    const learner = configuration?.learners.find((other) => other.replica === member);
    return {
      id,
      replica: member,
      connected,
      peer: address,
      http: peer?.hello.http ?? null,
      version: peer?.hello.version ?? null,
      ...(peer?.hello.maxFormatLevel !== undefined && { maxFormatLevel: peer.hello.maxFormatLevel }),
      role: leader === member ? 'leader' : connected ? 'follower' : 'unknown',
      voter: configuration !== null && isVoter(configuration, member),
      learner: learner !== undefined,
      replaces: learner?.replaces == null ? null : toNodeId(learner.replaces),
      matchIndex: followers?.get(member)?.match ?? null,
      lagMs: followers?.get(member)?.lagMs ?? null,
      appliedIndex: report?.applied ?? null,
      ready: connected ? (report?.ready ?? null) : false,
      waiting: connected && report?.ready === false ? (report.waiting ?? null) : null,
      recovering: report?.recovering ?? null,
      ...(connected && report?.stateTransfer !== undefined && { stateTransfer: report.stateTransfer }),
      modeEpoch: report?.modeEpoch ?? null,
      askedMode: peer?.hello.mode ?? null,
      uncopied: report?.uncopied ?? null,
      droppedLogRecords: stats?.droppedLogRecords ?? null,
      firstIndex: stats?.first ?? null,
      lastIndex: stats?.last ?? null,
      behind,
      behindMs: behind === 0 ? 0 : upToDateMs === null ? null : Math.round(nowMs - upToDateMs),
      disk: report && stats && { freeBytes: stats.freeBytes, totalBytes: stats.totalBytes, level: report.space },
      syncP50Ms: report?.writeMicros == null ? null : report.writeMicros / 1_000,
      acks: stats === null || !connected ? null : summarizeAcks([stats.acks]),
    };
  });
}

/** Merges the recent acknowledgements of all connected nodes. Returns null if there were none. */
export function summarizeClusterAcks(
  nodes: readonly (Pick<Peer, 'connected' | 'report'> | undefined)[],
): AckSummary | null {
  return summarizeAcks(
    nodes.flatMap((peer) => (peer?.connected === true && peer.report !== null ? [peer.report.vitals.acks] : [])),
  );
}
