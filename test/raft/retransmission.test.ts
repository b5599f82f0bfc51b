/** The leader sends entries again only after a rejection, and backs off if they keep getting lost (rule C11). */
import { expect, test } from 'vitest';
import { asReplicaId } from '../../src/raft/types.ts';
import {
  appendAccepted,
  appendRejected,
  createEstablishedLeader,
  heartbeatReply,
  takeSentOfType,
} from './core-fixture.ts';
import type { TestReplica } from './test-replica.ts';

/** Returns the number of entries in each append to replica 2 since the last call. */
const takeAppendSizes = (replica: TestReplica): number[] =>
  takeSentOfType(replica, 'append').flatMap(({ to, entries }) => (to === '2' ? [entries.length] : []));

test.each([
  { payloads: ['ab', 'cd'], probeSize: 2 },
  { payloads: ['ab', 'cde'], probeSize: 0 },
])('with a limit of four bytes, every probe for $payloads has $probeSize entries', ({ payloads, probeSize }) => {
  const { replica, term } = createEstablishedLeader({ maxProbeBytes: 4 });
  replica.reportUnreachable(asReplicaId('2'));
  replica.propose(...payloads);
  replica.step(heartbeatReply({ from: '2', term, round: 0 }));
  expect(takeAppendSizes(replica)).toEqual([probeSize, probeSize]);
  replica.step(appendAccepted({ from: '2', term, match: 1 }));
  expect(takeAppendSizes(replica)).toEqual([2]);
});

test('a follower that keeps dropping entries gets one append at a time, at growing intervals', () => {
  const { replica, term } = createEstablishedLeader({ maxProbeBytes: 0, maxAppendEntries: 1 });
  replica.propose('a', 'b', 'c');
  replica.step(appendAccepted({ from: '3', term, match: 4, session: 2 }));
  expect(takeAppendSizes(replica)).toEqual([1, 1, 1]);
  const rounds = Array.from({ length: 6 }, () => {
    replica.step(appendRejected({ from: '2', term, rejectedIndex: 2, hint: [1, term] }));
    let ticks = 0;
    for (; takeAppendSizes(replica).length === 0 && ticks < 100; ticks += 1) {
      replica.tick();
      replica.step(heartbeatReply({ from: '2', term, round: 0 }));
      replica.persistLog();
      replica.step(appendAccepted({ from: '3', term, match: 4, session: 2 }));
    }
    replica.step(appendAccepted({ from: '2', term, match: 1 }));
    return { ticks, appends: takeAppendSizes(replica).length };
  });
  expect(rounds.map(({ ticks }) => ticks)).toEqual([0, 2, 4, 8, 16, 16]);
  expect(rounds.map(({ appends }) => appends)).toEqual([3, 1, 1, 1, 1, 1]);
  replica.step(appendAccepted({ from: '2', term, match: 2 }));
  expect(takeAppendSizes(replica)).toEqual([1, 1]);
});
