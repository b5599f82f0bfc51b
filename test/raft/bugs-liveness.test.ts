/**
 * Regression tests for the read and liveness bugs of other Raft implementations (known-bugs.ts). The parts that the
 * core cannot guarantee alone are tested elsewhere:
 *
 *   bug r6   a read is paused past its deadline     test/replication/replica/read-index-queue.test.ts
 *   bug r8   read requests or replies are lost      test/replication/replica/read-index-queue.test.ts
 *   bug l12  every proposal resolves exactly once   test/replication/replica/proposals.test.ts
 *
 * A *round* is a numbered heartbeat that confirms reads (ReadIndex). A *session* numbers a leader's replication to one
 * follower, so that replies from before the follower's restart are ignored.
 *
 * Cited rules are in docs/protocol.md.
 */
import { describe, expect, test } from 'vitest';
import {
  appendAccepted,
  appendRequest,
  heartbeatReply,
  createEstablishedLeader,
  voteReply,
  heartbeat,
  makeCandidate,
  makeLeader,
  persist,
  preVoteReply,
  takeReads,
  appendRejected,
  createReplica,
  takeSent,
  takeSentOfType,
  voteRequest,
} from './core-fixture.ts';
import { asIndex } from '../../src/raft/types.ts';
import { createDisk, createLog, type TestReplica } from './test-replica.ts';

const getProgress = (replica: TestReplica, replicaNumber: number) =>
  replica.raft.progress?.get(replica.voters[replicaNumber - 1] ?? replica.id);

describe('reads', () => {
  test('bug r1: confirms no read before the first commit of the term, even if all followers reply', () => {
    const replica = createReplica(createDisk({ terms: [1, 1], commit: 1 }));
    const term = makeLeader(replica);
    replica.read('r');
    replica.tick();
    const rounds = takeSentOfType(replica, 'heartbeat').map((message) => message.round);
    for (const round of rounds) for (const from of ['2', '3']) replica.step(heartbeatReply({ from, term, round }));
    expect(takeReads(replica)).toEqual([]);
    persist(replica);
    replica.step(appendAccepted({ term, match: 3 }));
    expect(takeReads(replica)).toEqual([]);
    replica.step(heartbeatReply({ term, round: 1 }));
    expect(takeReads(replica)).toEqual([{ requestId: 'r', index: 3 }]);
  });

  test('bug r2: a reply to an earlier round does not confirm a read that arrived after that round was sent', () => {
    const { replica, term } = createEstablishedLeader();
    replica.read('early');
    replica.read('late');
    replica.step(heartbeatReply({ term, round: 1 }));
    expect(takeReads(replica)).toEqual([{ requestId: 'early', index: 1 }]);
    replica.step(heartbeatReply({ from: '3', term, round: 1 }));
    expect(takeReads(replica)).toEqual([]);
    replica.step(heartbeatReply({ from: '3', term, round: 2 }));
    expect(takeReads(replica)).toEqual([{ requestId: 'late', index: 1 }]);
  });

  test('bug r2: confirms a repeated request in a separate round', () => {
    const { replica, term } = createEstablishedLeader();
    replica.read('r');
    replica.read('r');
    replica.step(heartbeatReply({ term, round: 1 }));
    expect(takeReads(replica)).toHaveLength(1);
    replica.step(heartbeatReply({ term, round: 2 }));
    expect(takeReads(replica)).toHaveLength(1);
  });

  test('bug r2: a follower echoes the round of each heartbeat, not the maximum across leaders (rule D1)', () => {
    const replica = createReplica();
    replica.step(heartbeat({ from: '2', term: 1, round: 50, session: 4 }));
    replica.step(heartbeat({ from: '3', term: 2, round: 1, session: 7 }));
    replica.step(heartbeat({ from: '2', term: 1, round: 51 }));
    expect(takeSentOfType(replica, 'heartbeat-reply')).toMatchObject([
      { to: '2', term: 1, round: 50, session: 4 },
      { to: '3', term: 2, round: 1, session: 7 },
      { to: '2', term: 2, round: 0, session: 0 },
    ]);
  });

  test('bug r2: a heartbeat reply from another term or session confirms no read', () => {
    const { replica, term } = createEstablishedLeader();
    replica.read('r');
    replica.step(heartbeatReply({ term: term - 1, round: 9 }));
    replica.step(heartbeatReply({ term, round: 9, session: 77 }));
    expect(takeReads(replica)).toEqual([]);
  });

  test('bug r3: confirms no read before a majority has replied', () => {
    const replica = createReplica(createDisk({}), 5);
    const term = makeLeader(replica, ['2', '3']);
    persist(replica);
    for (const from of ['2', '3']) replica.step(appendAccepted({ from, term, match: 1 }));
    replica.read('r');
    replica.tick();
    replica.step(heartbeatReply({ from: '2', term, round: 1 }));
    replica.step(heartbeatReply({ from: '2', term, round: 1 }));
    expect(takeReads(replica)).toEqual([]);
    replica.step(heartbeatReply({ from: '3', term, round: 1 }));
    expect(takeReads(replica)).toEqual([{ requestId: 'r', index: 1 }]);
  });

  test('bug r6: a leader that was deposed during a pause fails its pending reads', () => {
    const { replica, term } = createEstablishedLeader();
    replica.read('r');
    // Another leader was elected during the pause. Its message is handled before any tick (rule G1).
    replica.step(appendRequest({ from: '3', term: term + 1, previous: [1, 1] }));
    replica.step(heartbeatReply({ term, round: 1 }));
    expect(takeReads(replica)).toEqual([{ requestId: 'r', index: null }]);
  });

  test.each([
    ['a newer term', (replica: TestReplica, term: number) => replica.step(heartbeat({ term: term + 1 }))],
    ['check-quorum', (replica: TestReplica) => Array.from({ length: 6 }).forEach(() => replica.tick())],
  ])('bug r8: a leader that steps down because of %s fails all pending reads', (_, stepDown) => {
    const { replica, term } = createEstablishedLeader();
    replica.read('own');
    replica.step({ ...heartbeatReply({ term, round: 0 }), type: 'read-index', requestId: 'theirs' });
    takeSent(replica);
    stepDown(replica, term);
    const { reads, sent } = replica.takeOutput();
    expect(reads).toEqual([{ requestId: 'own', index: null }]);
    expect(sent.map(({ message }) => message)).toContainEqual(
      expect.objectContaining({ type: 'read-index-reply', to: '2', requestId: 'theirs', index: null }),
    );
  });

  test('bug r8: a replica that cannot serve a read fails it immediately, in every role and across terms', () => {
    const replica = createReplica(createDisk({ term: 5 }));
    replica.read('follower without leader');
    for (const term of [4, 5])
      replica.step({ ...heartbeatReply({ term, round: 0 }), type: 'read-index', requestId: `asked in ${term}` });
    replica.step({
      ...heartbeatReply({ term: 4, round: 0 }),
      type: 'read-index-reply',
      requestId: 'answered in 4',
      index: null,
    });
    makeCandidate(replica);
    replica.read('candidate');
    const { reads, sent } = replica.takeOutput();
    expect(reads.map(({ requestId }) => requestId)).toEqual(['follower without leader', 'answered in 4', 'candidate']);
    expect(reads.every(({ index }) => index === null)).toBe(true);
    expect(sent.map(({ message }) => message).filter(({ type }) => type === 'read-index-reply')).toMatchObject([
      { requestId: 'asked in 4', index: null },
      { requestId: 'asked in 5', index: null },
    ]);
  });
});

describe('liveness', () => {
  test('bug l1: replies to an older term with the current one, which the sender adopts without voting', () => {
    const high = createReplica(createDisk({ term: 9 }));
    high.step(voteRequest({ type: 'pre-vote', term: 3, last: [5, 3] }));
    high.step(appendRequest({ term: 3, previous: [0, 0] }));
    expect(takeSent(high).map(({ type, term }) => [type, term])).toEqual([
      ['pre-vote-reply', 9],
      ['heartbeat-reply', 9],
    ]);
    const low = createReplica(createDisk({ terms: [3, 3] }));
    low.campaign();
    low.step({ ...preVoteReply({ term: 9, granted: false }), to: low.id });
    expect(low.raft).toMatchObject({ role: 'follower', term: 9, vote: null });
  });

  test('bug l2: delayed or duplicate replies to an earlier campaign start no election', () => {
    const replica = createReplica();
    const term = makeLeader(replica);
    replica.step(preVoteReply({ from: '3', term: 0 }));
    replica.step(preVoteReply({ from: '3', term }));
    replica.step(voteReply({ from: '3', term }));
    replica.campaign();
    expect(replica.raft).toMatchObject({ role: 'leader', term });

    const candidate = createReplica(createDisk({ term: 4 }));
    candidate.campaign();
    candidate.step(preVoteReply({ term: 4, campaignTerm: 4 }));
    expect(candidate.raft).toMatchObject({ role: 'pre-candidate', term: 4 });
  });

  test('bug l7: detects through heartbeats that a full window of appends was lost', () => {
    const { replica, term } = createEstablishedLeader({ inflightLimits: { maxMessages: 2, maxBytes: 1024 } });
    for (const text of ['a', 'b', 'c']) replica.propose(text);
    expect(takeSentOfType(replica, 'append').filter(({ to }) => to === '2')).toHaveLength(2);
    replica.step(heartbeatReply({ term, round: 0 }));
    replica.step(heartbeatReply({ term, round: 0 }));
    const [probe] = takeSentOfType(replica, 'append');
    expect(probe).toMatchObject({ to: '2', previousIndex: 3, entries: [] });
    replica.step(appendRejected({ term, rejectedIndex: 3, hint: [1, 1] }));
    expect(takeSentOfType(replica, 'append')).toMatchObject([
      { to: '2', previousIndex: 1, entries: [{ index: 2 }, { index: 3 }, { index: 4 }] },
    ]);
  });

  test('bug l7: limits the bytes in flight as well as the messages', () => {
    const { replica } = createEstablishedLeader({ inflightLimits: { maxMessages: 100, maxBytes: 10 } });
    for (const text of ['12345', '67890', 'next']) replica.propose(text);
    expect(takeSentOfType(replica, 'append').filter(({ to }) => to === '2')).toHaveLength(2);
    expect(getProgress(replica, 2)).toMatchObject({ isPaused: true, inflightMessages: 2 });
  });

  test('bug l8: a stale rejection neither rewinds an up-to-date follower nor stops the leader', () => {
    const { replica, term } = createEstablishedLeader();
    replica.propose('a');
    replica.step(appendAccepted({ term, match: 2 }));
    takeSent(replica);
    replica.step(appendRejected({ term, rejectedIndex: 0, hint: [0, 0] }));
    replica.step(appendRejected({ term, rejectedIndex: 2, hint: [0, 0] }));
    expect(getProgress(replica, 2)).toMatchObject({ state: 'replicate', match: 2, next: 3 });
    expect(takeSent(replica)).toEqual([]);
  });

  test('bug l8: ignores a stale rejection of an earlier probe', () => {
    const replica = createReplica(createDisk({ terms: [1, 1, 1, 1] }));
    const term = makeLeader(replica);
    replica.step(appendRejected({ term, rejectedIndex: 4, hint: [2, 1] }));
    expect(getProgress(replica, 2)).toMatchObject({ state: 'probe', next: 3 });
    takeSent(replica);
    replica.step(appendRejected({ term, rejectedIndex: 4, hint: [0, 0] }));
    expect(getProgress(replica, 2)).toMatchObject({ state: 'probe', next: 3 });
    expect(takeSent(replica)).toEqual([]);
  });

  test('bug l8: throws on an acknowledgement of an entry that was never sent', () => {
    const { replica, term } = createEstablishedLeader();
    expect(() => replica.step(appendAccepted({ term, match: 9 }))).toThrow('which was never sent');
  });

  test('bug l12: every proposal is either appended, rejected as busy, or rejected as not-leader', () => {
    const { replica, term } = createEstablishedLeader({ maxUncommittedBytes: 4 });
    expect(replica.propose('1234')).toBe('appended');
    expect(replica.propose('5')).toBe('busy');
    persist(replica);
    replica.step(appendAccepted({ term, match: 2 }));
    expect(replica.propose('5')).toBe('appended');
    replica.step(heartbeat({ term: term + 1 }));
    expect(replica.propose('6')).toBe('not-leader');
    expect(replica.entries).toHaveLength(3);
  });

  test('bug l14: notifies an idle follower of a commit immediately', () => {
    const { replica, term } = createEstablishedLeader();
    replica.propose('a');
    persist(replica);
    takeSent(replica);
    replica.step(appendAccepted({ term, match: 2 }));
    expect(takeSent(replica)).toMatchObject([{ type: 'heartbeat', to: '2', commit: 2 }]);
  });

  test('sends a commit immediately to the follower that forwarded the entry, and to others with the next heartbeat', () => {
    const { replica, term } = createEstablishedLeader();
    replica.proposeFrom('3', 'a');
    persist(replica);
    takeSent(replica);
    replica.step(appendAccepted({ term, match: 2 }));
    expect(replica.raft.commit).toBe(2);
    expect(takeSent(replica)).toEqual([]);
    replica.step(appendAccepted({ from: '3', term, match: 2 }));
    expect(takeSent(replica)).toMatchObject([{ type: 'heartbeat', to: '3', commit: 2, isNotice: true }]);
    replica.tick();
    expect(takeSent(replica)).toMatchObject([
      { type: 'heartbeat', to: '2', commit: 2 },
      { type: 'heartbeat', to: '3', commit: 2 },
    ]);
  });

  test('a follower advances its commit index from a read index, even for entries that arrive later', () => {
    const replica = createReplica();
    const entries = createLog([1, 1, 1]);
    replica.step(appendRequest({ term: 1, previous: [0, 0], entries: entries.slice(0, 2) }));
    replica.step({
      ...heartbeatReply({ term: 1, round: 0 }),
      type: 'read-index-reply',
      requestId: 'r',
      index: asIndex(3),
    });
    expect(replica.raft.commit).toBe(2);
    replica.step(appendRequest({ term: 1, previous: [2, 1], entries: entries.slice(2) }));
    expect(replica.raft.commit).toBe(3);
  });

  test('bug l4: the same leader catches up a follower whose disk stalled for a long time', () => {
    const { replica, term } = createEstablishedLeader({ inflightLimits: { maxMessages: 2, maxBytes: 2 ** 24 } });
    for (const payload of ['a', 'b', 'c', 'd', 'e']) replica.propose(payload);
    persist(replica);
    replica.step(appendAccepted({ from: '3', term, match: 6 }));
    // For one minute, the window of follower 2 stays full: it replies to heartbeats but writes nothing.
    for (let tick = 0; tick < 1_200; tick += 1) {
      replica.tick();
      for (const from of ['2', '3']) replica.step(heartbeatReply({ from, term, round: 0 }));
    }
    expect(replica.raft).toMatchObject({ role: 'leader', commit: 6 });
    takeSent(replica);
    for (let rounds = 0; rounds < 5; rounds += 1) {
      const match = Math.max(
        3,
        ...takeSentOfType(replica, 'append').flatMap(({ to, entries }) =>
          to === '2' ? [entries.at(-1)?.index ?? 0] : [],
        ),
      );
      replica.step(appendAccepted({ from: '2', term, match }));
    }
    expect(getProgress(replica, 2)).toMatchObject({ state: 'replicate', match: 6 });
  });
});
