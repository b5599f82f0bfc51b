/**
 * Bootstraps a cluster (rule B1 in docs/protocol.md). An empty node never votes or campaigns. It first contacts every
 * member of `--cluster`.
 *
 * - If all of them are connected and empty, the node with the lowest ID creates the cluster. Every member syncs the
 *   bootstrap record before it takes part in an election.
 * - If any of them already belongs to a cluster, the empty node waits for the leader to add it. Otherwise two wiped
 *   nodes out of three could elect each other and erase the third node's data.
 */
import { describeBrokenLink } from '../../common/broken-link.ts';
import type { Logger } from '../../common/logger.ts';
import { getManualPagePath } from '../../common/program-files.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Random } from '../../platform/random.ts';
import type { FormatRange } from '../../raft/format-level.ts';
import { type Mode, type NodeId, toNodeId, type ReplicaId } from '../../raft/types.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { BootstrapRecord, Hello, PeerMessage } from '../transport/transport.ts';
import type { LinkMap } from './link-map.ts';

export interface BootstrapperOptions {
  readonly self: ReplicaId;
  /** The cluster ID in the hard state. It is set without a bootstrap record if the log was lost. */
  readonly clusterId: string | null;
  /** The format levels that this node can read. */
  readonly formats: FormatRange;
  /** This node's `--mode`, on which all nodes must agree (rule H13). */
  readonly mode?: Mode | null;
  /** The address of each node in `--cluster`, including this one. */
  readonly members: ReadonlyMap<NodeId, string>;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly link: PeerLink;
  readonly linkMap: Pick<LinkMap, 'brokenLinks'>;
  /** Makes this node a member by syncing the bootstrap record and starting the replica. */
  readonly joinCluster: (record: BootstrapRecord) => Promise<void>;
}

/** A member needs a moment to send the bootstrap record, so only a longer wait is logged as a warning. */
const warningDelayMs = 3_000;

export class Bootstrapper {
  readonly #options: BootstrapperOptions;
  readonly #members: readonly NodeId[];
  readonly #connectedPeers = new Map<NodeId, Hello>();
  #isJoining = false;
  #notReadyReason: string | null = null;

  constructor(options: BootstrapperOptions) {
    this.#options = options;
    this.#members = [...options.members.keys()];
    options.link.register({ found: (offer) => void this.#onBootstrapOffer(offer) });
    this.#tryBootstrap();
  }

  /** The reason why this node does not belong to a cluster yet, for status and readiness. */
  get notReadyReason(): string {
    if (this.#notReadyReason !== null) return this.#notReadyReason;
    const { self, linkMap } = this.#options;
    const absent = this.#members.filter((member) => member !== toNodeId(self) && !this.#connectedPeers.has(member));
    const links = linkMap.brokenLinks.map(describeBrokenLink).join('; ');
    const steps = [absent.length > 0 && `start ${absent.join(', ')}`, links !== '' && `check the network: ${links}`];
    const advice = steps.filter((step) => step !== false).join(', or ');
    return `waiting for all initial members to bootstrap the cluster${advice === '' ? '' : `: ${advice}`}`;
  }

  onPeerUp(hello: Hello): void {
    this.#connectedPeers.set(hello.node, hello);
    this.#tryBootstrap();
  }

  onPeerDown(node: NodeId): void {
    this.#connectedPeers.delete(node);
  }

  /**
   * Handles a bootstrap record from a member. This node accepts it if it lists this exact incarnation, or if the member
   * confirms that this incarnation was added later.
   */
  async #onBootstrapOffer(message: PeerMessage & { readonly kind: 'found' }): Promise<void> {
    const { founding: record, admits: admittedReplica } = message;
    const { self, clusterId, logger } = this.#options;
    if (this.#isJoining || !(record.voters.includes(self) || admittedReplica === self)) return;
    if (clusterId !== null && clusterId !== record.clusterId) return;
    this.#isJoining = true;
    logger.info(
      { clusterId: record.clusterId },
      admittedReplica === null ? 'joined the new cluster' : 'joined an existing cluster',
    );
    await this.#options.joinCluster(record);
  }

  #tryBootstrap(): void {
    if (this.#isJoining) return;
    const { self, clusterId, random } = this.#options;
    const node = toNodeId(self);
    const members = this.#members;
    const otherMembers = members.filter((member) => member !== node);
    const existingMember = [...this.#connectedPeers.values()].find((hello) => hello.clusterId !== null);
    if (clusterId !== null) {
      this.#setNotReadyReason(
        `this node belongs to cluster ${clusterId} but has lost its log: waiting for another member to connect`,
      );
      return;
    }
    if (existingMember !== undefined) {
      this.#setNotReadyReason(
        members.length > 0
          ? `this node's data directory is empty, but ${existingMember.node} already belongs to cluster ${existingMember.clusterId}: waiting for the leader ` +
              `to re-add this node. If the cluster was restored or recovered, run \`quorate cluster add ${node}\`. ` +
              `If a majority of the nodes is permanently lost, use \`quorate recover\` (see ${getManualPagePath('backup')})`
          : `waiting to be added to cluster ${existingMember.clusterId}: run \`quorate cluster add ${node}\` against any member`,
      );
      return;
    }
    if (members.length === 0) {
      this.#setNotReadyReason('waiting for the node at the --join address: start it, or check the address');
      return;
    }
    const peers = otherMembers.flatMap((member) => this.#connectedPeers.get(member) ?? []);
    if (peers.length < otherMembers.length) return;
    const mode = this.#options.mode ?? 'cp';
    const mismatchedNode = peers.find((peer) => (peer.mode ?? 'cp') !== mode)?.node;
    if (mismatchedNode !== undefined) {
      this.#setNotReadyReason(
        `this node has --mode ${mode}, but ${mismatchedNode} has --mode ${mode === 'ap' ? 'cp' : 'ap'}: start all initial members with the same --mode`,
      );
      return;
    }
    const formatLevel = Math.min(this.#options.formats.newest, ...peers.map(({ formats }) => formats.newest));
    if (members.toSorted()[0] !== node) return;
    this.#isJoining = true;
    const record: BootstrapRecord = {
      clusterId: random.bytes(16).toHex(),
      voters: [self, ...peers.map(({ replica }) => replica)].toSorted(),
      formatLevel,
      modeEpoch: mode === 'ap' ? 1 : 0,
    };
    this.#options.logger.info({ ...record, mode }, 'bootstrapped a new cluster');
    void this.#options.joinCluster(record);
  }

  #setNotReadyReason(message: string): void {
    if (this.#notReadyReason === message) return;
    this.#notReadyReason = message;
    this.#options.clock.after(warningDelayMs, () => {
      if (!this.#isJoining && this.#notReadyReason === message) this.#options.logger.warn({}, message);
    });
  }
}
