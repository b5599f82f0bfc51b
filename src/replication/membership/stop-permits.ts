/**
 * Coordinates rolling restarts (`quorate cluster ok-to-stop`). One node may stop at a time, and only if the others keep
 * a quorum without it. The node requests a permit from the leader. The permit ends when the node is ready again after
 * its restart, or after `limits.stopPermitMs`.
 *
 * A permit survives a leader change. The holder lists the permit in every status report, and sends a report as soon as
 * the permit is granted. A new leader counts a node as up only after that node has responded to it, and the report
 * precedes that response on the same connection. A grant that arrives after the term has changed is ignored.
 */
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { getVoterSets, isVoter, promoteLearners } from '../../raft/configuration.ts';
import { getQuorumSize } from '../../raft/quorum.ts';
import { asTerm, type BootId, type NodeId, toNodeId, type ReplicaId } from '../../raft/types.ts';
import type { Replica, ReplicaStatus } from '../replica/replica.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import { type StopResponse, truncateLongString } from '../transport/transport.ts';
import type { LeaderRequestRouter } from './leader-requests.ts';
import type { LeadershipManager } from './leadership.ts';
import type { LinkMap } from './link-map.ts';
import type { AddressBook } from './member-addresses.ts';
import { explainNoLeader } from './no-leader.ts';
import type { PeerRegistry } from './peers.ts';
import type { QuorumGuard } from './quorum-guard.ts';

export interface StopCoordinatorOptions {
  readonly self: ReplicaId;
  readonly bootId: BootId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replica: Replica;
  readonly leadership: LeadershipManager;
  readonly peers: PeerRegistry;
  readonly addresses: Pick<AddressBook, 'preferredByNode'>;
  readonly link: PeerLink;
  readonly requestRouter: LeaderRequestRouter;
  readonly quorumGuard: Pick<QuorumGuard, 'verify'>;
  readonly linkMap: LinkMap;
  readonly readiness: { readonly isJoining: boolean };
  /** Sends this node's status report to all peers immediately. */
  readonly broadcastReport: () => void;
}

export interface StopDecision {
  readonly okToStop: boolean;
  /** The reason for the decision, as a lowercase clause to append to a message. */
  readonly reason: string;
}

interface Requester {
  readonly replica: ReplicaId;
  readonly boot: BootId;
}

const deny = (reason: string): StopResponse => ({ term: null, reason });
/** Responses that a node generates without contacting the leader. Any term other than null grants the request. */
const allMayStopResponse: StopResponse = { term: asTerm(0), reason: 'an operator has allowed all nodes to stop' };
const notAVoterResponse: StopResponse = { term: asTerm(0), reason: 'it is not needed for quorum' };

export class StopCoordinator {
  readonly #options: StopCoordinatorOptions;
  /** The monotonic times at which this node's permit and the cluster-wide permit expire. */
  #permitExpiresMs = 0;
  #clusterPermitExpiresMs = 0;
  /** The last logged message about a stop request. */
  #lastLoggedMessage = '';
  /** The last permit that this node granted as leader. */
  #lastPermit: (Requester & { readonly expiresMs: number }) | null = null;

  constructor(options: StopCoordinatorOptions) {
    this.#options = options;
    options.link.register({
      'ask-to-stop': ({ requestId }, from) =>
        void this.#decideStop(from).then(({ term, reason }) => {
          const answer = { term, reason: truncateLongString(reason) };
          options.link.send(from.node, { kind: 'stop-answered', requestId, answer });
        }),
      'all-may-stop': () => this.#grantClusterPermit(),
    });
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs();
  }

  /** Whether this node holds a permit, and may therefore stop at any moment. */
  get hasPermit(): boolean {
    return this.#nowMs < this.#permitExpiresMs;
  }

  /** Requests permission to stop. On success, this node holds a permit and has transferred leadership if possible. */
  async requestStop(): Promise<StopDecision> {
    const { term, reason } =
      this.#nowMs < this.#clusterPermitExpiresMs ? allMayStopResponse : await this.#requestPermit();
    const okToStop = term !== null;
    const message = `${okToStop ? 'safe to stop' : 'not yet safe to stop'}: ${reason}`;
    if (message !== this.#lastLoggedMessage) this.#options.logger.info({}, (this.#lastLoggedMessage = message));
    return { okToStop, reason };
  }

  /** Requests a permit. If this node is the leader and gets one, it transfers leadership before resolving. */
  async #requestPermit(): Promise<StopResponse> {
    const { self, bootId, replica, leadership, readiness, requestRouter, broadcastReport } = this.#options;
    const { status } = replica;
    // A learner needs a permit, because the leader may promote it before it stops. A removed node gets no response.
    const mayBePromoted = readiness.isJoining && status.leader !== null;
    if (!isVoter(status.configuration.configuration, self) && !mayBePromoted) return notAVoterResponse;
    if (status.leader === null) return deny(explainNoLeader({ ...this.#options, node: toNodeId(self), status }));
    const response = await requestRouter.send({
      executeLocally: () => this.#decideStop({ replica: self, boot: bootId }),
      createMessage: (requestId) => ({ kind: 'ask-to-stop', requestId }),
      noLeaderResult: deny('the leader is unreachable'),
      timeoutResult: deny('timed out waiting for the leader'),
    });
    if (response.term === null) return response;
    if (response.term !== replica.status.term) return deny('the leader has just changed');
    this.#permitExpiresMs = this.#nowMs + limits.stopPermitMs;
    broadcastReport();
    await leadership.transferIfLeader();
    return response;
  }

  /** Allows every node to stop, even without a leader. Returns the nodes to which the notification was sent. */
  allowAllToStop(): NodeId[] {
    const { self, addresses, link } = this.#options;
    this.#grantClusterPermit();
    return [...addresses.preferredByNode.keys()].filter(
      (node) => node === toNodeId(self) || link.send(node, { kind: 'all-may-stop' }),
    );
  }

  #grantClusterPermit(): void {
    this.#clusterPermitExpiresMs = this.#nowMs + limits.stopPermitMs;
  }

  /** On the leader, decides whether `requester` may stop now. */
  async #decideStop({ replica: requester, boot }: Requester): Promise<StopResponse> {
    const { replica, quorumGuard } = this.#options;
    const { status } = replica;
    const earlyDenial = this.#findConflict(requester, status);
    if (earlyDenial !== null) return earlyDenial;
    const { configuration } = status.configuration;
    const learners = configuration.learners.filter((learner) => learner.replica === requester);
    const promoted = learners.length === 0 ? configuration : promoteLearners(configuration, learners);
    const voterSets = getVoterSets(promoted).filter((voters) => voters.includes(requester));
    // With one or two voters, each is needed for a quorum. Waiting would not change that, so grant the permit.
    const tolerantSets = voterSets.filter((voters) => voters.length > getQuorumSize(voters.length));
    const shortfall = await quorumGuard.verify(
      tolerantSets.map((voters) => ({ kind: 'stop', voters, stopping: requester })),
    );
    const denial = this.#findConflict(requester, status);
    if (denial !== null) return denial;
    if (shortfall !== null) {
      const remedy =
        shortfall.nodes.length === 0
          ? 'the network must be repaired'
          : `${shortfall.nodes.join(' and ')} must be ready`;
      return deny(`${remedy} first, or the cluster would lose quorum: ${shortfall.reason}`);
    }
    this.#lastPermit = { replica: requester, boot, expiresMs: this.#nowMs + limits.stopPermitMs };
    const reason =
      tolerantSets.length === voterSets.length
        ? 'the remaining nodes have a quorum'
        : 'the cluster is too small to keep a quorum, so it will be unavailable until this node is back';
    return { term: status.term, reason };
  }

  /** Returns a denial if another node holds a permit, or if the leader or the members have changed since `before`. */
  #findConflict(requester: ReplicaId, before: ReplicaStatus): StopResponse | null {
    const { role, term, configuration } = this.#options.replica.status;
    if (role !== 'leader' || term !== before.term) return deny('the leader has just changed');
    if (configuration.index !== before.configuration.index) return deny('the membership has just changed');
    const otherHolder = this.permitHolders.find((holder) => holder !== requester);
    if (otherHolder === undefined) return null;
    return deny(`${toNodeId(otherHolder)} is stopping or starting, and only one node may restart at a time`);
  }

  /** The replicas that hold a permit and have not finished restarting. */
  get permitHolders(): ReplicaId[] {
    const { self, peers } = this.#options;
    const last = this.#lastPermit;
    const isLastPermitActive = last !== null && this.#nowMs < last.expiresMs && !this.#hasRestarted(last);
    return [
      ...(isLastPermitActive ? [last.replica] : []),
      ...(this.hasPermit ? [self] : []),
      ...peers.stopPermitHolders,
    ];
  }

  #hasRestarted({ replica, boot }: Requester): boolean {
    const peer = this.#options.peers.get(toNodeId(replica));
    return peer?.connected === true && peer.hello.boot !== boot && peer.report?.ready === true;
  }
}
