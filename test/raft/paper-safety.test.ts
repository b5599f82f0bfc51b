/**
 * Section 5.4 of the Raft paper, safety, and the five properties of figure 3. There is one test for each checkable
 * statement, except the following:
 *
 *   5.4.1  every leader must eventually store all committed entries   about other algorithms
 *   5.4.1  some algorithms let an incomplete leader catch up          about other algorithms
 *   5.4.1  any two majorities share a server                          properties.test.ts, quorum
 *   5.4.1  a vote request describes the candidate's log               figure 2, paper.test.ts
 *   5.4.2  a majority commits an entry of the current term            figure 2
 *   5.4.2  the sequence of figure 8                                   scenarios/commit-rule-*.txt
 *   5.4.2  other algorithms renumber entries and send more of them    about other algorithms
 *   5.4.3  step 1: leaders never remove entries                       figure 3, leader append-only
 *   5.4.3  step 2: the holders and the voters overlap                 properties.test.ts, quorum
 *   5.4.3  steps 7, 8: a log with a later last term has the entry     figure 3, leader completeness and log matching
 *   5.4.3  entries are applied in log order                           the simulator, because the core only reports a
 *                                                                     commit index and applies nothing
 *
 * Two leaders in one term require a rare race: only about one random schedule in 400 exposes a planted double vote. The
 * exhaustive vote test in paper-elections.test.ts finds it every time.
 *
 * scenarios/recovering-*.txt cover voters whose disk has lost acknowledged entries (rule A2 in docs/protocol.md).
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { asTerm } from '../../src/raft/types.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';
import {
  appendAccepted,
  appendRequest,
  makeLeader,
  persist,
  appendRejected,
  createReplica,
  takeSent,
  takeSentOfType,
  voteRequest,
} from './core-fixture.ts';
import {
  ElectionSafety,
  LeaderAppendOnly,
  LeaderCompleteness,
  LogMatching,
  type SafetyProperty,
  StateMachineSafety,
} from './safety-properties.ts';
import { createCoverage } from './invariant-checker.ts';
import { RandomCluster, arbitrarySchedule } from './random-cluster.ts';
import { filterAppendWrites, createDisk, createLog, type TestReplica, formatPayload } from './test-replica.ts';
import {
  AppliesWhatIsCommitted,
  EntriesFlowOneWay,
  FollowersRemoveOnlyConflicts,
  SameLastTermIsPrefix,
  UpToDateIsComplete,
} from './safety-argument.ts';
import { SmallCluster } from './small-cluster.ts';

/**
 * Checks a property after every action of random schedules, with 3 and 5 servers, and with and without loss of durable
 * entries.
 */
async function assertAlwaysHolds(createProperty: (replicas: readonly TestReplica[]) => SafetyProperty): Promise<void> {
  let checked = 0;
  await fc.assert(
    fc.property(fc.constantFrom(3, 5), fc.boolean(), arbitrarySchedule(1_000), (size, losesEntries, choices) => {
      const checkers: SafetyProperty[] = [];
      const cluster = new RandomCluster(size, losesEntries, createCoverage(), (replicas) => {
        const checker = createProperty(replicas);
        checkers.push(checker);
        return checker;
      });
      for (const choice of choices) cluster.step(choice);
      if (!losesEntries) cluster.heal();
      for (const checker of checkers) checked += checker.checkCount;
    }),
    { numRuns: 60, plugins: [fc.interruptAfterTimeLimit(hangTimeoutMs, { failOnInterrupt: true })] },
  );
  // Guard against schedules that never exercise the property. The rarest event, a truncation, occurs about 40 times.
  expect(checked).toBeGreaterThan(5);
}

const getTerms = (replica: TestReplica): number[] => replica.entries.map(({ term }) => term);

describe('figure 3', () => {
  test('election safety: at most one leader is elected in a term', () => assertAlwaysHolds(() => new ElectionSafety()));

  test('leader append-only: a leader never overwrites or deletes entries in its log', () =>
    assertAlwaysHolds(() => new LeaderAppendOnly()));

  test('log matching: logs with an entry of the same index and term are equal up to it', () =>
    assertAlwaysHolds((replicas) => new LogMatching(replicas)));

  test('leader completeness: a committed entry is present in the logs of all later leaders', () =>
    assertAlwaysHolds((replicas) => new LeaderCompleteness(replicas)));

  test('state machine safety: no two servers apply different entries at one index', () =>
    assertAlwaysHolds(() => new StateMachineSafety()));
});

describe('5.4 safety', () => {
  test('a follower that missed committed entries cannot be elected and overwrite them', () => {
    const cluster = new SmallCluster([createDisk({}), createDisk({}), createDisk({})]);
    cluster.campaign(1);
    cluster.setDisconnected(3);
    cluster.at(1).propose('a');
    cluster.stabilize();
    expect(cluster.at(1).raft.commit).toBe(2);
    cluster.setDisconnected(1);
    cluster.tick(3);
    expect(cluster.campaign(3)).toBe(false);
    expect(cluster.campaign(2)).toBe(true);
    expect(cluster.at(3).entries.map((entry) => formatPayload(entry))).toEqual(['noop', 'a', 'noop']);
  });
});

describe('5.4.1 election restriction', () => {
  function listCombinations(items: readonly number[], count: number): number[][] {
    const [first, ...rest] = items;
    if (count === 0) return [[]];
    if (first === undefined) return [];
    return [...listCombinations(rest, count - 1).map((chosen) => [first, ...chosen]), ...listCombinations(rest, count)];
  }

  const servers = [1, 2, 3, 4, 5];

  test.each([3, 4, 5])(
    'if %i of five servers hold a committed entry, only they can be elected, by any majority',
    (count) => {
      for (const holders of listCombinations(servers, count)) {
        for (const majority of listCombinations(servers, 3)) {
          for (const candidate of majority) {
            const cluster = new SmallCluster(
              servers.map((item) => createDisk({ terms: holders.includes(item) ? [1, 1] : [1] })),
            );
            cluster.setDisconnected(...servers.filter((item) => !majority.includes(item)));
            expect(cluster.campaign(candidate)).toBe(holders.includes(candidate));
            if (holders.includes(candidate)) expect(getTerms(cluster.at(candidate))).toEqual([1, 1, 2]);
          }
        }
      }
    },
  );

  test('entries flow only from leaders to followers', () => assertAlwaysHolds(() => new EntriesFlowOneWay()));

  test('a log that is at least as up to date as those of a majority holds every committed entry', () =>
    assertAlwaysHolds((replicas) => new UpToDateIsComplete(replicas)));

  describe.each(['vote', 'pre-vote'] as const)('the up-to-date check of a %s', (type) => {
    test.each([
      { last: [9, 1], granted: false, title: 'rejects a longer log with an earlier last term' },
      { last: [1, 2], granted: false, title: 'rejects a shorter log with the same last term' },
      { last: [2, 2], granted: true, title: 'accepts a log with the same last term and index' },
      { last: [3, 2], granted: true, title: 'accepts a longer log with the same last term' },
      { last: [1, 3], granted: true, title: 'accepts a shorter log with a later last term' },
    ] as const)('$title', ({ last, granted }) => {
      const replica = createReplica(createDisk({ terms: [1, 2], term: 3 }));
      replica.step(voteRequest({ type, term: type === 'vote' ? 4 : 3, last }));
      expect(takeSent(replica)).toMatchObject([{ type: `${type}-reply`, granted }]);
    });
  });
});

describe('5.4.2 entries of earlier terms', () => {
  test('the next leader finishes replicating an uncommitted entry that it holds', () => {
    const cluster = new SmallCluster(Array.from({ length: 5 }, () => createDisk({})));
    cluster.campaign(1);
    cluster.setDisconnected(3, 4, 5);
    cluster.at(1).propose('a');
    cluster.stabilize();
    expect(cluster.at(1).raft.commit).toBe(1);
    cluster.setDisconnected(1);
    cluster.tick(3);
    expect(cluster.campaign(2)).toBe(true);
    for (const number of [2, 3, 4, 5]) {
      expect(cluster.at(number).entries.map((entry) => formatPayload(entry))).toEqual(['noop', 'a', 'noop']);
      expect(cluster.at(number).raft.commit).toBe(3);
    }
  });

  test.each([
    ['a majority', ['2', '3']],
    ['every server', ['2', '3', '4', '5']],
  ])('a leader does not commit an entry from an earlier term just because %s holds it', (_, holders) => {
    const replica = createReplica(createDisk({ terms: [1, 2, 2], commit: 1 }), 5);
    const term = makeLeader(replica, ['2', '3']);
    persist(replica);
    for (const from of holders) replica.step(appendAccepted({ from, term, match: 3 }));
    expect(replica.raft).toMatchObject({ last: { index: 4 }, commit: 1 });
  });

  test('a later leader can overwrite an entry from an earlier term that a majority holds', () => {
    const cluster = new SmallCluster(
      [[1, 2], [1, 2], [1, 2], [1], [1, 3]].map((entryTerms) => createDisk({ terms: entryTerms, term: 3, commit: 1 })),
    );
    expect(cluster.campaign(5)).toBe(true);
    expect(cluster.replicas.map((replica) => getTerms(replica))).toEqual(Array.from({ length: 5 }, () => [1, 3, 4]));
  });

  test('commits only entries of the current term by counting, and earlier entries with them', async () => {
    const log = fc
      .array(fc.integer({ min: 1, max: 3 }), { maxLength: 5 })
      .map((entryTerms) => entryTerms.toSorted((left, right) => left - right));
    const reply = fc.record({ from: fc.constantFrom('2', '3', '4', '5'), match: fc.nat({ max: 9 }) });
    await fc.assert(
      fc.property(log, fc.nat({ max: 3 }), fc.array(reply, { maxLength: 12 }), (entryTerms, proposals, replies) => {
        const replica = createReplica(createDisk({ terms: entryTerms, term: 3 }), 5);
        const term = makeLeader(replica, ['2', '3']);
        for (let proposal = 0; proposal < proposals; proposal += 1) replica.propose('a');
        persist(replica);
        const match = new Map([['1', replica.entries.length]]);
        for (const item of replies) {
          const upTo = Math.min(item.match, replica.entries.length);
          replica.step(appendAccepted({ from: item.from, term, match: upTo }));
          match.set(item.from, Math.max(upTo, match.get(item.from) ?? 0));
          const lastCommitted = replica.entries.findLast(
            ({ index, term: entryTerm }) =>
              entryTerm === term && [...match.values()].filter((matchIndex) => matchIndex >= index).length >= 3,
          );
          expect(replica.raft.commit).toBe(lastCommitted?.index ?? 0);
        }
      }),
      { numRuns: 300 },
    );
  });

  test('an entry keeps its original term when a later leader replicates it', () => {
    const leader = createReplica(createDisk({ terms: [1, 2, 4], term: 6 }));
    const term = makeLeader(leader);
    takeSent(leader);
    leader.step(appendRejected({ term, rejectedIndex: 3, hint: [0, 0] }));
    const [message] = takeSentOfType(leader, 'append');
    expect(message?.term).toBe(7);
    expect(message?.entries.map((entry) => entry.term)).toEqual([1, 2, 4, 7]);
    expect(message?.entries.slice(0, 3)).toEqual(createLog([1, 2, 4]));
    const follower = new SmallCluster([createDisk({}), createDisk({})]).at(2);
    if (message !== undefined) follower.step(message);
    expect(follower.entries).toEqual(leader.entries);
  });
});

describe('5.4.3 safety argument', () => {
  test('step 3: a voter rejects the entry once it has voted in a later term', () => {
    const entries = createLog([1, 2]);
    const voter = createReplica(createDisk({ terms: [1], term: 2 }));
    voter.step(voteRequest({ from: '3', term: 3, last: [1, 1] }));
    persist(voter);
    takeSent(voter);
    voter.step(appendRequest({ from: '2', term: 2, previous: [1, 1], entries: entries.slice(1), commit: 2 }));
    expect(getTerms(voter)).toEqual([1]);
    expect(voter.raft.commit).toBe(0);
    expect(takeSent(voter)).toMatchObject([{ type: 'heartbeat-reply', term: 3, session: 0 }]);
  });

  test('step 4: a follower removes only entries that conflict with the leader', () =>
    assertAlwaysHolds(() => new FollowersRemoveOnlyConflicts()));

  test('step 4: a follower keeps an entry under every leader that has it', () => {
    const log = createLog([1, 2, 3, 4]);
    const follower = createReplica(createDisk({ terms: [1, 2] }));
    for (const term of [3, 4]) {
      follower.step(appendRequest({ term, previous: [term - 1, term - 1], entries: log.slice(term - 1, term) }));
      // Delayed appends from the same leader, of any length, remove nothing either.
      for (let upTo = 0; upTo <= term; upTo += 1)
        follower.step(appendRequest({ term, previous: [0, 0], entries: log.slice(0, upTo) }));
    }
    expect(getTerms(follower)).toEqual([1, 2, 3, 4]);
    expect(filterAppendWrites(follower.takeOutput().writes).map(({ truncateFrom }) => truncateFrom)).toEqual([
      null,
      null,
    ]);
  });

  test("step 5: a vote is granted exactly if the candidate's log is at least as up to date", async () => {
    const log = fc
      .array(fc.integer({ min: 1, max: 4 }), { maxLength: 5 })
      .map((entryTerms) => entryTerms.toSorted((left, right) => left - right));
    await fc.assert(
      fc.property(log, log, (voterTerms, candidateTerms) => {
        const voter = createReplica(createDisk({ terms: voterTerms, term: 4 }));
        voter.step(voteRequest({ term: 5, last: [candidateTerms.length, candidateTerms.at(-1) ?? 0] }));
        const voterTerm = asTerm(voterTerms.at(-1) ?? 0);
        const candidateTerm = asTerm(candidateTerms.at(-1) ?? 0);
        const isUpToDate =
          candidateTerm > voterTerm || (candidateTerm === voterTerm && candidateTerms.length >= voterTerms.length);
        expect(takeSentOfType(voter, 'vote-reply')).toMatchObject([{ granted: isUpToDate }]);
        expect(voter.raft.vote).toBe(isUpToDate ? '2' : null);
      }),
      { numRuns: 300 },
    );
  });

  test('step 6: if two logs have the same last term, the longer contains the shorter', () =>
    assertAlwaysHolds((replicas) => new SameLastTermIsPrefix(replicas)));

  test('an indirectly committed entry is also present in the logs of later leaders', () => {
    // Figure 8 (e), with entries as index@term: replica 1 commits 2@2 together with 3@4, so replica 5, which has 2@3,
    // can no longer win.
    const cluster = new SmallCluster(
      [[1, 2], [1, 2], [1], [1], [1, 3]].map((entryTerms) => createDisk({ terms: entryTerms, term: 3, commit: 1 })),
    );
    cluster.setDisconnected(4, 5);
    expect(cluster.campaign(1)).toBe(true);
    expect(cluster.at(1).raft.commit).toBe(3);
    cluster.setDisconnected(1);
    cluster.tick(3);
    // The first campaign only discovers the current term.
    for (let campaign = 0; campaign < 2; campaign += 1) expect(cluster.campaign(5)).toBe(false);
    expect(cluster.campaign(3)).toBe(true);
    expect(getTerms(cluster.at(3)).slice(0, 3)).toEqual([1, 2, 4]);
    expect(getTerms(cluster.at(5))).toEqual(getTerms(cluster.at(3)));
  });

  test("a server applies only committed entries, and its log matches the leader's up to them", () =>
    assertAlwaysHolds(() => new AppliesWhatIsCommitted()));

  test('all servers apply the same entries in the same order', async () => {
    await fc.assert(
      fc.property(arbitrarySchedule(500), (choices) => {
        let servers: readonly TestReplica[] = [];
        const cluster = new RandomCluster(3, false, createCoverage(), (replicas) => {
          servers = replicas;
          return new StateMachineSafety();
        });
        for (const choice of choices) cluster.step(choice);
        cluster.heal();
        const applied = servers.map(({ entries, raft }) =>
          entries.slice(0, raft.commit).map((entry) => formatPayload(entry)),
        );
        expect(applied[0]?.length).toBeGreaterThan(0);
        expect(applied).toEqual(servers.map(() => applied[0]));
      }),
      { numRuns: 40 },
    );
  });
});
