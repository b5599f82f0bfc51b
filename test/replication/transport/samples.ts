/**
 * Sample handshake messages (hellos) and status reports, and fast-check generators for peer messages.
 *
 * The keys and message kinds are part of the wire format, and src/replication/transport/transport.ts documents them
 * all. These differ from the terms in the code:
 *
 *   found, founding, founded   the bootstrap message, the bootstrap record, and whether a node has that record
 *   early, acksEarly           a block that was acknowledged locally in AP mode, and whether a node does so
 *   uncopied                   the locally acknowledged spans that are not replicated yet
 *   settle                     a request to stop acknowledging locally
 *   hand-over, handOver        a leadership transfer
 *   erase, clean, cleanTo      a deletion, the progress of its purge, and the purge watermark
 *   lacking                    the sender does not have the requested entry
 *   begun, waits, sentence     the change was proposed, the change must be retried, and an error message
 *   facts, vitals              the log metadata, and a node's statistics
 */
import { supportedFormatLevels } from '../../../src/raft/format-level.ts';
import { version } from '../../../src/common/version.ts';
import * as fc from 'fast-check';
import {
  asBootId,
  asHash,
  asIndex,
  asNodeId,
  asReplicaId,
  asTerm,
  modes,
  toReplicaId,
  zeroHash,
  type Entry,
  type EntryKind,
  type EntryHash,
} from '../../../src/raft/types.ts';
import { spaceLevels } from '../../../src/platform/disk-space.ts';
import { hashPayload, sealEntry } from '../../../src/store/log/entry.ts';
import {
  transferErrorCodes,
  transferReasons,
  unknownPurgeStatus,
  noUnreplicatedSpans,
  protocolVersion,
  type Hello,
  type PeerMessage,
} from '../../../src/replication/transport/transport.ts';

export const n1 = asNodeId('n1');
export const n2 = asNodeId('n2');
export const n3 = asNodeId('n3');

export function makeHello(node: string, overrides: Partial<Hello> = {}): Hello {
  return {
    protocol: protocolVersion,
    node: asNodeId(node),
    replica: toReplicaId(asNodeId(node), 'aa'),
    boot: asBootId(`boot-of-${node}`),
    clusterId: 'cluster-a',
    founded: true,
    hardStateCounter: 7,
    http: `http://${node}:4318`,
    peer: `${node}:4319`,
    members: {},
    version,
    formats: supportedFormatLevels,
    formatLevel: supportedFormatLevels.newest,
    mode: null,
    ...overrides,
  };
}

type Report = PeerMessage & { readonly kind: 'report' };

/** Returns the report of an idle, healthy node. */
export const makeReport = (overrides: Partial<Report> = {}): Report => ({
  kind: 'report',
  applied: asIndex(1),
  ready: true,
  recovering: false,
  hardStateCounter: 1,
  writeMicros: null,
  space: 'ample',
  handOver: null,
  clockMs: 0,
  modeEpoch: 0,
  acksEarly: false,
  uncopied: noUnreplicatedSpans,
  mayStop: false,
  vitals: {
    first: asIndex(1),
    last: asIndex(1),
    freeBytes: 0,
    totalBytes: 0,
    leadsSinceMs: null,
    acks: { overMs: 0, counts: [] },
    droppedLogRecords: 0,
    write: null,
  },
  clean: unknownPurgeStatus,
  committed: asIndex(0),
  timestamp: { boot: asBootId('boot-of-n2'), monotonicMs: 0 },
  ...overrides,
});

/** Returns one hash-chained entry per payload, starting after `previous`. */
export function chainPayloads(
  payloads: readonly Uint8Array[],
  previous = { index: 0, term: 1, hash: zeroHash },
  kind: EntryKind = 'block',
): Entry[] {
  const entries: Entry[] = [];
  let previousHash: EntryHash = previous.hash;
  for (const payload of payloads) {
    const entry = sealEntry({
      index: asIndex(previous.index + 1 + entries.length),
      term: asTerm(previous.term),
      kind: payload.length === 0 ? 'noop' : kind,
      timeMs: 1_767_225_600_000,
      previousHash,
      payloadHash: hashPayload(payload),
      payload,
    });
    previousHash = entry.hash;
    entries.push(entry);
  }
  return entries;
}

const anyNumber = fc.oneof(fc.maxSafeNat(), fc.nat(300));
const term = anyNumber.map(asTerm);
const index = anyNumber.map(asIndex);
const anyString = fc.oneof(fc.string({ maxLength: 256 }), fc.string({ minLength: 31, maxLength: 33 }));
const replica = fc.constantFrom('n1#aa', 'n2#bb', 'n3#0123456789abcdef').map(asReplicaId);
const envelope = { from: fc.constant(asReplicaId('n1#aa')), to: replica, term, boot: anyString.map(asBootId) };
const payload = fc.uint8Array({ maxLength: 300 });

const append = fc
  .record({
    ...envelope,
    session: anyNumber,
    previousIndex: fc.nat(1e12),
    commit: index,
    payloads: fc.array(payload, { maxLength: 5 }),
  })
  .map(({ payloads, previousIndex, ...rest }) => ({
    ...rest,
    type: 'append' as const,
    previousIndex: asIndex(previousIndex),
    previousTerm: asTerm(3),
    entries: chainPayloads(payloads, { index: previousIndex, term: 4, hash: zeroHash }),
  }));

const base = fc.record({
  position: fc.record({ index, term, hash: fc.constantFrom('0', 'e').map((digit) => asHash(digit.repeat(32))) }),
  timeMs: anyNumber,
  configuration: fc.record({
    voters: fc.array(replica, { maxLength: 7 }),
    outgoing: fc.array(replica, { maxLength: 7 }),
    learners: fc.array(fc.record({ replica, replaces: fc.option(replica) }), { maxLength: 2 }),
    addresses: fc.constantFrom<Record<string, string>>({}, { n4: '10.0.0.4:4319' }),
  }),
  configurationIndex: index,
  formatLevel: fc.constantFrom(1, 2),
});
const metadata = fc.record({
  modeEpoch: anyNumber,
  early: fc.dictionary(fc.stringMatching(/^[0-9a-f]{16}$/), fc.record({ start: anyNumber, number: anyNumber, index }), {
    maxKeys: 3,
    noNullPrototype: true,
  }),
});
const baseWithMetadata = fc.oneof(
  base,
  fc.tuple(base, metadata).map(([plainBase, baseMetadata]) => ({ ...plainBase, facts: baseMetadata })),
);
const snapshot = fc.record({
  ...envelope,
  type: fc.constant('snapshot' as const),
  session: anyNumber,
  base: baseWithMetadata,
});

const anyRaftMessage = fc.oneof(
  fc.record({ ...envelope, type: fc.constant('pre-vote' as const), lastTerm: term, lastIndex: index }),
  fc.record({
    ...envelope,
    type: fc.constant('vote' as const),
    lastTerm: term,
    lastIndex: index,
    transfer: fc.boolean(),
  }),
  fc.record({ ...envelope, type: fc.constant('timeout-now' as const), lastIndex: index }),
  fc.record({ ...envelope, type: fc.constant('pre-vote-reply' as const), granted: fc.boolean(), campaignTerm: term }),
  fc.record({ ...envelope, type: fc.constant('vote-reply' as const), granted: fc.boolean() }),
  append,
  snapshot,
  fc.record({
    ...envelope,
    type: fc.constant('append-reply' as const),
    session: anyNumber,
    result: fc.oneof(
      fc.record({ accepted: fc.constant(true as const), match: index }),
      fc.record({ accepted: fc.constant(false as const), rejected: index, hintIndex: index, hintTerm: term }),
    ),
  }),
  fc.record({
    ...envelope,
    type: fc.constant('heartbeat' as const),
    session: anyNumber,
    round: anyNumber,
    commit: index,
  }),
  fc.record({ ...envelope, type: fc.constant('heartbeat-reply' as const), session: anyNumber, round: anyNumber }),
  fc.record({ ...envelope, type: fc.constant('read-index' as const), requestId: anyString }),
  fc.record({
    ...envelope,
    type: fc.constant('read-index-reply' as const),
    requestId: anyString,
    index: fc.option(index),
  }),
);

/** Any peer message. Raft messages are always from n1#aa. */
export const anyMessage: fc.Arbitrary<PeerMessage> = fc.oneof(
  { weight: 9, arbitrary: anyRaftMessage.map((message): PeerMessage => ({ kind: 'raft', message })) },
  fc.record({ kind: fc.constant('forward' as const), term, payload }),
  fc.record({
    ...envelope,
    kind: fc.constant('packed-append' as const),
    session: anyNumber,
    previousIndex: index,
    previousTerm: term,
    commit: index,
    payload,
  }),
  fc.record({ kind: fc.constant('pack-rejected' as const), index }),
  fc.record({
    kind: fc.constant('transfer-request' as const),
    requestId: anyString,
    request: fc.oneof(
      fc.record({ what: fc.constant('plan' as const), after: index }),
      fc.record({
        what: fc.constant('windows' as const),
        cursor: fc.option(fc.record({ generation: anyString, nextWindow: anyNumber, firstUnsignedWindow: anyNumber })),
      }),
      fc.record({ what: fc.constant('log' as const), first: index, last: index, tombstoneIndex: index }),
      fc.record({ what: fc.constant('markers' as const), through: index, firstBucket: anyNumber }),
    ),
  }),
  fc.record({ kind: fc.constant('transfer-response' as const), requestId: anyString, digest: anyString, payload }),
  fc.record({
    kind: fc.constant('early' as const),
    term,
    payload,
    after: fc.option(fc.record({ start: anyNumber, number: anyNumber })),
  }),
  fc.record({
    kind: fc.constant('change-mode' as const),
    requestId: anyString,
    change: fc.record({ mode: fc.constantFrom(...modes), expected: fc.option(anyNumber) }),
  }),
  fc.record({
    kind: fc.constant('mode-changed' as const),
    requestId: anyString,
    result: fc.oneof(
      fc.record({ outcome: fc.constant('begun' as const), epoch: anyNumber }),
      fc.record({
        outcome: fc.constant('refused' as const),
        code: fc.constant('conflict' as const),
        sentence: anyString,
      }),
    ),
  }),
  fc.record({
    kind: fc.constant('change-archive' as const),
    requestId: anyString,
    change: fc.record({ what: fc.constantFrom('skip' as const, 'stop' as const), expected: index }),
  }),
  fc.record({
    kind: fc.constant('archive-changed' as const),
    requestId: anyString,
    result: fc.record({ outcome: fc.constant('begun' as const), index }),
  }),
  fc.record({ kind: fc.constant('write-archive' as const), first: index, last: index, seenTo: index }),
  fc.record({ kind: fc.constant('archive-written' as const), first: index, last: index, payload }),
  fc.record({ kind: fc.constant('change-backups' as const), requestId: anyString, payload }),
  fc.record({
    kind: fc.constant('backups-changed' as const),
    requestId: anyString,
    result: fc.record({ outcome: fc.constant('begun' as const), index }),
  }),
  fc.record({ kind: fc.constant('erase-traces' as const), requestId: anyString, payload }),
  fc.record({
    kind: fc.constant('traces-erased' as const),
    requestId: anyString,
    result: fc.constantFrom({ outcome: 'begun' as const }, { outcome: 'busy' as const }),
  }),
  fc.constantFrom({ kind: 'settle' as const }, { kind: 'all-may-stop' as const }),
  fc.record({ kind: fc.constant('ask-to-stop' as const), requestId: anyString }),
  fc.record({
    kind: fc.constant('stop-answered' as const),
    requestId: anyString,
    answer: fc.record({ term: fc.option(term), reason: anyString }),
  }),
  fc.record({
    kind: fc.constant('found' as const),
    founding: fc.record({
      clusterId: anyString,
      voters: fc.array(replica, { maxLength: 7 }),
      formatLevel: anyNumber,
      modeEpoch: anyNumber,
    }),
    admits: fc.option(replica),
  }),
  fc.record({
    kind: fc.constant('change-members' as const),
    requestId: anyString,
    change: fc.record(
      {
        kind: fc.constantFrom('add' as const, 'remove' as const),
        node: anyString.map(asNodeId),
        replaces: fc.option(anyString.map(asNodeId)),
        expected: fc.option(index),
        force: fc.boolean(),
      },
      { requiredKeys: ['kind', 'node', 'replaces', 'expected'] },
    ),
  }),
  fc.record({
    kind: fc.constant('members-changed' as const),
    requestId: anyString,
    result: fc.oneof(
      fc.record({ outcome: fc.constant('begun' as const), index }),
      fc.record({ outcome: fc.constant('waits' as const), sentence: anyString }),
      fc.record({
        outcome: fc.constant('refused' as const),
        code: fc.constant('conflict' as const),
        sentence: anyString,
      }),
    ),
  }),
  fc.record({
    kind: fc.constantFrom('fetch' as const, 'lacking' as const),
    index,
    hash: fc.uint8Array({ minLength: 16, maxLength: 16 }).map((bytes) => asHash(Buffer.from(bytes).toString('hex'))),
  }),
  fc.record({ kind: fc.constant('trimmed' as const), base: baseWithMetadata }),
  fc.tuple(fc.nat(1e12), payload).map(([previousIndex, bytes]) => ({
    kind: 'fetched' as const,
    entry: chainPayloads([bytes], { index: previousIndex, term: 2, hash: zeroHash })[0] as Entry,
  })),
  fc.record({
    kind: fc.constant('hand-over' as const),
    id: anyString,
    to: fc.option(fc.constantFrom(n1, n2)),
  }),
  fc.record({
    kind: fc.constant('not-handed-over' as const),
    id: anyString,
    code: fc.constantFrom(...transferErrorCodes),
    reason: anyString,
  }),
  fc.record({
    kind: fc.constant('report' as const),
    applied: index,
    ready: fc.boolean(),
    recovering: fc.boolean(),
    hardStateCounter: anyNumber,
    writeMicros: fc.option(anyNumber),
    space: fc.constantFrom(...spaceLevels),
    handOver: fc.option(
      fc.record({ term, to: fc.constantFrom(n1, n2), why: fc.constantFrom(...transferReasons), agoMs: anyNumber }),
    ),
    clockMs: anyNumber,
    modeEpoch: anyNumber,
    acksEarly: fc.boolean(),
    uncopied: fc.record({ blocks: anyNumber, spans: anyNumber, bytes: anyNumber, ageMs: anyNumber }),
    mayStop: fc.boolean(),
    committed: index,
    timestamp: fc.record({ boot: fc.constant(asBootId('boot-of-n1')), monotonicMs: anyNumber }),
    echo: fc.record({ boot: fc.constant(asBootId('boot-of-n2')), monotonicMs: anyNumber }),
    clean: fc.record({ cleanTo: index, sinceMs: fc.option(anyNumber) }),
    vitals: fc.record({
      first: index,
      last: index,
      freeBytes: anyNumber,
      totalBytes: anyNumber,
      droppedLogRecords: anyNumber,
      leadsSinceMs: fc.option(anyNumber),
      acks: fc.record({ overMs: anyNumber, counts: fc.array(anyNumber, { maxLength: 64 }) }),
      write: fc.option(
        fc.record({ index, committedMicros: anyNumber, onDiskMicros: fc.constantFrom({}, { n1: 800, n2: 1_900 }) }),
      ),
    }),
  }),
);
