/**
 * Hands the lead over, and tells callers that wait for another leader: the leader that hands over, and a node that asked
 * for it. Each gets one outcome (bug l12).
 */
import { type ErrorCode, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { TransferResult } from '../../raft/options.ts';
import type { Raft } from '../../raft/raft.ts';
import { toNodeId, type ReplicaId, type Term } from '../../raft/types.ts';

export interface NewLeader {
  readonly leader: ReplicaId;
  readonly term: Term;
}

export interface LeaderChange {
  /** The leader of a later term. Rejects when that is the same replica again, at the deadline, and by `fail`. */
  readonly next: Promise<NewLeader>;
  readonly fail: (error: QuorateError) => void;
}

interface Waiting {
  readonly from: NewLeader;
  /** Of a hand-over by this replica: the one that is to take over. Otherwise null. */
  readonly target: ReplicaId | null;
  readonly answer: (outcome: NewLeader | QuorateError) => void;
}

export interface LeaderChangesOptions {
  readonly self: ReplicaId;
  readonly core: Pick<Raft, 'role' | 'term' | 'transfer' | 'transferTarget'>;
  /** Asks for a turn of the driver, which sends what the core has to send. */
  readonly wake: () => void;
  readonly clock: Clock;
}

export class LeaderChanges {
  readonly #options: LeaderChangesOptions;
  readonly #waiting = new Set<Waiting>();
  #closed = false;

  constructor(options: LeaderChangesOptions) {
    this.#options = options;
  }

  /** Waits for another leader than `from`, in a later term. */
  after(from: NewLeader, target: ReplicaId | null = null): LeaderChange {
    const { promise, resolve, reject } = Promise.withResolvers<NewLeader>();
    const { transferDeadlineMs: deadlineMs } = limits;
    const answer = (outcome: NewLeader | QuorateError): void => {
      if (!this.#waiting.delete(waiting)) return;
      cancelDeadline();
      if (outcome instanceof QuorateError) reject(outcome);
      else resolve(outcome);
    };
    const waiting: Waiting = { from, target, answer };
    this.#waiting.add(waiting);
    const cancelDeadline = this.#options.clock.after(deadlineMs, () =>
      answer(
        new QuorateError(
          'unavailable',
          `no other leader was elected within ${deadlineMs} ms: \`quorate cluster status\` shows which nodes are missing`,
        ),
      ),
    );
    return { next: promise, fail: answer };
  }

  /** This replica has learned that `leader` leads `term`. */
  announced(term: Term, leader: ReplicaId): void {
    for (const { from, answer } of [...this.#waiting]) {
      if (term <= from.term) continue;
      const again = leader === from.leader;
      answer(
        again
          ? new QuorateError('unavailable', `${toNodeId(leader)} was elected again, in term ${term}: retry`)
          : { leader, term },
      );
    }
  }

  /**
   * As leader, brings `target` up to date and has it elected (thesis 3.10). Resolves with the next leader, if that is
   * another replica. Rejects with `conflict` when `target` cannot take over, and with `unavailable` when no other
   * replica was elected.
   */
  handOver(target: ReplicaId): Promise<NewLeader> {
    const { core, self } = this.#options;
    const result = this.#closed ? 'not-leader' : core.transfer(target);
    if (result !== 'begun') return Promise.reject(refused(result, target));
    this.#options.wake();
    return this.after({ leader: self, term: core.term }, target).next;
  }

  /** Fails a hand-over that the core has given up, while this replica still leads. */
  noteGivenUp(): void {
    const { core } = this.#options;
    if (core.role !== 'leader' || core.transferTarget !== null) return;
    for (const { from, target, answer } of this.#waiting) {
      if (target === null || from.term !== core.term) continue;
      const message = `${toNodeId(target)} did not become the leader in time, because it does not answer or is too far behind: retry later, or choose another node`;
      answer(new QuorateError('unavailable', message));
    }
  }

  /** This replica stops: rejects everything that waits. */
  close(error: QuorateError): void {
    this.#closed = true;
    for (const { answer } of [...this.#waiting]) answer(error);
  }
}

const refusals: Readonly<Record<Exclude<TransferResult, 'begun'>, readonly [ErrorCode, string]>> = {
  'not-leader': ['unavailable', 'this node is no longer the leader. Retry'],
  'leads-already': ['conflict', 'it is the leader already'],
  'not-a-voter': ['conflict', 'only voters can become the leader'],
  'under-way': ['conflict', 'another hand-over is in progress. Retry in a second'],
};

/** Why a hand-over to `target` was not begun. */
function refused(result: Exclude<TransferResult, 'begun'>, target: ReplicaId): QuorateError {
  const [code, reason] = refusals[result];
  return new QuorateError(code, `${toNodeId(target)} does not become the leader: ${reason}`);
}
