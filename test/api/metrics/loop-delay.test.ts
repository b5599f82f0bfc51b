/**
 * One sampler of the event loop delay serves both the cluster status (`recentP99Ms`) and metric scrapes (`takeP99Ms`).
 * Neither consumes the other's samples.
 */
import { beforeEach, expect, test } from 'vitest';
import { EventLoopMonitor } from '../../../src/api/metrics/loop-delay.ts';
import type { Clock } from '../../../src/platform/clock.ts';

const sampleIntervalMs = 50;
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
let monitor: EventLoopMonitor;

beforeEach(() => {
  nowMs = 0;
  monitor = new EventLoopMonitor(clock);
});

/** Fires the sampler `samples` times, each `lateMs` late. */
function takeSamples(samples: number, lateMs: number): void {
  for (let sample = 0; sample < samples; sample += 1) {
    nowMs += sampleIntervalMs + lateMs;
    fire();
  }
}

test('reports zero if the sampler is never late', () => {
  takeSamples(100, 0);
  expect(monitor.recentP99Ms).toBe(0);
  expect(monitor.takeP99Ms()).toBe(0);
});

test('a scrape covers the time since the previous scrape, and does not reset the status', () => {
  takeSamples(80, 20);
  expect(monitor.takeP99Ms()).toBeCloseTo(20, 1);
  expect(monitor.takeP99Ms()).toBe(0);
  expect(monitor.recentP99Ms).toBeCloseTo(20, 1);
});

test('the status drops samples older than twenty seconds, but the next scrape still includes them', () => {
  takeSamples(80, 20);
  takeSamples(200, 0);
  expect(monitor.recentP99Ms).toBeCloseTo(20, 1);
  takeSamples(220, 0);
  expect(monitor.recentP99Ms).toBe(0);
  expect(monitor.takeP99Ms()).toBeCloseTo(20, 1);
});

test('takes no samples after it is closed', () => {
  monitor.close();
  takeSamples(80, 20);
  expect(monitor.takeP99Ms()).toBe(0);
});
