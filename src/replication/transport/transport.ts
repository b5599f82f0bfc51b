/**
 * The messages between nodes, and the interface that carries them. A transport may lose, delay and reorder messages,
 * but never modifies one or delivers it to another cluster. `tcp.ts` is the default, and every implementation must pass
 * test/replication/transport/contract.ts.
 *
 * The keys and tags in these schemas are the wire format, and must never be renamed. `sentence` holds an error message.
 */
import { type ErrorCode, errorCodes } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { spaceLevels } from '../../platform/disk-space.ts';
import { type FormatRange, isReadableAtLevel } from '../../raft/format-level.ts';
import type { AppendReply, Message } from '../../raft/message.ts';
import { emptyLog, type Entry, type LogBase, modes, type NodeId, type LocalPosition } from '../../raft/types.ts';
import { policyVersions, retentionFlags, safetyPolicy } from '../../store/log/policy-record.ts';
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
  string,
} from '../../store/shape.ts';
import type { Delivery } from './delivery.ts';

/** The version of the handshake. Later messages are versioned by the format level, so this number does not change. */
export const protocolVersion = 1;

const maxLongStringLength = 1024;
export const longString = boundedString(maxLongStringLength);

/** Shortens a text so that `longString` accepts it. The receiver of a longer one would close the connection. */
export const truncateLongString = (text: string): string =>
  text.length <= maxLongStringLength ? text : `${text.slice(0, maxLongStringLength - 1).toWellFormed()}…`;

/**
 * How a node identifies itself when a connection opens (rule B3 in docs/protocol.md). The hello of every release must
 * parse, so that a peer that is too old gets a rejection that names the upgrade step.
 */
export type Hello = Read<typeof hello>;
export const hello = shape({
  /** The sender's `protocolVersion`. A peer with a different version is rejected. */
  protocol: wholeNumber,
  node: nodeId,
  replica: replicaId,
  boot: bootId,
  /** Null while the data directory is empty. */
  clusterId: nullable(shortString),
  /** Whether the node has the bootstrap record. If false while `clusterId` is set, the node has lost its log. */
  founded: boolean,
  /**
   * The number of hard state writes before this process started. The process's own writes are excluded, because they
   * would mask a missing write. A replica that returns with a lower number is using an old copy of its disk (rule A3).
   */
  hardStateCounter: wholeNumber,
  /** Base URL of the node's HTTP API, for status pages. */
  http: longString,
  /** The node's peer address, as `host:port`. */
  peer: longString,
  /** The known members and their peer addresses, from which a joining node discovers the cluster. */
  members: dictionary(nodeId, shortString),
  /** The release that the node runs. */
  version: shortString,
  /** The format levels that the node can read (rule B4). */
  formats: shape({ oldest: wholeNumber, newest: wholeNumber } satisfies ReadersOf<FormatRange>),
  /** The node's `--max-format-level`, which `formats` already reflects. */
  maxFormatLevel: optional(wholeNumber),
  /** The cluster's format level as the node last saw it. Null while the data directory is empty. */
  formatLevel: nullable(wholeNumber),
  /** The node's `--mode` flag. Null if it is not set (rule H13). */
  mode: withDefault(nullable(oneOf(modes)), null),
});

/** The cluster's ID and initial voters (rule B1). */
export type BootstrapRecord = Read<typeof bootstrapRecord>;
const bootstrapRecord = shape({
  clusterId: shortString,
  voters: list(replicaId, limits.votersMax),
  /** The initial format level, which all initial voters could read (rule B4). */
  formatLevel: wholeNumber,
  /** The initial mode epoch: 0 for CP, 1 for AP (rule H9). */
  modeEpoch: wholeNumber,
});

/** A membership change requested by an operator. It uses node IDs, which the leader resolves to incarnations. */
export type MemberChange = Read<typeof memberChange>;
const memberChange = shape({
  kind: oneOf(['add', 'remove']),
  node: nodeId,
  /** The voter that the added node replaces once it has caught up. */
  replaces: nullable(nodeId),
  /** The index of the configuration that the operator last saw, for compare-and-swap. Null accepts any. */
  expected: nullable(logIndex),
  /** Applies the change even if it loses the departing node's unreplicated spans (rule H11). */
  force: optional(boolean),
});

const rejectionFields = { code: oneOf(Object.keys(errorCodes) as ErrorCode[]), sentence: longString };

/** The leader's response to a membership change or an archive operation. */
export type MemberChangeResult = Read<typeof changeResult>;
export type ArchiveChangeResult = Read<typeof changeResult>;
const changeResult = variants('outcome', {
  /** The leader has proposed the entry at `index`. */
  begun: { index: logIndex },
  /** Retry shortly: a departing node still has unreplicated spans, or another archive operation is pending. */
  waits: { sentence: longString },
  refused: rejectionFields,
});

/** An operator's mode change. `expected` is the mode epoch that the operator last saw, or null to accept any. */
export type ModeChange = Read<typeof modeChange>;
const modeChange = shape({ mode: oneOf(modes), expected: nullable(wholeNumber) });

/** `begun` carries the epoch of the requested mode, which may already be in effect. */
export type ModeChangeResult = Read<typeof modeChangeResult>;
const modeChangeResult = variants('outcome', { begun: { epoch: wholeNumber }, refused: rejectionFields });

/**
 * An archive operation requested by an operator: skip the next file, stop archiving, place or release a hold, or take
 * over an archive.
 *
 * - `expected` is the last archived entry that the operator saw.
 * - `by` is the client that made the request.
 * - `seen` is the newest `archive` entry at the time the trace was confirmed to exist.
 * - A null `ticket` releases the trace's only hold.
 */
export type ArchiveChange = Read<typeof archiveChange>;
const archiveChange = variants('what', {
  skip: { expected: logIndex },
  stop: { expected: logIndex },
  /** `tenant` is absent for the default tenant. */
  hold: { traceId: shortString, tenant: optional(shortString), ticket: longString, by: longString, seen: logIndex },
  release: { traceId: shortString, tenant: optional(shortString), ticket: nullable(longString) },
  /** Makes this cluster the archive's owner. See the `take-over` record in src/store/log/archive-record.ts. */
  'take-over': { from: nullable(shortString), inPlace: boolean, acceptLoss: optional(boolean), by: longString },
});

/**
 * The result of proposing one tombstone (`erase` entry) of a deletion. `busy` means that the leader cannot append it
 * now, or that another one was appended first. Check the log for the outcome.
 */
export type TombstoneResult = Read<typeof tombstoneResult>;
const tombstoneResult = variants('outcome', { begun: {}, busy: {}, refused: rejectionFields });

/**
 * The leader's decision on whether a node may stop. `term` is the granting leader's term, or null if the node must
 * wait. `reason` is a lowercase clause to append to a message.
 */
export type StopResponse = Read<typeof stopResponse>;
const stopResponse = shape({ term: nullable(term), reason: longString });

/** Acknowledged spans that exist only on one node's disk, according to that node. */
export type UnreplicatedSpans = Read<typeof unreplicatedSpans>;
const unreplicatedSpans = shape({
  blocks: wholeNumber,
  spans: wholeNumber,
  bytes: wholeNumber,
  /** The time since the oldest of these spans was acknowledged, or 0 if there are none or it is not known yet. */
  ageMs: wholeNumber,
});
export const noUnreplicatedSpans: UnreplicatedSpans = { blocks: 0, spans: 0, bytes: 0, ageMs: 0 };

/**
 * In a cluster that has been in AP mode, whether a node's report describes its unreplicated spans. Until its local log
 * is open, a node reports mode epoch 0 and an empty backlog, whatever that log holds.
 */
export const isBacklogReported = ({ modeEpoch }: { readonly modeEpoch?: number | null }): boolean =>
  (modeEpoch ?? 0) > 0;

/** Larger than any release needs, so that a later release can send more buckets. */
const maxAckBuckets = 256;

/**
 * How far a node has purged deleted traces. Its files contain no trace that was deleted up to entry `cleanTo`.
 * `sinceMs` is the wall-clock time at which that purge finished, or null if unknown.
 */
export type PurgeStatus = Read<typeof purgeStatus>;
const purgeStatus = shape({ cleanTo: logIndex, sinceMs: nullable(wholeNumber) });
export const unknownPurgeStatus: PurgeStatus = { cleanTo: emptyLog.index, sinceMs: null };

/** A node's log, disk and latency statistics, used only for status pages. */
export type NodeStats = Read<typeof nodeStats>;
const nodeStats = shape({
  /** The range of entries on the node's disk. */
  first: logIndex,
  last: logIndex,
  freeBytes: wholeNumber,
  totalBytes: wholeNumber,
  /** The wall-clock time at which the node became the leader, or null if it is not the leader. */
  leadsSinceMs: nullable(wholeNumber),
  /** A histogram of the acknowledgement latencies of the last `overMs`. See src/replication/membership/ack-times.ts. */
  acks: shape({ overMs: wholeNumber, counts: list(wholeNumber, maxAckBuckets) }),
  droppedLogRecords: wholeNumber,
  /** On the leader, how long a sampled write took to be committed, and to become durable on each node. */
  write: nullable(
    shape({ index: logIndex, committedMicros: wholeNumber, onDiskMicros: dictionary(nodeId, wholeNumber) }),
  ),
});

/** The flags of a node that decide something for the whole cluster. `leader` holds its `LeaderSettings`. */
export type SettingsReport = Read<typeof settingsReport>;
const settingsReport = shape({ retention: retentionFlags, leader: dictionary(shortString, nullable(string)) });

/** A node's safety settings, and its progress in applying the cluster's (rules SP1, SP3). */
export type PolicyReport = Read<typeof policyReport>;
const policyReport = shape({
  policy: safetyPolicy,
  /** The values of `--confirm-policy-change`. */
  confirmations: list(shortString),
  hasArchive: boolean,
  /** Whether the node would remember these settings after a crash, so that the leader may record them (rule SP6). */
  isDurable: boolean,
  /** The policy according to the node's log. Null if the node is joining, and may not have reached it. */
  recorded: nullable(shape({ policy: safetyPolicy, versions: policyVersions })),
  /** The `policy` entry that the node's hard state refers to, or 0. */
  durableIndex: logIndex,
  /** Whether a block that the node built before the upgrade could still reach the log (rule SP4). */
  hasPreUpgradeBlocks: boolean,
  settings: settingsReport,
  /** The entries up to `through` exceed `limitBytes` in the node's log, which ends at `applied` (rule SP8). */
  sizeCutoff: optional(shape({ limitBytes: wholeNumber, through: logIndex, applied: logIndex })),
});

/** A position in a donor's index. See `WindowCursor` in src/store/index/window-copy.ts. */
export type IndexCursor = Read<typeof indexCursor>;
export const indexCursor = shape({
  generation: shortString,
  nextWindow: wholeNumber,
  firstUnsignedWindow: wholeNumber,
});

/** What a node requests from a donor. src/replication/transfer/chunk.ts defines the responses. */
export type TransferRequest = Read<typeof transferRequest>;
const transferRequest = variants('what', {
  plan: { after: logIndex },
  windows: { cursor: nullable(indexCursor) },
  /** A prefix of the entries [first, last], without the traces that were deleted up to `tombstoneIndex` (rule P13). */
  log: { first: logIndex, last: logIndex, tombstoneIndex: logIndex },
  /** The expiry markers for an index that starts after entry `through` (rule P14). */
  markers: { through: logIndex, firstBucket: wholeNumber },
});

/** The progress of a state transfer. `totalBytes` and `remainingMs` are estimates. */
export type TransferProgress = Read<typeof transferProgress>;
const transferProgress = shape({
  donor: nodeId,
  copiedBytes: wholeNumber,
  totalBytes: wholeNumber,
  remainingMs: nullable(wholeNumber),
});

/** A connection that a node cannot keep to a peer, with its last error. `bulk` means that `control` works. */
export type BrokenLink = Read<typeof brokenLink>;
const brokenLink = shape({ to: nodeId, channel: oneOf(['control', 'bulk']), error: longString });

/** A reading of a node's monotonic clock, which is meaningful only within one boot. */
const timestamp = shape({ boot: bootId, monotonicMs: wholeNumber });

/** The reasons for a leadership transfer: an operator's request, shutdown, or a slow or nearly full disk (rule G3). */
export const transferReasons = ['asked', 'stopping', 'slow disk', 'low space'] as const;
export type TransferReason = (typeof transferReasons)[number];

/** The error codes with which a leader rejects a leadership transfer. */
export const transferErrorCodes = ['unavailable', 'not-ready', 'conflict'] as const;

// These fields travel in the frame body, which `codec.ts` has already decoded and verified.
const payload = (value: unknown): Uint8Array => value as Uint8Array;
const entry = (value: unknown): Entry => value as Entry;
const entries = (value: unknown): readonly Entry[] => value as readonly Entry[];
const base = (value: unknown): LogBase => value as LogBase;

const accepted = shape({ accepted: literal(true), match: logIndex });
const rejected = shape({ accepted: literal(false), rejected: logIndex, hintIndex: logIndex, hintTerm: term });
const appendResult: Reader<AppendReply['result']> = (value) =>
  value instanceof Map && value.get('accepted') === true ? accepted(value) : rejected(value);

const envelope = { from: replicaId, to: replicaId, term, boot: bootId };

/** The Raft core's messages. The `satisfies` clause requires a schema for every message and field. */
const raftMessage: Reader<Message> = variants(
  'type',
  {
    'pre-vote': { lastTerm: term, lastIndex: logIndex },
    'pre-vote-reply': { granted: boolean, campaignTerm: term },
    vote: { lastTerm: term, lastIndex: logIndex, transfer: boolean },
    'vote-reply': { granted: boolean },
    append: { session: wholeNumber, previousIndex: logIndex, previousTerm: term, entries, commit: logIndex },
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

/** All messages between nodes. `raft` messages go to the Raft core, and the rest go to the components around it. */
export type PeerMessage = Read<typeof peerMessage>;
export const peerMessage = variants('kind', {
  raft: { message: raftMessage },
  /** An append whose entries are those after `previousIndex` in the pack `payload` (rule P6). */
  'packed-append': {
    ...envelope,
    session: wholeNumber,
    previousIndex: logIndex,
    previousTerm: term,
    commit: logIndex,
    payload,
  },
  /** The sender could not read the pack with this entry, and needs the pack's entries in ordinary appends. */
  'pack-rejected': { index: logIndex },
  /** One step of a state transfer (rule P10). `digest` is the truncated SHA-256 of `payload`. */
  'transfer-request': { requestId: shortString, request: transferRequest },
  'transfer-response': { requestId: shortString, digest: shortString, payload },
  /** A block that is forwarded to the leader of `term` (rule C1). */
  forward: { term, payload },
  /**
   * A block that was acknowledged early, from a local log in AP mode, and is now forwarded to the leader. `after` is
   * its predecessor, or null if that is known to be in the Raft log (rule H2).
   */
  early: {
    term,
    after: nullable(shape({ start: wholeNumber, number: wholeNumber } satisfies ReadersOf<LocalPosition>)),
    payload,
  },
  /** A bootstrapped member sends the bootstrap record to a member whose data directory is empty (rule B1). */
  found: {
    founding: bootstrapRecord,
    /** The receiver's replica ID if it was added later, or null if it is one of the initial voters. */
    admits: nullable(replicaId),
  },
  /** Requests the entry with this hash, because the sender's copy of that committed entry is corrupt (rule A4). */
  fetch: { index: logIndex, hash },
  /** The response to `fetch`. The receiver trusts the entry only if its hashes match. */
  fetched: { entry },
  /**
   * A negative response to `fetch`: the sender cannot provide the entry right now, so the receiver should try another
   * node immediately.
   */
  lacking: { index: logIndex, hash },
  /**
   * A response to `fetch`: the requested entry has expired, and the sender's log starts after this base. The receiver
   * adopts the base, because its corrupt entry prevented it from applying that trim.
   */
  trimmed: { base },
  /** A follower forwards an operator's membership change to the leader (rule G4). */
  'change-members': { requestId: shortString, change: memberChange },
  'members-changed': { requestId: shortString, result: changeResult },
  /** A follower forwards an operator's mode change to the leader (rule H9). */
  'change-mode': { requestId: shortString, change: modeChange },
  'mode-changed': { requestId: shortString, result: modeChangeResult },
  /** A follower forwards an operator's archive operation to the leader. */
  'change-archive': { requestId: shortString, change: archiveChange },
  /**
   * A leader with a backlog delegates the archive file for the entries [first, last] to a follower, which may read
   * entries up to `seenTo`.
   */
  'write-archive': { first: logIndex, last: logIndex, seenTo: logIndex },
  /**
   * `payload` holds the files' records as JSON, or is empty if the sender cannot write them. The leader trusts only
   * what it finds in the archive.
   */
  'archive-written': { first: logIndex, last: logIndex, payload },
  'archive-changed': { requestId: shortString, result: changeResult },
  /** A follower forwards one `erase` entry of a deletion to the leader. `payload` is the payload of that entry. */
  'erase-traces': { requestId: shortString, payload },
  'traces-erased': { requestId: shortString, result: tombstoneResult },
  /** A follower forwards a backup's report, or a request to forget one. `payload` is a `BackupChange` as JSON. */
  'change-backups': { requestId: shortString, payload },
  'backups-changed': { requestId: shortString, result: changeResult },
  /** The sender requests the leader's permission to stop. See src/replication/membership/stop-permits.ts. */
  'ask-to-stop': { requestId: shortString },
  'stop-answered': { requestId: shortString, answer: stopResponse },
  /** An operator is stopping the whole cluster, so no node needs to wait for the others. */
  'all-may-stop': {},
  /** The receiver is about to leave the cluster, and must temporarily stop acknowledging locally (rule H11). */
  settle: {},
  /** Forwards an operator's request to transfer leadership to `to`, or to any node if null (thesis 3.10). */
  'hand-over': { id: shortString, to: nullable(nodeId) },
  /** The leadership transfer failed. Success needs no response, because every node observes the new leader. */
  'not-handed-over': { id: shortString, code: oneOf(transferErrorCodes), reason: longString },
  /** A node's status, broadcast a few times per second. */
  report: {
    applied: logIndex,
    ready: boolean,
    recovering: boolean,
    /** The number of durable hard state writes so far (rule A3). */
    hardStateCounter: wholeNumber,
    /** The median latency of recent synced log writes, or null if there were none (rule G3). */
    writeMicros: nullable(wholeNumber),
    space: oneOf(spaceLevels),
    /** The node's most recent leadership transfer since it started, made as the leader of `term`. */
    handOver: nullable(shape({ term, to: nodeId, why: oneOf(transferReasons), agoMs: wholeNumber })),
    /** The node's wall clock (rule E3). */
    clockMs: wholeNumber,
    /** The mode epoch in the node's hard state. */
    modeEpoch: wholeNumber,
    /** Whether the node currently acknowledges exports from its local log (rule H6). */
    acksEarly: boolean,
    /** The spans that the node has acknowledged but not yet replicated. */
    uncopied: unreplicatedSpans,
    /** Whether the node holds a stop permit, and may therefore stop at any moment. */
    mayStop: boolean,
    vitals: nodeStats,
    /** How far the node has purged deleted traces from its files. */
    clean: purgeStatus,
    /** The commit index in the node's hard state, which survives a restart. */
    committed: logIndex,
    /** The object keys of the newest archive files that the node has found to be faulty. */
    faultyFiles: optional(list(string)),
    /** Present while the node copies its data from a donor. */
    stateTransfer: optional(transferProgress),
    /** Why the node is not ready. */
    waiting: optional(longString),
    /** Present while pending work makes no progress (rule G7). */
    isStalled: optional(boolean),
    /** Absent if there are none. */
    brokenLinks: optional(list(brokenLink)),
    /** The leader that the node follows, which may be itself. */
    leader: optional(nodeId),
    /** The index of the node's committed configuration, if that does not list the receiver. */
    unlistedAt: optional(logIndex),
    /** When the report was created. */
    timestamp,
    /**
     * The timestamp of the last report that the sender got from the receiver. As with TCP timestamps, this proves that
     * the report was created after that time, however long it was in transit (rule H11).
     */
    echo: optional(timestamp),
    /** Absent until the node's replica is running. It travels in the frame body, because rules can be long. */
    policy: optional(policyReport),
  },
});

/**
 * Whether a peer can read the entries in a message (rule B4). A member can restart with an older binary while the entry
 * that raises the level is uncommitted, so the handshake admits it. Transports drop such a message, as they do when a
 * queue is full.
 */
export function canReadMessage({ newest }: FormatRange, message: PeerMessage): boolean {
  if (message.kind === 'fetched') return isReadableAtLevel(message.entry, newest);
  if (message.kind !== 'raft' || message.message.type !== 'append') return true;
  return message.message.entries.every((appended) => isReadableAtLevel(appended, newest));
}

/** `control` carries votes, heartbeats and read rounds, so that they never queue behind bulk data (rule I4). */
export type Channel = 'control' | 'bulk';

/**
 * The reasons for rejecting a peer. An unknown code is read as `other`. Programs use the code, while the message is for
 * operators and may change. These codes need an explanation:
 *
 * - `same-name`: both nodes have the same ID.
 * - `misdirected`: the dialer expected another node at this address.
 * - `stranger`: the peer is not listed in `--cluster`.
 * - `disk-went-back`: the peer's data directory is an old copy.
 */
export const rejectionCodes = [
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

export interface PeerRejection {
  readonly code: (typeof rejectionCodes)[number];
  /** The error message for operators. */
  readonly sentence: string;
}

export interface TransportHandlers {
  /** Returns null to admit the peer. A rejection is sent to the peer and logged on both sides. */
  admit(hello: Hello): PeerRejection | null;
  /** Called when the control connection to a peer is established, or when a node outside the peer list connects. */
  onUp(hello: Hello): void;
  onDown(node: NodeId): void;
  onMessage(from: Hello, message: PeerMessage): void;
  /** Called when the peer has rejected this node. */
  onRejected(node: NodeId, rejection: PeerRejection): void;
}

export interface Transport {
  /**
   * Starts listening and connecting. `hello` is called for every connection, because its content changes. Rejects if
   * the node cannot bind its address.
   */
  start(hello: () => Hello, handlers: TransportHandlers): Promise<void>;
  /**
   * Queues a message. Returns false if it was dropped because there is no connection, the queue is full, or the peer
   * cannot read it.
   */
  send(to: NodeId, channel: Channel, message: PeerMessage): boolean;
  /** Tracks all that has been sent to the peer on the bulk channel so far. */
  trackBulk(to: NodeId): Delivery;
  /** Returns a counter that changes whenever payload bytes from the peer arrive on the bulk channel. */
  getReceivedBulkBytes(from: NodeId): number;
  /** The peers to which this node has failed to connect, or has lost a connection. */
  readonly brokenLinks: readonly BrokenLink[];
  /** Sets the nodes to connect to, each with its candidate `host:port` addresses, most likely first. */
  setPeers(peers: ReadonlyMap<NodeId, readonly string[]>): void;
  /** Reopens all connections to announce a changed hello, for example after the cluster was bootstrapped. */
  onHelloChanged(): void;
  close(): Promise<void>;
}
