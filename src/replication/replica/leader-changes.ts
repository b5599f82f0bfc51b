/**
 * Starts leadership transfers, and notifies the callers that are waiting for a new leader: the transferring leader and
 * the node that requested the transfer. Each caller gets exactly one outcome.
 */
import { type ErrorCode, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { TransferResult } from '../../raft/options.ts';
import type { Raft } from '../../raft/raft.ts';
import { toNodeId, type ReplicaId, type Term } from '../../raft/types.ts';

export interface ElectedLeader {
  readonly leader: ReplicaId;
  readonly term: Term;
}

export interface PendingLeaderChange {
  /** Resolves with the leader of a later term. Rejects if the same replica is reelected, on timeout, or on `fail`. */
  readonly nextLeader: Promise<ElectedLeader>;
  readonly fail: (error: QuorateError) => void;
}

interface Waiter {
  readonly previous: ElectedLeader;
  /** The transfer target if this replica is transferring leadership, or null otherwise. */
  readonly target: ReplicaId | null;
  readonly settle: (outcome: ElectedLeader | QuorateError) => void;
}

export interface LeaderChangeTrackerOptions {
  readonly self: ReplicaId;
  readonly core: Pick<Raft, 'role' | 'term' | 'transfer' | 'transferTarget'>;
  /** Schedules an iteration of the replica's loop, which sends the core's pending messages. */
  readonly wake: () => void;
  readonly clock: Clock;
}

export class LeaderChangeTracker {
  readonly #options: LeaderChangeTrackerOptions;
  readonly #waiters = new Set<Waiter>();
  #isClosed = false;

  constructor(options: LeaderChangeTrackerOptions) {
    this.#options = options;
  }

  /** Waits for a leader other than `previous`, in a later term. */
  waitForChange(previous: ElectedLeader, target: ReplicaId | null = null): PendingLeaderChange {
    const { promise, resolve, reject } = Promise.withResolvers<ElectedLeader>();
    const { transferDeadlineMs: timeoutMs } = limits;
    const settle = (outcome: ElectedLeader | QuorateError): void => {
      if (!this.#waiters.delete(waiter)) return;
      cancelDeadline();
      if (outcome instanceof QuorateError) reject(outcome);
      else resolve(outcome);
    };
    const waiter: Waiter = { previous, target, settle };
    this.#waiters.add(waiter);
    const cancelDeadline = this.#options.clock.after(timeoutMs, () => {
      const message = `no new leader was elected within ${timeoutMs} ms: see \`quorate cluster status\``;
      settle(new QuorateError('unavailable', message));
    });
    return { nextLeader: promise, fail: settle };
  }

  /** Called when this replica learns that `leader` is the leader of `term`. */
  onLeaderElected(term: Term, leader: ReplicaId): void {
    for (const { previous, settle } of [...this.#waiters]) {
      if (term <= previous.term) continue;
      if (leader !== previous.leader) settle({ leader, term });
      else settle(new QuorateError('unavailable', `${toNodeId(leader)} was re-elected in term ${term}: retry`));
    }
  }

  /**
   * Brings `target` up to date and transfers leadership to it (thesis 3.10). Resolves with the next leader. Rejects
   * with `conflict` if `target` is not eligible, and with `unavailable` if no other replica was elected.
   */
  transfer(target: ReplicaId): Promise<ElectedLeader> {
    const { core, self } = this.#options;
    const result = this.#isClosed ? 'not-leader' : core.transfer(target);
    if (result !== 'started') return Promise.reject(createTransferError(result, target));
    this.#options.wake();
    return this.waitForChange({ leader: self, term: core.term }, target).nextLeader;
  }

  /** Fails any transfer that the core has aborted while this replica is still the leader. */
  failAbortedTransfers(): void {
    const { core } = this.#options;
    if (core.role !== 'leader' || core.transferTarget !== null) return;
    for (const { previous, target, settle } of this.#waiters) {
      if (target === null || previous.term !== core.term) continue;
      const message = `leadership transfer to ${toNodeId(target)} timed out because it is unresponsive or too far behind: retry later or choose another node`;
      settle(new QuorateError('unavailable', message));
    }
  }

  /** Rejects all waiters, because the replica is stopping. */
  close(error: QuorateError): void {
    this.#isClosed = true;
    for (const { settle } of [...this.#waiters]) settle(error);
  }
}

const transferErrors: Readonly<Record<Exclude<TransferResult, 'started'>, readonly [ErrorCode, string]>> = {
  'not-leader': ['unavailable', 'this node is no longer the leader, so retry the request'],
  'already-leader': ['conflict', 'it is already the leader'],
  'not-a-voter': ['conflict', 'it is not a voter'],
  'transfer-in-progress': ['conflict', 'another transfer is in progress, so retry in a second'],
};

function createTransferError(result: Exclude<TransferResult, 'started'>, target: ReplicaId): QuorateError {
  const [code, reason] = transferErrors[result];
  return new QuorateError(code, `cannot transfer leadership to ${toNodeId(target)}: ${reason}`);
}
