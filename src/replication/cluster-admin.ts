/** The cluster's administrative interface. Operators can use it through any node. */
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import type { LeaderInfo } from './membership/leadership.ts';
import type { HistorySnapshot } from './membership/cluster-history.ts';
import { summarizeClusterAcks, buildMemberStatuses, type ModeStatus, type StoreStatus } from './membership/status.ts';
import type { StopDecision } from './membership/stop-permits.ts';
import type { LatencyHistogram } from '../platform/latency-histogram.ts';
import { withTimeout } from '../platform/timers.ts';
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
import { isApMode } from '../store/log/log-metadata.ts';
import {
  type MemberChange,
  type ModeChange,
  noUnreplicatedSpans,
  type UnreplicatedSpans,
} from './transport/transport.ts';
import { getRetentionStatus } from './maintenance/expiry.ts';
import type { PackingStatus } from './maintenance/packer.ts';
import type { ScrubStatus } from './maintenance/scrub.ts';
import type { SpaceStatus } from './maintenance/disk-space-monitor.ts';
import type { RaftNode } from './raft-node.ts';
import type { DeletionList } from '../store/log/deletion-list.ts';
import { groupCompleteDeletions } from '../store/log/tombstone-record.ts';
import { copyLog } from './log-copy.ts';
import type { PolicyGuard } from './policy/policy-guard.ts';

/** The state of a node's disk and of its queues. */
export interface HealthStatus {
  readonly disk: SpaceStatus;
  /** The writes of the last ten seconds, or null if there were none. */
  readonly logWrites: WriteSummary | null;
  /** The number of writes since the process started. */
  readonly logWriteCount: number;
  readonly queues: {
    /** The number of exports that are waiting to be added to a block. */
    readonly exports: number;
    /** The number of blocks that this node has proposed and that are not yet committed. */
    readonly blocks: number;
    /** The size of the entries that are waiting to be written. */
    readonly logBytes: number;
  };
}

/** A digest of a node's data, which lets operators compare replicas without copying them (`quorate verify --url`). */
export interface StoreDigest {
  /** The log index of the last entry that the digest covers. */
  readonly index: LogIndex;
  /** The log index of the base, after which the log starts. */
  readonly begins: LogIndex;
  readonly logHash: EntryHash;
  /** A digest of the trace index. */
  readonly indexDigest: string;
  /**
   * A digest of the per-minute rollups. Digests with different numeric prefixes were computed differently and cannot be
   * compared. Null while some spans have not been rolled up.
   */
  readonly rowsDigest: string | null;
  /** The number of (trace, block) pairs in the trace index. */
  readonly references: number;
}

/** A digest that is being computed. Its result is never kept, because a later request must detect newer damage. */
interface DigestScan {
  readonly index: LogIndex;
  /** The monotonic time after which the scan is reported as hung. */
  readonly deadlineMs: number;
  readonly result: Promise<StoreDigest>;
}

/** The timeout only detects a hung scan, as on a failing disk. A healthy one takes a few ms per index window. */
const minDigestTimeoutMs = 300_000;
const digestTimeoutPerWindowMs = 1_000;

export class ClusterAdmin {
  readonly #node: RaftNode;
  readonly #exportQueue: { readonly queueLength: number };
  #digestScan: DigestScan | null = null;

  constructor(node: RaftNode, exportQueue: { readonly queueLength: number }) {
    this.#node = node;
    this.#exportQueue = exportQueue;
  }

  /** Null until the cluster is bootstrapped. */
  get replicaStatus(): ReplicaStatus | null {
    return this.#node.group?.replica.status ?? null;
  }

  /** The safety policy, or null until the cluster is bootstrapped. */
  get policy(): Pick<PolicyGuard, 'record' | 'status' | 'getError' | 'listConflicts'> | null {
    return this.#node.group?.policy ?? null;
  }

  /** The number of corrupt entries that await repair, and the number repaired since startup. */
  get logRepairs(): { readonly damaged: number; readonly repaired: number } {
    const { corruptCount, repairedCount } = this.#node.context.logReader;
    return { damaged: corruptCount, repaired: repairedCount };
  }

  /** The scrub's progress since startup, or null until the cluster is bootstrapped. */
  get scrubStatus(): ScrubStatus | null {
    return this.#node.group?.scrubber.status ?? null;
  }

  /** The progress of packing on this node, or null until the cluster is bootstrapped. */
  get packingStatus(): PackingStatus | null {
    return this.#node.group?.packer.status ?? null;
  }

  /** The number of packs that were read from disk since startup. */
  get packReadCount(): number {
    return this.#node.context.packs.packStore.readCount;
  }

  get health(): HealthStatus {
    const { group, context } = this.#node;
    return {
      disk: context.diskMonitor.status,
      logWrites: group?.replica.writeLatency.recent ?? null,
      logWriteCount: group?.replica.writeLatency.count ?? 0,
      queues: {
        exports: this.#exportQueue.queueLength,
        blocks: group?.replica.proposals.size ?? 0,
        logBytes: context.log.stagedBytes,
      },
    };
  }

  /** The latencies of log syncs, their queueing, and commits since startup. Null until the cluster is bootstrapped. */
  get latencyHistograms(): Readonly<Record<'syncs' | 'queues' | 'commits', LatencyHistogram>> | null {
    const { replica } = this.#node.group ?? {};
    if (replica === undefined) return null;
    const { writeLatency, proposals } = replica;
    return { syncs: writeLatency.syncLatency, queues: writeLatency.queueLatency, commits: proposals.commitLatency };
  }

  /** This node's mode, and the members that have not drained their local logs (`unsettled`). */
  get mode(): ModeStatus {
    const { group, context } = this.#node;
    const { modeEpoch: epoch } = context.hardState.state ?? { modeEpoch: 0 };
    return { mode: isApMode({ modeEpoch: epoch }) ? 'ap' : 'cp', epoch, unsettled: group?.undrainedMembers ?? [] };
  }

  /** Acknowledged spans that exist only on this node's disk. */
  get unreplicated(): UnreplicatedSpans {
    return this.#node.group?.localWrites.unreplicated ?? noUnreplicatedSpans;
  }

  /** The full cluster status. The getters above are cheaper if only one part is needed. */
  get status(): StoreStatus {
    const { group, context, notReadyReason, hello, lastReport } = this.#node;
    const { platform, log, addresses, peers, retention } = context;
    const ready = notReadyReason === null;
    const status = this.replicaStatus;
    const recovering = status !== null && status.lostTail !== null;
    const { mode, unreplicated } = this;
    const applied = status?.applied ?? asIndex(0);
    // `uncopied` is the wire key for unreplicated spans.
    const report = { ...lastReport, applied, ready, recovering, modeEpoch: mode.epoch, uncopied: unreplicated };
    const self = { hello, connected: true, report, behind: 0, upToDateMs: null };
    const nodeStates = [...addresses.preferredByNode.keys()].map((id) => (id === hello.node ? self : peers.get(id)));
    const leader = nodeStates.find((node) => node?.connected === true && node.hello.replica === status?.leader);
    return {
      id: hello.node,
      mode,
      clusterId: log.clusterId,
      formatLevel: hello.formatLevel,
      ready,
      waiting: notReadyReason,
      replica: status,
      members: buildMemberStatuses({
        self,
        nowMs: platform.clock.monotonicMs(),
        members: addresses.preferredByNode,
        peers,
        configuration: status?.configuration.configuration ?? log.configuration,
        replica: group?.replica ?? null,
      }),
      applicants: (group?.membership.joiningNodes ?? []).map(({ node: id, peer }) => ({ id, peer })),
      lastHandOver: group?.leadership.lastTransfer ?? null,
      retention: getRetentionStatus(retention, log),
      clockAlarm: group?.expiry.clockAlarm ?? null,
      leaderSinceMs: leader?.report?.vitals?.leadsSinceMs ?? null,
      stalledMs: group?.stalledMs ?? null,
      acks: summarizeClusterAcks(nodeStates),
      lastWrite: leader?.report?.vitals?.write ?? null,
    };
  }

  /** The last ten minutes as this node observed them, or null until the cluster is bootstrapped. */
  get history(): HistorySnapshot | null {
    return this.#node.group?.history.snapshot ?? null;
  }

  /**
   * Requests a membership change from the leader. See `MembershipManager.change`. Rejects with `not-ready` if there is
   * no replica.
   */
  async changeMembers(change: MemberChange): Promise<IndexedConfiguration> {
    return this.#node.requireGroup().membership.change(change);
  }

  /**
   * Switches the cluster's mode. See `ModeSwitch.change`. Resolves once this node acknowledges in the new mode. The
   * other nodes switch when they apply the same log entry.
   */
  async changeMode(change: ModeChange): Promise<ModeStatus> {
    await this.#node.requireGroup().modeSwitch.change(change);
    return this.mode;
  }

  /** Requests permission for this node to stop. See `StopCoordinator.requestStop`. */
  async requestStop(): Promise<StopDecision> {
    const { group, stoppingError } = this.#node;
    if (group === null || stoppingError !== null) return { okToStop: true, reason: 'it is not needed for quorum' };
    return group.stopCoordinator.requestStop();
  }

  /** Allows every node to stop, for a full cluster shutdown. Returns the nodes that were notified. */
  allowAllToStop(): NodeId[] {
    return this.#node.requireGroup().stopCoordinator.allowAllToStop();
  }

  /** Transfers leadership to `target`, or to the best candidate if it is null. See `LeadershipManager.transfer`. */
  async transferLeadership(target: NodeId | null): Promise<LeaderInfo> {
    return this.#node.requireGroup().leadership.transfer(target);
  }

  /**
   * Computes a digest of this node's data up to entry `index`. It consists of that entry's hash, which covers the
   * headers of all earlier entries, and a digest of the trace index. Both are equal on all healthy replicas whose logs
   * have the same base. Rejects with `not-ready` if this node has not applied the entry yet.
   *
   * Only one digest is computed at a time, and calls for the same entry share it. A call that has waited for
   * `digestWaitMs` rejects with `not-ready` and the detail `isComputing`, or with `unavailable` if the scan has hung.
   */
  async computeDigest(index: LogIndex): Promise<StoreDigest> {
    const { replica, index: indexer, unpurgedBlocks } = this.#node.requireGroup();
    const { applied } = replica.status;
    if ((await unpurgedBlocks.listBlocks()).length > 0)
      throw new QuorateError('not-ready', 'this node is purging deleted traces: retry later');
    if (index > applied)
      throw new QuorateError(
        'not-ready',
        `this node has not applied entry ${index} yet (applied index is ${applied}): retry later`,
      );
    const { clock } = this.#node.context.platform;
    const timeoutMs = minDigestTimeoutMs + digestTimeoutPerWindowMs * indexer.windows.length;
    const scan = (this.#digestScan ??= {
      index,
      deadlineMs: clock.monotonicMs() + timeoutMs,
      result: this.#scanDigest(index).finally(() => (this.#digestScan = null)),
    });
    const createErrorIfHung = (): QuorateError | null =>
      clock.monotonicMs() < scan.deadlineMs
        ? null
        : new QuorateError('unavailable', "timed out while computing the index digest: check this node's disk");
    if (scan.index !== index)
      throw (
        createErrorIfHung() ?? new QuorateError('overloaded', 'this node is already computing a digest: retry later')
      );
    return withTimeout(clock, scan.result, {
      timeoutMs: limits.digestWaitMs,
      createError: () =>
        createErrorIfHung() ??
        new QuorateError('not-ready', 'this node is still computing the digest', { details: { isComputing: true } }),
    });
  }

  async #scanDigest(index: LogIndex): Promise<StoreDigest> {
    const { index: indexer, tombstones } = this.#node.requireGroup();
    const { platform, log, logReader } = this.#node.context;
    const base = log.base?.position ?? emptyLog;
    const deletionIndex = tombstones.newestIndex;
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    const logHash = index <= base.index ? base.hash : (await logReader.read(index, deadlineMs)).hash;
    const digest = await indexer.digest(base.index, index);
    const { pairCount: references, rollupDigest: rowsDigest } = digest;
    // Each node purges at its own pace, so healthy nodes could have scanned different versions of a window.
    if (tombstones.newestIndex !== deletionIndex)
      throw new QuorateError('not-ready', 'traces were deleted while the digest was being computed: retry');
    if (rowsDigest === null && (log.base?.position ?? emptyLog).index !== base.index)
      throw new QuorateError('not-ready', 'log entries expired while the digest was being computed: retry');
    return { index, begins: base.index, logHash, indexDigest: digest.toString(), rowsDigest, references };
  }

  /** Resolves once this node has applied every entry that was committed before the call. Rejects without a quorum. */
  async linearize(): Promise<void> {
    await this.#node.requireGroup().replica.linearize();
  }

  /** Whether this node has applied a deletion of the tenant's trace. */
  isDeleted(traceId: Uint8Array, tenant: string): boolean {
    return this.#node.requireGroup().tombstones.has(traceId, 0, tenant);
  }

  /** Returns all deletions that this node has applied, with their traces. */
  async copyDeletions(): Promise<DeletionList> {
    const { tombstoneJournal, log, platform } = this.#node.context;
    const { erased: tombstoneState } = this.#node.requireGroup().metadata.current;
    const records = tombstoneState === undefined ? [] : await tombstoneJournal.loadThrough(tombstoneState);
    const header = { clusterId: log.clusterId ?? '', atMs: platform.clock.nowMs() };
    return { ...header, parts: groupCompleteDeletions(records).flat() };
  }

  /** Copies the committed entries after `afterIndex`, or from the oldest if it is null, as one log segment. */
  copyLog(afterIndex: LogIndex | null): ReturnType<typeof copyLog> {
    return copyLog(this.#node, afterIndex);
  }
}
