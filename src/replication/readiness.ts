/**
 * Decides whether a member is ready, meaning that its requests succeed with the guarantees of its mode (rule G7 in
 * docs/protocol.md). A full disk or a policy conflict does not count: such a node still serves reads, and its errors
 * name the cause.
 */
import { describeBrokenLink } from '../common/broken-link.ts';
import type { Logger } from '../common/logger.ts';
import type { Clock } from '../platform/clock.ts';
import { hasMember, isVoter } from '../raft/configuration.ts';
import { type NodeId, type ReplicaId, toNodeId } from '../raft/types.ts';
import type { HardStateFile } from '../store/log/hard-state.ts';
import type { LocalWriteService } from './ap/local-writes.ts';
import type { DiskSpaceMonitor } from './maintenance/disk-space-monitor.ts';
import type { LinkMap } from './membership/link-map.ts';
import { explainNoLeader } from './membership/no-leader.ts';
import type { PeerRegistry } from './membership/peers.ts';
import type { LogConsumer } from './replica/log-consumer.ts';
import type { Replica } from './replica/replica.ts';
import { StallMonitor, type StallWatch } from './stall-monitor.ts';
import { type Delivery, failedDelivery } from './transport/delivery.ts';
import type { Transport } from './transport/transport.ts';
import type { UpgradeBarrier } from './upgrade/barrier.ts';

export interface ReadinessOptions {
  readonly self: ReplicaId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replica: Replica;
  readonly barrier: Pick<UpgradeBarrier, 'reason'>;
  readonly localWrites: LocalWriteService;
  readonly consumers: readonly LogConsumer[];
  readonly hardState: HardStateFile;
  readonly diskMonitor: Pick<DiskSpaceMonitor, 'level'>;
  readonly transport: Pick<Transport, 'trackBulk' | 'getReceivedBulkBytes'>;
  readonly peers: PeerRegistry;
  readonly linkMap: LinkMap;
  readonly isShuttingDown: () => boolean;
  /** Whether this node has applied everything that its hard state recorded as committed at startup. */
  readonly isReplayed: () => boolean;
}

export class Readiness {
  readonly stallMonitor: StallMonitor;
  readonly #options: ReadinessOptions;
  /** What this node had sent to the leader at an earlier poll. Pings keep it from being empty for long. */
  #delivery: Delivery = failedDelivery;
  #unconfirmedBytes = Infinity;
  #sendProgress = 0;

  constructor(options: ReadinessOptions) {
    this.#options = options;
    this.stallMonitor = new StallMonitor(options, [...this.#createDiskWatches(), ...this.#createLinkWatches()]);
  }

  /** The reason why this node is not ready, or null if it is. */
  get reason(): string | null {
    const { self, replica, barrier, localWrites, consumers, peers, linkMap, isShuttingDown, isReplayed } =
      this.#options;
    const { status, isCaughtUp } = replica;
    const { configuration } = status.configuration;
    const stallReason = this.stallMonitor.reason;
    if (stallReason !== null) return stallReason;
    // A learner is still catching up, and a removed node receives no new entries.
    if (!isVoter(configuration, self))
      return this.isJoining
        ? 'this node is catching up with the log and will then be promoted to voter'
        : 'this node is not a member of the cluster: add it with `quorate cluster add`, or stop it and delete its data directory';
    if (isShuttingDown()) return 'this node is stopping';
    const barrierReason = barrier.reason;
    if (barrierReason !== null) return barrierReason;
    const catchingUpReason = 'this node is catching up with the log';
    const rebuildingConsumer = consumers.find((consumer) => consumer.isRebuilding);
    const rebuildingReason =
      rebuildingConsumer === undefined ? null : `this node is rebuilding its ${rebuildingConsumer.name}`;
    // In AP mode, a node needs only its own disk.
    if (localWrites.canAckLocally) return rebuildingReason ?? (isReplayed() ? null : catchingUpReason);
    if (status.leader === null) return explainNoLeader({ node: toNodeId(self), status, peers, linkMap });
    if (!this.canReach(status.leader)) {
      const leader = toNodeId(status.leader);
      return `this node cannot reach the leader ${leader}: ${this.#describeLink(leader)}`;
    }
    if (rebuildingReason !== null) return rebuildingReason;
    if (!isCaughtUp) return catchingUpReason;
    return localWrites.isUndrained && localWrites.mode === 'cp'
      ? `this node is replicating spans that it accepted in ap mode (${localWrites.unreplicated.spans} remaining)`
      : null;
  }

  /** Whether this node is a learner, or may be one. A newly added node learns of its membership from the log. */
  get isJoining(): boolean {
    const { self, replica, peers } = this.#options;
    const { applied, leader, configuration } = replica.status;
    if (isVoter(configuration.configuration, self)) return false;
    if (hasMember(configuration.configuration, self) || applied === 0) return true;
    if (leader !== null) return !replica.isCaughtUp;
    // After a state transfer, the leader's first append has yet to arrive.
    return [...peers.currentReports].some(
      ([node, report]) => report.leader === node && report.unlistedAt === undefined,
    );
  }

  /**
   * Whether this node can send to the leader. In an asymmetric partition it may receive the leader's messages but be
   * unable to send, so forwarded writes and reads would time out.
   */
  canReach(leader: ReplicaId): boolean {
    const { self, peers } = this.#options;
    return leader === self || peers.get(toNodeId(leader))?.connected === true;
  }

  #describeLink(leader: NodeId | null): string {
    const { self, linkMap } = this.#options;
    const link = leader === null ? null : linkMap.findBrokenLink(toNodeId(self), leader);
    return link === null ? 'check the network between them' : describeBrokenLink(link);
  }

  #createDiskWatches(): StallWatch[] {
    const { replica, hardState, localWrites, diskMonitor } = this.#options;
    const watchSync = (name: string, readProgress: StallWatch['readProgress']): StallWatch => ({
      kind: 'sync',
      // On a full disk, a write can wait for space (rule A5).
      readProgress: () => (diskMonitor.level === 'reserve' ? null : readProgress()),
      describe: (duration) => `a write to this node's ${name} has not completed for ${duration}: check its disk`,
    });
    return [
      watchSync('log', () => (replica.isWriting ? replica.writeLatency.count : null)),
      watchSync('hard state', () => (hardState.isWriting ? hardState.counter : null)),
      watchSync('local log', () => {
        const durableIndex = localWrites.end?.index ?? 0;
        return (localWrites.lastIndex ?? 0) > durableIndex ? durableIndex : null;
      }),
      {
        kind: 'apply',
        readProgress: () => (replica.status.applied < replica.status.commit ? replica.status.applied : null),
        describe: (duration) =>
          `this node has been unable to apply log entry ${replica.status.applied + 1} for ${duration}: check its disk and its log messages`,
      },
    ];
  }

  #createLinkWatches(): StallWatch[] {
    const { replica, peers, transport } = this.#options;
    const watchLink = (
      kind: 'receive' | 'send',
      problem: string,
      read: (leader: NodeId) => number | null,
    ): StallWatch => ({
      kind,
      readProgress: () => (this.#neededLeader === null ? null : read(this.#neededLeader)),
      describe: (duration) =>
        `this node has ${problem} the leader for ${duration}: ${this.#describeLink(this.#neededLeader)}`,
    });
    return [
      watchLink('receive', 'received no log entries from', (leader) => {
        const { commit } = replica.status;
        return (peers.get(leader)?.report?.applied ?? 0) > commit
          ? commit + transport.getReceivedBulkBytes(leader)
          : null;
      }),
      watchLink('send', 'been unable to send spans to', (leader) => this.#readSendProgress(leader)),
    ];
  }

  /** The leader, if it is another node whose heartbeats this node replies to, and if requests depend on it. */
  get #neededLeader(): NodeId | null {
    const { self, replica, localWrites } = this.#options;
    const { leader } = replica.status;
    return leader === null || leader === self || localWrites.canAckLocally || !this.canReach(leader)
      ? null
      : toNodeId(leader);
  }

  #readSendProgress(leader: NodeId): number {
    const { state, unconfirmedBytes } = this.#delivery;
    if (state === 'delivered' || unconfirmedBytes < this.#unconfirmedBytes) this.#sendProgress += 1;
    if (state !== 'in-transit') this.#delivery = this.#options.transport.trackBulk(leader);
    this.#unconfirmedBytes = this.#delivery.unconfirmedBytes;
    return this.#sendProgress;
  }
}
