/**
 * Lets one node stop at a time, and only while the others go on without it (`quorate cluster ok-to-stop`). The node that
 * is to stop asks the leader. A permit ends when the node is ready again after its restart, and at the latest after
 * `limits.stopPermitMs`.
 *
 * A permit survives a change of the leader. The node that has it says so in its reports, and sends one at once. A leader
 * counts a node only after that node has answered it, and the report was sent before that answer on the same connection.
 * A permit from a leader that does not lead any more is not used.
 */
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { getVoterSets, isVoter } from '../../raft/configuration.ts';
import { getQuorumSize } from '../../raft/quorum.ts';
import { asTerm, type BootId, type NodeId, toNodeId, type ReplicaId } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { StopResponse } from '../transport/transport.ts';
import type { LeaderRequests } from './leader-requests.ts';
import type { Leadership } from './leadership.ts';
import type { MemberAddresses } from './member-addresses.ts';
import type { Peers } from './peers.ts';

export interface StopPermitsOptions {
  readonly self: ReplicaId;
  readonly boot: BootId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replica: Replica;
  readonly leadership: Leadership;
  readonly peers: Peers;
  readonly addresses: Pick<MemberAddresses, 'best'>;
  readonly link: PeerLink;
  readonly requests: LeaderRequests;
  readonly isReady: () => boolean;
  /** Sends a report to all peers now. */
  readonly tellPeers: () => void;
}

export interface StopAdvice {
  readonly okToStop: boolean;
  /** Why, in words that go on after a colon. */
  readonly reason: string;
}

interface Asking {
  readonly replica: ReplicaId;
  readonly boot: BootId;
}

const wait = (reason: string): StopResponse => ({ term: null, reason });
/** What a node tells itself, without the leader. */
const allMay: StopResponse = { term: asTerm(0), reason: 'an operator lets all nodes stop' };
const notNeeded: StopResponse = { term: asTerm(0), reason: 'the other nodes do not count on it' };
const noLeader = wait('the cluster has no leader');

export class StopPermits {
  readonly #options: StopPermitsOptions;
  /** Until when this node may stop, and until when every node may, by the monotonic clock. */
  #untilMs = 0;
  #allUntilMs = 0;
  /** What the log said last about the wish to stop. */
  #said = '';
  /** The last permit that this node gave as leader. */
  #lastPermit: (Asking & { readonly untilMs: number }) | null = null;

  constructor(options: StopPermitsOptions) {
    this.#options = options;
    options.link.register({
      'ask-to-stop': ({ requestId }, from) =>
        options.link.send(from.node, { kind: 'stop-answered', requestId, answer: this.#decide(from) }),
      'all-may-stop': () => this.#letAll(),
    });
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs();
  }

  /** Whether this node has a permit, and may stop at any moment. */
  get isPermitted(): boolean {
    return this.#nowMs < this.#untilMs;
  }

  /** Asks whether this node may stop now. If so, it has a permit, and does not lead any more if another node can. */
  async ask(): Promise<StopAdvice> {
    const { term, reason } = this.#nowMs < this.#allUntilMs ? allMay : await this.#ask();
    const okToStop = term !== null;
    const said = `this node ${okToStop ? 'may stop now' : 'waits before it stops'}: ${reason}`;
    if (said !== this.#said) this.#options.logger.info({}, (this.#said = said));
    return { okToStop, reason };
  }

  /** Asks for a permit. If this node is the leader and gets one, it hands the lead over before this resolves. */
  async #ask(): Promise<StopResponse> {
    const { self, boot, replica, leadership, requests, tellPeers } = this.#options;
    // A node that was removed hears of no leader any more.
    if (!isVoter(replica.configuration.configuration, self)) return notNeeded;
    if (replica.status.leader === null) return noLeader;
    const answer = await requests.ask({
      here: () => this.#decide({ replica: self, boot }),
      message: (requestId) => ({ kind: 'ask-to-stop', requestId }),
      noLeader: wait('the leader is not connected'),
      noAnswer: wait('the leader does not answer'),
    });
    if (answer.term === null) return answer;
    if (answer.term !== replica.status.term) return wait('the leader has just changed');
    this.#untilMs = this.#nowMs + limits.stopPermitMs;
    tellPeers();
    await leadership.leave();
    return answer;
  }

  /** Lets every node stop, also without a leader. Returns the nodes that this one could tell. */
  letAllStop(): NodeId[] {
    const { self, addresses, link } = this.#options;
    this.#letAll();
    return [...addresses.best.keys()].filter(
      (node) => node === toNodeId(self) || link.send(node, { kind: 'all-may-stop' }),
    );
  }

  #letAll(): void {
    this.#allUntilMs = this.#nowMs + limits.stopPermitMs;
  }

  /** As leader: whether `asking` may stop now. */
  #decide({ replica: asking, boot }: Asking): StopResponse {
    const { status } = this.#options.replica;
    if (status.role !== 'leader') return wait('the leader has just changed');
    const stopping = this.#stopping.find((one) => one !== asking);
    if (stopping !== undefined)
      return wait(`${toNodeId(stopping)} is stopping or starting, and nodes do so one at a time`);
    let reason = 'the other nodes go on without it';
    for (const voters of getVoterSets(status.configuration.configuration)) {
      if (!voters.includes(asking)) continue;
      const others = voters.filter((voter) => voter !== asking);
      const missing = others.filter((voter) => !this.#isUp(voter));
      // Of one or two voters, each is needed. Nothing would change that, so the node need not wait.
      if (others.length < getQuorumSize(voters.length))
        reason = 'clients must wait until it is back, because no majority is left';
      else if (others.length - missing.length < getQuorumSize(voters.length))
        return wait(`${missing.map(toNodeId).join(' and ')} must be ready first, or no majority would be left`);
    }
    this.#lastPermit = { replica: asking, boot, untilMs: this.#nowMs + limits.stopPermitMs };
    return { term: status.term, reason };
  }

  /** The replicas that have a permit, and have not come back yet. */
  get #stopping(): ReplicaId[] {
    const { self, peers } = this.#options;
    const permittedPeers = peers.connected.filter(({ node }) => peers.get(node)?.report?.mayStop === true);
    const last = this.#lastPermit;
    const isLastInForce = last !== null && this.#nowMs < last.untilMs && !this.#isBack(last);
    return [
      ...(isLastInForce ? [last.replica] : []),
      ...(this.isPermitted ? [self] : []),
      ...permittedPeers.map(({ replica }) => replica),
    ];
  }

  #isBack({ replica, boot }: Asking): boolean {
    const peer = this.#options.peers.get(toNodeId(replica));
    return peer?.connected === true && peer.hello.boot !== boot && peer.report?.ready === true;
  }

  /** As leader: whether a voter serves clients, and has the log. */
  #isUp(voter: ReplicaId): boolean {
    const { self, peers, replica, isReady } = this.#options;
    if (voter === self) return isReady();
    const peer = peers.get(toNodeId(voter));
    const { match = 0, lagMs = null } = replica.followers?.get(voter) ?? {};
    const hasLog = match > 0 && lagMs !== null && lagMs <= limits.stopLagMs;
    return peer?.connected === true && peer.hello.replica === voter && peer.report?.ready === true && hasLog;
  }
}
