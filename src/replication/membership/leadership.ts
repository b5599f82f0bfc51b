/**
 * Hands the lead over to another voter (thesis 3.10, rule G2): when an operator asks for it, and before a node stops.
 * An operator can ask any node. A node that is not the leader passes the request on to the leader, and sees by itself
 * when another node has taken over.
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
import type { HandOver, Peers, Report } from './peers.ts';
import type { DiskHealth, ReliefCandidate } from './relief.ts';
import { bestSuccessor } from './successor.ts';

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
  /** The last request of each peer, so that a message that arrives twice is carried out once. */
  readonly #heard = new Map<NodeId, string>();
  #counter = 0;
  #lastHandOver: HandOver | null = null;
  #lastForHealth: HandOver | null = null;

  constructor(options: LeadershipOptions) {
    this.#options = options;
    options.link.register({ 'hand-over': (question, from) => void this.#receive(from.node, question) });
  }

  get #voters(): readonly ReplicaId[] {
    return this.#options.replica.configuration.configuration.voters;
  }

  get #leads(): boolean {
    return this.#options.replica.status.leader === this.#options.self;
  }

  /** The term in which this node leads; null while it does not. */
  get leadingTerm(): Term | null {
    return this.#leads ? this.#options.replica.status.term : null;
  }

  /** The newest hand-over that this node knows of: its own, or one that a peer reported. */
  get lastHandOver(): HandOver | null {
    const told = this.#options.peers.lastHandOver(() => true);
    const own = this.#lastHandOver;
    return own !== null && (told === null || own.term > told.term) ? own : told;
  }

  /** The newest hand-over by this node since its start. */
  get lastOwn(): HandOver | null {
    return this.#lastHandOver;
  }

  /** When a leader last handed over because of its disk, by the monotonic clock of this node; null: none is known. */
  get lastForHealthMs(): number | null {
    const told = this.#options.peers.lastHandOver(isForHealth);
    const times = [this.#lastForHealth, told].flatMap((one) => (one === null ? [] : [one.atMs]));
    return times.length === 0 ? null : Math.max(...times);
  }

  /**
   * Hands the lead to `to`, or, if that is null, to the voter that is best able to lead. Resolves with the new leader,
   * which is usually `to`, but may be another node. Rejects with `bad-request` if `to` is unknown, with `conflict` if
   * it cannot take over, and with `unavailable` if it did not take over.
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
    const taken = await (this.#leads ? this.handOver(to, 'asked') : this.#ask({ leader, term }, to));
    return { leader: toNodeId(taken.leader), term: taken.term };
  }

  /** Like `transfer`, but only for a node that is the leader. */
  async handOver(to: NodeId | null, why: TransferReason): Promise<NewLeader> {
    const { replica, logger, clock, self } = this.#options;
    const { term } = replica.status;
    const target = to === null ? this.#successor(new Set()) : this.#targetNamed(to);
    if (target === null)
      throw new QuorateError(
        'conflict',
        'no other voter can become the leader now: start the missing nodes, or wait until one has caught up. `quorate cluster status` shows both',
      );
    const taken = await replica.leaderChanges.transfer(target);
    if (taken.leader === target) {
      logger.info({ ...taken, why }, 'this node handed over to a new leader');
      this.#lastHandOver = { from: toNodeId(self), to: toNodeId(target), why, term, atMs: clock.monotonicMs() };
      if (isForHealth(this.#lastHandOver)) this.#lastForHealth = this.#lastHandOver;
    }
    return taken;
  }

  #targetNamed(to: NodeId): ReplicaId {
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

  /** The voter that is best able to lead; null if none is able to. */
  #successor(without: ReadonlySet<ReplicaId>): ReplicaId | null {
    const candidates = this.candidates.filter(({ voter }) => !without.has(voter));
    return bestSuccessor(candidates, this.#options.replica.status.commit);
  }

  /** The other voters, as this node sees them. */
  get candidates(): readonly ReliefCandidate[] {
    const { self, peers, replica } = this.#options;
    const { followers } = replica;
    const others = this.#voters.filter((voter) => voter !== self);
    return others.map((voter) => {
      const report = peers.get(toNodeId(voter))?.report ?? null;
      const match = followers?.get(voter)?.match ?? asIndex(0);
      return { voter, connected: this.#isConnected(voter), report, match, disk: diskOf(report) };
    });
  }

  /** The voter itself must be connected. If the disk of its node was replaced, that node is another replica now. */
  #isConnected(voter: ReplicaId): boolean {
    const peer = this.#options.peers.get(toNodeId(voter));
    return peer?.connected === true && peer.hello.replica === voter;
  }

  #ask(from: NewLeader, to: NodeId | null): Promise<NewLeader> {
    const { boot, replica, requests } = this.#options;
    this.#counter += 1;
    const { next, fail } = replica.leaderChanges.after(from);
    // The leader answers only if it does not hand over. Otherwise this node sees the new leader by itself.
    const refusal = requests.ask<QuorateError | null>({
      here: () => null,
      message: (id) => ({ kind: 'hand-over', id, to }),
      id: `${boot}:${this.#counter}`,
      noLeader: null,
      noAnswer: null,
    });
    void refusal.then((error) => error !== null && fail(error));
    return next;
  }

  /**
   * A peer passes on a request that only the leader can carry out. This node answers only if it fails: otherwise the
   * peer sees the new leader by itself.
   */
  async #receive(peer: NodeId, { id, to }: PeerMessage & { readonly kind: 'hand-over' }): Promise<void> {
    if (this.#heard.get(peer) === id) return;
    this.#heard.set(peer, id);
    try {
      if (!this.#leads)
        throw new QuorateError('unavailable', `${toNodeId(this.#options.self)} is no longer the leader: retry`);
      await this.transfer(to);
    } catch (error) {
      const { code, message } = error instanceof QuorateError ? error : { code: '', message: toError(error).message };
      const told = transferErrorCodes.find((one) => one === code) ?? 'conflict';
      this.#options.link.send(peer, { kind: 'not-handed-over', id, code: told, reason: message });
    }
  }

  /**
   * If this node is the leader, hands the lead over, so that the cluster need not wait for an election timeout. Tries
   * one voter after the other, for at most `limits.handOverMs`. Never rejects.
   */
  async leave(): Promise<void> {
    const { clock, logger } = this.#options;
    const deadlineMs = clock.monotonicMs() + limits.handOverMs;
    const tried = new Set<ReplicaId>();
    for (;;) {
      const leftMs = deadlineMs - clock.monotonicMs();
      const target = this.#leads && leftMs > 0 ? this.#successor(tried) : null;
      if (target === null) return;
      tried.add(target);
      const pause = new Sleeper(clock);
      const late = pause.sleep(leftMs).then(() => Promise.reject(new Error('it took too long')));
      await Promise.race([this.handOver(toNodeId(target), 'stopping'), late]).catch((error: unknown) =>
        logger.warn(
          { to: toNodeId(target), error: toError(error).message },
          'a node did not become the leader in time, while this leader stops. If no other one does, the nodes elect a leader by themselves',
        ),
      );
      pause.wake();
    }
  }
}

const isForHealth = ({ why }: HandOver): boolean => why === 'slow disk' || why === 'low space';

function diskOf(report: Report | null): DiskHealth | null {
  if (report === null) return null;
  const { writeMicros, space } = report;
  return { writeMs: writeMicros === null ? null : writeMicros / 1_000, space };
}
