/**
 * Tests leadership transfer in the core (thesis 3.10, 4.2.3, rule G2 in docs/protocol.md). Covers bug l10 (writes
 * during a transfer, a failed transfer that never ends, a target that has not caught up) and bug r5 (reads during a
 * transfer).
 *
 * Cited bugs are in known-bugs.ts.
 */
import { describe, expect, test } from 'vitest';
import { asReplicaId } from '../../src/raft/types.ts';
import {
  appendAccepted,
  appendRequest,
  heartbeatReply,
  createEstablishedLeader,
  voteReply,
  heartbeat,
  makeLeader,
  persist,
  createReplica,
  takeSent,
  takeSentOfType,
  timeoutNow,
  voteRequest,
} from './core-fixture.ts';
import { defaultOptions, createDisk, createLog, type TestReplica, getTail } from './test-replica.ts';

const replica2 = asReplicaId('2');
const replica3 = asReplicaId('3');

/** Creates a follower of replica 2 in term 1, with `count` durable entries. */
function createFollower(count = 2, disk = createDisk({})): TestReplica {
  const replica = createReplica(disk);
  const entries = createLog(Array.from({ length: count }, () => 1));
  replica.step(appendRequest({ from: '2', term: 1, previous: [0, 0], entries }));
  persist(replica);
  takeSent(replica);
  return replica;
}

const tick = (replica: TestReplica, times: number): void => Array.from({ length: times }).forEach(() => replica.tick());

describe('the leader', () => {
  test('immediately sends TimeoutNow with its last index to a target that is up to date', () => {
    const { replica } = createEstablishedLeader();
    expect(replica.transfer(replica2)).toBe('started');
    expect(takeSentOfType(replica, 'timeout-now')).toMatchObject([{ to: '2', term: 1, lastIndex: 1 }]);
    expect(replica.raft.transferTarget).toBe('2');
  });

  test("bug l10: sends TimeoutNow only once the leader's last entry is durable on the target", () => {
    const { replica, term } = createEstablishedLeader();
    replica.propose('a', 'b');
    takeSent(replica);
    replica.transfer(replica3);
    replica.step(appendAccepted({ from: '3', term, match: 2 }));
    tick(replica, 1);
    expect(takeSentOfType(replica, 'timeout-now')).toEqual([]);
    replica.step(appendAccepted({ from: '3', term, match: 3 }));
    expect(takeSentOfType(replica, 'timeout-now')).toMatchObject([{ to: '3', lastIndex: 3 }]);
  });

  test('bug l10: rejects proposals during a transfer, and accepts them again after it times out', () => {
    const { replica } = createEstablishedLeader();
    replica.transfer(replica2);
    expect(replica.propose('a')).toBe('busy');
    tick(replica, defaultOptions.minElectionTicks - 1);
    expect(replica.propose('a')).toBe('busy');
    tick(replica, 1);
    expect(replica.raft.transferTarget).toBeNull();
    expect(replica.propose('a')).toBe('appended');
  });

  test('bug l10: does not let reads extend a failed transfer', () => {
    const { replica, term } = createEstablishedLeader();
    replica.transfer(replica2);
    for (let turn = 1; turn <= defaultOptions.minElectionTicks; turn += 1) {
      for (const from of ['2', '3']) {
        replica.read(`r${turn} ${from}`);
        replica.step(heartbeatReply({ from, term, round: 2 * turn }));
      }
      replica.tick();
    }
    expect(replica.raft.transferTarget).toBeNull();
    expect(replica.raft.role).toBe('leader');
  });

  test('resends TimeoutNow on every tick', () => {
    const { replica } = createEstablishedLeader();
    replica.transfer(replica2);
    takeSent(replica);
    tick(replica, 1);
    expect(takeSentOfType(replica, 'timeout-now')).toMatchObject([{ to: '2', lastIndex: 1 }]);
  });

  test('bugs l10 and e12: requires a restarted target to acknowledge the log again', () => {
    const { replica, term } = createEstablishedLeader();
    replica.transfer(replica2);
    replica.step(heartbeatReply({ from: '2', term, round: 0, boot: 2 }));
    takeSent(replica);
    tick(replica, 1);
    expect(takeSentOfType(replica, 'timeout-now')).toEqual([]);
  });

  test('rejects an invalid transfer with the reason, and keeps its state', () => {
    const { replica } = createEstablishedLeader();
    expect(replica.transfer(asReplicaId('1'))).toBe('already-leader');
    expect(replica.transfer(asReplicaId('9'))).toBe('not-a-voter');
    expect(replica.raft.transferTarget).toBeNull();
    replica.transfer(replica2);
    expect(replica.transfer(replica3)).toBe('transfer-in-progress');
    expect(replica.raft.transferTarget).toBe('2');
    expect(createFollower().transfer(replica3)).toBe('not-leader');
  });

  test('bug l9: does not carry a transfer over to a later term', () => {
    const { replica, term } = createEstablishedLeader();
    replica.transfer(replica3);
    replica.step(heartbeat({ from: '2', term: term + 1 }));
    expect(replica.raft.transferTarget).toBeNull();
    tick(replica, defaultOptions.maxElectionTicks);
    makeLeader(replica);
    expect(replica.raft.transferTarget).toBeNull();
    expect(replica.propose('a')).toBe('appended');
  });

  test('votes for the target, and fails its pending reads (bugs r5 and r8)', () => {
    const { replica, term } = createEstablishedLeader();
    replica.transfer(replica2);
    replica.read('r');
    replica.takeOutput();
    replica.step(voteRequest({ from: '2', term: term + 1, last: [1, 1], transfer: true }));
    // A delayed heartbeat reply confirms nothing, because this replica is no longer the leader.
    replica.step(heartbeatReply({ from: '3', term, round: 1 }));
    const { reads, sent } = replica.takeOutput();
    expect(reads).toEqual([{ requestId: 'r', index: null }]);
    expect(sent.map(({ message }) => message)).toMatchObject([{ type: 'vote-reply', to: '2', granted: true }]);
  });

  test('bug r5: confirms a read during a transfer with a heartbeat round, as usual', () => {
    const { replica, term } = createEstablishedLeader();
    replica.transfer(replica2);
    replica.read('r');
    expect(replica.takeOutput().reads).toEqual([]);
    replica.step(heartbeatReply({ from: '3', term, round: 1 }));
    expect(replica.takeOutput().reads).toEqual([{ requestId: 'r', index: 1 }]);
  });
});

describe('the target', () => {
  test('campaigns immediately without a pre-vote, and marks its vote requests as a transfer', () => {
    const replica = createFollower();
    replica.step(timeoutNow({ from: '2', term: 1, last: 2 }));
    expect(replica.raft).toMatchObject({ role: 'candidate', term: 2, vote: '1' });
    const request = { type: 'vote', term: 2, lastIndex: 2, lastTerm: 1, transfer: true };
    expect(takeSent(replica)).toMatchObject([
      { ...request, to: '2' },
      { ...request, to: '3' },
    ]);
    replica.persistTermAndVote();
    replica.step(voteReply({ from: '2', term: 2 }));
    expect(replica.raft.role).toBe('leader');
  });

  test('does not mark an ordinary campaign as a transfer', () => {
    const replica = createReplica();
    makeLeader(replica);
    expect(takeSentOfType(replica, 'vote')).toMatchObject([{ transfer: false }, { transfer: false }]);
  });

  test.each([
    ['lacks the last entry of the leader', 3],
    ['has received more entries since the message was sent', 1],
  ])('bug l10: ignores TimeoutNow if it %s', (_, last) => {
    const replica = createFollower();
    replica.step(timeoutNow({ from: '2', term: 1, last }));
    expect(replica.raft).toMatchObject({ role: 'follower', term: 1, leader: '2' });
    expect(takeSent(replica)).toEqual([]);
  });

  test('bug l10: ignores TimeoutNow until the last entry is durable', () => {
    const replica = createFollower(1);
    replica.step(appendRequest({ from: '2', term: 1, previous: [1, 1], entries: createLog([1, 1]).slice(1) }));
    replica.step(timeoutNow({ from: '2', term: 1, last: 2 }));
    expect(replica.raft.role).toBe('follower');
  });

  test("ignores TimeoutNow if its log is not known to match the leader's", () => {
    const replica = createReplica(createDisk({ terms: [1, 1] }));
    replica.step(heartbeat({ from: '2', term: 1 }));
    replica.step(timeoutNow({ from: '2', term: 1, last: 2 }));
    expect(replica.raft).toMatchObject({ role: 'follower', term: 1 });
  });

  test('ignores TimeoutNow while it is recovering entries that its disk has lost (rule A2)', () => {
    const replica = createFollower(2, createDisk({ terms: [1], durableTail: getTail(createLog([1, 1, 1])) }));
    expect(replica.raft.lostTail).not.toBeNull();
    replica.step(timeoutNow({ from: '2', term: 1, last: 2 }));
    expect(replica.raft).toMatchObject({ role: 'follower', term: 1 });
  });

  test.each([
    ['a replica other than its leader', '3', 1],
    ['a leader of an earlier term', '2', 0],
    ['a leader of a later term whose log it has not matched', '3', 2],
  ])('ignores TimeoutNow from %s', (_, from, term) => {
    const replica = createFollower();
    replica.step(timeoutNow({ from, term, last: 2 }));
    expect(replica.raft.role).toBe('follower');
    expect(takeSent(replica)).toEqual([]);
  });

  test('campaigns only once after a duplicate TimeoutNow', () => {
    const replica = createFollower();
    replica.step(timeoutNow({ from: '2', term: 1, last: 2 }));
    replica.step(timeoutNow({ from: '2', term: 1, last: 2 }));
    expect(replica.raft).toMatchObject({ role: 'candidate', term: 2 });
  });
});

describe('a voter with an active leader', () => {
  test('responds to a vote request only if it is part of a transfer (thesis 4.2.3)', () => {
    const replica = createFollower();
    replica.step(voteRequest({ from: '3', term: 2, last: [2, 1] }));
    expect(takeSent(replica)).toEqual([]);
    expect(replica.raft.term).toBe(1);
    replica.step(voteRequest({ from: '3', term: 2, last: [2, 1], transfer: true }));
    expect(takeSent(replica)).toMatchObject([{ type: 'vote-reply', to: '3', term: 2, granted: true }]);
  });

  test('still applies the up-to-date check during a transfer (bug e5)', () => {
    const replica = createFollower();
    replica.step(voteRequest({ from: '3', term: 2, last: [1, 1], transfer: true }));
    expect(takeSent(replica)).toMatchObject([{ type: 'vote-reply', term: 2, granted: false }]);
  });

  test('still votes only once in a term during a transfer (bug e4)', () => {
    const replica = createFollower();
    replica.step(voteRequest({ from: '3', term: 2, last: [2, 1], transfer: true }));
    replica.step(voteRequest({ from: '2', term: 2, last: [2, 1], transfer: true }));
    expect(takeSentOfType(replica, 'vote-reply')).toMatchObject([
      { to: '3', granted: true },
      { to: '2', granted: false },
    ]);
  });
});
