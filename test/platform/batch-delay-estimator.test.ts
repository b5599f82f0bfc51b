/** How long a batch waits for the next requests of senders that were acknowledged together. */
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { BatchDelayEstimator } from '../../src/platform/batch-delay-estimator.ts';

const { returnMsMin, returnMsMax } = limits;

function setUp() {
  const time = { nowMs: 1_000 };
  const monotonicMs = (): number => time.nowMs;
  const estimator = new BatchDelayEstimator({ nowMs: monotonicMs, monotonicMs, after: () => () => undefined });
  /** Acknowledges two senders, whose next requests arrive after `ms`. */
  const returnAfter = (ms: number): void => {
    estimator.recordAcknowledged(2);
    time.nowMs += ms;
    estimator.recordArrival();
    estimator.recordArrival();
  };
  /** Returns how long the first of two senders waits for the second. */
  const measureWaitMs = (): number => {
    estimator.recordAcknowledged(2);
    estimator.recordArrival();
    const { waitMs: ms } = estimator;
    estimator.recordArrival();
    return ms;
  };
  return { time, estimator, returnAfter, measureWaitMs };
}

test('a single sender never waits, and the arrival of the last sender ends the wait', () => {
  const { estimator } = setUp();
  expect(estimator.waitMs).toBe(0);
  estimator.recordAcknowledged(1);
  estimator.recordArrival();
  expect(estimator.waitMs).toBe(0);
  estimator.recordAcknowledged(2);
  estimator.recordArrival();
  expect(estimator.waitMs).toBe(returnMsMin);
  estimator.recordArrival();
  expect(estimator.waitMs).toBe(0);
});

test('waits twice as long as the senders recently took, within bounds', () => {
  const { estimator, time, returnAfter, measureWaitMs } = setUp();
  returnAfter(1);
  expect(measureWaitMs()).toBe(returnMsMin);
  returnAfter(5);
  estimator.recordAcknowledged(2);
  time.nowMs += 2;
  estimator.recordArrival();
  expect(estimator.waitMs).toBe(8);
  returnAfter(returnMsMax);
  expect(measureWaitMs()).toBe(returnMsMax);
});

test.each([
  ['return too late', ({ returnAfter }: ReturnType<typeof setUp>) => returnAfter(returnMsMax + 1)],
  [
    'do not return',
    ({ estimator, time }: ReturnType<typeof setUp>) => {
      estimator.recordAcknowledged(2);
      estimator.recordArrival();
      time.nowMs += returnMsMax + 1;
    },
  ],
])('stops waiting after senders %s, until they are on time four times in a row', (_name, delaySenders) => {
  const fixture = setUp();
  delaySenders(fixture);
  for (let round = 0; round < 4; round += 1) expect(fixture.measureWaitMs()).toBe(0);
  expect(fixture.measureWaitMs()).toBe(returnMsMin);
});
