/** The core types of Raft and of the replicated log. This file has no imports, so any file may import it. */

declare const brand: unique symbol;
type Branded<Base, Name extends string> = Base & { readonly [brand]: Name };

/** An election term. It is 0 before the first election. */
export type Term = Branded<number, 'Term'>;
/** The index of a log entry. The first entry has index 1, and 0 denotes the empty log. */
export type LogIndex = Branded<number, 'LogIndex'>;
/** The name that an operator gives a node, for example `n1`. It survives a replaced disk. */
export type NodeId = Branded<string, 'NodeId'>;
/**
 * The node ID and the incarnation of its data directory, as in `n1#0f3a...`. A node with a replaced disk is a new
 * replica (rule B2 in docs/protocol.md), because Raft is safe only if a voter never loses its durable state.
 */
export type ReplicaId = Branded<string, 'ReplicaId'>;
/** Identifies one run of a process. It is chosen at random on every start. */
export type BootId = Branded<string, 'BootId'>;
/** The hash of an entry's header, as 32 hex digits. It covers the payload's hash and the previous entry's hash. */
export type EntryHash = Branded<string, 'EntryHash'>;

export const asTerm = (value: number): Term => checkTermOrIndex(value) as Term;
export const asIndex = (value: number): LogIndex => checkTermOrIndex(value) as LogIndex;
export const asNodeId = (value: string): NodeId => value as NodeId;
export const asBootId = (value: string): BootId => value as BootId;
export const asHash = (value: string): EntryHash => value as EntryHash;
export const isNodeId = (text: string): boolean => /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/.test(text);
export const asReplicaId = (value: string): ReplicaId => value as ReplicaId;

export const toReplicaId = (node: NodeId, incarnation: string): ReplicaId => `${node}#${incarnation}` as ReplicaId;
export function toNodeId(replica: ReplicaId): NodeId {
  const separator = replica.indexOf('#');
  return asNodeId(separator < 0 ? replica : replica.slice(0, separator));
}

/** The `previousHash` of the first entry. */
export const zeroHash = asHash('0'.repeat(32));

function checkTermOrIndex(value: number): number {
  if (!Number.isSafeInteger(value) || value < 0) throw new RangeError(`invalid term or index: ${value}`);
  return value;
}

/**
 * The kinds of log entry. `code` identifies the kind on disk and on the wire, and never changes. `formatLevel` is the
 * lowest format level at which the kind may be written (see format-level.ts).
 */
export const entryKinds = {
  /**
   * An empty entry that a leader appends to start its term, or to advance the log's latest timestamp. With a payload,
   * it lists the cluster's backups (rule BK5).
   */
  noop: { code: 1, formatLevel: 1 },
  /** Holds spans. */
  block: { code: 2, formatLevel: 1 },
  /** Sets the members of the cluster. */
  configuration: { code: 3, formatLevel: 1 },
  /** Trims the log by setting a new base (`LogBase`). */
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
  /** Records the safety policy (rule SP1). */
  policy: { code: 10, formatLevel: 11 },
  /** Holds the state of the alert rules, and their latest transitions (rule AL1). */
  alert: { code: 11, formatLevel: 11 },
} as const;

export type EntryKind = keyof typeof entryKinds;

/** An entry of the replicated log. Its header is immutable once the leader has hashed it. */
export interface Entry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly kind: EntryKind;
  /**
   * The leader's wall clock at the time of the append, in Unix milliseconds. Never less than that of the previous entry
   * (rule E3).
   */
  readonly timeMs: number;
  /** The hash of the previous entry, or `zeroHash` at index 1. */
  readonly previousHash: EntryHash;
  /** The hash of `payload` alone, so that the payload can later be rewritten without breaking the chain (rule C5). */
  readonly payloadHash: EntryHash;
  readonly payload: Uint8Array;
  /** The hash of the header, which consists of all fields above except `payload`. */
  readonly hash: EntryHash;
  /** Absent if the payload is still the one that the leader appended. */
  readonly rewritten?: RewrittenPayload;
}

/** Marks a payload from which deleted traces were purged. The header is unchanged, so the hash chain remains valid. */
export interface RewrittenPayload {
  /** The hash of the rewritten payload. */
  readonly payloadHash: EntryHash;
  /** The purge watermark: the index of the latest `erase` entry whose traces have been purged from the payload. */
  readonly cleanTo: LogIndex;
}

/** Identifies an entry and, through the hash chain, all entries before it. */
export interface LogPosition {
  readonly index: LogIndex;
  readonly term: Term;
  readonly hash: EntryHash;
}

/** The position of a log that has no entries. Its index and term, both 0, also serve as "none". */
export const emptyLog: LogPosition = { index: asIndex(0), term: asTerm(0), hash: zeroHash };

/** The state that must be on disk before a replica sends any message that depends on it (thesis figure 3.1). */
export interface TermAndVote {
  readonly term: Term;
  /** The candidate for which this replica voted in `term`, or null. */
  readonly vote: ReplicaId | null;
}

/** A replica that receives the log, but does not vote until it has caught up (thesis 4.2.1). */
export interface Learner {
  readonly replica: ReplicaId;
  /** The voter to remove when this learner is promoted, because its disk or machine was replaced (rule B2). */
  readonly replaces: ReplicaId | null;
}

/** The members of the cluster (rule G4). */
export interface Configuration {
  readonly voters: readonly ReplicaId[];
  /** During joint consensus, the previous voters, of which a majority is also required (thesis 4.3). */
  readonly outgoing: readonly ReplicaId[];
  readonly learners: readonly Learner[];
  /** The peer address (`host:port`) of each member that joined after bootstrap. */
  readonly addresses: Readonly<Record<NodeId, string>>;
}

/** A configuration and the index of its entry. The bootstrap configuration has index 0. */
export interface IndexedConfiguration {
  readonly index: LogIndex;
  readonly configuration: Configuration;
}

/**
 * The position of a block in the local log of the node that accepted it. `start` is a counter that increases each time
 * the node starts, and `number` is the block's sequence number (rules H2, H4).
 */
export interface LocalPosition {
  readonly start: number;
  readonly number: number;
}

/**
 * The durability that an acknowledgement guarantees. In `cp`, a majority of the nodes has the spans on disk. In `ap`,
 * the receiving node has them on disk, and replicates them asynchronously.
 */
export const modes = ['cp', 'ap'] as const;
export type Mode = (typeof modes)[number];

/**
 * A reference to an entry by index and hash. The next log entry contains this hash, and so does the next entry of the
 * same journal (the chain of `archive` or `erase` entries).
 */
export interface EntryRef {
  readonly index: LogIndex;
  readonly hash: EntryHash;
}

/** The state of the archive, according to the latest `archive` entry. */
export interface ArchiveState {
  /**
   * The cluster epoch (eight hex digits derived from the cluster ID) of the cluster that wrote the entry. A restore
   * changes the epoch, which invalidates this state.
   */
  readonly epoch: string;
  /** The latest `archive` entry. These entries form a hash chain, so its hash covers all of them. */
  readonly newest: EntryRef;
  /** The log is archived up to and including this index. */
  readonly to: LogIndex;
  /** Whether retention is held back, so that no entry above `to` expires. */
  readonly holdsBack: boolean;
}

/** Refers to the latest `erase` entry. These entries form a hash chain, so its hash covers all of them. */
export interface TombstoneState {
  readonly newest: EntryRef;
}

/** The redaction flags of a node, with sorted names. */
export interface RecordedRedaction {
  readonly remove: readonly string[];
  readonly hash: readonly string[];
  readonly keep: readonly string[];
  readonly cards: boolean;
  readonly prompts: boolean;
  /** Identifies the hash key without revealing it. Null if nothing is hashed. */
  readonly keyFingerprint: string | null;
}

/** The settings that a node may weaken only with an operator's confirmation (rule SP2). */
export interface SafetyPolicy {
  readonly auth: boolean;
  readonly 'client-certificates': boolean;
  readonly tenants: boolean;
  readonly redaction: RecordedRedaction;
}

/** A rule of `--archive-rules`: the traces that have a matching span, and fall into the sample, are kept for `days`. */
export interface QueryRule {
  readonly name: string;
  /** `*` stands for all tenants. */
  readonly tenant: string;
  /** A condition on one span, which `parseRecordedRule` reads. Empty for all spans. */
  readonly query: string;
  /** What the same line of the file means below format level 17, if that differs. */
  readonly level16?: {
    readonly query: string;
    /** Whether this rule matches every span that the other query does. */
    readonly isIncluded: boolean;
  };
  /** The share of the trace IDs, in parts per million. */
  readonly samplePpm: number;
  readonly days: number;
}

/** The values of the flags that determine when data expires, in milliseconds or bytes. Null is unlimited. */
export interface RetentionValues {
  readonly retention: number | null;
  readonly 'retention-bytes': number | null;
  readonly 'archive-keep': readonly { readonly service: string; readonly days: number; readonly tenant?: string }[];
  readonly 'archive-rules': readonly QueryRule[];
}

interface RecordedValues extends RetentionValues {
  /** Has no effect, and is carried over unchanged, because 1.2.0 cannot read a record without it. */
  readonly 'archive-trace-window': number;
}

export interface RecordedSetting<Value> {
  /** How often the value has changed. A confirmation applies to one version. */
  readonly version: number;
  /** Absent until this cluster has recorded one. */
  readonly value?: Value;
  /** The voter whose confirmation overrides the longer values of the others. */
  readonly confirmedBy?: string;
}

/** The retention that the voters have agreed on (rule SP7). */
export type RetentionRecord = { readonly [Name in keyof RecordedValues]: RecordedSetting<RecordedValues[Name]> };

/** The content of a `policy` entry. */
export interface PolicyRecord {
  /** The cluster epoch, as in `ArchiveState`. `policy` binds only the cluster with this epoch (rule SP5). */
  readonly epoch: string;
  readonly policy: SafetyPolicy;
  /** How often each setting has changed. A confirmation applies to one version. */
  readonly versions: Readonly<Record<keyof SafetyPolicy, number>>;
  /** Whether any voter has ever reported tenants, so that their spans may be stored. */
  readonly hadTenants: boolean;
  /** Every policy that this cluster and those that it was restored from have recorded, oldest first. */
  readonly history: readonly SafetyPolicy[];
  /**
   * The distinct redaction rules that the voters had when the cluster was upgraded to record them (rule SP4). Empty if
   * the cluster has always recorded them. Null until all voters of an upgraded cluster have reported.
   */
  readonly preUpgradeRedactions: readonly RecordedRedaction[] | null;
  /** No block from before that upgrade is above this index. It is 0 without an upgrade, and null until it is known. */
  readonly preUpgradeIndex: LogIndex | null;
  /** Absent until a retention is recorded. Its values bind only the cluster that recorded them. */
  readonly retention?: RetentionRecord;
}

export interface PolicyState extends PolicyRecord {
  /** The latest `policy` entry. */
  readonly newest: EntryRef;
}

/** The state of the alert rules, according to the latest `alert` entry. */
export interface AlertSnapshot {
  readonly newest: EntryRef;
  /** JSON, which the layers below src/service/alerts treat as opaque. */
  readonly state: string;
  /** If the latest entry is a delta: the latest one that has the whole state. */
  readonly fullIndex?: LogIndex | undefined;
}

/** A backup, according to the latest report of `quorate backup` that was recorded. */
export interface KnownBackup {
  /** Random, and stored in the backup. */
  readonly id: string;
  readonly destination: string;
  /** The machine that has the directory. Empty for a bucket. */
  readonly host: string;
  /** The backup's range of entries, and the times between which they were written. */
  readonly first: number;
  readonly last: number;
  readonly startMs: number;
  readonly endMs: number;
  /** The traces of all deletions up to this number are gone from the backup. */
  readonly purgedDeletion: number;
  /** The number of ranges between `first` and `last` that cannot be restored. */
  readonly gaps: number;
  /** Whether the backup may have entries of a predecessor of this cluster that this log never had. */
  readonly isDiscontinued: boolean;
  /** The entry that recorded the report, and its time. */
  readonly index: LogIndex;
  readonly atMs: number;
}

export interface BackupList {
  readonly newest: EntryRef;
  readonly items: readonly KnownBackup[];
}

/**
 * State that is derived from the committed log and outlives trims. It only advances, so the metadata as of a later
 * entry can safely be stored with an earlier entry (rules H3, H9).
 */
export interface LogMetadata {
  /** The mode epoch, which every mode switch increments: even in CP mode, odd in AP mode. */
  readonly modeEpoch: number;
  /**
   * Tracks the blocks that AP mode acknowledged early, before they were replicated. For each origin (a node's disk),
   * holds the latest such block that has reached the Raft log, and its index there.
   */
  readonly early: Readonly<Record<string, LocalPosition & { readonly index: LogIndex }>>;
  /** Absent if the cluster has never had an archive. */
  readonly archive?: ArchiveState | undefined;
  /** The latest tombstone entry. Absent if no trace has ever been deleted. */
  readonly erased?: TombstoneState | undefined;
  /** Absent if no policy has been recorded. */
  readonly policy?: PolicyState | undefined;
  /** Absent if the cluster has never had alert rules. */
  readonly alerts?: AlertSnapshot | undefined;
  /** Absent if no backup has ever reported. */
  readonly backups?: BackupList | undefined;
}

/**
 * A base is the snapshot metadata from which a trimmed log starts: the position of the last trimmed entry, and the
 * state of the cluster at that entry (rule E1). A snapshot contains nothing else, because the spans below the base have
 * expired on every node.
 */
export interface LogBase {
  /** The last trimmed entry, or `emptyLog` if the log has never been trimmed. */
  readonly position: LogPosition;
  /** The timestamp of the entry at `position`, or 0 for the empty log. */
  readonly timeMs: number;
  readonly configuration: Configuration;
  /** The index of the configuration's entry, at or below `position`. It is 0 for the bootstrap configuration. */
  readonly configurationIndex: LogIndex;
  /** The format level in effect (rule B4). */
  readonly formatLevel: number;
  /** The log metadata, if there is any yet. It may be newer than `position`. */
  readonly facts?: LogMetadata | undefined;
}

/** A run of entries with the same term, from `first` up to the start of the next run. */
export interface TermRun {
  readonly term: Term;
  readonly first: LogIndex;
}

/** A change to the log that the driver must persist. Writes are applied in the order of `sequence`. */
export type LogWrite = AppendWrite | BaseWrite;

export interface AppendWrite {
  readonly sequence: number;
  /** If set, the entries at and above this index are removed first. */
  readonly truncateFrom: LogIndex | null;
  readonly entries: readonly Entry[];
}

/** Sets a new base, the snapshot metadata from which the log starts. See `LogBase`. */
export interface BaseWrite {
  readonly sequence: number;
  readonly base: LogBase;
  /**
   * True if the base comes from a snapshot, which discards all existing entries. False for a trim, which keeps the
   * entries above the base.
   */
  readonly replacesLog: boolean;
}
