import { expect, test } from 'vitest';
import { createContentionDetector } from '../../src/platform/real/cpu-contention.ts';
import { ManualClock } from '../support/manual-clock.ts';

test('reports contention while the last interval had a long wait for a CPU', () => {
  const clock = new ManualClock();
  let waitMs = 5_000;
  const isContended = createContentionDetector(clock, () => waitMs);
  const observe = (elapsedMs: number, waitedMs: number): boolean => {
    clock.advance(elapsedMs);
    waitMs += waitedMs;
    return isContended();
  };
  expect([observe(200, 2), observe(200, 50), observe(10, 0), observe(200, 2)]).toEqual([false, true, true, false]);
});
