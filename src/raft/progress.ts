/**
 * The leader's view of one follower (thesis 3.5, 10.2.1).
 *
 *   0 <= match < next
 *
 * In `probe`, the leader has not yet found where the follower's log matches its own, and sends one append at a time. In
 * `replicate`, it pipelines appends, up to a limit on the messages and bytes in flight. A `Progress` belongs to one
 * replication session: one term of the leader and one boot of the follower.
 *
 * Entries are sent again only after the follower has rejected a later append, or the connection has closed. Time alone
 * triggers only probes, which are small and queue behind the entries in flight (rule C11 in docs/protocol.md).
 */
import { invariant } from './invariant.ts';
import { asIndex, type BootId, type LogIndex } from './types.ts';

export interface InflightLimits {
  readonly maxMessages: number;
  readonly maxBytes: number;
}

const maxBackoffTicks = 16;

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
  /** Ticks since the follower last acknowledged new entries, or confirmed a part of an append (rule G2). */
  ticksSinceProgress = 0;
  /** In `probe`, the append at `next` is `due`, was `sent`, or is `overdue` because a heartbeat reply came first. */
  #probe: 'due' | 'sent' | 'overdue' = 'due';
  /** How often entries or a snapshot had to be sent again since `match` last advanced. */
  #lossCount = 0;
  #backoffTicks = 0;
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
    if (this.#backoffTicks > 0) return true;
    if (this.state === 'probe') return this.#probe === 'sent';
    // A follower that keeps dropping entries, for example because its disk is full, gets one append at a time.
    if (this.#lossCount > 1) return this.#inflight.length > 0;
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
      this.#probe = 'sent';
      return;
    }
    this.#inflight.push({ last, bytes });
    this.#inflightBytes += bytes;
    this.next = asIndex(last + 1);
  }

  /** Records a snapshot. It can be large, so its repetitions back off. */
  onSnapshotSent(): void {
    if (this.#probe === 'overdue') this.#backOff();
    this.#probe = 'sent';
  }

  tick(): void {
    this.ticksSinceProgress += 1;
    if (this.#backoffTicks > 0) this.#backoffTicks -= 1;
  }

  /** The first loss is repaired at once. */
  #backOff(): void {
    this.#backoffTicks = this.#lossCount === 0 ? 0 : Math.min(2 ** this.#lossCount, maxBackoffTicks);
    this.#lossCount += 1;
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
    this.ticksSinceProgress = 0;
    this.#lossCount = 0;
    this.#backoffTicks = 0;
    this.next = asIndex(Math.max(this.next, match + 1));
  }

  /**
   * Records that the follower's log does not match at `rejectedIndex`, but may match at `hintIndex`. Ignores a stale
   * rejection, which refers to an index that has since matched, or to an earlier probe.
   */
  onAppendRejected(rejectedIndex: LogIndex, hintIndex: LogIndex): void {
    if (this.state === 'replicate') {
      if (rejectedIndex <= this.match) return;
      this.becomeProbe();
      this.#backOff();
      return;
    }
    if (rejectedIndex !== this.next - 1) return;
    this.next = asIndex(Math.max(Math.min(rejectedIndex, hintIndex + 1), this.match + 1));
    this.#probe = 'due';
  }

  /** Returns true if the appends in flight may have been lost, in which case the leader should probe. */
  onHeartbeatReply(): boolean {
    if (this.#probe === 'sent') this.#probe = 'overdue';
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
    this.#probe = 'due';
    this.#inflight = [];
    this.#inflightBytes = 0;
    this.#heartbeatsSinceAck = 0;
  }
}
