/**
 * Section 5.2 of the Raft paper, leader election. There is one test for each checkable statement that figure 2 does not
 * already make. The remaining statements are covered elsewhere:
 *
 *   leaders send heartbeats; silence starts an election    figure 2, paper.test.ts
 *   a candidate increments its term and requests votes     figure 2; here a pre-vote comes first (thesis 9.6)
 *   the winner becomes leader and notifies all servers     figure 2, "upon election"
 *   a candidate follows a leader of the same term          figure 2
 *   at most one leader in a term                           figure 3, paper-safety.test.ts
 *   a split vote lasts until the candidates time out       differs: a candidate that cannot win becomes a follower,
 *                                                          and one candidate retries early (split-votes.test.ts)
 *   the authors tried ranking candidates, and gave it up   no candidate defers to another (split-votes.test.ts)
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { Message } from '../../src/raft/message.ts';
import {
  appendAccepted,
  appendRequest,
  voteReply,
  heartbeat,
  makeCandidate,
  makeLeader,
  preVoteReply,
  createSeededRandom,
  appendRejected,
  createReplica,
  takeSent,
  takeSentOfType,
  voteRequest,
} from './core-fixture.ts';
import { createDisk, type TestReplica } from './test-replica.ts';
import { SmallCluster } from './small-cluster.ts';

const advanceTicks = (replica: TestReplica, count: number): void => {
  for (let tick = 0; tick < count; tick += 1) replica.tick();
};

const createEmptyDisks = (count: number): ReturnType<typeof createDisk>[] =>
  Array.from({ length: count }, () => createDisk({}));

describe('5.2 followers', () => {
  test.each([
    ['with an empty disk', createDisk({})],
    ['after voting for itself', createDisk({ terms: [1], term: 4, vote: createReplica().id })],
    ['with entries from the current term', createDisk({ terms: [1, 4], term: 4, commit: 2 })],
  ])('a server starts as a follower %s', (_, disk) => {
    const replica = createReplica(disk);
    expect(replica.raft).toMatchObject({ role: 'follower', leader: null, term: disk.termAndVote.term });
    expect(takeSent(replica)).toEqual([]);
  });

  test('remains a follower as long as it receives valid messages from a leader or candidate', () => {
    const replica = createReplica();
    for (let term = 1; term <= 10; term += 1) {
      advanceTicks(replica, 3);
      replica.step(voteRequest({ from: '3', term, last: [0, 0] }));
      advanceTicks(replica, 3);
      replica.step(heartbeat({ from: '3', term }));
      advanceTicks(replica, 3);
      replica.step(appendRequest({ from: '3', term, previous: [0, 0] }));
    }
    expect(takeSentOfType(replica, 'pre-vote')).toEqual([]);
    expect(replica.raft.role).toBe('follower');
  });

  test.each([
    ['appends', appendRequest({ term: 2, previous: [0, 0] })],
    ['heartbeats', heartbeat({ term: 2 })],
    ['vote requests', voteRequest({ term: 2, last: [9, 2] })],
  ])('times out if it receives only %s from an older term', (_, message) => {
    const replica = createReplica(createDisk({ term: 3 }));
    for (let tick = 0; tick < 4; tick += 1) {
      replica.step(message);
      replica.tick();
    }
    expect(replica.raft.role).toBe('pre-candidate');
  });

  test('a leader sends heartbeats on every tick, even to followers that are silent or have a full window', () => {
    const replica = createReplica(createDisk({}), 4, { inflightLimits: { maxMessages: 1, maxBytes: 2 ** 20 } });
    const term = makeLeader(replica, ['2', '3']);
    replica.step(appendAccepted({ from: '2', term, match: 0 }));
    replica.propose('a');
    replica.propose('b');
    expect([...(replica.raft.progress?.values() ?? [])].map(({ isPaused }) => isPaused)).toEqual([true, true, true]);
    takeSent(replica);
    replica.tick();
    expect(takeSentOfType(replica, 'heartbeat').map(({ to }) => to)).toEqual(['2', '3', '4']);
  });
});

describe('5.2 candidates', () => {
  test('does not increase its term while a majority ignores or rejects its pre-vote (thesis 9.6, unlike the paper)', () => {
    const replica = createReplica(createDisk({ term: 3 }));
    advanceTicks(replica, 40);
    for (const from of ['2', '3']) replica.step(preVoteReply({ from, term: 3, granted: false }));
    advanceTicks(replica, 40);
    expect(replica.raft).toMatchObject({ term: 3, vote: null });
    expect(replica.takeOutput().termAndVoteWrites).toEqual([]);
  });

  test.each<readonly [string, readonly Message[]]>([
    ['one more vote', [voteReply({ from: '2', term: 1 })]],
    ['two rejections', ['2', '3'].map((from) => voteReply({ from, term: 1, granted: false }))],
    ['a vote and a rejection', [voteReply({ from: '2', term: 1 }), voteReply({ from: '3', term: 1, granted: false })]],
    ['more pre-votes', ['4', '5'].map((from) => preVoteReply({ from, term: 0 }))],
    ['vote requests in its term', ['2', '3'].map((from) => voteRequest({ from, term: 1, last: [9, 1] }))],
    ['a pre-vote request in its term', [voteRequest({ from: '2', type: 'pre-vote', term: 1, last: [9, 1] })]],
    [
      'append replies',
      [appendAccepted({ term: 1, match: 0 }), appendRejected({ term: 1, rejectedIndex: 0, hint: [0, 0] })],
    ],
  ])('remains a candidate until it wins, finds a leader or times out: %s', (_, messages) => {
    const replica = createReplica(createDisk({}), 5);
    makeCandidate(replica, ['2', '3']);
    for (const message of messages) replica.step(message);
    expect(replica.raft).toMatchObject({ role: 'candidate', term: 1, vote: '1' });
    advanceTicks(replica, 3);
    expect(replica.raft).toMatchObject({ role: 'candidate', term: 1, vote: '1' });
  });

  test.each([2, 3, 4, 5, 6, 7])('needs votes from a majority of the full cluster of %i servers', (size) => {
    const others = Array.from({ length: size - 1 }, (_, index) => `${index + 2}`);
    const needed = Math.floor(size / 2);
    const replica = createReplica(createDisk({}), size);
    const term = makeCandidate(replica, others);
    for (const from of others.slice(0, needed - 1)) replica.step(voteReply({ from, term }));
    expect(replica.raft.role).toBe('candidate');
    replica.step(voteReply({ from: others[needed - 1] ?? '', term }));
    expect(replica.raft.role).toBe('leader');
  });

  test('counts only votes for the current term', () => {
    const replica = createReplica(createDisk({}), 5);
    makeCandidate(replica, ['2', '3']);
    replica.step(voteReply({ from: '2', term: 1 }));
    expect(makeCandidate(replica, ['2', '3'])).toBe(2);
    for (const from of ['2', '3', '4', '5']) replica.step(voteReply({ from, term: 1 }));
    replica.step(voteReply({ from: '3', term: 2 }));
    expect(replica.raft.role).toBe('candidate');
    replica.step(voteReply({ from: '2', term: 2 }));
    expect(replica.raft.role).toBe('leader');
  });

  test('a server votes for at most one candidate in a term, under random requests and crashes', async () => {
    const request = fc.record({
      from: fc.constantFrom('2', '3', '4', '5'),
      term: fc.integer({ min: 1, max: 4 }),
      disk: fc.constantFrom('nothing', 'persist', 'crash'),
    });
    await fc.assert(
      fc.property(fc.array(request, { maxLength: 20 }), (requests) => {
        const replica = createReplica(createDisk({}), 5);
        const votedFor = new Map<number, string>();
        let heldMessages = replica.takeOutput().sent;
        for (const { from, term, disk } of requests) {
          replica.step(voteRequest({ from, term, last: [0, 0] }));
          heldMessages.push(...replica.takeOutput().sent);
          if (disk === 'persist') replica.persistTermAndVote();
          for (const { message, requiredVersion } of heldMessages) {
            if (replica.isAwaitingSync(requiredVersion) || message.type !== 'vote-reply' || !message.granted) continue;
            expect(votedFor.get(message.term) ?? message.to).toBe(message.to);
            votedFor.set(message.term, message.to);
          }
          heldMessages = heldMessages.filter(({ requiredVersion }) => replica.isAwaitingSync(requiredVersion));
          if (disk !== 'crash') continue;
          replica.crash();
          replica.restart();
          heldMessages = [];
        }
      }),
      { numRuns: 500 },
    );
  });

  test.each([
    ['2', '3', '4'],
    ['3', '4', '2'],
    ['4', '2', '3'],
  ])('grants its vote first come, first served: %s before %s and %s', (...order) => {
    const replica = createReplica(createDisk({}), 5);
    for (const from of order) replica.step(voteRequest({ from, term: 1, last: [0, 0] }));
    const replies = takeSentOfType(replica, 'vote-reply').map(({ to, granted: isGranted }) => [to, isGranted]);
    expect(replies).toEqual(order.map((from, index) => [from, index === 0]));
  });

  test('elects at most one of two candidates, for every combination of three other votes', () => {
    const choices = ['first', 'second', 'nobody'] as const;
    const wins: number[] = [];
    for (const third of choices) {
      for (const fourth of choices) {
        for (const fifth of choices) {
          const candidates = [1, 2].map((number) => createCandidate(number));
          [third, fourth, fifth].forEach((choice, index) => {
            const voter = new SmallCluster(createEmptyDisks(5)).at(index + 3);
            // Both candidates send a request, and the first to arrive gets the vote.
            const order = choice === 'first' ? candidates : choice === 'second' ? candidates.toReversed() : [];
            for (const candidate of order) {
              voter.step({ ...voteRequest({ from: candidate.id, term: 1, last: [0, 0] }), to: voter.id });
            }
            for (const reply of takeSentOfType(voter, 'vote-reply'))
              candidates.find(({ id }) => id === reply.to)?.step(reply);
          });
          wins.push(candidates.filter(({ raft }) => raft.role === 'leader').length);
        }
      }
    }
    expect(Math.max(...wins)).toBe(1);
    // Each of the two candidates gets the two other votes that it needs in 7 of the 27 combinations.
    expect(wins.filter((count) => count === 1)).toHaveLength(14);
  });

  /** Returns the given replica of a five-node cluster, as a candidate in term 1. */
  function createCandidate(number: number): TestReplica {
    const replica = new SmallCluster(createEmptyDisks(5)).at(number);
    replica.campaign();
    for (const from of ['4', '5']) replica.step({ ...preVoteReply({ from, term: 0 }), to: replica.id });
    replica.persistTermAndVote();
    replica.takeOutput();
    expect(replica.raft.role).toBe('candidate');
    return replica;
  }
});

describe('5.2 messages from a leader', () => {
  test.each(['follower', 'pre-candidate', 'candidate'] as const)(
    'a %s that hears from the elected leader neither campaigns nor grants votes',
    (role) => {
      const replica = createReplica();
      if (role === 'follower') advanceTicks(replica, 3);
      else if (role === 'pre-candidate') replica.campaign();
      else makeCandidate(replica);
      expect(replica.raft.role).toBe(role);
      replica.step(appendRequest({ from: '3', term: 1, previous: [0, 0] }));
      takeSent(replica);
      advanceTicks(replica, 2);
      replica.step(voteRequest({ from: '2', type: 'pre-vote', term: 1, last: [9, 1] }));
      replica.step(voteRequest({ from: '2', term: 2, last: [9, 1] }));
      advanceTicks(replica, 1);
      expect(replica.raft).toMatchObject({ role: 'follower', leader: '3', term: 1 });
      expect(takeSent(replica)).toMatchObject([{ type: 'pre-vote-reply', granted: false }]);
    },
  );

  test.each([
    ['append', appendRequest({ from: '3', term: 7, previous: [0, 0] })],
    ['heartbeat', heartbeat({ from: '3', term: 7 })],
  ])('a candidate follows a leader of a newer term on its %s, and clears its vote', (_, message) => {
    const replica = createReplica();
    makeCandidate(replica);
    replica.step(message);
    expect(replica.raft).toMatchObject({ role: 'follower', leader: '3', term: 7, vote: null });
  });

  test.each([
    ['append', appendRequest({ from: '3', term: 4, previous: [0, 0] })],
    ['heartbeat', heartbeat({ from: '3', term: 4 })],
  ])('a candidate rejects the %s of an older term and continues its campaign', (_, message) => {
    const replica = createReplica(createDisk({ term: 4 }));
    expect(makeCandidate(replica)).toBe(5);
    takeSent(replica);
    replica.step(message);
    // The reply carries the newer term and no session, so the old leader cannot mistake it for an acknowledgement.
    expect(takeSent(replica)).toMatchObject([{ to: '3', type: 'heartbeat-reply', term: 5, session: 0 }]);
    expect(replica.raft).toMatchObject({ role: 'candidate', term: 5, vote: '1' });
    replica.step(voteReply({ term: 5 }));
    expect(replica.raft.role).toBe('leader');
  });
});

describe('5.2 split votes', () => {
  /** Starts a campaign on every replica at the same time, with equal message delays. */
  function campaignSimultaneously(cluster: SmallCluster): void {
    for (const replica of cluster.replicas) replica.campaign();
    cluster.stabilize();
  }

  test.each([2, 3, 4, 5])('%i simultaneous candidates each vote for themselves, and none wins', (size) => {
    const cluster = new SmallCluster(createEmptyDisks(size));
    campaignSimultaneously(cluster);
    expect(cluster.replicas.map(({ id, raft }) => raft.vote === id && raft.term)).toEqual(
      createEmptyDisks(size).map(() => 1),
    );
    expect(cluster.leaders).toEqual([]);
  });

  test('after a split vote, one candidate starts a new election in a higher term', () => {
    // The timeouts are 3 ticks for replica 1, 4 for replica 2, and so on. Replica 4 wins the tie-break and retries
    // early.
    const cluster = new SmallCluster(createEmptyDisks(4), (number) => ({ randomBelow: () => number - 1 }));
    campaignSimultaneously(cluster);
    cluster.tick();
    cluster.stabilize();
    expect(cluster.replicas.map(({ raft }) => raft.term)).toEqual([1, 1, 1, 1]);
    cluster.tick();
    cluster.stabilize();
    expect(cluster.leaders).toEqual([cluster.at(4)]);
    expect(cluster.replicas.map(({ raft }) => raft.term)).toEqual([2, 2, 2, 2]);
  });

  test('votes can be split indefinitely if all timeouts are equal', () => {
    const cluster = new SmallCluster(createEmptyDisks(4), () => ({ randomBelow: () => 0 }));
    for (let election = 1; election <= 20; election += 1) {
      cluster.tick(3);
      cluster.stabilize();
      expect(cluster.leaders).toEqual([]);
      expect(cluster.at(1).raft.term).toBe(election);
    }
  });

  test.each([
    { min: 3, max: 6 },
    { min: 10, max: 20 },
    { min: 5, max: 5 },
  ])('draws election timeouts uniformly from $min to $max ticks', ({ min, max }) => {
    for (let draw = 0; draw <= max - min; draw += 1) {
      const bounds = new Set<number>();
      const randomBelow = (bound: number): number => {
        bounds.add(bound);
        return draw;
      };
      const replica = createReplica(createDisk({}), 3, { minElectionTicks: min, maxElectionTicks: max, randomBelow });
      advanceTicks(replica, min + draw - 1);
      expect(replica.raft.role).toBe('follower');
      advanceTicks(replica, 1);
      expect(replica.raft.role).toBe('pre-candidate');
      expect([...bounds]).toEqual([max - min + 1]);
    }
  });

  test('the first server to time out wins before any other times out', () => {
    const cluster = new SmallCluster(createEmptyDisks(4), (number) => ({ randomBelow: () => (number + 1) % 4 }));
    for (let tick = 0; tick < 40; tick += 1) {
      cluster.tick();
      cluster.stabilize();
    }
    expect(cluster.leaders).toEqual([cluster.at(3)]);
    expect(cluster.replicas.map(({ raft }) => [raft.term, raft.vote])).toEqual(createEmptyDisks(4).map(() => [1, '3']));
  });

  test('draws a new timeout for each election, and campaigns only when it has elapsed', () => {
    const draws = [0, 3, 1, 2, 0];
    const replica = createReplica(createDisk({}), 3, { randomBelow: () => draws.shift() ?? 0 });
    const campaigns: number[] = [];
    for (let tick = 1; tick <= 18; tick += 1) {
      replica.tick();
      if (takeSentOfType(replica, 'pre-vote').length === 0) continue;
      campaigns.push(tick);
      // Reject the pre-vote, or the replica would resend it on every tick.
      for (const from of ['2', '3']) replica.step(preVoteReply({ from, term: 0, granted: false }));
    }
    expect(campaigns).toEqual([3, 3 + 6, 9 + 4, 13 + 5]);
  });

  test('draws a new timeout on becoming a candidate, so that the vote gets a full timeout', () => {
    const draws = [0, 0, 3, 0];
    const replica = createReplica(createDisk({}), 3, { randomBelow: () => draws.shift() ?? 0 });
    advanceTicks(replica, 5);
    replica.step(preVoteReply({ term: 0 }));
    advanceTicks(replica, 5);
    expect(replica.raft).toMatchObject({ role: 'candidate', term: 1 });
    advanceTicks(replica, 1);
    expect(replica.raft.role).toBe('pre-candidate');
  });

  test('resolves 200 five-way split votes with a median of at most 20 ticks and a maximum of 100', () => {
    const electionTicks: number[] = [];
    for (let seed = 0; seed < 200; seed += 1) {
      const randomBelow = createSeededRandom(seed);
      // Thesis 9.3: the timeout is 10 to 20 times the message latency, which is one tick here.
      const cluster = new SmallCluster(createEmptyDisks(5), () => ({
        minElectionTicks: 10,
        maxElectionTicks: 20,
        randomBelow,
      }));
      campaignSimultaneously(cluster);
      let tick = 0;
      while (cluster.leaders.length === 0 && tick < 1_000) {
        tick += 1;
        cluster.tick();
        cluster.deliverRound();
      }
      electionTicks.push(tick);
    }
    electionTicks.sort((left, right) => left - right);
    expect(electionTicks[100]).toBeLessThanOrEqual(20);
    expect(electionTicks[199]).toBeLessThanOrEqual(100);
  });
});
