/**
 * Carries messages between nodes. A transport may lose, delay and reorder messages, as networks do. It never changes a
 * message and never delivers one to another cluster. `tcp.ts` is the default; every implementation passes
 * test/replication/transport/contract.ts.
 */
import { type ErrorCode, errorCodes } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { spaceLevels } from '../../platform/disk-space.ts';
import type { FormatRange } from '../../raft/format-level.ts';
import type { AppendReply, Message } from '../../raft/message.ts';
import { emptyLog, type Entry, type LogBase, modes, type NodeId, type LocalPosition } from '../../raft/types.ts';
import {
  bootId,
  oneOf,
  dictionary,
  literal,
  hash,
  list,
  logIndex,
  nodeId,
  nullable,
  optional,
  withDefault,
  type Read,
  type Reader,
  type ReadersOf,
  replicaId,
  shape,
  shortString,
  term,
  boundedString,
  variants,
  wholeNumber,
  boolean,
} from '../../store/shape.ts';

/** The version of the handshake. The messages after it depend on the format level, so this number stays the same. */
export const protocolVersion = 1;

export const longText = boundedString(1024);

/** What a node says about itself when a connection opens (rule B3). */
export type Hello = Read<typeof hello>;
export const hello = shape({
  /** `protocolVersion` of the sender. A peer with another one is refused. */
  protocol: wholeNumber,
  node: nodeId,
  replica: replicaId,
  boot: bootId,
  /** null while the data directory is empty. */
  clusterId: nullable(shortString),
  /** Whether the node holds the founding record. False with a cluster id: the node is a member that lost its log. */
  founded: boolean,
  /**
   * How many times the hard state had been written when the process started. Its own writes do not count: a start
   * writes, too, and would hide a missing write. A replica that returns with a lower number has an old copy of its disk
   * (rule A3).
   */
  hardStateCounter: wholeNumber,
  /** Base URL of the node's HTTP API, for status pages. */
  http: longText,
  /** Where the node listens for other nodes, `host:port`. */
  peer: longText,
  /**
   * The members that the node knows, and where they listen. A node that joins learns of the other members from this.
   */
  members: dictionary(nodeId, shortString),
  /** The release that the node runs. */
  version: shortString,
  /** The format levels that the node reads (rule B4). */
  formats: shape({ oldest: wholeNumber, newest: wholeNumber } satisfies ReadersOf<FormatRange>),
  /** The format level of the cluster, as far as the node knows; null while the data directory is empty. */
  formatLevel: nullable(wholeNumber),
  /** `--mode` of the node; null if it was not given, or the node runs Quorate 0.2 (rule H13). */
  mode: withDefault(nullable(oneOf(modes)), null),
});

/** The founding record: the id and the first voters of the cluster (rule B1). */
export type Founding = Read<typeof founding>;
const founding = shape({
  clusterId: shortString,
  voters: list(replicaId, limits.votersMax),
  /** The format level at the founding, which all voters could read (rule B4). */
  formatLevel: wholeNumber,
  /** The first epoch of the mode: 0 for CP, 1 for AP (rule H9). */
  modeEpoch: withDefault(wholeNumber, 0),
});

/** A change of the members, as an operator asks for it. It names nodes; the leader knows their incarnations. */
export type MemberChange = Read<typeof memberChange>;
const memberChange = shape({
  kind: oneOf(['add', 'remove']),
  node: nodeId,
  /** The voter whose place the added node takes once it has caught up. */
  replaces: nullable(nodeId),
  /** The index of the configuration that the operator has seen; null accepts any. */
  expected: nullable(logIndex),
  /** Makes the change even if spans are lost that only the leaving node has (rule H11). */
  force: optional(boolean),
});

const refused = { code: oneOf(Object.keys(errorCodes) as ErrorCode[]), sentence: longText };

export type MemberChangeResult = Read<typeof memberChangeResult>;
const memberChangeResult = variants('outcome', {
  begun: { index: logIndex },
  /** A node that is to leave has spans that no other node has, and is sending them. Ask again soon. */
  waits: { sentence: longText },
  refused,
});

/** A change of the mode, as an operator asks for it. `expected`: the epoch that the operator has seen; null: any. */
export type ModeChange = Read<typeof modeChange>;
const modeChange = shape({ mode: oneOf(modes), expected: nullable(wholeNumber) });

/** `begun`: the epoch with the wanted mode. It may be in force already. */
export type ModeChangeResult = Read<typeof modeChangeResult>;
const modeChangeResult = variants('outcome', { begun: { epoch: wholeNumber }, refused });

/**
 * What an operator wants of the archive: to give up its next file, or all of it, or to hold a trace. `expected`: the log was archived up to
 * this entry when the operator looked. `seen`: the trace was there when this was the newest `archive` entry. `ticket`: null means the only one.
 */
export type ArchiveChange = Read<typeof archiveChange>;
const archiveChange = variants('what', {
  skip: { expected: logIndex },
  stop: { expected: logIndex },
  hold: { traceId: shortString, ticket: longText, by: longText, seen: logIndex },
  release: { traceId: shortString, ticket: nullable(longText) },
  /** See the `take-over` record in src/store/log/archive-record.ts. */
  'take-over': { from: nullable(shortString), inPlace: boolean, by: longText },
});

/** `begun`: the entry that says so. `waits`: another change is not applied yet. Ask again soon. */
export type ArchiveChangeResult = Read<typeof archiveChangeResult>;
const archiveChangeResult = variants('outcome', {
  begun: { index: logIndex },
  waits: { sentence: longText },
  refused,
});

/** `busy`: the leader cannot append the part now, or another one came first. The log tells. */
export type EraseResult = Read<typeof eraseResult>;
const eraseResult = variants('outcome', { begun: {}, busy: {}, refused });

/**
 * Whether a node may stop now, and why, in words that go on after a colon. `term`: that of the leader that lets the node
 * stop; null: it must wait.
 */
export type StopAnswer = Read<typeof stopAnswer>;
const stopAnswer = shape({ term: nullable(term), reason: longText });

/** Acknowledged spans that are on the disk of one node alone, as far as that node knows. */
export type Uncopied = Read<typeof uncopied>;
const uncopied = shape({
  blocks: wholeNumber,
  spans: wholeNumber,
  bytes: wholeNumber,
  /** How long ago the oldest of them was acknowledged; 0 if there are none. */
  ageMs: wholeNumber,
});
export const nothingUncopied: Uncopied = { blocks: 0, spans: 0, bytes: 0, ageMs: 0 };

/** More than any release sends, so that a later one may send more than this one. */
const ackBucketsMax = 256;

/** No file of the node has a trace that was deleted up to the entry `cleanTo`, since `sinceMs` of its wall clock; null: that is not known. */
type Clean = Read<typeof clean>;
const clean = shape({ cleanTo: logIndex, sinceMs: nullable(wholeNumber) });
export const neverClean: Clean = { cleanTo: emptyLog.index, sinceMs: null };

/** How a node is, for status pages. Nothing else depends on it. */
export type Vitals = Read<typeof vitals>;
const vitals = shape({
  /** The entries on the disk of the node. */
  first: logIndex,
  last: logIndex,
  freeBytes: wholeNumber,
  totalBytes: wholeNumber,
  /** Since when the node has led, by its wall clock; null: it does not lead. */
  leadsSinceMs: nullable(wholeNumber),
  /** Its acknowledgements of the last seconds, by how long they took; see src/replication/membership/ack-times.ts. */
  acks: shape({ overMs: wholeNumber, counts: list(wholeNumber, ackBucketsMax) }),
  /** As leader, a recent write: how long until it was committed, and until it was on the disk of each node. */
  write: nullable(
    shape({ index: logIndex, committedMicros: wholeNumber, onDiskMicros: dictionary(nodeId, wholeNumber) }),
  ),
});

/**
 * Why a leader handed over: an operator asked, the leader was stopping, or its disk was slow or nearly full (rule G3).
 */
export const handOverReasons = ['asked', 'stopping', 'slow disk', 'low space'] as const;
export type HandOverReason = (typeof handOverReasons)[number];

/** The error codes of a leader that does not hand over. */
export const handOverErrors = ['unavailable', 'not-ready', 'conflict'] as const;

// These travel as bytes behind the header: `codec.ts` has read and checked them.
const payload = (value: unknown): Uint8Array => value as Uint8Array;
const entry = (value: unknown): Entry => value as Entry;
const entries = (value: unknown): readonly Entry[] => value as readonly Entry[];
const base = (value: unknown): LogBase => value as LogBase;

const accepted = shape({ accepted: literal(true), match: logIndex });
const rejected = shape({ accepted: literal(false), rejected: logIndex, hintIndex: logIndex, hintTerm: term });
const appendResult: Reader<AppendReply['result']> = (value) =>
  value instanceof Map && value.get('accepted') === true ? accepted(value) : rejected(value);

const envelope = { from: replicaId, to: replicaId, term, boot: bootId };

/** The messages of the Raft library, which declares their types. The compiler asks for new ones, and for new fields. */
const raftMessage: Reader<Message> = variants(
  'type',
  {
    'pre-vote': { lastTerm: term, lastIndex: logIndex },
    'pre-vote-reply': { granted: boolean, campaignTerm: term },
    vote: { lastTerm: term, lastIndex: logIndex, transfer: boolean },
    'vote-reply': { granted: boolean },
    append: {
      session: wholeNumber,
      previousIndex: logIndex,
      previousTerm: term,
      entries,
      commit: logIndex,
    },
    snapshot: { session: wholeNumber, base },
    'append-reply': { session: wholeNumber, result: appendResult },
    heartbeat: { session: wholeNumber, round: wholeNumber, commit: logIndex, isNotice: optional(literal(true)) },
    'heartbeat-reply': { session: wholeNumber, round: wholeNumber },
    'timeout-now': { lastIndex: logIndex },
    'read-index': { requestId: shortString },
    'read-index-reply': { requestId: shortString, index: nullable(logIndex) },
  } satisfies {
    readonly [Type in Message['type']]: ReadersOf<
      Omit<Extract<Message, { type: Type }>, 'type' | keyof typeof envelope>
    >;
  },
  envelope,
);

/** All messages between nodes. `raft` messages go to the Raft library, the others to the code around it. */
export type PeerMessage = Read<typeof peerMessage>;
export const peerMessage = variants('kind', {
  raft: { message: raftMessage },
  /** A block on its way to the leader of `term` (rule C1). */
  forward: { term, payload },
  /** The same for an own block. `after`: the one before it; null if that is in the log for certain (rule H2). */
  early: {
    term,
    after: nullable(shape({ start: wholeNumber, number: wholeNumber } satisfies ReadersOf<LocalPosition>)),
    payload,
  },
  /** A founded member gives the founding record to a member with an empty data directory (rule B1). */
  found: {
    founding,
    /** The receiver, if it joined the cluster later; null when it is a voter of the founding record. */
    admits: nullable(replicaId),
  },
  /** The sender's copy of a committed entry is damaged: it asks for the entry with this hash (rule A4). */
  fetch: { index: logIndex, hash },
  /** The entry that was asked for. The receiver trusts only its hashes. */
  fetched: { entry },
  /** The sender cannot give the entry now: the receiver asks another node at once. */
  lacking: { index: logIndex, hash },
  /**
   * The entry has expired, and the log begins after this base. The damage kept the receiver from applying that trim.
   */
  trimmed: { base },
  /** A follower passes an operator's change of the members to the leader (rule G4). */
  'change-members': { requestId: shortString, change: memberChange },
  'members-changed': { requestId: shortString, result: memberChangeResult },
  /** A follower passes an operator's change of the mode to the leader (rule H9). */
  'change-mode': { requestId: shortString, change: modeChange },
  'mode-changed': { requestId: shortString, result: modeChangeResult },
  /** A follower passes an operator's word about the archive to the leader. */
  'change-archive': { requestId: shortString, change: archiveChange },
  /** The leader has too many files to write, and asks a follower for the one with the entries [first, last]. It looks at those up to `seenTo`. */
  'write-archive': { first: logIndex, last: logIndex, seenTo: logIndex },
  /** `payload`: the records of the files, in JSON; none: the sender cannot write them. The leader believes only what it finds in the archive. */
  'archive-written': { first: logIndex, last: logIndex, payload },
  'archive-changed': { requestId: shortString, result: archiveChangeResult },
  /** A follower passes a part of a deletion to the leader. `payload`: that of an `erase` entry. */
  'erase-traces': { requestId: shortString, payload },
  'traces-erased': { requestId: shortString, result: eraseResult },
  /** The sender is about to stop, and asks the leader whether it may; see src/replication/membership/stop-permits.ts. */
  'ask-to-stop': { requestId: shortString },
  'stop-answered': { requestId: shortString, answer: stopAnswer },
  /** An operator stops the whole cluster: no node waits for the others. */
  'all-may-stop': {},
  /** The receiver is about to leave the cluster: for a while it acknowledges nothing alone (rule H11). */
  settle: {},
  /**
   * An operator asked the sender for another leader: `to`, or any node if null. The leader hands over (thesis 3.10).
   */
  'hand-over': { id: shortString, to: nullable(nodeId) },
  /** Why the leader does not hand over. Success has no reply: every node sees the new leader. */
  'not-handed-over': { id: shortString, code: oneOf(handOverErrors), reason: longText },
  /** What a node tells the others about itself, a few times a second. Quorate 0.2 does not send the last seven. */
  report: {
    applied: logIndex,
    ready: boolean,
    recovering: boolean,
    /** Durable writes of hard state so far (rule A3). */
    hardStateCounter: wholeNumber,
    /** Median time of recent synced writes of the log; null: nothing was written (rule G3). */
    writeMicros: nullable(wholeNumber),
    space: oneOf(spaceLevels),
    /** The last hand-over that the node made since it started, as leader of `term`. */
    handOver: nullable(shape({ term, to: nodeId, why: oneOf(handOverReasons), agoMs: wholeNumber })),
    /** The node's wall clock (rule E3). */
    clockMs: wholeNumber,
    /** The epoch in the node's hard state, and whether it acknowledges alone at the moment (rule H6). */
    modeEpoch: withDefault(wholeNumber, 0),
    acksEarly: withDefault(boolean, false),
    uncopied: withDefault(uncopied, nothingUncopied),
    /** Whether the leader lets the node stop, so that it may be gone at any moment. */
    mayStop: withDefault(boolean, false),
    /** null: the sender runs a release that does not tell. */
    vitals: withDefault(nullable(vitals), null),
    clean: withDefault(clean, neverClean),
    /** The node knows after each start that the log is committed up to here. */
    committed: withDefault(logIndex, emptyLog.index),
  },
});

/** `control` carries votes, heartbeats and read rounds. They never wait behind bulk data (rule I4). */
export type Channel = 'control' | 'bulk';

/**
 * Why a node refuses a peer. A code that the peer does not know is read as `other`. Programs use the code; the sentence
 * is for operators, and may change.
 */
export const refusalCodes = [
  'protocol',
  'same-name',
  'misdirected',
  'other-cluster',
  'recovered-without-you',
  'format-level',
  'stranger',
  'disk-went-back',
  'busy',
  'certificate',
  'other',
] as const;

export interface Refusal {
  readonly code: (typeof refusalCodes)[number];
  readonly sentence: string;
}

export interface TransportHandlers {
  /** null admits the peer; a refusal is sent to it and logged on both sides. */
  admit(hello: Hello): Refusal | null;
  /** The control connection to a peer is up (again), or a node that `reach` does not name has connected to this one. */
  onUp(hello: Hello): void;
  onDown(node: NodeId): void;
  onMessage(from: Hello, message: PeerMessage): void;
  /** The peer refused this node, and says why. */
  onRefused(node: NodeId, refusal: Refusal): void;
}

export interface Transport {
  /**
   * Starts listening and connecting. `hello` is called anew for every connection, because its content changes. Rejects
   * when the node cannot listen at its address.
   */
  start(hello: () => Hello, handlers: TransportHandlers): Promise<void>;
  /**
   * Queues a message. False when it was dropped: there is no connection, the queue is full, or the peer cannot read it.
   */
  send(to: NodeId, channel: Channel, message: PeerMessage): boolean;
  /** Names the other nodes to connect to, each with every `host:port` where it may listen, the likeliest first. */
  reach(peers: ReadonlyMap<NodeId, readonly string[]>): void;
  /** This node's hello has changed, for example because its cluster was founded: opens all connections anew. */
  helloChanged(): void;
  close(): Promise<void>;
}
