/** The cluster as one node sees it, for status pages and operators. */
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
import type { Replica, ReplicaStatus } from '../replica/replica.ts';
import type { RetentionStatus } from '../maintenance/expiry.ts';
import type { UnreplicatedSpans, Vitals } from '../transport/transport.ts';
import type { SpaceStatus } from '../maintenance/space-watch.ts';
import { type AckSummary, summarizeAcks } from './ack-times.ts';
import type { HandOver, Peer, Peers } from './peers.ts';

export interface MemberStatus {
  readonly id: NodeId;
  readonly replica: ReplicaId;
  readonly connected: boolean;
  readonly peer: string;
  readonly http: string | null;
  /** The release that the member runs, or ran when it was last connected; null if it has not been connected. */
  readonly version: string | null;
  readonly role: 'leader' | 'follower' | 'unknown';
  readonly voter: boolean;
  /** A learner becomes a voter once it has caught up, in the place of `replaces`, if that is set. */
  readonly learner: boolean;
  readonly replaces: NodeId | null;
  /** The last entry that the leader knows to be on the member's disk; null if this node is not the leader. */
  readonly matchIndex: LogIndex | null;
  /** How long ago the member last held every committed entry; null if unknown. */
  readonly lagMs: number | null;
  readonly appliedIndex: LogIndex | null;
  readonly ready: boolean | null;
  readonly recovering: boolean | null;
  /** The epoch of the mode by which the member acknowledges; null if unknown. */
  readonly modeEpoch: number | null;
  /** `--mode` of the member; null if it was not given, or is unknown. */
  readonly askedMode: Mode | null;
  /** Spans that only this member has on disk, as it said last; null if unknown. */
  readonly uncopied: UnreplicatedSpans | null;
  /** The first and last entry on the member's disk, as it said last; null if unknown. So are the fields below. */
  readonly firstIndex: LogIndex | null;
  readonly lastIndex: LogIndex | null;
  /** Committed entries that were not on the member's disk when it last reported, and how long ago it had all of them. */
  readonly behind: number | null;
  readonly behindMs: number | null;
  readonly disk: Pick<SpaceStatus, 'freeBytes' | 'totalBytes' | 'level'> | null;
  /** Median time of a synced write of the member's log; null: nothing was written lately. */
  readonly syncP50Ms: number | null;
  /** What the member acknowledged lately; null: nothing. */
  readonly acks: AckSummary | null;
}

/** What an acknowledgement means now. */
export interface ModeStatus {
  /** The mode of this node: it keeps to it even after a crash (rule H6). */
  readonly mode: Mode;
  /** Grows by one with every switch; an operator can name it in the next one. */
  readonly epoch: number;
  /** After a switch to CP: the members that may still have spans which the others lack (rule H7). */
  readonly unsettled: readonly NodeId[];
}

export interface StoreStatus {
  readonly id: NodeId;
  readonly mode: ModeStatus;
  readonly clusterId: string | null;
  /** null while there is no cluster (rule B4). */
  readonly formatLevel: number | null;
  readonly ready: boolean;
  /** Why this node is not ready; null if it is ready. */
  readonly waiting: string | null;
  readonly replica: ReplicaStatus | null;
  readonly members: readonly MemberStatus[];
  /** Nodes that wait to be added. */
  readonly applicants: readonly { readonly id: NodeId; readonly peer: string }[];
  /** The newest hand-over that this node knows of; null: none since this node started. */
  readonly lastHandOver: HandOver | null;
  readonly retention: RetentionStatus;
  /** What is wrong with the clocks, and what to do; null: no problem is known (rule E3). */
  readonly clockAlarm: string | null;
  /** When the leader began to lead, by its wall clock; null: there is none, or it does not tell. */
  readonly leaderSinceMs: number | null;
  /** For how long nothing could be committed, as far as this node knows; null: it can. */
  readonly stalledMs: number | null;
  readonly acks: AckSummary | null;
  /** A recent write on its way to the disks, as the leader saw it; null: there is none. */
  readonly lastWrite: Vitals['write'];
}

export interface StatusSources {
  /** This node, in the same form as a peer. */
  readonly self: Omit<Peer, 'sinceMs'>;
  readonly nowMs: number;
  /** Every node that this node knows of, itself included, with the address where it listens for its peers. */
  readonly members: ReadonlyMap<NodeId, string>;
  readonly peers: Peers;
  /** null until the cluster is founded. */
  readonly configuration: Configuration | null;
  readonly replica: Pick<Replica, 'status' | 'followers'> | null;
}

export function memberStatuses({ self, nowMs, members, peers, configuration, replica }: StatusSources): MemberStatus[] {
  const replicas = configuration === null ? [] : listReplicas(configuration);
  const leader = replica?.status.leader;
  // Only the leader knows its followers.
  const followers = replica?.followers;
  return [...members].map(([id, address]): MemberStatus => {
    const known = id === self.hello.node ? self : peers.get(id);
    const member = known?.hello.replica ?? replicas.find((one) => toNodeId(one) === id) ?? toReplicaId(id, '');
    const connected = known?.connected === true;
    const learner = configuration?.learners.find((other) => other.replica === member);
    return {
      id,
      replica: member,
      connected,
      peer: address,
      http: known?.hello.http ?? null,
      version: known?.hello.version ?? null,
      role: leader === member ? 'leader' : connected ? 'follower' : 'unknown',
      voter: configuration !== null && isVoter(configuration, member),
      learner: learner !== undefined,
      replaces: learner?.replaces == null ? null : toNodeId(learner.replaces),
      matchIndex: followers?.get(member)?.match ?? null,
      lagMs: followers?.get(member)?.lagMs ?? null,
      appliedIndex: known?.report?.applied ?? null,
      ready: connected ? (known.report?.ready ?? null) : false,
      recovering: known?.report?.recovering ?? null,
      modeEpoch: known?.report?.modeEpoch ?? null,
      askedMode: known?.hello.mode ?? null,
      uncopied: known?.report?.uncopied ?? null,
      ...vitalsOf(known, nowMs),
    };
  });
}

type MemberVitals = Pick<
  MemberStatus,
  'firstIndex' | 'lastIndex' | 'behind' | 'behindMs' | 'disk' | 'syncP50Ms' | 'acks'
>;

function vitalsOf(known: Omit<Peer, 'sinceMs'> | undefined, nowMs: number): MemberVitals {
  const { report = null, behind = null, upToDateMs = null, connected = false } = known ?? {};
  const vitals = report?.vitals ?? null;
  const level = report?.space;
  return {
    firstIndex: vitals?.first ?? null,
    lastIndex: vitals?.last ?? null,
    behind,
    behindMs: behind === 0 ? 0 : upToDateMs === null ? null : Math.round(nowMs - upToDateMs),
    disk: vitals === null || level === undefined ? null : { ...pickSpace(vitals), level },
    syncP50Ms: report?.writeMicros == null ? null : report.writeMicros / 1_000,
    acks: vitals === null || !connected ? null : summarizeAcks([vitals.acks]),
  };
}

const pickSpace = ({ freeBytes, totalBytes }: Vitals): Pick<Vitals, 'freeBytes' | 'totalBytes'> => ({
  freeBytes,
  totalBytes,
});

/** The acknowledgements of all connected nodes together; null: there were none lately. */
export function acksOf(known: readonly (Pick<Peer, 'connected' | 'report'> | undefined)[]): AckSummary | null {
  return summarizeAcks(
    known.flatMap((one) => (one?.connected === true && one.report?.vitals != null ? [one.report.vitals.acks] : [])),
  );
}
