/**
 * The leader's view of one follower (thesis 3.5, 10.2.1).
 *
 *   0 <= match < next
 *
 * In `probe`, the leader has not yet found where the follower's log matches its own, and sends one append at a time. In
 * `replicate`, it pipelines appends, up to a limit on the messages and bytes in flight. A `Progress` belongs to one
 * replication session: one term of the leader and one boot of the follower.
 */
import { invariant } from './invariant.ts';
import { asIndex, type BootId, type LogIndex } from './types.ts';

export interface InflightLimits {
  readonly maxMessages: number;
  readonly maxBytes: number;
}

export class Progress {
  readonly #inflightLimits: InflightLimits;
  state: 'probe' | 'replicate' = 'probe';
  match = asIndex(0);
  next: LogIndex;
  /** Included in every append and heartbeat, and echoed in the replies. */
  session: number;
  /** The follower's boot ID in this session. Null until its first reply. */
  boot: BootId | null = null;
  /** Whether the follower has replied since the last quorum check. */
  recentlyActive = false;
  /** The highest read round that the follower has echoed in this session (rule D1 in docs/protocol.md). */
  echoedRound = 0;
  /** The last commit index that was sent to the follower. */
  sentCommit = asIndex(0);
  /** The follower is notified immediately when entries up to this index commit. */
  awaitedIndex: LogIndex;
  #probeSent = false;
  #inflight: { readonly last: LogIndex; readonly bytes: number }[] = [];
  #inflightBytes = 0;
  /** Heartbeat replies since the last acknowledgement. After two, the appends in flight may have been lost. */
  #heartbeatsSinceAck = 0;

  constructor(next: LogIndex, session: number, inflightLimits: InflightLimits) {
    this.next = next;
    this.awaitedIndex = asIndex(next - 1);
    this.session = session;
    this.#inflightLimits = inflightLimits;
  }

  /** Whether flow control currently forbids sending entries. */
  get isPaused(): boolean {
    if (this.state === 'probe') return this.#probeSent;
    return (
      this.#inflight.length >= this.#inflightLimits.maxMessages || this.#inflightBytes >= this.#inflightLimits.maxBytes
    );
  }

  get inflightMessages(): number {
    return this.#inflight.length;
  }

  /** Records an append that ends at `last`. For an empty probe, `last` is `next` - 1. */
  onAppendSent(last: LogIndex, bytes: number): void {
    if (this.state === 'probe') {
      this.#probeSent = true;
      return;
    }
    this.#inflight.push({ last, bytes });
    this.#inflightBytes += bytes;
    this.next = asIndex(last + 1);
  }

  /** Records that the follower's log matches up to `match`. A delayed acknowledgement never lowers the match index. */
  onAppendAccepted(match: LogIndex): void {
    this.#heartbeatsSinceAck = 0;
    while (this.#inflight[0] !== undefined && this.#inflight[0].last <= match) {
      this.#inflightBytes -= this.#inflight.shift()?.bytes ?? 0;
    }
    if (this.state === 'probe') this.#becomeReplicate(match);
    if (match <= this.match) return;
    this.match = match;
    this.next = asIndex(Math.max(this.next, match + 1));
  }

  /**
   * Records that the follower's log does not match at `rejectedIndex`, but may match at `hintIndex`. Ignores a stale
   * rejection, which refers to an index that has since matched, or to an earlier probe.
   */
  onAppendRejected(rejectedIndex: LogIndex, hintIndex: LogIndex): void {
    if (this.state === 'replicate') {
      if (rejectedIndex > this.match) this.becomeProbe();
      return;
    }
    if (rejectedIndex !== this.next - 1) return;
    this.next = asIndex(Math.max(Math.min(rejectedIndex, hintIndex + 1), this.match + 1));
    this.#probeSent = false;
  }

  /** Returns true if the appends in flight may have been lost, in which case the leader should probe. */
  onHeartbeatReply(): boolean {
    this.#probeSent = false;
    if (this.#inflight.length === 0) return false;
    this.#heartbeatsSinceAck += 1;
    return this.#heartbeatsSinceAck >= 2;
  }

  becomeProbe(): void {
    this.state = 'probe';
    this.next = asIndex(this.match + 1);
    this.#resetInflight();
  }

  #becomeReplicate(match: LogIndex): void {
    this.state = 'replicate';
    this.next = asIndex(Math.max(match, this.match) + 1);
    this.#resetInflight();
    invariant(this.match < this.next, 'the match index must be less than the next index');
  }

  #resetInflight(): void {
    this.#probeSent = false;
    this.#inflight = [];
    this.#inflightBytes = 0;
    this.#heartbeatsSinceAck = 0;
  }
}
