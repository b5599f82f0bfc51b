/**
 * Transfers leadership to another voter (thesis 3.10, rule G2), on an operator's request and before shutdown. An
 * operator can send the request to any node. A follower forwards it to the leader, and then waits until it observes a
 * new leader.
 */
import { toError, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { Sleeper } from '../../platform/timers.ts';
import { listReplicas } from '../../raft/configuration.ts';
import { asIndex, type NodeId, toNodeId, type ReplicaId, type Term } from '../../raft/types.ts';
import type { NewLeader } from '../replica/leader-changes.ts';
import type { Replica } from '../replica/replica.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import { transferErrorCodes, type TransferReason, type PeerMessage } from '../transport/transport.ts';
import type { LeaderRequests } from './leader-requests.ts';
import type { LeadershipTransfer, Peers, Report } from './peers.ts';
import type { DiskHealth, TransferCandidate } from './health-transfer.ts';
import { chooseSuccessor } from './successor.ts';

export interface LeadershipOptions {
  readonly self: ReplicaId;
  readonly boot: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replica: Replica;
  readonly peers: Peers;
  readonly link: PeerLink;
  readonly requests: LeaderRequests;
}

export interface Leader {
  readonly leader: NodeId;
  readonly term: Term;
}

export class Leadership {
  readonly #options: LeadershipOptions;
  /** The last request ID from each peer, so that a duplicate message is executed only once. */
  readonly #lastRequestIds = new Map<NodeId, string>();
  #counter = 0;
  #lastLocalTransfer: LeadershipTransfer | null = null;
  #lastHealthTransfer: LeadershipTransfer | null = null;

  constructor(options: LeadershipOptions) {
    this.#options = options;
    options.link.register({ 'hand-over': (request, from) => void this.#receive(from.node, request) });
  }

  get #voters(): readonly ReplicaId[] {
    return this.#options.replica.configuration.configuration.voters;
  }

  get #isLeader(): boolean {
    return this.#options.replica.status.leader === this.#options.self;
  }

  /** The current term if this node is the leader, or null otherwise. */
  get leaderTerm(): Term | null {
    return this.#isLeader ? this.#options.replica.status.term : null;
  }

  /** The most recent known transfer, whether made by this node or reported by a peer. */
  get lastTransfer(): LeadershipTransfer | null {
    const reported = this.#options.peers.findLastTransfer(() => true);
    const local = this.#lastLocalTransfer;
    return local !== null && (reported === null || local.term > reported.term) ? local : reported;
  }

  /** The most recent transfer by this node since it started. */
  get lastLocalTransfer(): LeadershipTransfer | null {
    return this.#lastLocalTransfer;
  }

  /** The monotonic time of the last known transfer caused by a disk problem, or null if there is none. */
  get lastHealthTransferMs(): number | null {
    const reported = this.#options.peers.findLastTransfer(isHealthTransfer);
    const times = [this.#lastHealthTransfer, reported].flatMap((transfer) =>
      transfer === null ? [] : [transfer.atMs],
    );
    return times.length === 0 ? null : Math.max(...times);
  }

  /**
   * Transfers leadership to `to`, or to the best candidate if it is null. Resolves with the new leader, which is
   * usually but not always `to`. Rejects with `bad-request` if `to` is unknown, `conflict` if it is not eligible, and
   * `unavailable` if the transfer failed.
   */
  async transfer(to: NodeId | null): Promise<Leader> {
    const { replica } = this.#options;
    const members = listReplicas(replica.configuration.configuration).map(toNodeId);
    if (to !== null && !members.includes(to)) {
      throw new QuorateError(
        'bad-request',
        `${to} is not a member of this cluster: choose one of ${members.join(', ')}`,
      );
    }
    const { leader, term } = replica.status;
    if (leader === null)
      throw new QuorateError(
        'unavailable',
        'this node knows of no leader at the moment: retry in a few seconds, or ask another node',
      );
    const elected = await (this.#isLeader
      ? this.executeTransfer(to, 'asked')
      : this.#forwardTransfer({ leader, term }, to));
    return { leader: toNodeId(elected.leader), term: elected.term };
  }

  /** Like `transfer`, but this node must be the leader. */
  async executeTransfer(to: NodeId | null, reason: TransferReason): Promise<NewLeader> {
    const { replica, logger, clock, self } = this.#options;
    const { term } = replica.status;
    const target = to === null ? this.#chooseSuccessor(new Set()) : this.#resolveTarget(to);
    if (target === null)
      throw new QuorateError(
        'conflict',
        'no other voter can become the leader now: start the missing nodes, or wait until one has caught up. `quorate cluster status` shows both',
      );
    const elected = await replica.leaderChanges.transfer(target);
    if (elected.leader === target) {
      logger.info({ ...elected, why: reason }, 'this node handed over to a new leader');
      this.#lastLocalTransfer = {
        from: toNodeId(self),
        to: toNodeId(target),
        why: reason,
        term,
        atMs: clock.monotonicMs(),
      };
      if (isHealthTransfer(this.#lastLocalTransfer)) this.#lastHealthTransfer = this.#lastLocalTransfer;
    }
    return elected;
  }

  #resolveTarget(to: NodeId): ReplicaId {
    const { self } = this.#options;
    if (to === toNodeId(self)) throw new QuorateError('conflict', `${to} is the leader already`);
    const target = this.#voters.find((voter) => toNodeId(voter) === to);
    if (target === undefined)
      throw new QuorateError(
        'conflict',
        `${to} is not a voter, and only voters can become the leader: choose one of ${this.#voters.map(toNodeId).join(', ')}`,
      );
    if (!this.#isConnected(target))
      throw new QuorateError(
        'conflict',
        `${to} is not connected to the leader ${toNodeId(self)}: start ${to}, or check the network`,
      );
    return target;
  }

  /** Returns the best candidate for leadership, or null if no voter is eligible. */
  #chooseSuccessor(excluded: ReadonlySet<ReplicaId>): ReplicaId | null {
    const candidates = this.candidates.filter(({ voter }) => !excluded.has(voter));
    return chooseSuccessor(candidates, this.#options.replica.status.commit);
  }

  /** The other voters, with their state as known to this node. */
  get candidates(): readonly TransferCandidate[] {
    const { self, peers, replica } = this.#options;
    const { followers } = replica;
    const others = this.#voters.filter((voter) => voter !== self);
    return others.map((voter) => {
      const report = peers.get(toNodeId(voter))?.report ?? null;
      const match = followers?.get(voter)?.match ?? asIndex(0);
      return { voter, connected: this.#isConnected(voter), report, match, disk: toDiskHealth(report) };
    });
  }

  /** The exact replica must be connected. A node whose disk was replaced is a different replica. */
  #isConnected(voter: ReplicaId): boolean {
    const peer = this.#options.peers.get(toNodeId(voter));
    return peer?.connected === true && peer.hello.replica === voter;
  }

  #forwardTransfer(from: NewLeader, to: NodeId | null): Promise<NewLeader> {
    const { boot, replica, requests } = this.#options;
    this.#counter += 1;
    const { next, fail } = replica.leaderChanges.waitForChange(from);
    // The leader responds only on failure. On success, this node observes the new leader directly.
    const rejection = requests.send<QuorateError | null>({
      executeLocally: () => null,
      createMessage: (id) => ({ kind: 'hand-over', id, to }),
      id: `${boot}:${this.#counter}`,
      noLeaderResult: null,
      timeoutResult: null,
    });
    void rejection.then((error) => error !== null && fail(error));
    return next;
  }

  /**
   * Handles a transfer request that a peer has forwarded. Responds only on failure, because the peer observes success
   * directly.
   */
  async #receive(peer: NodeId, { id, to }: PeerMessage & { readonly kind: 'hand-over' }): Promise<void> {
    if (this.#lastRequestIds.get(peer) === id) return;
    this.#lastRequestIds.set(peer, id);
    try {
      if (!this.#isLeader)
        throw new QuorateError('unavailable', `${toNodeId(this.#options.self)} is no longer the leader: retry`);
      await this.transfer(to);
    } catch (error) {
      const { code, message } = error instanceof QuorateError ? error : { code: '', message: toError(error).message };
      const errorCode = transferErrorCodes.find((known) => known === code) ?? 'conflict';
      this.#options.link.send(peer, { kind: 'not-handed-over', id, code: errorCode, reason: message });
    }
  }

  /**
   * If this node is the leader, transfers leadership so that the cluster does not have to wait for an election timeout.
   * Tries the voters one by one for at most `limits.handOverMs`. Never rejects.
   */
  async leave(): Promise<void> {
    const { clock, logger } = this.#options;
    const deadlineMs = clock.monotonicMs() + limits.handOverMs;
    const tried = new Set<ReplicaId>();
    for (;;) {
      const remainingMs = deadlineMs - clock.monotonicMs();
      const target = this.#isLeader && remainingMs > 0 ? this.#chooseSuccessor(tried) : null;
      if (target === null) return;
      tried.add(target);
      const sleeper = new Sleeper(clock);
      const timeout = sleeper.sleep(remainingMs).then(() => Promise.reject(new Error('it took too long')));
      await Promise.race([this.executeTransfer(toNodeId(target), 'stopping'), timeout]).catch((error: unknown) =>
        logger.warn(
          { to: toNodeId(target), error: toError(error).message },
          'a node did not become the leader in time, while this leader stops. If no other one does, the nodes elect a leader by themselves',
        ),
      );
      sleeper.wake();
    }
  }
}

const isHealthTransfer = ({ why: reason }: LeadershipTransfer): boolean =>
  reason === 'slow disk' || reason === 'low space';

function toDiskHealth(report: Report | null): DiskHealth | null {
  if (report === null) return null;
  const { writeMicros, space } = report;
  return { writeMs: writeMicros === null ? null : writeMicros / 1_000, space };
}
