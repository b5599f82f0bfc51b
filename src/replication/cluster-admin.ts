/** The cluster's administrative interface. Operators can use it through any node. */
import type { QuorateError } from '../common/errors.ts';
import type { JobStatus } from '../platform/background-job.ts';
import type { LatencyHistogram } from '../platform/latency-histogram.ts';
import { listReplicas } from '../raft/configuration.ts';
import { asIndex, type IndexedConfiguration, type LogIndex, type NodeId, toNodeId } from '../raft/types.ts';
import { isEmptyRange } from '../store/blocks/block-summary.ts';
import type { DeletionList } from '../store/log/deletion-list.ts';
import { isApMode } from '../store/log/log-metadata.ts';
import { groupCompleteDeletions } from '../store/log/tombstone-record.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import { BackupRegistry } from './backup-registry.ts';
import { DigestService, type StoreDigest } from './digest-service.ts';
import { copyExpiryMarkers, copyLog } from './log-copy.ts';
import type { SpaceStatus } from './maintenance/disk-space-monitor.ts';
import { getRetentionStatus } from './maintenance/expiry.ts';
import type { PackingStatus } from './maintenance/packer.ts';
import type { ScrubStatus } from './maintenance/scrub.ts';
import type { HistorySnapshot } from './membership/cluster-history.ts';
import type { LeaderInfo } from './membership/leadership.ts';
import type { ClusterLink } from './membership/link-map.ts';
import { summarizeClusterAcks, buildMemberStatuses, type ModeStatus, type StoreStatus } from './membership/status.ts';
import type { StopDecision } from './membership/stop-permits.ts';
import type { PolicyGuard } from './policy/policy-guard.ts';
import type { SharedSettings } from './policy/shared-settings.ts';
import type { RaftNode } from './raft-node.ts';
import type { ReplicaStatus } from './replica/replica.ts';
import type { WriteSummary } from './replica/write-times.ts';
import {
  type MemberChange,
  type ModeChange,
  noUnreplicatedSpans,
  type UnreplicatedSpans,
} from './transport/transport.ts';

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

export class ClusterAdmin {
  readonly backups: BackupRegistry;
  readonly #node: RaftNode;
  readonly #exportQueue: { readonly queueLength: number };
  readonly #digests: DigestService;

  constructor(node: RaftNode, exportQueue: { readonly queueLength: number }) {
    this.#node = node;
    this.#exportQueue = exportQueue;
    this.#digests = new DigestService(node);
    this.backups = new BackupRegistry(node);
  }

  /** Null until the cluster is bootstrapped. */
  get replicaStatus(): ReplicaStatus | null {
    return this.#node.group?.replica.status ?? null;
  }

  /** See `RaftNode.barrierError`. */
  get barrierError(): QuorateError | null {
    return this.#node.barrierError;
  }

  /** The safety policy, or null until the cluster is bootstrapped. */
  get policy(): Pick<PolicyGuard, 'record' | 'status' | 'getError' | 'listConflicts'> | null {
    return this.#node.group?.policy ?? null;
  }

  /** The retention that is in force, and the voters' disagreements. Null until the cluster is bootstrapped. */
  get settings(): Pick<SharedSettings, 'retention' | 'archiveRetention' | 'inForce' | 'disagreements'> | null {
    return this.#node.group?.settings ?? null;
  }

  /** The number of corrupt entries that await repair, and the number repaired since startup. */
  get logRepairs(): { readonly damaged: number; readonly repaired: number } {
    const { corruptCount, repairedCount } = this.#node.context.logReader;
    return { damaged: corruptCount, repaired: repairedCount };
  }

  /** Empty until the cluster is bootstrapped. */
  get jobStatuses(): readonly JobStatus[] {
    return this.#node.group?.jobStatuses ?? [];
  }

  get purgeStalledMs(): number {
    return this.#node.group?.purger.stalledMs ?? 0;
  }

  /** See `StallMonitor.stalledMsByKind`. Empty until the cluster is bootstrapped. */
  get stalledMsByKind(): Readonly<Record<string, number>> {
    return this.#node.group?.readiness.stallMonitor.stalledMsByKind ?? {};
  }

  /** The broken connections between members. Nodes keep dialing a removed node while `--cluster` lists it. */
  get brokenLinks(): readonly ClusterLink[] {
    const { group, context } = this.#node;
    if (group === null) return context.linkMap.brokenLinks;
    const members = new Set(listReplicas(group.replica.configuration.configuration).map(toNodeId));
    return context.linkMap.brokenLinks.filter(({ from, to }) => members.has(from) && members.has(to));
  }

  /** The scrub's progress since startup, or null until the cluster is bootstrapped. */
  get scrubStatus(): ScrubStatus | null {
    return this.#node.group?.scrubber.status ?? null;
  }

  /** The progress of packing on this node, or null until the cluster is bootstrapped. */
  get packingStatus(): PackingStatus | null {
    return this.#node.group?.packer.status ?? null;
  }

  get runIndexTotals(): { readonly bytes: number; readonly pendingPackCount: number } {
    const pendingPackCount = this.#node.group?.runIndexer.pendingPackCount ?? 0;
    return { bytes: this.#node.context.packs.runs.bytes, pendingPackCount };
  }

  /** The number of packs that were read from disk since startup. */
  get packReadCount(): number {
    return this.#node.context.packs.packStore.readCount;
  }

  /** The number of spans that scans have read since startup, by the path that they took. */
  get scannedSpans(): Readonly<Record<'columns' | 'whole', number>> {
    return this.#node.context.segments.scannedSpans;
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
    const report = {
      ...lastReport,
      applied,
      ready,
      recovering,
      modeEpoch: mode.epoch,
      uncopied: unreplicated,
      ...(!ready && { waiting: notReadyReason }),
    };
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
      brokenLinks: this.brokenLinks,
      applicants: (group?.membership.joiningNodes ?? []).map(({ node: id, peer }) => ({ id, peer })),
      lastHandOver: group?.leadership.lastTransfer ?? null,
      retention: getRetentionStatus(retention, log),
      clockAlarm: group?.expiry.clockAlarm ?? null,
      leaderSinceMs: leader?.report?.vitals.leadsSinceMs ?? null,
      stalledMs: group?.stalledMs ?? null,
      acks: summarizeClusterAcks(nodeStates),
      lastWrite: leader?.report?.vitals.write ?? null,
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
    // No node is ready behind the barrier, so the leader would never grant a permit.
    if (this.barrierError !== null)
      return { okToStop: true, reason: 'it serves no requests until the data is upgraded' };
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

  /** See `DigestService.compute`. */
  computeDigest(index: LogIndex, deletedThrough: LogIndex | null = null): Promise<StoreDigest> {
    return this.#digests.compute(index, deletedThrough);
  }

  /** Resolves once this node has applied every entry that was committed before the call. Rejects without a quorum. */
  async linearize(): Promise<void> {
    await this.#node.requireGroup().replica.linearize();
  }

  /** Whether this node has applied a deletion of the tenant's trace. */
  isDeleted(traceId: Uint8Array, tenant: string): boolean {
    return this.#node.requireGroup().tombstones.has(traceId, 0, tenant);
  }

  get tombstones(): TombstoneSet {
    return this.#node.requireGroup().tombstones;
  }

  /** Whether this node has never applied a block of spans or log records. False if that is unknown. */
  get isEmpty(): boolean {
    const { index } = this.#node.requireGroup();
    const { trimmedTo } = this.status.retention;
    if (trimmedTo > 0 || index.isRebuilding) return false;
    return index
      .getSearchableWindowsAfter(trimmedTo)
      .every(({ times: { near, far, records } }) => [near, far, records ?? near].every(isEmptyRange));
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
  copyLog(afterIndex: LogIndex | null, clientFormatLevel?: number): ReturnType<typeof copyLog> {
    return copyLog(this.#node, afterIndex, clientFormatLevel);
  }

  copyExpiryMarkers(): ReturnType<typeof copyExpiryMarkers> {
    return copyExpiryMarkers(this.#node);
  }
}
