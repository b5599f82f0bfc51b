/**
 * Regression tests for the election and persistence bugs of other Raft implementations (known-bugs.ts). The parts that
 * the core cannot guarantee alone are tested elsewhere:
 *
 *   bug e2   the term and vote are written atomically    test/store/log/hard-state.test.ts
 *   bug e3   no vote is sent before it is durable        the simulator (test/sim/plants.ts)
 *   bug e10  only durable entries are committed          the simulator
 *   bug e14  unreadable entries are never skipped        test/replication/replica/append-sender.test.ts
 *   bug e15  a wiped disk never returns as its voter     the simulator
 *   bug e16  entries are acknowledged only after fsync   the simulator
 *
 * A replica's *durable tail* is the last log position that it has acknowledged. If its disk loses entries up to there,
 * that position becomes its *lost tail* until the log has caught up again (rule A2 in docs/protocol.md).
 */
import { describe, expect, test } from 'vitest';
import {
  appendAccepted,
  appendRequest,
  voteReply,
  heartbeat,
  makeCandidate,
  makeLeader,
  persist,
  preVoteReply,
  createReplica,
  takeSent,
  takeSentOfType,
  voteRequest,
} from './core-fixture.ts';
import { createDisk, createLog } from './test-replica.ts';

describe('elections and persistence', () => {
  test('bug e1: does not commit entries from earlier terms by counting, even if every replica has them', () => {
    const replica = createReplica(createDisk({ terms: [1, 2, 2], term: 3 }));
    const term = makeLeader(replica);
    persist(replica);
    for (const from of ['2', '3']) replica.step(appendAccepted({ from, term, match: 3 }));
    expect(replica.raft.commit).toBe(0);
    replica.step(appendAccepted({ term, match: 4 }));
    expect(replica.raft.commit).toBe(4);
  });

  test('bug e2: emits the term and the vote together, exactly once', () => {
    const replica = createReplica();
    replica.step(voteRequest({ term: 4, last: [0, 0] }));
    replica.step(voteRequest({ term: 4, last: [0, 0] }));
    expect(replica.takeOutput().termAndVoteWrites).toEqual([{ term: 4, vote: '2' }]);
  });

  test('bug e2: may vote again after a crash if the first vote was neither durable nor sent', () => {
    const replica = createReplica();
    replica.step(voteRequest({ from: '2', term: 4, last: [0, 0] }));
    const [held] = replica.takeOutput().sent;
    expect(replica.isAwaitingSync(held?.requiredVersion ?? 0)).toBe(true);
    replica.crash();
    replica.restart();
    replica.step(voteRequest({ from: '3', term: 4, last: [0, 0] }));
    expect(takeSentOfType(replica, 'vote-reply')).toMatchObject([{ to: '3', granted: true }]);
  });

  test('bug e3: holds back vote requests until the term and vote are durable', () => {
    const candidate = createReplica();
    candidate.campaign();
    candidate.step(preVoteReply({ term: 0 }));
    const { sent, termAndVoteWrites } = candidate.takeOutput();
    expect(termAndVoteWrites).toEqual([{ term: 1, vote: '1' }]);
    const requests = sent.filter(({ message }) => message.type === 'vote');
    expect(requests.map(({ requiredVersion }) => candidate.isAwaitingSync(requiredVersion))).toEqual([true, true]);
    candidate.persistTermAndVote();
    expect(requests.map(({ requiredVersion }) => candidate.isAwaitingSync(requiredVersion))).toEqual([false, false]);
  });

  test('bug e4: a candidate that steps down within its term keeps its vote, even across a crash', () => {
    const replica = createReplica();
    makeCandidate(replica);
    replica.step(heartbeat({ from: '2', term: 1 }));
    replica.step(voteRequest({ from: '3', term: 1, last: [9, 1] }));
    replica.crash();
    replica.restart();
    replica.step(voteRequest({ from: '3', term: 1, last: [9, 1] }));
    expect(replica.raft.vote).toBe('1');
    expect(takeSentOfType(replica, 'vote-reply')).toMatchObject([{ granted: false }]);
  });

  test('bug e5: rejects both pre-vote and vote for a longer log with an older last term', () => {
    const replica = createReplica(createDisk({ terms: [1, 3], term: 3 }));
    replica.step(voteRequest({ type: 'pre-vote', term: 3, last: [100, 2] }));
    replica.step(voteRequest({ term: 4, last: [100, 2] }));
    expect(takeSent(replica)).toMatchObject([{ granted: false }, { granted: false }]);
    expect(replica.raft.vote).toBeNull();
  });

  test('bug e6: a leader that receives a heartbeat from a newer term stops appending', () => {
    const replica = createReplica();
    const term = makeLeader(replica);
    replica.step(heartbeat({ term: term + 1 }));
    takeSent(replica);
    expect(replica.propose('late')).toBe('not-leader');
    expect(replica.raft).toMatchObject({ role: 'follower', term: 2, leader: '2' });
    expect(replica.takeOutput()).toMatchObject({ writes: [], sent: [] });
  });

  test('bug e6: throws on detecting two leaders in one term', () => {
    const replica = createReplica();
    const term = makeLeader(replica);
    expect(() => replica.step(appendRequest({ from: '3', term, previous: [0, 0] }))).toThrow('two leaders in term 1');
    const follower = createReplica();
    follower.step(heartbeat({ from: '2', term: 1 }));
    expect(() => follower.step(heartbeat({ from: '3', term: 1 }))).toThrow('two leaders in term 1');
  });

  test('bug e7: adopts the term of its last entry if that is newer than the stored term', () => {
    const replica = createReplica(createDisk({ terms: [1, 5], term: 3 }));
    expect(replica.raft).toMatchObject({ term: 5, vote: null });
    replica.step(voteRequest({ term: 4, last: [9, 9] }));
    expect(takeSentOfType(replica, 'vote-reply')).toMatchObject([{ granted: false, term: 5 }]);
  });

  test('bug e8: a late write completion does not change the durable index', () => {
    const replica = createReplica();
    const [first, second, third] = createLog([1, 1, 1]).map((entry) => [entry]);
    replica.step(appendRequest({ term: 1, previous: [0, 0], entries: first ?? [] }));
    replica.step(appendRequest({ term: 1, previous: [1, 1], entries: second ?? [] }));
    replica.step(appendRequest({ term: 1, previous: [2, 1], entries: third ?? [] }));
    replica.raft.onLogDurable(replica.raft.last.index, 3);
    replica.raft.onLogDurable(createLog([1])[0]?.index ?? replica.raft.last.index, 1);
    expect(replica.raft.durable).toBe(3);
  });

  test('bug e9: does not acknowledge a completed write of an entry that has since been replaced', () => {
    const replica = createReplica(createDisk({ terms: [1], term: 1 }));
    replica.step(appendRequest({ from: '2', term: 2, previous: [1, 1], entries: createLog([1, 2, 2]).slice(1) }));
    replica.step(appendRequest({ from: '3', term: 3, previous: [1, 1], entries: createLog([1, 3, 3]).slice(1) }));
    takeSent(replica);
    replica.persistLog(1);
    expect(replica.raft.durable).toBe(1);
    expect(takeSent(replica)).toEqual([]);
    replica.persistLog(1);
    expect(takeSentOfType(replica, 'append-reply')).toMatchObject([{ to: '3', result: { match: 3 } }]);
  });

  test('bug e10: a single voter commits only durable entries', () => {
    const replica = createReplica(createDisk({}), 1);
    replica.campaign();
    replica.propose('a');
    replica.tick();
    replica.persistTermAndVote();
    expect(replica.raft).toMatchObject({ role: 'leader', commit: 0 });
    replica.persistLog(1);
    expect(replica.raft.commit).toBe(1);
    replica.persistLog(1);
    expect(replica.raft.commit).toBe(2);
  });

  test('bug e12: ignores an acknowledgement from another session or boot', () => {
    const replica = createReplica();
    const term = makeLeader(replica);
    persist(replica);
    replica.step(appendAccepted({ term, match: 1, session: 99 }));
    expect(replica.raft.commit).toBe(0);
    replica.step(appendAccepted({ term, match: 0, boot: 2 }));
    replica.step(appendAccepted({ term, match: 1, boot: 1 }));
    expect(replica.raft.commit).toBe(0);
  });

  test('bug e13: a reordered older append does not truncate the log', () => {
    const entries = createLog([1, 1, 1, 1]);
    const replica = createReplica();
    replica.step(appendRequest({ term: 1, previous: [0, 0], entries, commit: 4 }));
    replica.step(appendRequest({ term: 1, previous: [0, 0], entries: entries.slice(0, 1), commit: 0 }));
    expect(replica.raft).toMatchObject({ last: { index: 4 }, commit: 4 });
  });

  test('bug e13: throws if a leader tries to replace a committed entry', () => {
    const replica = createReplica(createDisk({ terms: [1, 1], commit: 2 }));
    const message = appendRequest({ term: 2, previous: [1, 1], entries: createLog([1, 2]).slice(1) });
    expect(() => replica.step(message)).toThrow('committed entry 2 conflicts');
  });

  test('bug e14: throws if the entries of an append do not follow its previous index', () => {
    const replica = createReplica(createDisk({ terms: [1, 1, 1] }));
    const message = appendRequest({ term: 2, previous: [0, 0], entries: createLog([1, 1, 1]).slice(1) });
    expect(() => replica.step(message)).toThrow('appended entries must be contiguous');
  });

  test('bug e15: does not advance the commit index beyond the entries that match the leader', () => {
    const replica = createReplica(createDisk({ terms: [1, 1, 1], commit: 1 }));
    replica.step(heartbeat({ term: 2, commit: 9 }));
    expect(replica.raft.commit).toBe(1);
    replica.step(appendRequest({ term: 2, previous: [2, 1], commit: 9 }));
    expect(replica.raft.commit).toBe(2);
    replica.step(heartbeat({ term: 2, commit: 9 }));
    expect(replica.raft.commit).toBe(2);
  });

  test('bug e15: does not carry the match index over to the next leader', () => {
    const replica = createReplica(createDisk({ terms: [1, 1, 1], commit: 1 }));
    replica.step(appendRequest({ from: '2', term: 2, previous: [3, 1] }));
    replica.step(heartbeat({ from: '3', term: 3, commit: 3 }));
    expect(replica.raft.commit).toBe(1);
  });

  test("bug e15: a leader never sends a commit index beyond the follower's match index", () => {
    const replica = createReplica();
    const term = makeLeader(replica);
    persist(replica);
    replica.step(appendAccepted({ from: '2', term, match: 1 }));
    takeSent(replica);
    replica.tick();
    expect(takeSentOfType(replica, 'heartbeat')).toMatchObject([
      { to: '2', commit: 1 },
      { to: '3', commit: 0 },
    ]);
  });

  test('bug e15, rule A2: a replica that lost entries neither campaigns nor votes for a log behind its lost tail until it recovers', () => {
    const durableTail = createLog([1, 1, 1]).at(-1);
    const replica = createReplica(createDisk({ terms: [1], ...(durableTail && { durableTail }) }));
    expect(replica.raft.lostTail).toMatchObject({ index: 3, term: 1 });
    replica.campaign();
    expect(replica.raft.role).toBe('follower');
    replica.step(voteRequest({ from: '2', term: 2, last: [2, 1] }));
    replica.step(voteRequest({ from: '3', term: 2, last: [3, 1] }));
    expect(takeSentOfType(replica, 'vote-reply').map((reply) => reply.granted)).toEqual([false, true]);
    replica.step(appendRequest({ from: '3', term: 2, previous: [1, 1], entries: createLog([1, 1, 1]).slice(1) }));
    expect(replica.raft.lostTail).not.toBeNull();
    persist(replica);
    expect(replica.raft.lostTail).toBeNull();
  });

  describe.each(['pre-vote', 'vote'] as const)('rule A2: a replica that lost entry 3 receives a %s', (type) => {
    test.each([
      { appended: 2, candidate: 2, granted: false },
      { appended: 2, candidate: 3, granted: true },
      { appended: 5, candidate: 4, granted: false },
      { appended: 5, candidate: 5, granted: true },
    ])(
      'unsynced log ends at $appended, candidate at $candidate: granted is $granted',
      ({ appended, candidate, granted }) => {
        const entries = createLog([1, 1, 1, 1, 1]);
        const durableTail = entries[2];
        const replica = createReplica(createDisk({ terms: [1], ...(durableTail && { durableTail }) }));
        replica.step(appendRequest({ from: '3', term: 1, previous: [1, 1], entries: entries.slice(1, appended) }));
        // A newer term clears the leader, so that the replica considers the request.
        replica.step(voteReply({ from: '3', term: 2 }));
        expect(replica.raft.lostTail).not.toBeNull();
        replica.step(voteRequest({ type, from: '2', term: 2, last: [candidate, 1] }));
        expect(takeSentOfType(replica, `${type}-reply`)).toMatchObject([{ granted }]);
      },
    );
  });

  test('bug e16: acknowledges entries only as they become durable', () => {
    const replica = createReplica();
    const entries = createLog([1, 1, 1]);
    replica.step(appendRequest({ term: 1, previous: [0, 0], entries: entries.slice(0, 2) }));
    replica.step(appendRequest({ term: 1, previous: [2, 1], entries: entries.slice(2) }));
    replica.persistTermAndVote();
    expect(takeSentOfType(replica, 'append-reply')).toEqual([]);
    replica.persistLog(1);
    replica.persistLog(1);
    expect(takeSentOfType(replica, 'append-reply').map(({ result }) => result)).toMatchObject([
      { match: 2 },
      { match: 3 },
    ]);
  });

  test('bug e16: a leader does not count itself before its own write is durable', () => {
    const replica = createReplica(createDisk({}), 5);
    const term = makeLeader(replica, ['2', '3']);
    replica.step(appendAccepted({ from: '2', term, match: 1 }));
    replica.step(appendAccepted({ from: '3', term, match: 1 }));
    expect(replica.raft.commit).toBe(0);
    replica.persistLog();
    expect(replica.raft.commit).toBe(1);
  });

  test('bug e17: ignores votes from non-members', () => {
    const replica = createReplica();
    const term = makeCandidate(replica);
    for (const from of ['8', '9']) replica.step(voteReply({ from, term }));
    expect(replica.raft.role).toBe('candidate');
  });
});
