import { expect, test } from 'vitest';
import { createContentionDetector } from '../../src/platform/real/cpu-contention.ts';
import { ManualClock } from '../support/manual-clock.ts';

test('reports contention if the process waited long for a CPU in the last complete sampling interval', () => {
  const clock = new ManualClock();
  let waitMs = 5_000;
  const isContended = createContentionDetector(clock, () => waitMs);
  /** Advances the clock by `elapsedMs`, of which the process spent `waitedMs` waiting for a CPU. */
  const observe = (elapsedMs: number, waitedMs: number): boolean => {
    clock.advance(elapsedMs);
    waitMs += waitedMs;
    return isContended();
  };
  expect([observe(200, 2), observe(200, 50), observe(10, 0), observe(200, 2)]).toEqual([false, true, true, false]);
});
