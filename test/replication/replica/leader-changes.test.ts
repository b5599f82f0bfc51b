/**
 * Each caller that waits for a new leader is notified exactly once, and only of a later term (bug l12 in
 * test/raft/known-bugs.ts).
 */
import { beforeEach, expect, test } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { asReplicaId, asTerm } from '../../../src/raft/types.ts';
import {
  LeaderChangeTracker,
  type LeaderChangeTrackerOptions,
} from '../../../src/replication/replica/leader-changes.ts';
import { SimClock } from '../../sim/platform/clock.ts';
import { SimProcess } from '../../sim/platform/process.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';

const [replica1, replica2] = [asReplicaId('n1#a'), asReplicaId('n2#b')];

let scheduler: SimScheduler;
let core: { -readonly [Name in keyof LeaderChangeTrackerOptions['core']]: LeaderChangeTrackerOptions['core'][Name] };
let changes: LeaderChangeTracker;
let outcomes: string[];

beforeEach(() => {
  scheduler = new SimScheduler();
  outcomes = [];
  core = { role: 'leader', term: asTerm(3), transferTarget: null, transfer: () => 'started' };
  const clock = new SimClock(new SimProcess(scheduler));
  changes = new LeaderChangeTracker({ self: replica1, core, clock, wake: () => undefined });
});

function wait(): (error: QuorateError) => void {
  const { nextLeader, fail } = changes.waitForChange({ leader: replica1, term: asTerm(3) });
  nextLeader.then(
    ({ leader, term }) => outcomes.push(`${leader} leads ${term}`),
    (error: unknown) =>
      outcomes.push(error instanceof QuorateError ? `${error.code}: ${error.message}` : 'unexpected error'),
  );
  return fail;
}
const advance = (ms: number): Promise<void> => scheduler.run({ untilMs: scheduler.nowMs + ms });

test('notifies every waiter once when another leader is elected in a later term', async () => {
  wait();
  wait();
  changes.onLeaderElected(asTerm(4), replica2);
  changes.onLeaderElected(asTerm(5), replica1);
  await advance(2_000);
  expect(outcomes).toEqual(['n2#b leads 4', 'n2#b leads 4']);
});

test('ignores a repeated notification for the same term', async () => {
  wait();
  changes.onLeaderElected(asTerm(3), replica1);
  await advance(10);
  expect(outcomes).toEqual([]);
});

test('fails the wait if the same leader is reelected', async () => {
  wait();
  changes.onLeaderElected(asTerm(5), replica1);
  await advance(10);
  expect(outcomes).toEqual(['unavailable: n1 was re-elected in term 5: retry']);
});

test('fails the wait at the deadline if no leader is elected', async () => {
  wait();
  await advance(limits.transferDeadlineMs - 1);
  expect(outcomes).toEqual([]);
  await advance(2);
  expect(outcomes).toEqual(['unavailable: no new leader was elected within 3000 ms: see `quorate cluster status`']);
});

test('a failure affects only its own waiter, and closing fails the rest', async () => {
  const fail = wait();
  wait();
  fail(new QuorateError('conflict', 'no'));
  await advance(10);
  expect(outcomes).toEqual(['conflict: no']);
  changes.close(new QuorateError('not-ready', 'stopping'));
  await advance(10);
  expect(outcomes).toEqual(['conflict: no', 'not-ready: stopping']);
});

test('a transfer fails if the core aborts it, but not if the node has stepped down for the target', async () => {
  const transfer = (): Promise<unknown> => changes.transfer(replica2).catch((error: unknown) => String(error));
  const failed = transfer();
  core.transferTarget = replica2;
  changes.failAbortedTransfers();
  core.transferTarget = null;
  changes.failAbortedTransfers();
  expect(await failed).toContain('leadership transfer to n2 timed out');
  const succeeded = transfer();
  core.role = 'follower';
  changes.failAbortedTransfers();
  changes.onLeaderElected(asTerm(4), replica2);
  expect(await succeeded).toEqual({ leader: replica2, term: 4 });
  changes.close(new QuorateError('not-ready', 'stopping'));
  expect(await transfer()).toContain('this node is no longer the leader');
});
