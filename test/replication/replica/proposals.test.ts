/** Blocks on their way into the log (rules C1, C2): each resolves exactly once (bug l12). */
import { beforeEach, expect, test } from 'vitest';
import { asTerm, type Term } from '../../../src/raft/types.ts';
import { Proposals, type ProposalOutcome } from '../../../src/replication/replica/proposals.ts';
import { SimClock } from '../../sim/platform/clock.ts';
import { SimProcess } from '../../sim/platform/process.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';

const [t1, t2, t3] = [asTerm(1), asTerm(2), asTerm(3)];
const payload = new Uint8Array([1]);

let scheduler: SimScheduler;
let proposals: Proposals;
let sent: Term[];
let outcomes: [id: string, outcome: ProposalOutcome][];

beforeEach(() => {
  scheduler = new SimScheduler();
  sent = [];
  outcomes = [];
  proposals = new Proposals({
    clock: new SimClock(new SimProcess(scheduler)),
    inbox: { send: (term) => sent.push(term) > 0 },
  });
});

function submit(id: string): void {
  void proposals.submit(id, payload).then((outcome) => outcomes.push([id, outcome]));
}
const pass = (ms: number): Promise<void> => scheduler.run({ untilMs: scheduler.nowMs + ms });

test('waits for a leader, goes to it, and is committed when it is applied here', async () => {
  submit('a');
  expect(sent).toEqual([]);
  proposals.onLeaderChange(t1);
  expect(sent).toEqual([t1]);
  proposals.onApplied(t1, ['a']);
  proposals.onApplied(t1, ['a']);
  await pass(10_000);
  expect(outcomes).toEqual([['a', 'committed']]);
});

test('bug l12: a block that an entry of a later term overtook is lost for certain, and goes to the new leader by itself', async () => {
  proposals.onLeaderChange(t1);
  submit('a');
  proposals.onLeaderChange(null);
  proposals.onLeaderChange(t2);
  // Not yet: the leader of term 1 may have got it into the log.
  expect(sent).toEqual([t1]);
  proposals.onApplied(t1, ['somebody else']);
  expect(sent).toEqual([t1]);
  proposals.onApplied(t2, []);
  expect(sent).toEqual([t1, t2]);
  proposals.onApplied(t2, ['a']);
  await pass(10_000);
  expect(outcomes).toEqual([['a', 'committed']]);
});

test('a block that was met in an older term before the later term began is committed, not sent again', async () => {
  proposals.onLeaderChange(t1);
  submit('a');
  proposals.onLeaderChange(t3);
  proposals.onApplied(t1, ['a']);
  proposals.onApplied(t3, []);
  await pass(0);
  expect(sent).toEqual([t1]);
  expect(outcomes).toEqual([['a', 'committed']]);
});

test('is sent again to the leader of the same term while it does not show up', async () => {
  proposals.onLeaderChange(t1);
  submit('a');
  await pass(300);
  proposals.tick();
  expect(sent).toEqual([t1]);
  await pass(200);
  proposals.tick();
  proposals.tick();
  expect(sent).toEqual([t1, t1]);
});

test('is unknown at its deadline, and stays so', async () => {
  proposals.onLeaderChange(t1);
  submit('a');
  await pass(5_001);
  proposals.onApplied(t1, ['a']);
  await pass(0);
  expect(outcomes).toEqual([['a', 'unknown']]);
  expect(proposals.size).toBe(0);
});

test('bug l12: when the node stops everything under way is unknown', async () => {
  submit('a');
  submit('b');
  proposals.abandon();
  await pass(0);
  expect(outcomes).toEqual([
    ['a', 'unknown'],
    ['b', 'unknown'],
  ]);
});
