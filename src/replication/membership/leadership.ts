/**
 * Transfers leadership to another voter (thesis 3.10, rule G2 in docs/protocol.md), on an operator's request and before
 * shutdown. An operator can send the request to any node. A follower forwards it to the leader, and then waits until it
 * observes a new leader.
 */
import { toError, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { Sleeper } from '../../platform/timers.ts';
import { listReplicas } from '../../raft/configuration.ts';
import { asIndex, type NodeId, toNodeId, type ReplicaId, type Term } from '../../raft/types.ts';
import type { ElectedLeader } from '../replica/leader-changes.ts';
import type { Replica } from '../replica/replica.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import { transferErrorCodes, type TransferReason, truncateLongString } from '../transport/transport.ts';
import type { DiskHealth, TransferCandidate } from './health-transfer.ts';
import type { LeaderRequestRouter } from './leader-requests.ts';
import type { LeadershipTransfer, PeerRegistry, PeerReport } from './peers.ts';
import type { QuorumGuard, QuorumShortfall } from './quorum-guard.ts';
import { chooseSuccessor } from './successor.ts';

export interface LeadershipManagerOptions {
  readonly self: ReplicaId;
  readonly bootId: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replica: Replica;
  readonly peers: PeerRegistry;
  readonly link: PeerLink;
  readonly requestRouter: LeaderRequestRouter;
  readonly quorumGuard: Pick<QuorumGuard, 'findShortfall'>;
}

export interface LeaderInfo {
  readonly leader: NodeId;
  readonly term: Term;
}

export class LeadershipManager {
  readonly #options: LeadershipManagerOptions;
  /** The last request ID from each peer, so that a duplicate message is executed only once. */
  readonly #lastRequestIds = new Map<NodeId, string>();
  #requestCount = 0;
  #lastLocalTransfer: LeadershipTransfer | null = null;
  #lastLocalHealthTransferMs: number | null = null;

  constructor(options: LeadershipManagerOptions) {
    this.#options = options;
    options.link.register({ 'hand-over': ({ id, to }, sender) => void this.#onTransferRequest(sender.node, id, to) });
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
    const reportedMs = this.#options.peers.findLastTransfer(isHealthTransfer)?.atMs ?? null;
    const timesMs = [this.#lastLocalHealthTransferMs, reportedMs].filter((timeMs) => timeMs !== null);
    return timesMs.length === 0 ? null : Math.max(...timesMs);
  }

  /**
   * Transfers leadership to `targetNode`, or to the best candidate if it is null. Resolves with the new leader, which
   * is usually but not always the target. Rejects with `bad-request` if the target is unknown, `conflict` if it is not
   * eligible, and `unavailable` if the transfer failed.
   */
  async transfer(targetNode: NodeId | null): Promise<LeaderInfo> {
    const { replica } = this.#options;
    const members = listReplicas(replica.configuration.configuration).map(toNodeId);
    if (targetNode !== null && !members.includes(targetNode)) {
      throw new QuorateError(
        'bad-request',
        `${targetNode} is not a member of this cluster: choose one of ${members.join(', ')}`,
      );
    }
    const { leader, term } = replica.status;
    if (leader === null)
      throw new QuorateError('unavailable', 'no leader is currently known: retry in a few seconds or try another node');
    const electedLeader = await (this.#isLeader
      ? this.executeTransfer(targetNode, 'asked')
      : this.#forwardTransfer({ leader, term }, targetNode));
    return { leader: toNodeId(electedLeader.leader), term: electedLeader.term };
  }

  /** Like `transfer`, but this node must be the leader. */
  async executeTransfer(targetNode: NodeId | null, reason: TransferReason): Promise<ElectedLeader> {
    const { replica, logger, clock, self } = this.#options;
    const { term } = replica.status;
    const target = targetNode === null ? this.#chooseSuccessor(new Set()) : this.#resolveTarget(targetNode);
    if (target === null) throw new QuorateError('conflict', this.#explainNoSuccessor());
    const electedLeader = await replica.leaderChanges.transfer(target);
    if (electedLeader.leader === target) {
      logger.info({ ...electedLeader, why: reason }, 'transferred leadership');
      const atMs = clock.monotonicMs();
      this.#lastLocalTransfer = { from: toNodeId(self), to: toNodeId(target), why: reason, term, atMs };
      if (isHealthTransfer(this.#lastLocalTransfer)) this.#lastLocalHealthTransferMs = atMs;
    }
    return electedLeader;
  }

  #resolveTarget(targetNode: NodeId): ReplicaId {
    const { self } = this.#options;
    if (targetNode === toNodeId(self)) throw new QuorateError('conflict', `${targetNode} is already the leader`);
    const target = this.#voters.find((voter) => toNodeId(voter) === targetNode);
    if (target === undefined)
      throw new QuorateError(
        'conflict',
        `${targetNode} cannot become leader because it is not a voter: choose one of ${this.#voters.map(toNodeId).join(', ')}`,
      );
    const shortfall = this.#findShortfall(target);
    if (shortfall === null) return target;
    throw new QuorateError(
      'conflict',
      `${targetNode} cannot become leader: ${shortfall.reason}. Choose another node, or retry once that is repaired`,
    );
  }

  #findShortfall(target: ReplicaId): QuorumShortfall | null {
    return this.#options.quorumGuard.findShortfall({ kind: 'transfer', voters: this.#voters, target });
  }

  #explainNoSuccessor(): string {
    const reasons = this.transferCandidates.map(
      ({ voter }) => this.#findShortfall(voter)?.reason ?? `${toNodeId(voter)} is catching up`,
    );
    if (reasons.length === 0) return 'there is no other voter: add a node first';
    return `no other voter can become leader: ${[...new Set(reasons)].join('; ')}. Retry once one of them is ready`;
  }

  /** Returns the best candidate for leadership, or null if no voter is eligible. */
  #chooseSuccessor(excludedVoters: ReadonlySet<ReplicaId>): ReplicaId | null {
    const candidates = this.transferCandidates.filter(
      ({ voter }) => !excludedVoters.has(voter) && this.#findShortfall(voter) === null,
    );
    return chooseSuccessor(candidates, this.#options.replica.status.commit);
  }

  /** The other voters, with their state as known to this node. */
  get transferCandidates(): readonly TransferCandidate[] {
    const { self, peers, replica } = this.#options;
    const { followers } = replica;
    const otherVoters = this.#voters.filter((voter) => voter !== self);
    return otherVoters.map((voter) => {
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

  #forwardTransfer(currentLeader: ElectedLeader, targetNode: NodeId | null): Promise<ElectedLeader> {
    const { bootId, replica, requestRouter } = this.#options;
    this.#requestCount += 1;
    const { nextLeader, fail } = replica.leaderChanges.waitForChange(currentLeader);
    // The leader responds only on failure. On success, this node observes the new leader directly.
    const rejection = requestRouter.send<QuorateError | null>({
      executeLocally: () => null,
      createMessage: (id) => ({ kind: 'hand-over', id, to: targetNode }),
      id: `${bootId}:${this.#requestCount}`,
      noLeaderResult: null,
      timeoutResult: null,
    });
    void rejection.then((error) => error !== null && fail(error));
    return nextLeader;
  }

  /** Handles a forwarded request. Responds only on failure, because the peer observes the new leader directly. */
  async #onTransferRequest(peer: NodeId, id: string, targetNode: NodeId | null): Promise<void> {
    if (this.#lastRequestIds.get(peer) === id) return;
    this.#lastRequestIds.set(peer, id);
    try {
      if (!this.#isLeader)
        throw new QuorateError('unavailable', `${toNodeId(this.#options.self)} is no longer the leader: retry`);
      await this.transfer(targetNode);
    } catch (error) {
      const { code, message } = error instanceof QuorateError ? error : { code: '', message: toError(error).message };
      const errorCode = transferErrorCodes.find((candidate) => candidate === code) ?? 'conflict';
      this.#options.link.send(peer, {
        kind: 'not-handed-over',
        id,
        code: errorCode,
        reason: truncateLongString(message),
      });
    }
  }

  /**
   * If this node is the leader, transfers leadership so that the cluster does not have to wait for an election timeout.
   * Tries the voters one by one for at most `limits.shutdownTransferMs`. Never rejects.
   */
  async transferIfLeader(): Promise<void> {
    const { clock, logger } = this.#options;
    const deadlineMs = clock.monotonicMs() + limits.shutdownTransferMs;
    const triedVoters = new Set<ReplicaId>();
    for (;;) {
      const remainingMs = deadlineMs - clock.monotonicMs();
      const target = this.#isLeader && remainingMs > 0 ? this.#chooseSuccessor(triedVoters) : null;
      if (target === null) return;
      triedVoters.add(target);
      const sleeper = new Sleeper(clock);
      const timeout = sleeper.sleep(remainingMs).then(() => Promise.reject(new Error('timed out')));
      await Promise.race([this.executeTransfer(toNodeId(target), 'stopping'), timeout]).catch((error: unknown) =>
        logger.warn(
          { to: toNodeId(target), error: toError(error).message },
          'leadership transfer failed during shutdown; the remaining nodes will hold an election if no other transfer succeeds',
        ),
      );
      sleeper.wake();
    }
  }
}

const isHealthTransfer = ({ why: reason }: LeadershipTransfer): boolean =>
  reason === 'slow disk' || reason === 'low space';

function toDiskHealth(report: PeerReport | null): DiskHealth | null {
  if (report === null) return null;
  const { writeMicros, space } = report;
  return { writeMs: writeMicros === null ? null : writeMicros / 1_000, space };
}
