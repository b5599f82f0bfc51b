/** The words of the Raft thesis as types. This file imports nothing, so every other file may import it. */

declare const brand: unique symbol;
type Branded<Base, Name extends string> = Base & { readonly [brand]: Name };

/** A leader's term of office. 0 before the first election. */
export type Term = Branded<number, 'Term'>;
/** A position in the log. The first entry has index 1; 0 is the empty log. */
export type LogIndex = Branded<number, 'LogIndex'>;
/** The name that an operator gives a node, for example `n1`. It survives a replaced disk. */
export type NodeId = Branded<string, 'NodeId'>;
/**
 * A replica: the node id and the incarnation of its data directory, `n1#0f3a...`. A node with a replaced disk is a new
 * replica (rule B2), because Raft is safe only if a voter never returns with less than it promised.
 */
export type ReplicaId = Branded<string, 'ReplicaId'>;
/** One run of one process; random at every start. */
export type BootId = Branded<string, 'BootId'>;
/** The hash of an entry's header, which covers the payload's hash and the hash of the entry before it: 32 hex digits. */
export type EntryHash = Branded<string, 'EntryHash'>;

export const asTerm = (value: number): Term => safeInteger(value) as Term;
export const asIndex = (value: number): LogIndex => safeInteger(value) as LogIndex;
export const asNodeId = (value: string): NodeId => value as NodeId;
export const asBootId = (value: string): BootId => value as BootId;
export const asHash = (value: string): EntryHash => value as EntryHash;
/** Whether `text` may be a node id. */
export const isNodeId = (text: string): boolean => /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/.test(text);
export const asReplicaId = (value: string): ReplicaId => value as ReplicaId;

export const toReplicaId = (node: NodeId, incarnation: string): ReplicaId => `${node}#${incarnation}` as ReplicaId;
export function toNodeId(replica: ReplicaId): NodeId {
  const separator = replica.indexOf('#');
  return asNodeId(separator < 0 ? replica : replica.slice(0, separator));
}

/** The `previousHash` of the first entry. */
export const zeroHash = asHash('0'.repeat(32));

function safeInteger(value: number): number {
  if (!Number.isSafeInteger(value) || value < 0) throw new RangeError(`not a term or index: ${value}`);
  return value;
}

/**
 * The kinds of log entry. `code` identifies the kind on disk and on the wire, and never changes. `formatLevel` is the lowest format level
 * at which the kind may be written (see format-level.ts).
 */
export const entryKinds = {
  /** Opens a term, or advances the time of the log. */
  noop: { code: 1, formatLevel: 1 },
  /** Holds spans. */
  block: { code: 2, formatLevel: 1 },
  /** Sets the members of the cluster. */
  configuration: { code: 3, formatLevel: 1 },
  /** Sets the new base of the log. */
  trim: { code: 4, formatLevel: 1 },
  /** Raises the format level. */
  'format-level': { code: 5, formatLevel: 1 },
  /** Switches between CP and AP acknowledgements (rule H9). */
  mode: { code: 6, formatLevel: 2 },
  /** Holds a change event that the leader publishes once. */
  notice: { code: 7, formatLevel: 3 },
  /** Records which part of the log has been archived. */
  archive: { code: 8, formatLevel: 4 },
  /** Holds tombstones for deleted traces. */
  erase: { code: 9, formatLevel: 5 },
} as const;

export type EntryKind = keyof typeof entryKinds;

/** One entry of the replicated log. Immutable from the moment its leader sealed it. */
export interface Entry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly kind: EntryKind;
  /** The leader's wall clock when it appended, ms since the epoch, never below the entry before (rule E3). */
  readonly timeMs: number;
  /** Hash of the entry before this one; `zeroHash` before index 1. */
  readonly previousHash: EntryHash;
  /** Hash of `payload` alone, so that a payload can be redacted later without breaking the chain (rule C5). */
  readonly payloadHash: EntryHash;
  readonly payload: Uint8Array;
  /** Hash of the header: all of the above but `payload`. */
  readonly hash: EntryHash;
  /** Absent: the payload is the one that the leader sealed. */
  readonly rewritten?: RewrittenPayload;
}

/** Deleted traces were taken out of a payload. The header stays, and with it the hash chain. */
export interface RewrittenPayload {
  /** The hash of the payload as it is now. */
  readonly payloadHash: EntryHash;
  /** The newest `erase` entry whose traces it lacks. */
  readonly cleanTo: LogIndex;
}

/** A position that identifies one entry and, through the hash chain, everything before it. */
export interface LogPosition {
  readonly index: LogIndex;
  readonly term: Term;
  readonly hash: EntryHash;
}

export const emptyLog: LogPosition = { index: asIndex(0), term: asTerm(0), hash: zeroHash };

/** What a replica must have on disk before it sends any message that depends on it (thesis figure 3.1). */
export interface Ballot {
  readonly term: Term;
  /** The replica that got this replica's vote in `term`; null when none did. */
  readonly vote: ReplicaId | null;
}

/** A replica that copies the log and has no vote until it has caught up (thesis 4.2.1). */
export interface Learner {
  readonly replica: ReplicaId;
  /** The voter that leaves when this one is promoted: a replaced disk or machine (rule B2). */
  readonly replaces: ReplicaId | null;
}

/** The members of the cluster (rule G4). */
export interface Configuration {
  readonly voters: readonly ReplicaId[];
  /** During a change, the voters from before it: their majority is needed, too (joint consensus, thesis 4.3). */
  readonly outgoing: readonly ReplicaId[];
  readonly learners: readonly Learner[];
  /** Where members that joined after the founding listen for other nodes, `host:port`. */
  readonly addresses: Readonly<Record<NodeId, string>>;
}

/** A configuration and the index of its entry; 0 for the configuration of the founding. */
export interface ConfigurationAt {
  readonly index: LogIndex;
  readonly configuration: Configuration;
}

/**
 * The place of an own block in the own log of the node that took it. `start` grows with every start of that node,
 * `number` with every block (rules H2, H4).
 */
export interface LocalPosition {
  readonly start: number;
  readonly number: number;
}

/**
 * What an acknowledgement means. `cp`: a majority of the nodes has the spans on disk. `ap`: this node has them on disk,
 * and the others get them soon.
 */
export const modes = ['cp', 'ap'] as const;
export type Mode = (typeof modes)[number];

/** An entry, named by its index and hash: the entry after it, and what follows it in a journal, name the same hash. */
export interface NamedEntry {
  readonly index: LogIndex;
  readonly hash: EntryHash;
}

/** What the newest `archive` entry says. */
export interface ArchiveState {
  /** The epoch of the cluster that wrote it, as in ids of events. After a restore, it is another one, and the fact no longer counts. */
  readonly epoch: string;
  /** The entry itself. It names the one before it by its hash, so its own hash covers all of them. */
  readonly newest: NamedEntry;
  /** The log is archived up to this entry. */
  readonly to: LogIndex;
  /** Nothing above `to` expires. */
  readonly holdsBack: boolean;
}

/** The newest `erase` entry. It names the one before it by its hash, so its own hash covers all of them. */
export interface ErasedFact {
  readonly newest: NamedEntry;
}

/**
 * What the log has decided for ever, up to some entry. Facts only grow, so the facts of a later entry are right for an
 * earlier one, too (rules H3, H9).
 */
export interface LogMetadata {
  /** The epoch of the mode: even is CP, odd is AP. */
  readonly modeEpoch: number;
  /** The newest own block of each origin, and its index in the log. */
  readonly early: Readonly<Record<string, LocalPosition & { readonly index: LogIndex }>>;
  /** Absent: there never was an archive. */
  readonly archive?: ArchiveState | undefined;
  /** Absent: no trace was ever deleted. */
  readonly erased?: ErasedFact | undefined;
}

/**
 * The base of a log: the last trimmed entry, and the state of the cluster at that entry (rule E1). A snapshot holds
 * nothing else: the spans below the base have expired on every node.
 */
export interface LogBase {
  /** The last entry that was trimmed; `emptyLog` when none was. */
  readonly position: LogPosition;
  /** Entry time at `position`; 0 for the empty log. */
  readonly timeMs: number;
  readonly configuration: Configuration;
  /** The index of the configuration's entry, at or below `position`; 0 for the configuration of the founding. */
  readonly configurationIndex: LogIndex;
  /** The format level in force (rule B4). */
  readonly formatLevel: number;
  /** Absent: there are none yet. They may be newer than `position`. */
  readonly facts?: LogMetadata | undefined;
}

/** Entries [first, next run's first) were made in `term`. */
export interface TermRun {
  readonly term: Term;
  readonly first: LogIndex;
}

/** One change of the log on its way to the disk. Writes are applied in the order of their sequence. */
export type LogWrite = AppendWrite | BaseWrite;

export interface AppendWrite {
  readonly sequence: number;
  /** Entries from here on are removed first. */
  readonly truncateFrom: LogIndex | null;
  readonly entries: readonly Entry[];
}

/** The log gets another base. */
export interface BaseWrite {
  readonly sequence: number;
  readonly base: LogBase;
  /**
   * True when the base was installed: no earlier entry belongs to the log any more. False when the log was trimmed: the
   * entries above the base stay.
   */
  readonly replacesLog: boolean;
}
