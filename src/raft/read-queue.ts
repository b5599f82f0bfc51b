/**
 * ReadIndex requests that are waiting for the leader to confirm its leadership (thesis 6.4, rule D1 in
 * docs/protocol.md).
 *
 * A read joins the first heartbeat round that is sent after it arrives, and is confirmed once a majority has echoed
 * that round or a later one. The leader numbers the rounds and tracks each voter's highest echo, so a delayed echo of
 * an earlier round cannot confirm a newer read.
 */
import type { LogIndex, ReplicaId } from './types.ts';

export interface ReadRequest {
  readonly requestId: string;
  /** The replica that requested the read: the leader itself or a follower. */
  readonly from: ReplicaId;
}

interface PendingRead extends ReadRequest {
  readonly index: LogIndex;
  readonly round: number;
}

/** Reads beyond this limit are rejected immediately, so that they do not hang until their deadline. */
const maxPendingReads = 65_536;

export class ReadQueue {
  /** The most recently started round. */
  round = 0;
  #confirmedRound = 0;
  /** In ascending order of round. */
  #pending: PendingRead[] = [];
  /**
   * Reads that arrived before the first commit of the term. They have no index yet, because the commit index of a new
   * leader may be stale.
   */
  #awaitingFirstCommit: ReadRequest[] = [];

  /** Returns false if the queue is full. `index` is the commit index, or null before the first commit of the term. */
  add(requestId: string, from: ReplicaId, index: LogIndex | null): boolean {
    if (this.#pending.length + this.#awaitingFirstCommit.length >= maxPendingReads) return false;
    if (index === null) this.#awaitingFirstCommit.push({ requestId, from });
    else this.#pending.push({ requestId, from, index, round: this.round + 1 });
    return true;
  }

  /** Assigns `index` to the reads that were waiting for the first commit of the term. */
  onFirstCommit(index: LogIndex): void {
    const reads = this.#awaitingFirstCommit;
    this.#awaitingFirstCommit = [];
    for (const read of reads) this.#pending.push({ ...read, index, round: this.round + 1 });
  }

  /** Whether reads are waiting for the next round, and no round is in flight. */
  get shouldStartRound(): boolean {
    return this.#hasReadsForNextRound && this.#confirmedRound === this.round;
  }

  /**
   * Starts the next round if reads are waiting for it. Does so even while a round is in flight, because its messages
   * may have been lost.
   */
  startRound(): void {
    if (this.#hasReadsForNextRound) this.round += 1;
  }

  get #hasReadsForNextRound(): boolean {
    const newest = this.#pending.at(-1);
    return newest !== undefined && newest.round > this.round;
  }

  /** Records that a majority has echoed `round`, and returns the reads that are now confirmed. */
  confirm(round: number): readonly PendingRead[] {
    if (round <= this.#confirmedRound) return [];
    this.#confirmedRound = round;
    const firstWaiting = this.#pending.findIndex((read) => read.round > round);
    return this.#pending.splice(0, firstWaiting < 0 ? this.#pending.length : firstWaiting);
  }

  /** Removes and returns all pending reads. Called when the leader steps down. */
  removeAll(): readonly ReadRequest[] {
    const abandoned = [...this.#pending, ...this.#awaitingFirstCommit];
    this.#pending = [];
    this.#awaitingFirstCommit = [];
    return abandoned;
  }
}
