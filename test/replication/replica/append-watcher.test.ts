/** Which confirmed bytes count as a leader's progress (rule G2 in docs/protocol.md). */
import { expect, test } from 'vitest';
import { KiB } from '../../../src/common/units.ts';
import { Progress } from '../../../src/raft/progress.ts';
import { asIndex, asReplicaId, asTerm } from '../../../src/raft/types.ts';
import { AppendWatcher } from '../../../src/replication/replica/append-watcher.ts';
import type { DeliveryState } from '../../../src/replication/transport/delivery.ts';

const peer = asReplicaId('n2#a');

function createWatcher() {
  const progress = new Progress(asIndex(1), 1, { maxMessages: 8, maxBytes: Infinity });
  let reportCount = 0;
  const core = {
    term: asTerm(1),
    progress: new Map([[peer, progress]]),
    reportBytesConfirmed: () => void (reportCount += 1),
  };
  const watcher = new AppendWatcher(core);
  const send = (last: number, unconfirmedKiB: number) => {
    const delivery = { state: 'in-transit' as DeliveryState, unconfirmedBytes: unconfirmedKiB * KiB };
    watcher.onSent(peer, asIndex(last), delivery);
    watcher.tick();
    return delivery;
  };
  /** Returns whether the watcher reports progress once the delivery has this much left. */
  const confirm = (delivery: { unconfirmedBytes: number }, unconfirmedKiB: number): boolean => {
    const previousCount = reportCount;
    delivery.unconfirmedBytes = unconfirmedKiB * KiB;
    watcher.tick();
    return reportCount > previousCount;
  };
  return { progress, send, confirm };
}

test('reports progress for every 32 KiB of the oldest append', () => {
  const { send, confirm } = createWatcher();
  const delivery = send(1, 100);
  expect([69, 68, 68, 37, 36].map((left) => confirm(delivery, left))).toEqual([false, true, false, false, true]);
});

test('ignores later appends until the oldest is acknowledged', () => {
  const { progress, send, confirm } = createWatcher();
  const first = send(1, 100);
  const second = send(2, 500);
  expect([confirm(first, 0), confirm(second, 300)]).toEqual([true, false]);
  progress.onAppendAccepted(asIndex(1));
  expect([confirm(second, 300), confirm(second, 200)]).toEqual([false, true]);
});

test('counts a retransmission only once it has come further than the first attempt', () => {
  const { send, confirm } = createWatcher();
  const first = send(1, 500);
  confirm(first, 200);
  first.state = 'lost';
  const second = send(1, 500);
  expect([confirm(second, 200), confirm(second, 100)]).toEqual([false, true]);
});
