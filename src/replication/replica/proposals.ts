/**
 * Tracks the blocks that this node has built until they are committed (rules C1, C2 in docs/protocol.md).
 *
 * A block is sent to the leader of one term, and is known to be committed when this node applies it. If this node first
 * applies an entry of a later term, the block is certainly lost, and is resent to the new leader. At the deadline, the
 * outcome is unknown. Every proposal resolves exactly once.
 *
 * A block is *overdue* if it is still on its way at its deadline. New blocks wait here until no block is overdue.
 * Otherwise they would queue behind it and miss their deadlines too, and with the clients' retries, a congested link
 * would never drain (rule C11).
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { LatencyHistogram } from '../../platform/latency-histogram.ts';
import type { Raft } from '../../raft/raft.ts';
import type { Term } from '../../raft/types.ts';
import type { Inbox } from './inbox.ts';
import { LossDetector, type LossDetectorOptions } from './loss-detector.ts';

/** `alone` means that the block is durable only in this node's local log, in AP mode (rule H1). */
export type ProposalOutcome = 'committed' | 'alone' | 'unknown';

interface PendingProposal {
  readonly id: string;
  readonly payload: Uint8Array;
  readonly submittedAtMs: number;
  readonly resolve: (outcome: ProposalOutcome) => void;
  readonly cancelDeadline: () => void;
  /** The term for which the block was sent, or null while it is waiting for a leader. */
  term: Term | null;
  /** Watches the last transmission for `term`. */
  lossDetector: LossDetector | null;
  /** How often the leader has received the block without appending it. */
  dropCount: number;
}

export interface ProposalTrackerOptions extends LossDetectorOptions {
  /** Delivers a block to the leader, unreliably. */
  readonly inbox: Pick<Inbox, 'send'>;
}

export class ProposalTracker {
  /** The latency from building a block to applying its entry on this node. */
  readonly commitLatency = new LatencyHistogram();
  readonly #options: ProposalTrackerOptions;
  readonly #pending = new Map<string, PendingProposal>();
  /** The overdue blocks of the current leader's term, by ID. */
  readonly #overdue = new Map<string, LossDetector>();
  /** The term of the current leader, or null if none is known. */
  #leaderTerm: Term | null = null;
  #highestAppliedTerm = 0;

  constructor(options: ProposalTrackerOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#pending.size;
  }

  /** Resolves once the block is committed, or with `unknown` at its deadline. Never rejects. */
  submit(id: string, payload: Uint8Array): Promise<ProposalOutcome> {
    return new Promise((resolve) => {
      const cancelDeadline = this.#options.clock.after(limits.writeDeadlineMs, () => this.#expire(pending));
      const submittedAtMs = this.#options.clock.monotonicMs();
      const pending: PendingProposal = {
        id,
        payload,
        submittedAtMs,
        resolve,
        cancelDeadline,
        term: null,
        lossDetector: null,
        dropCount: 0,
      };
      this.#pending.set(id, pending);
      this.#sendToCurrentLeader(pending);
    });
  }

  /** Called with the new leader's term, or with null if there is no leader. */
  onLeaderChange(term: Term | null): void {
    this.#leaderTerm = term;
    this.#overdue.clear();
    this.#sendWaitingBlocks();
  }

  /** Called after this node has applied an entry that contains these blocks. */
  onApplied(term: Term, blockIds: readonly string[]): void {
    for (const id of blockIds) this.#resolve(id, 'committed');
    if (this.#overdue.size > 0) this.#releaseOverdue(blockIds);
    if (term <= this.#highestAppliedTerm) return;
    this.#highestAppliedTerm = term;
    for (const pending of this.#pending.values()) {
      if (pending.term === null || pending.term >= term) continue;
      pending.term = null;
      this.#sendToCurrentLeader(pending);
    }
  }

  /**
   * Called after a base beyond the last applied entry has been installed. This node cannot tell whether the blocks that
   * it sent earlier are below the base or lost (rule C2).
   */
  onBaseInstalled(term: Term): void {
    for (const { id, term: sentTerm } of this.#pending.values()) if (sentTerm !== null) this.#resolve(id, 'unknown');
    this.#highestAppliedTerm = Math.max(this.#highestAppliedTerm, term);
    this.#releaseOverdue([...this.#overdue.keys()]);
  }

  /** Retransmits the blocks that the current leader has lost or dropped. */
  tick(): void {
    for (const pending of this.#pending.values()) {
      const { term, lossDetector } = pending;
      if (term === null || term !== this.#leaderTerm || lossDetector?.isLost(pending.dropCount) !== true) continue;
      if (lossDetector.delivery.state === 'delivered') pending.dropCount += 1;
      this.#transmit(pending, term);
    }
    if (this.#overdue.size === 0) return;
    this.#releaseOverdue([...this.#overdue].flatMap(([id, lossDetector]) => (lossDetector.isLost(0) ? [id] : [])));
  }

  #expire({ id, term, lossDetector }: PendingProposal): void {
    if (term !== null && term === this.#leaderTerm && lossDetector !== null) this.#overdue.set(id, lossDetector);
    this.#resolve(id, 'unknown');
  }

  #releaseOverdue(ids: readonly string[]): void {
    for (const id of ids) this.#overdue.delete(id);
    this.#sendWaitingBlocks();
  }

  #sendWaitingBlocks(): void {
    for (const pending of this.#pending.values()) this.#sendToCurrentLeader(pending);
  }

  /** Resolves all proposals with `unknown`, because the node is stopping or has no leader. */
  resolveAllAsUnknown(): void {
    for (const id of [...this.#pending.keys()]) this.#resolve(id, 'unknown');
  }

  #sendToCurrentLeader(pending: PendingProposal): void {
    if (pending.term !== null || this.#leaderTerm === null || this.#overdue.size > 0) return;
    // The log already has entries of a later term, so this leader is stale. Wait for the next one.
    if (this.#leaderTerm < this.#highestAppliedTerm) return;
    pending.term = this.#leaderTerm;
    pending.dropCount = 0;
    this.#transmit(pending, pending.term);
  }

  #transmit(pending: PendingProposal, term: Term): void {
    pending.lossDetector = new LossDetector(this.#options.inbox.send(term, pending.payload), this.#options);
  }

  #resolve(id: string, outcome: ProposalOutcome): void {
    const pending = this.#pending.get(id);
    if (pending === undefined) return;
    this.#pending.delete(id);
    pending.cancelDeadline();
    if (outcome === 'committed') this.commitLatency.add(this.#options.clock.monotonicMs() - pending.submittedAtMs);
    pending.resolve(outcome);
  }
}

/** Creates the client error for a write that could not be confirmed. */
export function createWriteUnavailableError({ leader, lostTail }: Pick<Raft, 'leader' | 'lostTail'>): QuorateError {
  if (lostTail !== null && leader === null) {
    const message = `no leader, and this node lost acknowledged log entries up to index ${lostTail.index}: see \`quorate cluster status\`, then retry the export`;
    return new QuorateError('unavailable', message);
  }
  const reason = leader === null ? 'no quorum is reachable' : 'timed out waiting for a quorum';
  return new QuorateError(
    'unavailable',
    `${reason}, so the spans may or may not have been stored: retry the export (duplicate spans are shown only once)`,
  );
}
