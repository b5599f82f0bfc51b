/**
 * One test for each rule in figure 2 of the Raft paper that the core implements. A test notes where PreVote,
 * CheckQuorum (thesis 9.6, 6.2) or Quorate's protocol rules change the behavior. Sections 5.2 and 5.4 are in
 * paper-elections.test.ts and paper-safety.test.ts.
 */
import { describe, expect, test } from 'vitest';
import {
  appendRequest,
  appendAccepted,
  voteReply,
  heartbeat,
  makeCandidate,
  makeLeader,
  persist,
  preVoteReply,
  appendRejected,
  createReplica,
  takeSent,
  takeSentOfType,
  voteRequest,
} from './core-fixture.ts';
import { filterAppendWrites, createDisk, createLog } from './test-replica.ts';

describe('AppendEntries, receiver', () => {
  test('1. reply false if term < currentTerm', () => {
    const replica = createReplica(createDisk({ terms: [1], term: 3 }));
    replica.step(appendRequest({ term: 2, previous: [1, 1], entries: createLog([1, 2]).slice(1) }));
    // The reply carries the newer term and no session, so the old leader cannot mistake it for an acknowledgement.
    expect(takeSent(replica)).toMatchObject([{ type: 'heartbeat-reply', term: 3, round: 0, session: 0 }]);
    expect(replica.raft.last.index).toBe(1);
  });

  test('2. reply false if the log has no entry at prevLogIndex whose term matches prevLogTerm', () => {
    const replica = createReplica(createDisk({ terms: [1, 1] }));
    replica.step(appendRequest({ term: 2, previous: [2, 2] }));
    replica.step(appendRequest({ term: 2, previous: [5, 2] }));
    expect(takeSentOfType(replica, 'append-reply').map(({ result }) => result)).toMatchObject([
      { accepted: false, rejected: 2 },
      { accepted: false, rejected: 5 },
    ]);
  });

  test('3. an existing entry that conflicts with a new one is deleted, with all that follow it', () => {
    const replica = createReplica(createDisk({ terms: [1, 1, 1, 1] }));
    replica.step(appendRequest({ term: 2, previous: [1, 1], entries: createLog([1, 2]).slice(1) }));
    expect(replica.entries.map(({ term }) => term)).toEqual([1, 2]);
  });

  test('3. an existing entry that does not conflict is kept, with all that follow it', () => {
    const replica = createReplica(createDisk({ terms: [1, 1, 1, 1] }));
    replica.step(appendRequest({ term: 2, previous: [1, 1], entries: createLog([1, 1]).slice(1) }));
    replica.step(appendRequest({ term: 2, previous: [1, 1] }));
    expect(replica.entries).toHaveLength(4);
    expect(replica.takeOutput().writes).toEqual([]);
  });

  test('4. append any new entries not already in the log', () => {
    const replica = createReplica(createDisk({ terms: [1, 1] }));
    replica.step(appendRequest({ term: 2, previous: [1, 1], entries: createLog([1, 1, 2]).slice(1) }));
    expect(replica.takeOutput().writes).toMatchObject([{ truncateFrom: null, entries: [{ index: 3, term: 2 }] }]);
  });

  test('5. commitIndex = min(leaderCommit, index of last new entry)', () => {
    const replica = createReplica(createDisk({ terms: [1, 1, 1] }));
    replica.step(appendRequest({ term: 2, previous: [1, 1], entries: createLog([1, 1]).slice(1), commit: 3 }));
    expect(replica.raft.commit).toBe(2);
    replica.step(appendRequest({ term: 2, previous: [2, 1], entries: createLog([1, 1, 1]).slice(2), commit: 1 }));
    expect(replica.raft.commit).toBe(2);
    replica.step(appendRequest({ term: 2, previous: [3, 1], commit: 3 }));
    expect(replica.raft.commit).toBe(3);
  });
});

describe('RequestVote, receiver', () => {
  test('1. reply false if term < currentTerm', () => {
    const replica = createReplica(createDisk({ term: 3 }));
    replica.step(voteRequest({ term: 2, last: [9, 2] }));
    expect(takeSent(replica)).toMatchObject([{ type: 'vote-reply', granted: false, term: 3 }]);
  });

  test('2. if votedFor is null and the log is at least as up-to-date, grant the vote', () => {
    const replica = createReplica(createDisk({ terms: [1, 2], term: 2 }));
    replica.step(voteRequest({ term: 3, last: [2, 2] }));
    expect(takeSent(replica)).toMatchObject([{ type: 'vote-reply', granted: true, term: 3 }]);
    expect(replica.raft.vote).toBe('2');
  });

  test('2. if votedFor is candidateId, grant the vote again, and reject other candidates', () => {
    const replica = createReplica(createDisk({}));
    for (const from of ['2', '3', '2']) replica.step(voteRequest({ from, term: 1, last: [0, 0] }));
    expect(takeSentOfType(replica, 'vote-reply').map((reply) => [reply.to, reply.granted])).toEqual([
      ['2', true],
      ['3', false],
      ['2', true],
    ]);
  });
});

describe('all servers', () => {
  test.each([
    ['append', appendRequest({ term: 7, previous: [0, 0] })],
    ['heartbeat', heartbeat({ term: 7 })],
    ['append reply', appendAccepted({ term: 7, match: 0 })],
    ['vote reply', voteReply({ term: 7, granted: false })],
    ['pre-vote reply', preVoteReply({ term: 7, granted: false })],
    ['vote', voteRequest({ term: 7, last: [0, 0] })],
  ])('an RPC with term T > currentTerm sets currentTerm = T and converts to follower: %s', (_, message) => {
    const replica = createReplica();
    makeCandidate(replica);
    replica.step(message);
    expect(replica.raft).toMatchObject({ term: 7, role: 'follower' });
    expect(replica.takeOutput().termAndVoteWrites.at(-1)).toMatchObject({ term: 7 });
  });

  test('persistent state is on disk before a server responds', () => {
    const replica = createReplica();
    replica.step(appendRequest({ term: 1, previous: [0, 0], entries: createLog([1]) }));
    expect(takeSentOfType(replica, 'append-reply')).toEqual([]);
    persist(replica);
    expect(takeSentOfType(replica, 'append-reply')).toMatchObject([{ result: { accepted: true, match: 1 } }]);
  });
});

describe('followers', () => {
  test('an election timeout without an append or a granted vote starts an election', () => {
    const replica = createReplica();
    for (let tick = 0; tick < 3; tick += 1) replica.tick();
    expect(replica.raft.role).toBe('follower');
    replica.tick();
    // With PreVote (thesis 9.6), an election starts without increasing the term.
    expect(replica.raft).toMatchObject({ role: 'pre-candidate', term: 0 });
  });

  test.each([
    ['an append', appendRequest({ term: 1, previous: [0, 0] })],
    ['a heartbeat', heartbeat({ term: 1 })],
    ['a granted vote', voteRequest({ term: 1, last: [0, 0] })],
  ])('%s resets the election timer', (_, message) => {
    const replica = createReplica();
    for (let round = 0; round < 3; round += 1) {
      for (let tick = 0; tick < 3; tick += 1) replica.tick();
      replica.step(message);
      expect(replica.raft.role).toBe('follower');
    }
  });

  test('a rejected vote request in the same term does not reset the election timer', () => {
    const replica = createReplica(createDisk({ terms: [1], term: 1 }));
    for (let tick = 0; tick < 3; tick += 1) replica.tick();
    replica.step(voteRequest({ term: 1, last: [0, 0] }));
    replica.tick();
    expect(replica.raft.role).toBe('pre-candidate');
  });
});

describe('candidates', () => {
  test('on conversion: increment the term, vote for self, reset the timer, and request votes from all other servers', () => {
    const replica = createReplica(createDisk({ terms: [1, 1], term: 4 }));
    makeCandidate(replica);
    const { termAndVoteWrites, sent } = replica.takeOutput();
    expect(termAndVoteWrites).toEqual([{ term: 5, vote: '1' }]);
    expect(sent.map(({ message }) => message).filter(({ type }) => type === 'vote')).toMatchObject([
      { to: '2', term: 5, lastIndex: 2, lastTerm: 1 },
      { to: '3', term: 5, lastIndex: 2, lastTerm: 1 },
    ]);
    for (let tick = 0; tick < 3; tick += 1) replica.tick();
    expect(replica.raft.role).toBe('candidate');
  });

  test('on votes from a majority: become leader', () => {
    const replica = createReplica(createDisk({}), 5);
    const term = makeCandidate(replica, ['2', '3']);
    replica.step(voteReply({ from: '2', term }));
    replica.step(voteReply({ from: '2', term }));
    expect(replica.raft.role).toBe('candidate');
    replica.step(voteReply({ from: '3', term }));
    expect(replica.raft.role).toBe('leader');
  });

  test.each([
    ['append', appendRequest({ from: '3', term: 1, previous: [0, 0] })],
    ['heartbeat', heartbeat({ from: '3', term: 1 })],
  ])('on AppendEntries from the new leader: convert to follower (%s)', (_, message) => {
    const replica = createReplica();
    makeCandidate(replica);
    replica.step(message);
    expect(replica.raft).toMatchObject({ role: 'follower', term: 1, leader: '3', vote: '1' });
  });

  test('an election timeout starts a new election', () => {
    const replica = createReplica();
    makeCandidate(replica);
    for (let tick = 0; tick < 4; tick += 1) replica.tick();
    expect(replica.raft.role).toBe('pre-candidate');
    replica.step(preVoteReply({ from: '3', term: 1 }));
    expect(replica.raft).toMatchObject({ role: 'candidate', term: 2, vote: '1' });
  });
});

describe('leaders', () => {
  test('upon election: send an append to each server, with nextIndex = last log index + 1 and matchIndex = 0', () => {
    const replica = createReplica(createDisk({ terms: [1, 1], term: 1 }));
    makeLeader(replica);
    // The paper's initial append is empty. Here it carries the no-op entry of the new term (thesis 6.4).
    expect(takeSentOfType(replica, 'append')).toMatchObject([
      { to: '2', previousIndex: 2, previousTerm: 1, entries: [{ index: 3, term: 2, kind: 'noop' }] },
      { to: '3', previousIndex: 2, previousTerm: 1, entries: [{ index: 3, term: 2, kind: 'noop' }] },
    ]);
    expect(replica.raft.progress?.get(replica.voters[1] ?? replica.id)).toMatchObject({ next: 3, match: 0 });
  });

  test('during idle periods: send heartbeats to prevent election timeouts', () => {
    const replica = createReplica();
    makeLeader(replica);
    takeSent(replica);
    replica.tick();
    expect(takeSent(replica).map(({ type, to }) => `${type} ${to}`)).toEqual(['heartbeat 2', 'heartbeat 3']);
  });

  test('on a command from a client: append it to the log without overwriting any entry', () => {
    const replica = createReplica(createDisk({ terms: [1, 1], term: 1 }));
    makeLeader(replica);
    replica.propose('a', 'b');
    expect(replica.entries.map(({ term }) => term)).toEqual([1, 1, 2, 2, 2]);
    expect(filterAppendWrites(replica.takeOutput().writes).every(({ truncateFrom }) => truncateFrom === null)).toBe(
      true,
    );
  });

  test('if last log index >= nextIndex: append entries starting at nextIndex', () => {
    const replica = createReplica();
    const term = makeLeader(replica);
    replica.step(appendAccepted({ term, match: 1 }));
    takeSent(replica);
    replica.propose('a');
    replica.propose('b');
    expect(takeSentOfType(replica, 'append')).toMatchObject([
      { to: '2', previousIndex: 1, entries: [{ index: 2 }] },
      { to: '2', previousIndex: 2, entries: [{ index: 3 }] },
    ]);
  });

  test('on success: update nextIndex and matchIndex', () => {
    const replica = createReplica(createDisk({ terms: [1, 1], term: 1 }));
    const term = makeLeader(replica);
    replica.step(appendAccepted({ term, match: 3 }));
    expect(replica.raft.progress?.get(replica.voters[1] ?? replica.id)).toMatchObject({ next: 4, match: 3 });
  });

  test('on failure because of inconsistency: decrement nextIndex and retry', () => {
    const replica = createReplica(createDisk({ terms: [1, 1, 1], term: 1 }));
    const term = makeLeader(replica);
    takeSent(replica);
    replica.step(appendRejected({ term, rejectedIndex: 3, hint: [2, 1] }));
    expect(takeSentOfType(replica, 'append')).toMatchObject([
      { to: '2', previousIndex: 2, entries: [{ index: 3 }, { index: 4 }] },
    ]);
    replica.step(appendRejected({ term, rejectedIndex: 2, hint: [2, 1] }));
    expect(takeSentOfType(replica, 'append')).toMatchObject([{ to: '2', previousIndex: 1 }]);
  });

  test('if N > commitIndex, a majority of matchIndex >= N and log[N].term = currentTerm: commitIndex = N', () => {
    const replica = createReplica(createDisk({ terms: [1, 1], term: 1, commit: 1 }), 5);
    const term = makeLeader(replica, ['2', '3']);
    persist(replica);
    for (const from of ['2', '3', '4', '5']) replica.step(appendAccepted({ from, term, match: 2 }));
    expect(replica.raft.commit).toBe(1);
    replica.step(appendAccepted({ from: '2', term, match: 3 }));
    expect(replica.raft.commit).toBe(1);
    replica.step(appendAccepted({ from: '3', term, match: 3 }));
    expect(replica.raft.commit).toBe(3);
  });
});
