/**
 * Blocks on their way into the log, seen from the node that built them (rules C1, C2).
 *
 * A block is sent to the leader of one term. It is committed when this node applies it from its own log. It is
 * certainly lost when this node applies an entry of a later term first; then the node sends it to the new leader. At
 * the deadline, the outcome is unknown. Every block resolves exactly once (bug l12).
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import { LatencyHistogram } from '../../platform/latency-histogram.ts';
import type { Raft } from '../../raft/raft.ts';
import type { Term } from '../../raft/types.ts';
import type { Inbox } from './inbox.ts';

/** `alone`: on the disk of this node alone, in mode AP (rule H1). */
export type ProposalOutcome = 'committed' | 'alone' | 'unknown';

interface Pending {
  readonly id: string;
  readonly payload: Uint8Array;
  readonly sinceMs: number;
  readonly resolve: (outcome: ProposalOutcome) => void;
  readonly cancelDeadline: () => void;
  /** The term that the block was sent for; null while it waits for a leader. */
  term: Term | null;
  sentAtMs: number;
}

export interface ProposalsOptions {
  readonly clock: Clock;
  /** Brings a block to the leader, and may lose it. */
  readonly inbox: Pick<Inbox, 'send'>;
}

export class Proposals {
  /** From the block being built to its entry being applied on this node. */
  readonly commits = new LatencyHistogram();
  readonly #options: ProposalsOptions;
  readonly #pending = new Map<string, Pending>();
  /** The term whose leader is known now. */
  #leaderTerm: Term | null = null;
  #highestAppliedTerm = 0;

  constructor(options: ProposalsOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#pending.size;
  }

  /** Resolves once the block is committed, or with `unknown` at its deadline. Never rejects. */
  submit(id: string, payload: Uint8Array): Promise<ProposalOutcome> {
    return new Promise((resolve) => {
      const cancelDeadline = this.#options.clock.after(limits.writeDeadlineMs, () => this.#resolve(id, 'unknown'));
      const sinceMs = this.#options.clock.monotonicMs();
      const pending: Pending = { id, payload, sinceMs, resolve, cancelDeadline, term: null, sentAtMs: 0 };
      this.#pending.set(id, pending);
      this.#send(pending);
    });
  }

  /** There is a leader in `term`, or none is known. */
  leaderChanged(term: Term | null): void {
    this.#leaderTerm = term;
    for (const pending of this.#pending.values()) this.#send(pending);
  }

  /** An entry with these blocks was applied from this node's own log. */
  applied(term: Term, blockIds: readonly string[]): void {
    for (const id of blockIds) this.#resolve(id, 'committed');
    if (term <= this.#highestAppliedTerm) return;
    this.#highestAppliedTerm = term;
    for (const pending of this.#pending.values()) {
      if (pending.term === null || pending.term >= term) continue;
      pending.term = null;
      this.#send(pending);
    }
  }

  /**
   * A base beyond the last applied entry was installed. This node cannot know whether blocks that it sent before are
   * below the base or lost (rule C2).
   */
  baseInstalled(term: Term): void {
    for (const { id, term: sentIn } of this.#pending.values()) if (sentIn !== null) this.#resolve(id, 'unknown');
    this.#highestAppliedTerm = Math.max(this.#highestAppliedTerm, term);
  }

  /** Sends a block again when it has not come into this node's log for a while: it may have been lost. */
  tick(): void {
    const due = this.#options.clock.monotonicMs() - limits.forwardRetryMs;
    for (const pending of this.#pending.values()) {
      if (pending.term !== null && pending.term === this.#leaderTerm && pending.sentAtMs <= due)
        this.#transmit(pending);
    }
  }

  /** The node stops, or has no leader: no block can be confirmed in time. */
  abandon(): void {
    for (const id of [...this.#pending.keys()]) this.#resolve(id, 'unknown');
  }

  #send(pending: Pending): void {
    if (pending.term !== null || this.#leaderTerm === null) return;
    // The log has entries of a later term already, so this leader takes no blocks. The next one will be announced.
    if (this.#leaderTerm < this.#highestAppliedTerm) return;
    pending.term = this.#leaderTerm;
    this.#transmit(pending);
  }

  #transmit(pending: Pending): void {
    if (pending.term === null) return;
    pending.sentAtMs = this.#options.clock.monotonicMs();
    this.#options.inbox.send(pending.term, pending.payload);
  }

  #resolve(id: string, outcome: ProposalOutcome): void {
    const pending = this.#pending.get(id);
    if (pending === undefined) return;
    this.#pending.delete(id);
    pending.cancelDeadline();
    if (outcome === 'committed') this.commits.add(this.#options.clock.monotonicMs() - pending.sinceMs);
    pending.resolve(outcome);
  }
}

/** Why a write could not be confirmed, for the client. */
export function writeUnavailable({ leader, lostTail }: Pick<Raft, 'leader' | 'lostTail'>): QuorateError {
  if (lostTail !== null && leader === null) {
    const message = `no leader, and the disk of this node lost log entries that it had confirmed, up to entry ${lostTail.index}: start the other nodes, then send the spans again`;
    return new QuorateError('unavailable', message);
  }
  const why =
    leader === null
      ? 'no majority of the voters can be reached, so the spans may be stored or not'
      : 'no majority of the voters confirmed the spans in time, so they may be stored or not';
  return new QuorateError('unavailable', `${why}: send them again. Spans sent twice are shown once`);
}
