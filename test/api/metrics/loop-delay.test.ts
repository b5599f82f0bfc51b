/** One event loop sampler serves both the status and the metrics, and neither consumes the other's samples. */
import { beforeEach, expect, test } from 'vitest';
import { EventLoopMonitor } from '../../../src/api/metrics/loop-delay.ts';
import type { Clock } from '../../../src/platform/clock.ts';

let nowMs = 0;
let fire = (): void => undefined;
const clock: Clock = {
  nowMs: () => nowMs,
  monotonicMs: () => nowMs,
  after: (_, action) => {
    fire = action;
    return () => (fire = () => undefined);
  },
};
let delay: EventLoopMonitor;

beforeEach(() => {
  nowMs = 0;
  delay = new EventLoopMonitor(clock);
});

/** Fires the sampler `samples` times, each `lateMs` late. */
function run(samples: number, lateMs: number): void {
  for (let sample = 0; sample < samples; sample += 1) {
    nowMs += 50 + lateMs;
    fire();
  }
}

test('reports zero if the sampler is never late', () => {
  run(100, 0);
  expect(delay.recentP99Ms).toBe(0);
  expect(delay.takeP99Ms()).toBe(0);
});

test('a scrape covers the time since the previous scrape, and does not reset the status', () => {
  run(80, 20);
  expect(delay.takeP99Ms()).toBeCloseTo(20, 1);
  expect(delay.takeP99Ms()).toBe(0);
  expect(delay.recentP99Ms).toBeCloseTo(20, 1);
});

test('the status drops samples older than twenty seconds, but the next scrape still includes them', () => {
  run(80, 20);
  run(200, 0);
  expect(delay.recentP99Ms).toBeCloseTo(20, 1);
  run(220, 0);
  expect(delay.recentP99Ms).toBe(0);
  expect(delay.takeP99Ms()).toBeCloseTo(20, 1);
});

test('takes no samples after it is closed', () => {
  delay.close();
  run(80, 20);
  expect(delay.takeP99Ms()).toBe(0);
});
