/** Each proposed block resolves exactly once (rules C1, C2 in docs/protocol.md; bug l12 in test/raft/known-bugs.ts). */
import { beforeEach, expect, test } from 'vitest';
import { asTerm, type Term } from '../../../src/raft/types.ts';
import { ProposalTracker, type ProposalOutcome } from '../../../src/replication/replica/proposals.ts';
import { SimClock } from '../../sim/platform/clock.ts';
import { SimProcess } from '../../sim/platform/process.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';

const [t1, t2, t3] = [asTerm(1), asTerm(2), asTerm(3)];
const payload = new Uint8Array([1]);

let scheduler: SimScheduler;
let proposals: ProposalTracker;
let sent: Term[];
let outcomes: [id: string, outcome: ProposalOutcome][];

beforeEach(() => {
  scheduler = new SimScheduler();
  sent = [];
  outcomes = [];
  proposals = new ProposalTracker({
    clock: new SimClock(new SimProcess(scheduler)),
    inbox: { send: (term) => sent.push(term) > 0 },
  });
});

function submit(id: string): void {
  void proposals.submit(id, payload).then((outcome) => outcomes.push([id, outcome]));
}
const advance = (ms: number): Promise<void> => scheduler.run({ untilMs: scheduler.nowMs + ms });

test('waits for a leader, sends the block, and resolves as committed when it is applied locally', async () => {
  submit('a');
  expect(sent).toEqual([]);
  proposals.onLeaderChange(t1);
  expect(sent).toEqual([t1]);
  proposals.onApplied(t1, ['a']);
  proposals.onApplied(t1, ['a']);
  await advance(10_000);
  expect(outcomes).toEqual([['a', 'committed']]);
});

test('bug l12: resends a block to the new leader once an entry of a later term proves it lost', async () => {
  proposals.onLeaderChange(t1);
  submit('a');
  proposals.onLeaderChange(null);
  proposals.onLeaderChange(t2);
  // The block is not resent yet, because the leader of term 1 may have appended it.
  expect(sent).toEqual([t1]);
  proposals.onApplied(t1, ['another block']);
  expect(sent).toEqual([t1]);
  proposals.onApplied(t2, []);
  expect(sent).toEqual([t1, t2]);
  proposals.onApplied(t2, ['a']);
  await advance(10_000);
  expect(outcomes).toEqual([['a', 'committed']]);
});

test('does not resend a block that is applied before the first entry of the new term', async () => {
  proposals.onLeaderChange(t1);
  submit('a');
  proposals.onLeaderChange(t3);
  proposals.onApplied(t1, ['a']);
  proposals.onApplied(t3, []);
  await advance(0);
  expect(sent).toEqual([t1]);
  expect(outcomes).toEqual([['a', 'committed']]);
});

test('retransmits to the same leader while the block is not applied', async () => {
  proposals.onLeaderChange(t1);
  submit('a');
  await advance(300);
  proposals.tick();
  expect(sent).toEqual([t1]);
  await advance(200);
  proposals.tick();
  proposals.tick();
  expect(sent).toEqual([t1, t1]);
});

test('resolves as unknown at the deadline, even if the block is applied later', async () => {
  proposals.onLeaderChange(t1);
  submit('a');
  await advance(5_001);
  proposals.onApplied(t1, ['a']);
  await advance(0);
  expect(outcomes).toEqual([['a', 'unknown']]);
  expect(proposals.size).toBe(0);
});

test('bug l12: resolves all pending blocks as unknown at shutdown', async () => {
  submit('a');
  submit('b');
  proposals.resolveAllAsUnknown();
  await advance(0);
  expect(outcomes).toEqual([
    ['a', 'unknown'],
    ['b', 'unknown'],
  ]);
});
