/**
 * A leader that cannot commit steps down even if its heartbeats succeed, because its appends may be getting lost or its
 * disk may be stalled (rule G2 in docs/protocol.md, invariant L4 in test/sim/invariants.ts, bug l3 in known-bugs.ts).
 */
import { describe, expect, test } from 'vitest';
import { asReplicaId } from '../../src/raft/types.ts';
import {
  appendAccepted,
  appendRequest,
  heartbeatReply,
  createEstablishedLeader,
  heartbeat,
  makeLeader,
  persist,
  createReplica,
} from './core-fixture.ts';
import { defaultOptions, type TestReplica, type TestReplicaOptions } from './test-replica.ts';

const stallTimeoutTicks = 2 * defaultOptions.maxElectionTicks;

/** Creates the leader of three voters in term 1, one tick after its first commit. */
function createLeader(options: Partial<TestReplicaOptions> = {}): ReturnType<typeof createEstablishedLeader> {
  const leader = createEstablishedLeader(options);
  leader.replica.tick();
  return leader;
}

/** Advances time while the followers reply to heartbeats but acknowledge no entries. */
function tickWithHeartbeats(replica: TestReplica, ticks: number): void {
  for (let tick = 0; tick < ticks; tick += 1) {
    replica.tick();
    for (const from of ['2', '3']) replica.step(heartbeatReply({ from, term: replica.raft.term, round: 0 }));
  }
}

test('steps down without changing its term after an entry has been uncommitted for two election timeouts', () => {
  const { replica, term } = createLeader();
  replica.propose('a');
  tickWithHeartbeats(replica, stallTimeoutTicks - 1);
  expect(replica.raft.role).toBe('leader');
  tickWithHeartbeats(replica, 1);
  expect(replica.raft).toMatchObject({ role: 'follower', term, leader: null });
});

test('steps down if the no-op entry of its term does not commit', () => {
  const replica = createReplica();
  makeLeader(replica);
  tickWithHeartbeats(replica, stallTimeoutTicks);
  expect(replica.raft.role).toBe('follower');
});

test('remains the leader while entries occasionally commit, regardless of the backlog', () => {
  const { replica, term } = createLeader();
  replica.propose('a', 'b', 'c', 'd');
  persist(replica);
  for (const match of [2, 3, 4]) {
    tickWithHeartbeats(replica, stallTimeoutTicks - 1);
    replica.step(appendAccepted({ from: '2', term, match }));
  }
  expect(replica.raft).toMatchObject({ role: 'leader', commit: 4 });
});

describe('while a large entry is being transmitted', () => {
  test.each([
    { scenario: 'one follower of two confirms bytes', voterCount: 3, confirming: ['2'], role: 'leader' },
    { scenario: 'two followers of four confirm bytes', voterCount: 5, confirming: ['2', '3'], role: 'leader' },
    { scenario: 'one follower of four confirms bytes', voterCount: 5, confirming: ['2'], role: 'follower' },
  ])('is a $role after the stall timeout if $scenario', ({ voterCount, confirming, role }) => {
    const { replica } = createEstablishedLeader({}, voterCount);
    replica.propose('a');
    persist(replica);
    for (let round = 0; round < 3; round += 1) {
      tickWithHeartbeats(replica, stallTimeoutTicks / 2);
      if (replica.raft.role !== 'leader') break;
      for (const peer of confirming) replica.raft.reportBytesConfirmed(asReplicaId(peer));
    }
    expect(replica.raft.role === 'leader' ? 'leader' : 'follower').toBe(role);
  });

  test('steps down two election timeouts after the last confirmation', () => {
    const { replica } = createLeader();
    replica.propose('a');
    persist(replica);
    tickWithHeartbeats(replica, stallTimeoutTicks - 1);
    replica.raft.reportBytesConfirmed(asReplicaId('2'));
    tickWithHeartbeats(replica, stallTimeoutTicks - 1);
    expect(replica.raft.role).toBe('leader');
    tickWithHeartbeats(replica, 1);
    expect(replica.raft.role).toBe('follower');
  });
});

test('does not count idle time as a stall', () => {
  const { replica } = createLeader();
  tickWithHeartbeats(replica, 3 * stallTimeoutTicks);
  replica.propose('a');
  tickWithHeartbeats(replica, stallTimeoutTicks - 1);
  expect(replica.raft.role).toBe('leader');
});

function countTicksUntilCampaign(replica: TestReplica): number {
  for (let tick = 1; ; tick += 1) {
    replica.tick();
    if (replica.raft.role === 'pre-candidate') return tick;
  }
}

test('backs off longer than any follower before campaigning, and longer after each stall', () => {
  const { replica } = createLeader();
  replica.propose('a');
  tickWithHeartbeats(replica, stallTimeoutTicks);
  const firstBackoff = countTicksUntilCampaign(replica);
  expect(firstBackoff).toBeGreaterThan(defaultOptions.maxElectionTicks);

  const stalledTwice = createLeader().replica;
  stalledTwice.propose('a');
  tickWithHeartbeats(stalledTwice, stallTimeoutTicks);
  makeLeader(stalledTwice);
  tickWithHeartbeats(stalledTwice, 2 * stallTimeoutTicks - 1);
  // The stall timeout has doubled, because large entries may simply need more time.
  expect(stalledTwice.raft.role).toBe('leader');
  tickWithHeartbeats(stalledTwice, 1);
  expect(stalledTwice.raft.role).toBe('follower');
  expect(countTicksUntilCampaign(stalledTwice)).toBeGreaterThan(firstBackoff);
});

test('resets its backoff once an entry commits under another leader', () => {
  const { replica, term } = createLeader();
  replica.propose('a');
  tickWithHeartbeats(replica, stallTimeoutTicks);
  persist(replica);
  replica.step(appendRequest({ from: '2', term: term + 1, previous: [2, 1], commit: 2 }));
  expect(replica.raft).toMatchObject({ leader: '2', commit: 2 });
  replica.step(heartbeat({ from: '3', term: term + 2 }));
  expect(countTicksUntilCampaign(replica)).toBeLessThanOrEqual(defaultOptions.maxElectionTicks);
});

describe("when the leader's disk stalls but the followers commit", () => {
  const maxUnsyncedBytes = 4;

  /** Creates a leader in term 1 whose disk completes no further writes. */
  function createLeaderWithStalledDisk(): ReturnType<typeof createEstablishedLeader> {
    return createLeader({ maxUnsyncedBytes });
  }

  /** Proposes an entry that both followers acknowledge immediately. */
  function commitOneEntry(replica: TestReplica, term: number): void {
    expect(replica.propose('x')).toBe('appended');
    for (const from of ['2', '3']) replica.step(appendAccepted({ from, term, match: replica.raft.last.index }));
    expect(replica.raft.commit).toBe(replica.raft.last.index);
  }

  test('remains the leader as long as it can accept proposals', () => {
    const { replica, term } = createLeaderWithStalledDisk();
    for (let bytes = 1; bytes < maxUnsyncedBytes; bytes += 1) {
      tickWithHeartbeats(replica, stallTimeoutTicks - 1);
      commitOneEntry(replica, term);
    }
    tickWithHeartbeats(replica, 3 * stallTimeoutTicks);
    expect(replica.raft.role).toBe('leader');
  });

  test('rejects proposals once the disk backlog is full, and steps down two election timeouts later', () => {
    const { replica, term } = createLeaderWithStalledDisk();
    for (let bytes = 0; bytes < maxUnsyncedBytes; bytes += 1) commitOneEntry(replica, term);
    expect(replica.propose('x')).toBe('busy');
    tickWithHeartbeats(replica, stallTimeoutTicks - 1);
    expect(replica.raft.role).toBe('leader');
    tickWithHeartbeats(replica, 1);
    expect(replica.raft).toMatchObject({ role: 'follower', term, leader: null });
    expect(countTicksUntilCampaign(replica)).toBeGreaterThan(defaultOptions.maxElectionTicks);
  });

  test('remains the leader if the disk is slow but makes progress', () => {
    const { replica, term } = createLeaderWithStalledDisk();
    for (let bytes = 0; bytes < maxUnsyncedBytes; bytes += 1) commitOneEntry(replica, term);
    for (let count = 0; count < 5; count += 1) {
      tickWithHeartbeats(replica, stallTimeoutTicks - 1);
      replica.persistLog(1);
      commitOneEntry(replica, term);
    }
    expect(replica.raft.role).toBe('leader');
  });
});
