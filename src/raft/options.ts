/** The options of a `Raft`, its inputs and its outputs. */
import type { OpenedFormatLevel } from './format-level.ts';
import type { OutgoingMessage } from './message.ts';
import type { Window } from './progress.ts';
import type {
  Ballot,
  BootId,
  Configuration,
  ConfigurationAt,
  Entry,
  EntryHash,
  EntryKind,
  LogBase,
  LogIndex,
  LogPosition,
  ReplicaId,
  LogWrite,
  TermRun,
} from './types.ts';

export interface RaftOptions {
  readonly self: ReplicaId;
  readonly boot: BootId;
  readonly ballot: Ballot;
  /** The log as verified on disk. */
  readonly log: {
    readonly base: LogBase;
    readonly last: LogPosition;
    readonly runs: readonly TermRun[];
    readonly commit: LogIndex;
    /** The configurations that may be in force: a committed one, then the later ones in the log. */
    readonly configurations: readonly ConfigurationAt[];
    readonly formatLevel: OpenedFormatLevel;
  };
  /** The most members that a cluster may have. A learner that is to replace a voter does not count. */
  readonly membersMax: number;
  /** The promised end of the log, if the disk lost it; otherwise null. A replica without it is recovering (rule A2). */
  readonly lostTail: LogPosition | null;
  /** Election timeouts are drawn from [min, max] ticks; a heartbeat goes out every tick. */
  readonly electionTicksMin: number;
  readonly electionTicksMax: number;
  readonly window: Window;
  readonly appendEntriesMax: number;
  readonly appendBytesMax: number;
  /** A leader takes no more proposals while this many payload bytes are not committed. */
  readonly uncommittedBytesMax: number;
  /**
   * A leader takes no more proposals while this many payload bytes are not on its own disk, even if they are committed.
   */
  readonly unsyncedBytesMax: number;
  /** The wall clock. A leader writes it into every new entry, never lower than in the entry before (rule E3). */
  readonly nowMs: () => number;
  readonly lastEntryTimeMs: number;
  /** A uniform integer in [0, bound). */
  readonly randomBelow: (bound: number) => number;
  /** The hash of an entry's header. */
  readonly seal: (draft: Omit<Entry, 'hash'>) => EntryHash;
  readonly payloadHashOf: (payload: Uint8Array) => EntryHash;
  /** The payload of a configuration entry; `previous` is the index of the configuration in force before it. */
  readonly encodeConfiguration: (configuration: Configuration, previous: LogIndex) => Uint8Array;
  readonly decodeConfiguration: (payload: Uint8Array) => Configuration;
}

/** The work for the driver. Each item is handed out once. */
export interface Ready {
  /** Set when the term or the vote changed. It must be durable before any of `messages` leaves. */
  readonly ballot: Ballot | null;
  readonly writes: readonly LogWrite[];
  readonly messages: readonly OutgoingMessage[];
  /** Answers to the reads of this replica. A null index means: ask again once there is a leader. */
  readonly reads: readonly { readonly requestId: string; readonly index: LogIndex | null }[];
}

export interface Proposal {
  readonly kind: EntryKind;
  readonly payload: Uint8Array;
  readonly payloadHash: EntryHash;
  /** The replicas that wait until the entry is committed. Without them, all do. */
  readonly senders?: readonly ReplicaId[];
}

/** The result of raising the format level. `busy`: a change of members or level, or a hand-over, is under way. */
export type RaiseResult = 'appended' | 'not-leader' | 'busy';

/** `busy`: too much is waiting already, or a hand-over is under way. Retry soon. */
export type ProposeResult = 'appended' | 'not-leader' | 'busy';

/**
 * The result of a change of the configuration. `moved`: the change was meant for another configuration than the one in
 * force. `busy`: another change is under way, or this leader has committed nothing yet. `refused`: the change is not
 * possible, and `why` says the reason.
 */
export type ChangeResult =
  | { readonly outcome: 'appended'; readonly index: LogIndex }
  | { readonly outcome: 'not-leader' | 'moved' | 'busy' }
  | { readonly outcome: 'refused'; readonly why: string };

/** `begun`: the target takes over within the shortest election timeout, or this replica goes on as leader. */
export type TransferResult = 'begun' | 'not-leader' | 'leads-already' | 'not-a-voter' | 'under-way';
