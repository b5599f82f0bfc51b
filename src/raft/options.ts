/** The options, inputs and outputs of `Raft`. */
import type { StoredLog } from './log.ts';
import type { OutgoingMessage } from './message.ts';
import type { InflightLimits } from './progress.ts';
import type {
  TermAndVote,
  BootId,
  Configuration,
  Entry,
  EntryHash,
  EntryKind,
  LogIndex,
  LogPosition,
  ReplicaId,
  LogWrite,
} from './types.ts';

export interface RaftOptions {
  readonly self: ReplicaId;
  readonly boot: BootId;
  readonly termAndVote: TermAndVote;
  readonly log: StoredLog;
  /** The maximum number of members. A learner that replaces a voter does not count. */
  readonly maxMembers: number;
  /**
   * The durable tail recorded in the hard state, if the log no longer contains it, or else null. A replica with a lost
   * tail is recovering (rule A2 in docs/protocol.md).
   */
  readonly lostTail: LogPosition | null;
  /** Election timeouts are drawn uniformly from [min, max] ticks. The leader sends a heartbeat on every tick. */
  readonly minElectionTicks: number;
  readonly maxElectionTicks: number;
  readonly inflightLimits: InflightLimits;
  readonly maxAppendEntries: number;
  readonly maxAppendBytes: number;
  /** A probe carries the follower's missing entries only if they total at most this size. Otherwise it is empty. */
  readonly maxProbeBytes: number;
  /** The leader rejects proposals while this many payload bytes are uncommitted. */
  readonly maxUncommittedBytes: number;
  /** The leader rejects proposals while this many payload bytes are not on its own disk, even if they are committed. */
  readonly maxUnsyncedBytes: number;
  /** The wall clock with which the leader timestamps new entries. Timestamps never decrease (rule E3). */
  readonly nowMs: () => number;
  /** The timestamp of the last stored entry, which is the lower bound for new timestamps. */
  readonly lastEntryTimeMs: number;
  /** Returns a uniformly distributed integer in [0, bound). */
  readonly randomBelow: (bound: number) => number;
  readonly hashHeader: (entry: Omit<Entry, 'hash'>) => EntryHash;
  readonly hashPayload: (payload: Uint8Array) => EntryHash;
  /** Encodes the payload of a configuration entry. `previous` is the index of the preceding configuration. */
  readonly encodeConfiguration: (configuration: Configuration, previous: LogIndex) => Uint8Array;
  readonly decodeConfiguration: (payload: Uint8Array) => Configuration;
}

/** A batch of work for the driver. Each item is returned exactly once. */
export interface Ready {
  /** Set if the term or the vote has changed. It must be durable before any of `messages` is sent. */
  readonly termAndVote: TermAndVote | null;
  readonly writes: readonly LogWrite[];
  readonly messages: readonly OutgoingMessage[];
  /** The results of this replica's ReadIndex requests. If the index is null, retry once there is a leader. */
  readonly reads: readonly { readonly requestId: string; readonly index: LogIndex | null }[];
}

export interface Proposal {
  readonly kind: EntryKind;
  readonly payload: Uint8Array;
  readonly payloadHash: EntryHash;
  /** The replicas that submitted the payload, which are notified as soon as the entry commits. Defaults to all. */
  readonly senders?: readonly ReplicaId[];
}

/** `busy` means that the backlog is full, or that a conflicting operation is in progress. Retry shortly. */
export type ProposeResult = 'appended' | 'not-leader' | 'busy';

/**
 * The result of a configuration change.
 * - `stale`: the change was based on a configuration that is no longer in effect.
 * - `busy`: another change is in progress, or the leader has not yet committed an entry in its term.
 * - `refused`: the change is invalid.
 */
export type ChangeResult =
  | { readonly outcome: 'appended'; readonly index: LogIndex }
  | { readonly outcome: 'not-leader' | 'stale' | 'busy' }
  | { readonly outcome: 'refused'; readonly reason: string };

/** After `started`, the target takes over within the minimum election timeout, or this replica remains the leader. */
export type TransferResult = 'started' | 'not-leader' | 'already-leader' | 'not-a-voter' | 'transfer-in-progress';
