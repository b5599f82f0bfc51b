/** How long a batch waits for the next requests of senders that were acknowledged together. */
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { BatchDelayEstimator } from '../../src/platform/batch-delay-estimator.ts';

const { batchWaitMsMin: minWaitMs, batchWaitMsMax: maxWaitMs } = limits;

function setUp() {
  const time = { nowMs: 1_000 };
  const monotonicMs = (): number => time.nowMs;
  const estimator = new BatchDelayEstimator({ nowMs: monotonicMs, monotonicMs, after: () => () => undefined });
  /** Acknowledges two senders, whose next requests arrive after `ms`. */
  const sendAgainAfter = (ms: number): void => {
    estimator.recordAcknowledged(2);
    time.nowMs += ms;
    estimator.recordArrival();
    estimator.recordArrival();
  };
  /** Returns how long the first of two senders waits for the second. */
  const measureWaitMs = (): number => {
    estimator.recordAcknowledged(2);
    estimator.recordArrival();
    const { remainingWaitMs: ms } = estimator;
    estimator.recordArrival();
    return ms;
  };
  return { time, estimator, sendAgainAfter, measureWaitMs };
}

test('a single sender never waits, and the arrival of the last sender ends the wait', () => {
  const { estimator } = setUp();
  expect(estimator.remainingWaitMs).toBe(0);
  estimator.recordAcknowledged(1);
  estimator.recordArrival();
  expect(estimator.remainingWaitMs).toBe(0);
  estimator.recordAcknowledged(2);
  estimator.recordArrival();
  expect(estimator.remainingWaitMs).toBe(minWaitMs);
  estimator.recordArrival();
  expect(estimator.remainingWaitMs).toBe(0);
});

test('waits twice as long as the senders recently took to send again, within bounds', () => {
  const { estimator, time, sendAgainAfter, measureWaitMs } = setUp();
  sendAgainAfter(1);
  expect(measureWaitMs()).toBe(minWaitMs);
  sendAgainAfter(5);
  estimator.recordAcknowledged(2);
  time.nowMs += 2;
  estimator.recordArrival();
  expect(estimator.remainingWaitMs).toBe(8);
  sendAgainAfter(maxWaitMs);
  expect(measureWaitMs()).toBe(maxWaitMs);
});

test.each([
  ['send again too late', ({ sendAgainAfter }: ReturnType<typeof setUp>) => sendAgainAfter(maxWaitMs + 1)],
  [
    'do not send again',
    ({ estimator, time }: ReturnType<typeof setUp>) => {
      estimator.recordAcknowledged(2);
      estimator.recordArrival();
      time.nowMs += maxWaitMs + 1;
    },
  ],
])('stops waiting after senders %s, until they are on time four times in a row', (_name, delaySenders) => {
  const fixture = setUp();
  delaySenders(fixture);
  for (let round = 0; round < 4; round += 1) expect(fixture.measureWaitMs()).toBe(0);
  expect(fixture.measureWaitMs()).toBe(minWaitMs);
});
