/**
 * Regression tests for the membership bugs of other Raft implementations (known-bugs.ts), and for reads during
 * membership changes. Bugs m1 to m7 need several replicas, so they are covered by scenarios.
 */
import { describe, expect, test } from 'vitest';
import { asReplicaId } from '../../src/raft/types.ts';
import {
  appendAccepted,
  heartbeatReply,
  createEstablishedLeader,
  persist,
  takeReads,
  takeSentOfType,
} from './core-fixture.ts';
import { formatMembers, type TestReplica } from './test-replica.ts';

const getMembers = (replica: TestReplica): string => formatMembers(replica.raft.configuration.configuration);

/** Makes the whole log durable on the leader and on the given followers. */
function acknowledge(replica: TestReplica, term: number, from: readonly string[]): void {
  persist(replica);
  const match = replica.raft.last.index;
  for (const peer of from) replica.step(appendAccepted({ from: peer, term, match }));
}

describe('reads during a membership change', () => {
  test('bug r7: a read that is pending when the configuration becomes joint needs both majorities', () => {
    const { replica, term } = createEstablishedLeader({}, 5);
    replica.read('r');
    replica.changeConfiguration({ kind: 'remove', replica: asReplicaId('5') }, null);
    expect(getMembers(replica)).toBe('1 2 3 4 | 1 2 3 4 5');
    for (const from of ['2', '5']) replica.step(heartbeatReply({ from, term, round: 1 }));
    // Three of the five outgoing voters have confirmed, but only two of the four incoming ones.
    expect(takeReads(replica)).toEqual([]);
    replica.step(heartbeatReply({ from: '3', term, round: 1 }));
    expect(takeReads(replica)).toEqual([{ requestId: 'r', index: 1 }]);
  });

  test('bug r7: a pending read is confirmed without further replies when the quorum shrinks', () => {
    const { replica, term } = createEstablishedLeader({}, 2);
    replica.read('r');
    replica.changeConfiguration({ kind: 'remove', replica: asReplicaId('2') }, null);
    acknowledge(replica, term, ['2']);
    expect(getMembers(replica)).toBe('1');
    expect(takeReads(replica)).toEqual([]);
    replica.tick();
    expect(takeReads(replica)).toEqual([{ requestId: 'r', index: 1 }]);
  });
});

describe('concurrent reads and writes', () => {
  test('bug r10: batches concurrent reads into one round, without additional appends', () => {
    const { replica } = createEstablishedLeader();
    for (let count = 0; count < 100; count += 1) replica.raft.readIndex(`r${count}`);
    replica.propose('a');
    const sent = replica.takeOutput().sent.map(({ message }) => `${message.type} to ${message.to}`);
    expect(sent.toSorted()).toEqual(['append to 2', 'append to 3', 'heartbeat to 2', 'heartbeat to 3']);
  });

  test('bug r10: confirms a read regardless of how many entries are waiting for the disk', () => {
    const { replica, term } = createEstablishedLeader();
    for (let entry = 0; entry < 50; entry += 1) replica.propose('a');
    replica.read('r');
    replica.step(heartbeatReply({ term, round: 1 }));
    expect(takeReads(replica)).toEqual([{ requestId: 'r', index: 1 }]);
  });
});

describe('membership', () => {
  test('a replica campaigns until its removal is committed, because it may hold the only copy of that entry (thesis 4.2.2)', () => {
    const { replica, term } = createEstablishedLeader();
    replica.changeConfiguration({ kind: 'remove', replica: asReplicaId('1') }, null);
    acknowledge(replica, term, ['2', '3']);
    expect(getMembers(replica)).toBe('2 3');
    for (let ticks = 0; ticks < 100; ticks += 1) replica.tick();
    expect(replica.raft.role).toBe('pre-candidate');
  });

  test('bug m10: of two changes based on the same configuration, accepts the first and rejects the second', () => {
    const { replica, term } = createEstablishedLeader();
    const expectedIndex = replica.raft.configuration.index;
    const add = { kind: 'add', replica: asReplicaId('4'), replaces: null, addresses: {} } as const;
    expect(replica.changeConfiguration(add, expectedIndex)).toEqual({ outcome: 'appended', index: 2 });
    const remove = { kind: 'remove', replica: asReplicaId('3') } as const;
    expect(replica.changeConfiguration(remove, expectedIndex)).toEqual({ outcome: 'busy' });
    acknowledge(replica, term, ['2', '3']);
    expect(replica.changeConfiguration(remove, expectedIndex)).toEqual({ outcome: 'stale' });
    expect(getMembers(replica)).toBe('1 2 3 +4');
  });

  test('bug m11: does not promote a learner that has the committed entries but not the latest configuration', () => {
    const { replica, term } = createEstablishedLeader();
    replica.changeConfiguration({ kind: 'add', replica: asReplicaId('4'), replaces: null, addresses: {} }, null);
    const { session = 0 } = takeSentOfType(replica, 'append').find(({ to }) => to === '4') ?? {};
    acknowledge(replica, term, ['2', '3']);
    replica.step(appendAccepted({ from: '4', term, match: 1, session }));
    expect(getMembers(replica)).toBe('1 2 3 +4');
    replica.step(appendAccepted({ from: '4', term, match: 2, session }));
    expect(getMembers(replica)).toBe('1 2 3 4 | 1 2 3');
  });
});
