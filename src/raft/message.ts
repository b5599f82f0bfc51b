/**
 * The messages between replicas. Every message is handled by `Raft.step`. There is no fast path for heartbeats, which
 * could change the term in the middle of an append.
 */
import type { BootId, Entry, LogBase, LogIndex, ReplicaId, Term } from './types.ts';

interface Envelope {
  readonly from: ReplicaId;
  readonly to: ReplicaId;
  /** The sender's term. A message is sent only after this term and the sender's vote in it are durable. */
  readonly term: Term;
  /**
   * The sender's boot ID, which changes on every process start. A restarted peer starts a new replication session (rule
   * B3 in docs/protocol.md).
   */
  readonly boot: BootId;
}

/**
 * PreVote (thesis 9.6): checks whether the receiver would vote for the sender in `term + 1`, without casting a vote. A
 * receiver with a lower term adopts the sender's. Otherwise nodes with long logs and nodes with short logs could block
 * each other forever.
 */
export interface PreVote extends Envelope {
  readonly type: 'pre-vote';
  readonly lastTerm: Term;
  readonly lastIndex: LogIndex;
}
export interface PreVoteReply extends Envelope {
  readonly type: 'pre-vote-reply';
  readonly granted: boolean;
  /** The term of the proposed campaign, so that a delayed reply cannot count toward another campaign. */
  readonly campaignTerm: Term;
}
export interface Vote extends Envelope {
  readonly type: 'vote';
  readonly lastTerm: Term;
  readonly lastIndex: LogIndex;
  /**
   * Whether this campaign is part of a leadership transfer. If so, voters respond even while they have an active leader
   * (thesis 4.2.3).
   */
  readonly transfer: boolean;
}
export interface VoteReply extends Envelope {
  readonly type: 'vote-reply';
  readonly granted: boolean;
}
/**
 * AppendEntries (thesis 3.5). The core emits only an `AppendRange`, and the driver reads that range from the log into
 * `entries`. `entries` is empty in a probe, or if the message only carries the commit index.
 */
export interface Append extends Envelope {
  readonly type: 'append';
  /** The replication session, which replies echo. Acknowledgements from an earlier session are ignored (rule B3). */
  readonly session: number;
  readonly previousIndex: LogIndex;
  readonly previousTerm: Term;
  /** Consecutive entries, starting at `previousIndex` + 1. */
  readonly entries: readonly Entry[];
  readonly commit: LogIndex;
}
/** An append as the core emits it. The driver must load the entries in (previousIndex, lastIndex] from the log. */
export type AppendRange = Omit<Append, 'entries'> & { readonly lastIndex: LogIndex };
/** The part of an append that is known before its payloads are read. */
export interface AppendOutline {
  readonly entries: readonly Pick<Entry, 'kind' | 'timeMs'>[];
}

/**
 * InstallSnapshot (thesis 5, rule E1), for a follower whose missing entries have been trimmed. The snapshot is only the
 * log's base, which contains no spans, so it fits in one small message. The follower replies as it would to an append
 * that ends at the base, and normal replication follows.
 */
export interface Snapshot extends Envelope {
  readonly type: 'snapshot';
  readonly session: number;
  readonly base: LogBase;
}

export interface AppendReply extends Envelope {
  readonly type: 'append-reply';
  readonly session: number;
  readonly result:
    | { readonly accepted: true; readonly match: LogIndex }
    /**
     * `rejected` is the `previousIndex` of the request. The hint is the last position at which the follower's log may
     * match.
     */
    | { readonly accepted: false; readonly rejected: LogIndex; readonly hintIndex: LogIndex; readonly hintTerm: Term };
}
export interface Heartbeat extends Envelope {
  readonly type: 'heartbeat';
  readonly session: number;
  /**
   * The read round, which the leader chooses and the follower echoes unchanged, so that a delayed reply cannot confirm
   * a newer read (rule D1).
   */
  readonly round: number;
  /** The minimum of the receiver's match index and the leader's commit index. */
  readonly commit: LogIndex;
  /** Set if the message only announces the commit index and needs no reply. */
  readonly isNotice?: true;
}
export interface HeartbeatReply extends Envelope {
  readonly type: 'heartbeat-reply';
  readonly session: number;
  readonly round: number;
}
/**
 * Completes a leadership transfer. The receiver campaigns immediately if it holds the leader's whole log (thesis 3.10,
 * rule G2).
 */
export interface TimeoutNow extends Envelope {
  readonly type: 'timeout-now';
  /** The leader's last index. The leader accepts no proposals during the transfer. */
  readonly lastIndex: LogIndex;
}
/** A follower's request for a read index, on behalf of its clients. */
export interface ReadIndex extends Envelope {
  readonly type: 'read-index';
  readonly requestId: string;
}
export interface ReadIndexReply extends Envelope {
  readonly type: 'read-index-reply';
  readonly requestId: string;
  /** Null if the sender is not the leader, or cannot confirm that it still is. */
  readonly index: LogIndex | null;
}

export type Message =
  | PreVote
  | PreVoteReply
  | Vote
  | VoteReply
  | Append
  | Snapshot
  | AppendReply
  | Heartbeat
  | HeartbeatReply
  | TimeoutNow
  | ReadIndex
  | ReadIndexReply;

/** A message as the core emits it, before the driver loads the entries of an append. */
export type OutgoingMessage = Exclude<Message, Append> | AppendRange;
