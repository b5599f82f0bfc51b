/**
 * Tests elections that do not succeed on the first attempt. After a split vote, the best-ranked candidate retries after
 * two ticks. A pre-vote is resent on every tick, in case the voters had not yet timed out their old leader. No replica
 * extends its timeout in favor of another, because the other may be unable to win.
 *
 * Cited rules are in docs/protocol.md.
 */
import { describe, expect, test } from 'vitest';
import {
  appendRequest,
  heartbeatReply,
  voteReply,
  heartbeat,
  makeCandidate,
  makeLeader,
  persist,
  preVoteReply,
  createSeededRandom,
  createReplica,
  takeSentOfType,
  voteRequest,
} from './core-fixture.ts';
import {
  defaultOptions,
  createDisk,
  type TestDisk,
  type TestReplica,
  type TestReplicaOptions,
} from './test-replica.ts';
import { SmallCluster } from './small-cluster.ts';

const { minElectionTicks, maxElectionTicks } = defaultOptions;
/** The random draw that gives the maximum election timeout. */
const longestTimeoutDraw = maxElectionTicks - minElectionTicks;

/** Ticks the replica, without delivering any messages, until it campaigns. */
function countTicksUntilCampaign(replica: TestReplica): number {
  for (let tick = 1; tick <= 10 * maxElectionTicks; tick += 1) {
    const { term } = replica.raft;
    takeSentOfType(replica, 'pre-vote');
    replica.tick();
    if (replica.raft.role === 'pre-candidate') return tick;
    if (replica.raft.term !== term) throw new Error('the term increased without a pre-vote');
  }
  throw new Error('the replica did not campaign');
}

/** Returns replica 1 as a candidate in term 2, with the maximum election timeout. Its log ends at index 2 in term 1. */
function createCandidate(options: Partial<TestReplicaOptions> = {}, voters = 3): TestReplica {
  const replica = createReplica(createDisk({ terms: [1, 1] }), voters, {
    randomBelow: () => longestTimeoutDraw,
    ...options,
  });
  expect(makeCandidate(replica, voters === 3 ? ['2'] : ['2', '3'])).toBe(2);
  return replica;
}

describe('two candidates in the same term', () => {
  test('the candidate with the more up-to-date log retries after two ticks', () => {
    for (const last of [
      [1, 1],
      [0, 0],
    ] as const) {
      const replica = createCandidate();
      replica.step(voteRequest({ from: '3', term: 2, last }));
      expect(countTicksUntilCampaign(replica)).toBe(2);
    }
  });

  test('the candidate with the less up-to-date log keeps its timeout', () => {
    for (const last of [
      [3, 1],
      [1, 2],
    ] as const) {
      const replica = createCandidate();
      replica.step(voteRequest({ from: '3', term: 2, last }));
      expect(countTicksUntilCampaign(replica)).toBe(maxElectionTicks);
    }
  });

  test('if the logs are equal, the candidate with the higher replica ID retries first', () => {
    const lower = createCandidate();
    lower.step(voteRequest({ from: '3', term: 2, last: [2, 1] }));
    expect(countTicksUntilCampaign(lower)).toBe(maxElectionTicks);
    const higher = createCandidate();
    higher.step(voteRequest({ from: '0', term: 2, last: [2, 1] }));
    expect(countTicksUntilCampaign(higher)).toBe(2);
  });

  test('a candidate keeps its timeout after a rejection, or a vote request from an older term', () => {
    const alone = createCandidate();
    alone.step(voteReply({ term: 2, granted: false }));
    alone.step(voteRequest({ from: '3', term: 1, last: [1, 1] }));
    expect(countTicksUntilCampaign(alone)).toBe(maxElectionTicks);
  });

  test('a candidate that stepped down as leader because it could not commit does not retry early (rule G2)', () => {
    const replica = createReplica(createDisk({ terms: [1, 1] }));
    makeLeader(replica);
    for (let tick = 0; tick < 2 * maxElectionTicks; tick += 1) {
      replica.tick();
      for (const from of ['2', '3']) replica.step(heartbeatReply({ from, term: 2, round: 0 }));
    }
    expect(replica.raft.role).toBe('follower');
    expect(makeCandidate(replica)).toBe(3);
    replica.step(voteRequest({ from: '3', term: 3, last: [1, 1] }));
    expect(countTicksUntilCampaign(replica)).toBeGreaterThan(maxElectionTicks);
  });
});

test('with several rivals, a candidate retries early only if it outranks all of them', () => {
  for (const order of [
    [1, 3],
    [3, 1],
  ]) {
    const replica = createCandidate({}, 5);
    for (const last of order) replica.step(voteRequest({ from: `${last + 1}`, term: 2, last: [last, 1] }));
    expect(countTicksUntilCampaign(replica)).toBe(maxElectionTicks);
  }
});

test('a candidate retries early even after it has lost and become a follower', () => {
  const replica = createCandidate();
  replica.step(voteRequest({ from: '3', term: 2, last: [1, 1] }));
  for (const from of ['2', '3']) replica.step(voteReply({ from, term: 2, granted: false }));
  expect(replica.raft.role).toBe('follower');
  expect(countTicksUntilCampaign(replica)).toBe(2);
});

test.each([
  ['an append', appendRequest({ from: '2', term: 2, previous: [2, 1] })],
  ['a heartbeat', heartbeat({ from: '2', term: 2 })],
  ['a vote granted to another candidate', voteRequest({ from: '2', term: 3, last: [2, 1] })],
])('%s cancels the early retry', (_, message) => {
  const replica = createCandidate();
  replica.step(voteRequest({ from: '3', term: 2, last: [1, 1] }));
  replica.tick();
  replica.step(message);
  expect(replica.raft.role).toBe('follower');
  expect(countTicksUntilCampaign(replica)).toBe(maxElectionTicks);
});

describe('a pre-candidate', () => {
  test('resends its request on every tick, but only to voters that have not granted it', () => {
    const replica = createReplica(createDisk({}), 5, { randomBelow: () => longestTimeoutDraw });
    replica.campaign();
    expect(takeSentOfType(replica, 'pre-vote').map(({ to }) => to)).toEqual(['2', '3', '4', '5']);
    replica.step(preVoteReply({ from: '2', term: 0 }));
    replica.step(preVoteReply({ from: '3', term: 0, granted: false }));
    replica.tick();
    expect(takeSentOfType(replica, 'pre-vote')).toMatchObject([{ to: '3' }, { to: '4' }, { to: '5' }]);
    replica.step(preVoteReply({ from: '3', term: 0 }));
    expect(replica.raft).toMatchObject({ role: 'candidate', term: 1 });
    replica.tick();
    expect(takeSentOfType(replica, 'pre-vote')).toEqual([]);
  });

  test('stops sending requests once a majority has rejected it', () => {
    const replica = createReplica();
    replica.campaign();
    for (const from of ['2', '3']) replica.step(preVoteReply({ from, term: 0, granted: false }));
    takeSentOfType(replica, 'pre-vote');
    replica.tick();
    expect(takeSentOfType(replica, 'pre-vote')).toEqual([]);
  });

  test('is elected on the next tick if it campaigned one tick before the voters timed out their leader', () => {
    const cluster = new SmallCluster([1, 2, 3].map(() => createDisk({})));
    expect(cluster.campaign(1)).toBe(true);
    cluster.setDisconnected(1);
    cluster.tick(minElectionTicks - 1);
    cluster.at(2).campaign();
    cluster.stabilize();
    expect(cluster.at(2).raft.role).toBe('pre-candidate');
    cluster.tick();
    cluster.stabilize();
    expect(cluster.at(2).raft.role).toBe('leader');
  });
});

/**
 * Disconnects the leader, and returns the number of ticks until a new one is elected. Messages take one tick if
 * `isSlow`, and no time otherwise.
 */
function measureFailoverTicks(cluster: SmallCluster, isSlow: boolean): number {
  const [leader] = cluster.leaders;
  cluster.setDisconnected(Number(leader?.id));
  for (let tick = 1; tick <= 1_000; tick += 1) {
    cluster.tick();
    if (isSlow) cluster.deliverRound();
    else cluster.stabilize();
    if (cluster.leaders.length > 0) return tick;
  }
  throw new Error('no leader');
}

describe('elects a new leader within slightly more than one election timeout', () => {
  test.each([
    { voters: 3, isSlow: false, extraTicks: 2 },
    { voters: 5, isSlow: false, extraTicks: 2 },
    { voters: 3, isSlow: true, extraTicks: 8 },
    { voters: 5, isSlow: true, extraTicks: 8 },
  ])('$voters voters, slow messages: $isSlow', ({ voters, isSlow, extraTicks }) => {
    const options = { minElectionTicks: 6, maxElectionTicks: 12 };
    for (let seed = 0; seed < 300; seed += 1) {
      const randomBelow = createSeededRandom(seed);
      const disks: TestDisk[] = Array.from({ length: voters }, () => createDisk({}));
      const cluster = new SmallCluster(disks, () => ({ ...options, randomBelow }));
      expect(cluster.campaign(1 + (seed % voters))).toBe(true);
      cluster.tick(1 + (seed % 3));
      cluster.stabilize();
      expect(measureFailoverTicks(cluster, isSlow), `seed ${seed}`).toBeLessThanOrEqual(
        options.maxElectionTicks + extraTicks,
      );
    }
  });
});

test('a candidate that can send but not receive does not prevent its rival from winning', () => {
  const cluster = new SmallCluster([1, 2, 3].map(() => createDisk({})));
  cluster.setDisconnected(1);
  const [, replica2, replica3] = cluster.replicas;
  if (replica2 === undefined || replica3 === undefined) throw new Error('expected three replicas');
  for (const replica of [replica2, replica3]) replica.campaign();
  cluster.stabilize();
  expect(cluster.leaders).toEqual([]);
  // Replica 3 is the one that retries early. From now on it receives no messages.
  for (let tick = 1; tick <= 2 * maxElectionTicks && replica2.raft.role !== 'leader'; tick += 1) {
    for (const replica of [replica2, replica3]) replica.tick();
    for (const replica of [replica2, replica3]) persist(replica);
    for (const { message } of replica3.takeOutput().sent) if (message.to === replica2.id) replica2.step(message);
    // Replica 1 is back, and receives the messages of replica 2.
    for (const { message } of replica2.takeOutput().sent) if (message.to === '1') cluster.at(1).step(message);
    persist(cluster.at(1));
    for (const { message } of cluster.at(1).takeOutput().sent) if (message.to === replica2.id) replica2.step(message);
  }
  expect(replica2.raft.role).toBe('leader');
});
