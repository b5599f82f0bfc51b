/** Those who wait for another leader: each is told once, of a later term (bug l12). */
import { beforeEach, expect, test } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { asReplicaId, asTerm } from '../../../src/raft/types.ts';
import { LeaderChanges, type LeaderChangesOptions } from '../../../src/replication/replica/leader-changes.ts';
import { SimClock } from '../../sim/platform/clock.ts';
import { SimProcess } from '../../sim/platform/process.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';

const [one, two] = [asReplicaId('n1#a'), asReplicaId('n2#b')];

let scheduler: SimScheduler;
let core: { -readonly [Name in keyof LeaderChangesOptions['core']]: LeaderChangesOptions['core'][Name] };
let changes: LeaderChanges;
let told: string[];

beforeEach(() => {
  scheduler = new SimScheduler();
  told = [];
  core = { role: 'leader', term: asTerm(3), transferTarget: null, transfer: () => 'begun' };
  const clock = new SimClock(new SimProcess(scheduler));
  changes = new LeaderChanges({ self: one, core, clock, wake: () => undefined });
});

function wait(): (error: QuorateError) => void {
  const { next, fail } = changes.waitForChange({ leader: one, term: asTerm(3) });
  next.then(
    ({ leader, term }) => told.push(`${leader} leads ${term}`),
    (error: unknown) => told.push(error instanceof QuorateError ? `${error.code}: ${error.message}` : 'what?'),
  );
  return fail;
}
const pass = (ms: number): Promise<void> => scheduler.run({ untilMs: scheduler.nowMs + ms });

test('another one in a later term: everybody who waits is told, once', async () => {
  wait();
  wait();
  changes.onLeaderElected(asTerm(4), two);
  changes.onLeaderElected(asTerm(5), one);
  await pass(2_000);
  expect(told).toEqual(['n2#b leads 4', 'n2#b leads 4']);
});

test('the leader of the same term, heard of again, is no change', async () => {
  wait();
  changes.onLeaderElected(asTerm(3), one);
  await pass(10);
  expect(told).toEqual([]);
});

test('the same one in a later term: that is no other leader', async () => {
  wait();
  changes.onLeaderElected(asTerm(5), one);
  await pass(10);
  expect(told).toEqual(['unavailable: n1 was elected again, in term 5: retry']);
});

test('nobody: told at the deadline', async () => {
  wait();
  await pass(limits.transferDeadlineMs - 1);
  expect(told).toEqual([]);
  await pass(2);
  expect(told).toEqual([
    'unavailable: no other leader was elected within 3000 ms: `quorate cluster status` shows which nodes are missing',
  ]);
});

test('a failure reaches the one it is for; the end of the node all others', async () => {
  const fail = wait();
  wait();
  fail(new QuorateError('conflict', 'no'));
  await pass(10);
  expect(told).toEqual(['conflict: no']);
  changes.close(new QuorateError('not-ready', 'stopping'));
  await pass(10);
  expect(told).toEqual(['conflict: no', 'not-ready: stopping']);
});

test('a hand-over fails when the core gives it up, and not once another replica leads', async () => {
  const outcomeOf = (): Promise<unknown> => changes.transfer(two).catch((error: unknown) => String(error));
  const failed = outcomeOf();
  core.transferTarget = two;
  changes.failAbortedTransfers();
  core.transferTarget = null;
  changes.failAbortedTransfers();
  expect(await failed).toContain('n2 did not become the leader in time');
  const taken = outcomeOf();
  core.role = 'follower';
  changes.failAbortedTransfers();
  changes.onLeaderElected(asTerm(4), two);
  expect(await taken).toEqual({ leader: two, term: 4 });
  changes.close(new QuorateError('not-ready', 'stopping'));
  expect(await outcomeOf()).toContain('this node is no longer the leader');
});
