/**
 * Readers wait until their read index is known and applied (rule D1 in docs/protocol.md; bugs r2, r6, r8 in
 * test/raft/known-bugs.ts).
 */
import { beforeEach, expect, test } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { ReadIndexQueue } from '../../../src/replication/replica/read-index-queue.ts';
import { SimClock } from '../../sim/platform/clock.ts';
import { SimProcess } from '../../sim/platform/process.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';

let scheduler: SimScheduler;
let queue: ReadIndexQueue;
let requestIds: string[];
let outcomes: string[];

beforeEach(() => {
  scheduler = new SimScheduler();
  requestIds = [];
  outcomes = [];
  const options = {
    clock: new SimClock(new SimProcess(scheduler)),
    bootId: 'boot',
    core: { leader: null, readIndex: (requestId: string) => void requestIds.push(requestId) },
    logReader: { getRepairError: () => null },
    wake: () => undefined,
  };
  queue = new ReadIndexQueue(options, asIndex(5));
});

function read(name: string): void {
  queue.waitForReadIndex().then(
    (index) => outcomes.push(`${name} at ${index}`),
    (error: unknown) => outcomes.push(`${name} ${error instanceof QuorateError ? error.code : 'unexpected error'}`),
  );
}
const advance = (ms: number): Promise<void> => scheduler.run({ untilMs: scheduler.nowMs + ms });

test('resolves a read only once its index is applied', async () => {
  read('r');
  queue.onResponse('boot:1', asIndex(7));
  await advance(10);
  expect(outcomes).toEqual([]);
  queue.onApplied(asIndex(6));
  queue.onApplied(asIndex(8));
  await advance(10);
  expect(outcomes).toEqual(['r at 8']);
});

test('a read that arrives during a request waits for the next request', async () => {
  read('first');
  read('second');
  expect(requestIds).toEqual(['boot:1']);
  queue.onResponse('boot:1', asIndex(5));
  await advance(1);
  expect(outcomes).toEqual(['first at 5']);
  expect(requestIds).toEqual(['boot:1', 'boot:2']);
  queue.onResponse('boot:2', asIndex(5));
  await advance(1);
  expect(outcomes).toEqual(['first at 5', 'second at 5']);
});

test('bug r2: ignores a late response to an earlier request', async () => {
  read('r');
  queue.retry();
  expect(requestIds).toEqual(['boot:1', 'boot:2']);
  queue.onResponse('boot:1', asIndex(5));
  await advance(1);
  expect(outcomes).toEqual([]);
  queue.onResponse('boot:2', asIndex(5));
  await advance(1);
  expect(outcomes).toEqual(['r at 5']);
});

test('a response that arrives after a retry serves only the reads that preceded its request', async () => {
  read('first');
  read('second');
  await advance(limits.readRetryMs + 1);
  expect(requestIds).toEqual(['boot:1', 'boot:2']);
  queue.onResponse('boot:1', asIndex(5));
  await advance(1);
  expect(outcomes).toEqual(['first at 5']);
  queue.onResponse('boot:2', asIndex(5));
  await advance(limits.readDeadlineMs);
  expect(outcomes).toEqual(['first at 5', 'second at 5']);
  expect(requestIds).toHaveLength(2);
});

test('the response to a retry also serves the reads whose request was lost', async () => {
  read('first');
  read('second');
  await advance(limits.readRetryMs + 1);
  read('third');
  queue.onResponse('boot:2', asIndex(5));
  await advance(1);
  expect(outcomes).toEqual(['first at 5', 'second at 5']);
});

test('bug r8: retries an unanswered request, and fails the read at the deadline', async () => {
  read('r');
  queue.onResponse('boot:1', null);
  await advance(160);
  expect(requestIds).toEqual(['boot:1', 'boot:2']);
  await advance(limits.readDeadlineMs);
  expect(outcomes).toEqual(['r unavailable']);
  const before = requestIds.length;
  await advance(limits.readDeadlineMs);
  expect(requestIds.length - before).toBeLessThanOrEqual(1);
});

test('bug r6: fails a read whose deadline passed during a process pause, despite a later response', async () => {
  read('r');
  await advance(limits.readDeadlineMs + 1);
  queue.onResponse(requestIds.at(-1) ?? '', asIndex(5));
  await advance(1);
  expect(outcomes).toEqual(['r unavailable']);
});

test('closing fails all pending and future reads', async () => {
  read('waiting');
  queue.onResponse('boot:1', asIndex(9));
  read('asking');
  queue.close();
  read('late');
  await advance(1);
  expect(outcomes.toSorted()).toEqual(['asking unavailable', 'late unavailable', 'waiting unavailable']);
});
