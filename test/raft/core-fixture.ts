/** Helpers for testing a single Raft core. Its peers exist only as messages that the test builds. */
import type {
  Append,
  AppendReply,
  Heartbeat,
  HeartbeatReply,
  Message,
  PreVote,
  TimeoutNow,
  Vote,
} from '../../src/raft/message.ts';
import { asBootId, asIndex, asReplicaId, asTerm, type Entry } from '../../src/raft/types.ts';
import { defaultOptions, createDisk, type TestDisk, TestReplica, type TestReplicaOptions } from './test-replica.ts';

/** Starts replica 1 of a cluster from the given disk. */
export function createReplica(
  disk: TestDisk = createDisk({}),
  voterCount = 3,
  options: Partial<TestReplicaOptions> = {},
): TestReplica {
  const ids = Array.from({ length: voterCount }, (_, index) => asReplicaId(`${index + 1}`));
  const replica = new TestReplica(asReplicaId('1'), ids, disk, { ...defaultOptions, ...options });
  replica.takeOutput();
  return replica;
}

/** Returns the messages that the replica has sent since the last call, and discards its other output. */
export const takeSent = (replica: TestReplica): readonly Message[] =>
  replica.takeOutput().sent.map(({ message }) => message);

export function takeSentOfType<T extends Message['type']>(
  replica: TestReplica,
  type: T,
): readonly Extract<Message, { type: T }>[] {
  return takeSent(replica).filter((message): message is Extract<Message, { type: T }> => message.type === type);
}

export const persist = (replica: TestReplica): void => {
  replica.persistTermAndVote();
  replica.persistLog();
};

interface SenderOptions {
  readonly from?: string;
  readonly term: number;
  /** The sender's boot number. Defaults to 1. */
  readonly boot?: number;
}

const createEnvelope = ({ from = '2', term, boot = 1 }: SenderOptions) => ({
  from: asReplicaId(from),
  to: asReplicaId('1'),
  term: asTerm(term),
  boot: asBootId(`${from}.${boot}`),
});

/** `previous` is the [index, term] of the entry that precedes `entries`. */
export const appendRequest = (
  message: SenderOptions & {
    previous: readonly [number, number];
    entries?: readonly Entry[];
    commit?: number;
    session?: number;
  },
): Append => ({
  ...createEnvelope(message),
  type: 'append',
  session: message.session ?? 1,
  previousIndex: asIndex(message.previous[0]),
  previousTerm: asTerm(message.previous[1]),
  entries: message.entries ?? [],
  commit: asIndex(message.commit ?? 0),
});

export const appendAccepted = (message: SenderOptions & { match: number; session?: number }): AppendReply => ({
  ...createEnvelope(message),
  type: 'append-reply',
  session: message.session ?? getDefaultSession(message.from),
  result: { accepted: true, match: asIndex(message.match) },
});

export const appendRejected = (
  message: SenderOptions & { rejectedIndex: number; hint: readonly [number, number]; session?: number },
): AppendReply => ({
  ...createEnvelope(message),
  type: 'append-reply',
  session: message.session ?? getDefaultSession(message.from),
  result: {
    accepted: false,
    rejected: asIndex(message.rejectedIndex),
    hintIndex: asIndex(message.hint[0]),
    hintTerm: asTerm(message.hint[1]),
  },
});

export const heartbeat = (
  message: SenderOptions & { commit?: number; round?: number; session?: number },
): Heartbeat => ({
  ...createEnvelope(message),
  type: 'heartbeat',
  session: message.session ?? 1,
  round: message.round ?? 0,
  commit: asIndex(message.commit ?? 0),
});

export const heartbeatReply = (message: SenderOptions & { round: number; session?: number }): HeartbeatReply => ({
  ...createEnvelope(message),
  type: 'heartbeat-reply',
  session: message.session ?? getDefaultSession(message.from),
  round: message.round,
});

/**
 * A leader ignores replies that do not echo its current replication session with the follower. When replica 1 becomes
 * the leader, it assigns sessions 1, 2, ... to followers 2, 3, ...
 */
const getDefaultSession = (from = '2'): number => Number(from) - 1;

/** `last` is the [index, term] of the candidate's last entry. */
export const voteRequest = (
  message: SenderOptions & { last: readonly [number, number]; type?: 'vote' | 'pre-vote'; transfer?: boolean },
): Vote | PreVote => {
  const last = { lastIndex: asIndex(message.last[0]), lastTerm: asTerm(message.last[1]) };
  return message.type === 'pre-vote'
    ? { ...createEnvelope(message), ...last, type: 'pre-vote' }
    : { ...createEnvelope(message), ...last, type: 'vote', transfer: message.transfer ?? false };
};

export const timeoutNow = (message: SenderOptions & { last: number }): TimeoutNow => ({
  ...createEnvelope(message),
  type: 'timeout-now',
  lastIndex: asIndex(message.last),
});

export const voteReply = (message: SenderOptions & { granted?: boolean }): Message => ({
  ...createEnvelope(message),
  type: 'vote-reply',
  granted: message.granted ?? true,
});

export const preVoteReply = (message: SenderOptions & { granted?: boolean; campaignTerm?: number }): Message => ({
  ...createEnvelope(message),
  type: 'pre-vote-reply',
  granted: message.granted ?? true,
  campaignTerm: asTerm(message.campaignTerm ?? message.term + 1),
});

/** Wins a pre-vote with the given voters, persists the new term and vote, and returns the term. */
export function makeCandidate(replica: TestReplica, preVoters: readonly string[] = ['2']): number {
  replica.campaign();
  for (const from of preVoters) replica.step(preVoteReply({ from, term: replica.raft.term }));
  replica.persistTermAndVote();
  return replica.raft.term;
}

/** Wins an election with the given voters, and returns the term. */
export function makeLeader(replica: TestReplica, voters: readonly string[] = ['2']): number {
  const term = makeCandidate(replica, voters);
  for (const from of voters) replica.step(voteReply({ from, term }));
  if (replica.raft.role !== 'leader') throw new Error(`not elected: ${replica.raft.role}`);
  return term;
}

/** Creates a leader that has committed the first entry of its term, with no pending output. */
export function createEstablishedLeader(
  options: Partial<TestReplicaOptions> = {},
  voterCount = 3,
): { readonly replica: TestReplica; readonly term: number } {
  const replica = createReplica(createDisk({}), voterCount, options);
  const others = Array.from({ length: voterCount - 1 }, (_, index) => `${index + 2}`);
  const term = makeLeader(replica, others.slice(0, voterCount >> 1));
  persist(replica);
  for (const from of others) replica.step(appendAccepted({ from, term, match: 1 }));
  replica.takeOutput();
  return { replica, term };
}

/** Returns the read results since the last call, and discards the other output. */
export const takeReads = (replica: TestReplica): readonly unknown[] => replica.takeOutput().reads;

/** Returns a deterministic `randomBelow`, based on a linear congruential generator. */
export function createSeededRandom(seed: number): (bound: number) => number {
  let state = seed;
  return (bound) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * bound);
  };
}
