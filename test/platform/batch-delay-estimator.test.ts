/** How long it is worth to wait for senders that were answered together. */
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { BatchDelayEstimator } from '../../src/platform/batch-delay-estimator.ts';

const { returnMsMin, returnMsMax } = limits;

function setUp() {
  const time = { nowMs: 1_000 };
  const monotonicMs = (): number => time.nowMs;
  const senders = new BatchDelayEstimator({ nowMs: monotonicMs, monotonicMs, after: () => () => undefined });
  /** Two senders are answered, and return after so long. */
  const returnAfter = (ms: number): void => {
    senders.recordAcknowledged(2);
    time.nowMs += ms;
    senders.recordArrival();
    senders.recordArrival();
  };
  /** How long the first of two senders waits for the other. */
  const waitMs = (): number => {
    senders.recordAcknowledged(2);
    senders.recordArrival();
    const { waitMs: ms } = senders;
    senders.recordArrival();
    return ms;
  };
  return { time, senders, returnAfter, waitMs };
}

test('a single sender never waits, and the last one to return ends the wait', () => {
  const { senders } = setUp();
  expect(senders.waitMs).toBe(0);
  senders.recordAcknowledged(1);
  senders.recordArrival();
  expect(senders.waitMs).toBe(0);
  senders.recordAcknowledged(2);
  senders.recordArrival();
  expect(senders.waitMs).toBe(returnMsMin);
  senders.recordArrival();
  expect(senders.waitMs).toBe(0);
});

test('senders have twice as long as they lately took, within bounds', () => {
  const { senders, time, returnAfter, waitMs } = setUp();
  returnAfter(1);
  expect(waitMs()).toBe(returnMsMin);
  returnAfter(5);
  senders.recordAcknowledged(2);
  time.nowMs += 2;
  senders.recordArrival();
  expect(senders.waitMs).toBe(8);
  returnAfter(returnMsMax);
  expect(waitMs()).toBe(returnMsMax);
});

test.each([
  ['came back too late', ({ returnAfter }: ReturnType<typeof setUp>) => returnAfter(returnMsMax + 1)],
  [
    'did not come back',
    ({ senders, time }: ReturnType<typeof setUp>) => {
      senders.recordAcknowledged(2);
      senders.recordArrival();
      time.nowMs += returnMsMax + 1;
    },
  ],
])('nobody waits after senders %s, until all were in time four times in a row', (_name, late) => {
  const now = setUp();
  late(now);
  for (let time = 0; time < 4; time += 1) expect(now.waitMs()).toBe(0);
  expect(now.waitMs()).toBe(returnMsMin);
});
