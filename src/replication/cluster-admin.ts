/** What operators can see and change in the cluster. They can ask any node. */
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import type { Leader } from './membership/leadership.ts';
import type { HistorySnapshot } from './membership/cluster-history.ts';
import { summarizeClusterAcks, buildMemberStatuses, type ModeStatus, type StoreStatus } from './membership/status.ts';
import type { StopAdvice } from './membership/stop-permits.ts';
import type { LatencyHistogram } from '../platform/latency-histogram.ts';
import {
  asIndex,
  type IndexedConfiguration,
  emptyLog,
  type EntryHash,
  type LogIndex,
  type NodeId,
} from '../raft/types.ts';
import type { ReplicaStatus } from './replica/replica.ts';
import type { WriteSummary } from './replica/write-times.ts';
import { isAp } from '../store/log/log-metadata.ts';
import {
  type MemberChange,
  type ModeChange,
  noUnreplicatedSpans,
  type UnreplicatedSpans,
} from './transport/transport.ts';
import { getRetentionStatus } from './maintenance/expiry.ts';
import type { ScrubStatus } from './maintenance/scrub.ts';
import type { SpaceStatus } from './maintenance/disk-space-monitor.ts';
import type { RaftNode } from './raft-node.ts';
import type { DeletionList } from '../store/log/deletion-list.ts';
import { groupCompleteDeletions } from '../store/log/tombstone-record.ts';
import { copyLog } from './log-copy.ts';

/** The state of a node's disk and of its queues. */
export interface HealthStatus {
  readonly disk: SpaceStatus;
  /** Writes of the last ten seconds; null: nothing was written. */
  readonly logWrites: WriteSummary | null;
  /** Writes since the start of the process. */
  readonly logWriteCount: number;
  readonly queues: {
    /** Exports that wait for a block. */
    readonly exports: number;
    /** Blocks of this node on their way into the log. */
    readonly blocks: number;
    /** Bytes of entries that wait for the disk. */
    readonly logBytes: number;
  };
}

/**
 * A short digest of everything that a node holds. It lets operators compare replicas without copying their data
 * (`quorate verify --url`).
 */
export interface StoreDigest {
  readonly index: LogIndex;
  /** The log begins after this entry. */
  readonly begins: LogIndex;
  readonly logHash: EntryHash;
  readonly indexDigest: string;
  /**
   * How many spans started in each minute. Digests that begin with another number were counted in another way. null: some spans
   * are not counted yet.
   */
  readonly rowsDigest: string | null;
  /** (trace, block) pairs in the index. */
  readonly references: number;
}

export class ClusterAdmin {
  readonly #node: RaftNode;
  readonly #exports: { readonly waiting: number };
  #digesting = false;

  constructor(node: RaftNode, exports: { readonly waiting: number }) {
    this.#node = node;
    this.#exports = exports;
  }

  /** The status of the replica alone; null until the cluster is founded. Cheap. */
  get replicaStatus(): ReplicaStatus | null {
    return this.#node.group?.replica.status ?? null;
  }

  /** The number of damaged log entries: found and not repaired yet, and repaired since the start. Cheap. */
  get logRepairs(): { readonly damaged: number; readonly repaired: number } {
    const { corruptCount, repairedCount } = this.#node.parts.entries;
    return { damaged: corruptCount, repaired: repairedCount };
  }

  /** The progress of the scrub since the start; null until the cluster is founded. Cheap. */
  get scrubStatus(): ScrubStatus | null {
    return this.#node.group?.scrub.status ?? null;
  }

  /** The state of this node's disk and queues. Cheap. */
  get health(): HealthStatus {
    const { group, parts } = this.#node;
    return {
      disk: parts.space.status,
      logWrites: group?.replica.writeTimes.recent ?? null,
      logWriteCount: group?.replica.writeTimes.count ?? 0,
      queues: {
        exports: this.#exports.waiting,
        blocks: group?.replica.proposals.size ?? 0,
        logBytes: parts.log.stagedBytes,
      },
    };
  }

  /** How long synced log writes, their waits and commits took since the node started; null until the cluster is founded. */
  get durations(): Readonly<Record<'syncs' | 'queues' | 'commits', LatencyHistogram>> | null {
    const { replica } = this.#node.group ?? {};
    if (replica === undefined) return null;
    const { writeTimes, proposals } = replica;
    return { syncs: writeTimes.syncLatency, queues: writeTimes.queueLatency, commits: proposals.commitLatency };
  }

  /** What an acknowledgement of this node means, and who still has spans of its own. Cheap. */
  get mode(): ModeStatus {
    const { group, parts } = this.#node;
    const { modeEpoch: epoch } = parts.hardState.state ?? { modeEpoch: 0 };
    return { mode: isAp({ modeEpoch: epoch }) ? 'ap' : 'cp', epoch, unsettled: group?.unsettled ?? [] };
  }

  /** Acknowledged spans that are on the disk of this node alone. Cheap. */
  get uncopied(): UnreplicatedSpans {
    return this.#node.group?.localWrites.uncopied ?? noUnreplicatedSpans;
  }

  get status(): StoreStatus {
    const { group, parts, waiting, hello, lastReport } = this.#node;
    const { platform, log, addresses, peers, retention } = parts;
    const ready = waiting === null;
    const status = this.replicaStatus;
    const recovering = status !== null && status.lostTail !== null;
    const { mode, uncopied } = this;
    const applied = status?.applied ?? asIndex(0);
    const report = { ...lastReport, applied, ready, recovering, modeEpoch: mode.epoch, uncopied };
    const self = { hello, connected: true, report, behind: 0, upToDateMs: null };
    const nodes = [...addresses.best.keys()].map((id) => (id === hello.node ? self : peers.get(id)));
    const leader = nodes.find((one) => one?.connected === true && one.hello.replica === status?.leader);
    return {
      id: hello.node,
      mode,
      clusterId: log.clusterId,
      formatLevel: hello.formatLevel,
      ready,
      waiting,
      replica: status,
      members: buildMemberStatuses({
        self,
        nowMs: platform.clock.monotonicMs(),
        members: addresses.best,
        peers,
        configuration: status?.configuration.configuration ?? log.configuration,
        replica: group?.replica ?? null,
      }),
      applicants: (group?.membership.applicants ?? []).map(({ node: id, peer }) => ({ id, peer })),
      lastHandOver: group?.leadership.lastHandOver ?? null,
      retention: getRetentionStatus(retention, log),
      clockAlarm: group?.expiry.clockAlarm ?? null,
      leaderSinceMs: leader?.report?.vitals?.leadsSinceMs ?? null,
      stalledMs: group?.stalledMs ?? null,
      acks: summarizeClusterAcks(nodes),
      lastWrite: leader?.report?.vitals?.write ?? null,
    };
  }

  /** The last ten minutes, as this node saw them; null until the cluster is founded. */
  get past(): HistorySnapshot | null {
    return this.#node.group?.history.snapshot ?? null;
  }

  /** Asks the leader to change the members; see `Membership.change`. Rejects with `not-ready` without a replica. */
  async changeMembers(change: MemberChange): Promise<IndexedConfiguration> {
    return this.#node.requireGroup().membership.change(change);
  }

  /**
   * Switches the mode of the cluster; see `ModeSwitch.change`. Resolves once this node acknowledges by the new mode. The
   * other nodes follow by themselves.
   */
  async changeMode(change: ModeChange): Promise<ModeStatus> {
    await this.#node.requireGroup().modes.change(change);
    return this.mode;
  }

  /** Asks whether this node may stop now; see `StopPermits.ask`. */
  async askToStop(): Promise<StopAdvice> {
    const { group, stopping } = this.#node;
    if (group === null || stopping !== null) return { okToStop: true, reason: 'the other nodes do not count on it' };
    return group.stops.requestStop();
  }

  /** Lets every node stop, so that the whole cluster can. Returns the nodes that heard of it. */
  letAllStop(): NodeId[] {
    return this.#node.requireGroup().stops.allowAllToStop();
  }

  /** Makes `to`, or else the node that is best able to lead, the leader; see `Leadership.transfer`. */
  async transferLeadership(to: NodeId | null): Promise<Leader> {
    return this.#node.requireGroup().leadership.transfer(to);
  }

  /**
   * A digest of what this node holds up to entry `index`. It has two parts: the hash of that entry, which covers the
   * headers of all entries below, and a digest of the index. Both are equal on all sound replicas whose logs begin at
   * the same entry. Only one digest is computed at a time. Rejects with `not-ready` if this node has not applied the
   * entry yet.
   */
  async digest(index: LogIndex): Promise<StoreDigest> {
    const { replica, index: indexer, unclean } = this.#node.requireGroup();
    const { applied } = replica.status;
    if ((await unclean.find()).length > 0)
      throw new QuorateError('not-ready', 'this node is removing deleted traces from its disk: retry later');
    if (index > applied)
      throw new QuorateError(
        'not-ready',
        `this node has applied the log up to entry ${applied}, not yet to ${index}: retry later`,
      );
    if (this.#digesting) throw new QuorateError('overloaded', 'this node is computing another digest: retry later');
    this.#digesting = true;
    try {
      const { platform, log, entries } = this.#node.parts;
      const base = log.base?.position ?? emptyLog;
      const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
      const logHash = index <= base.index ? base.hash : (await entries.read(index, deadlineMs)).hash;
      const digest = await indexer.digest(base.index, index);
      const { count: references, rollupDigest: rowsDigest } = digest;
      return { index, begins: base.index, logHash, indexDigest: digest.toString(), rowsDigest, references };
    } finally {
      this.#digesting = false;
    }
  }

  /** Resolves once this node has applied every entry that was committed before the call. Rejects without a quorum. */
  async linearize(): Promise<void> {
    await this.#node.requireGroup().replica.linearize();
  }

  /** Whether this node has applied a deletion of the trace. */
  isDeleted(traceId: Uint8Array): boolean {
    return this.#node.requireGroup().erased.has(traceId);
  }

  /** All deletions that this node has applied, with their traces. */
  async copyDeletions(): Promise<DeletionList> {
    const { eraseJournal, log, platform } = this.#node.parts;
    const { erased } = this.#node.requireGroup().facts.current;
    const parts = erased === undefined ? [] : await eraseJournal.loadUpTo(erased);
    const list = { clusterId: log.clusterId ?? '', atMs: platform.clock.nowMs() };
    return { ...list, parts: groupCompleteDeletions(parts).flat() };
  }

  /** See `copyLog`. */
  copyLog(after: LogIndex | null): ReturnType<typeof copyLog> {
    return copyLog(this.#node, after);
  }
}
