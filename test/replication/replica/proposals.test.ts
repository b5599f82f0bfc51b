/** Each proposed block resolves exactly once (rules C1, C2 in docs/protocol.md; bug l12 in test/raft/known-bugs.ts). */
import { beforeEach, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { asIndex, asTerm, type LogIndex, type Term } from '../../../src/raft/types.ts';
import { ProposalTracker, type ProposalOutcome } from '../../../src/replication/replica/proposals.ts';
import type { DeliveryState } from '../../../src/replication/transport/delivery.ts';
import { SimClock } from '../../sim/platform/clock.ts';
import { SimProcess } from '../../sim/platform/process.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';

const [t1, t2, t3] = [asTerm(1), asTerm(2), asTerm(3)];
const payload = new Uint8Array([1]);

let scheduler: SimScheduler;
let proposals: ProposalTracker;
let sent: Term[];
let delivery: { state: DeliveryState; unconfirmedBytes: number };
let logProgress: { applied: LogIndex; leaderLast: LogIndex };
let outcomes: [id: string, outcome: ProposalOutcome][];

beforeEach(() => {
  scheduler = new SimScheduler();
  sent = [];
  delivery = { state: 'delivered', unconfirmedBytes: 0 };
  logProgress = { applied: asIndex(1), leaderLast: asIndex(1) };
  outcomes = [];
  proposals = new ProposalTracker({
    clock: new SimClock(new SimProcess(scheduler)),
    inbox: {
      send: (term) => {
        sent.push(term);
        return delivery;
      },
    },
    getLogProgress: () => logProgress,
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

async function tickFor(durationMs: number): Promise<void> {
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += limits.tickMs) {
    await advance(limits.tickMs);
    proposals.tick();
  }
}

test('retransmits a block that the leader has dropped, with exponential backoff', async () => {
  proposals.onLeaderChange(t1);
  submit('a');
  const counts = [];
  for (const factor of [1, 2, 4]) {
    await tickFor(factor * limits.forwardRetryMs - limits.tickMs);
    counts.push(sent.length);
    await tickFor(limits.tickMs);
    counts.push(sent.length);
  }
  expect(counts).toEqual([1, 2, 2, 3, 3, 4]);
});

test('does not retransmit a block in transit, but does so at once if its connection closes', async () => {
  delivery.state = 'in-transit';
  proposals.onLeaderChange(t1);
  submit('a');
  await tickFor(3_000);
  expect(sent).toEqual([t1]);
  delivery.state = 'lost';
  await tickFor(limits.tickMs);
  expect(sent).toEqual([t1, t1]);
});

test('does not retransmit a block that may be among the entries that have yet to arrive', async () => {
  logProgress.leaderLast = asIndex(5);
  proposals.onLeaderChange(t1);
  submit('a');
  await tickFor(3_000);
  expect(sent).toEqual([t1]);
  // Entries that the leader appended later cannot be the block.
  logProgress = { applied: asIndex(5), leaderLast: asIndex(9) };
  await tickFor(limits.tickMs);
  expect(sent).toEqual([t1, t1]);
});

test.each<[string, () => void]>([
  ['is applied', () => proposals.onApplied(t1, ['a'])],
  ['is lost with its connection', () => (delivery.state = 'lost')],
  ['is dropped by the leader', () => (delivery.state = 'delivered')],
  ['is for a former leader', () => proposals.onLeaderChange(t2)],
  ['may be below an installed base', () => proposals.onBaseInstalled(t1)],
])('holds new blocks back until an overdue one %s', async (_, release) => {
  delivery.state = 'in-transit';
  proposals.onLeaderChange(t1);
  submit('a');
  await tickFor(limits.writeDeadlineMs);
  submit('b');
  await tickFor(1_000);
  expect({ outcomes, sent }).toEqual({ outcomes: [['a', 'unknown']], sent: [t1] });
  release();
  delivery = { state: 'in-transit', unconfirmedBytes: 1 };
  await tickFor(limits.forwardRetryMs);
  expect(sent).toHaveLength(2);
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
