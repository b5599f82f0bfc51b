/** Readers that wait for a read index and for it to be applied (rule D1; bugs r2, r6, r8). */
import { beforeEach, expect, test } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { ReadIndexQueue } from '../../../src/replication/replica/read-index-queue.ts';
import { SimClock } from '../../sim/platform/clock.ts';
import { SimProcess } from '../../sim/platform/process.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';

let scheduler: SimScheduler;
let gate: ReadIndexQueue;
let asked: string[];
let seen: string[];

beforeEach(() => {
  scheduler = new SimScheduler();
  asked = [];
  seen = [];
  const options = {
    clock: new SimClock(new SimProcess(scheduler)),
    boot: 'boot',
    core: { leader: null, readIndex: (requestId: string) => void asked.push(requestId) },
    entries: { getRepairError: () => null },
    wake: () => undefined,
  };
  gate = new ReadIndexQueue(options, asIndex(5));
});

function read(name: string): void {
  gate.wait().then(
    (index) => seen.push(`${name} at ${index}`),
    (error: unknown) => seen.push(`${name} ${error instanceof QuorateError ? error.code : 'what?'}`),
  );
}
const pass = (ms: number): Promise<void> => scheduler.run({ untilMs: scheduler.nowMs + ms });

test('passes once the index is applied, not before', async () => {
  read('r');
  gate.onResponse('boot:1', asIndex(7));
  await pass(10);
  expect(seen).toEqual([]);
  gate.onApplied(asIndex(6));
  gate.onApplied(asIndex(8));
  await pass(10);
  expect(seen).toEqual(['r at 8']);
});

test('who comes while a request is under way waits for the next one', async () => {
  read('first');
  read('second');
  expect(asked).toEqual(['boot:1']);
  gate.onResponse('boot:1', asIndex(5));
  await pass(1);
  expect(seen).toEqual(['first at 5']);
  expect(asked).toEqual(['boot:1', 'boot:2']);
  gate.onResponse('boot:2', asIndex(5));
  await pass(1);
  expect(seen).toEqual(['first at 5', 'second at 5']);
});

test('bug r2: a late answer to an earlier question serves nobody', async () => {
  read('r');
  gate.retry();
  expect(asked).toEqual(['boot:1', 'boot:2']);
  gate.onResponse('boot:1', asIndex(5));
  await pass(1);
  expect(seen).toEqual([]);
  gate.onResponse('boot:2', asIndex(5));
  await pass(1);
  expect(seen).toEqual(['r at 5']);
});

test('bug r8: an unanswered question is asked again, and given up at the deadline', async () => {
  read('r');
  gate.onResponse('boot:1', null);
  await pass(160);
  expect(asked).toEqual(['boot:1', 'boot:2']);
  await pass(limits.readDeadlineMs);
  expect(seen).toEqual(['r unavailable']);
  const before = asked.length;
  await pass(limits.readDeadlineMs);
  expect(asked.length - before).toBeLessThanOrEqual(1);
});

test('bug r6: after a pause of the process the deadline has passed, whatever is answered then', async () => {
  read('r');
  await pass(limits.readDeadlineMs + 1);
  gate.onResponse(asked.at(-1) ?? '', asIndex(5));
  await pass(1);
  expect(seen).toEqual(['r unavailable']);
});

test('closing gives everybody up, later readers too', async () => {
  read('waiting');
  gate.onResponse('boot:1', asIndex(9));
  read('asking');
  gate.close();
  read('late');
  await pass(1);
  expect(seen.toSorted()).toEqual(['asking unavailable', 'late unavailable', 'waiting unavailable']);
});
