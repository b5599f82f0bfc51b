/** Latency statistics for log writes. */
import { expect, test } from 'vitest';
import type { Clock } from '../../../src/platform/clock.ts';
import { WriteLatencyTracker } from '../../../src/replication/replica/write-times.ts';

class Fixture {
  monotonicMs = 1_000;
  readonly tracker: WriteLatencyTracker;

  constructor() {
    const clock: Clock = { nowMs: () => 0, monotonicMs: () => this.monotonicMs, after: () => () => undefined };
    this.tracker = new WriteLatencyTracker(clock);
  }

  /** Simulates a write that is queued for `queueMs` and then syncs for `syncMs`. */
  async write(syncMs: number, queueMs = 0): Promise<void> {
    this.tracker.recordQueued();
    this.monotonicMs += queueMs;
    await this.tracker.measure(async () => (this.monotonicMs += syncMs));
  }
}

test('returns null before the first write', () => {
  expect(new Fixture().tracker.recent).toBeNull();
});

test('reports queue time and sync time separately', async () => {
  const fixture = new Fixture();
  for (const [sync, queue] of [
    [2, 30],
    [3, 40],
    [4, 50],
  ] as const)
    await fixture.write(sync, queue);
  expect(fixture.tracker.recent).toEqual({ syncP50Ms: 3, syncP99Ms: 4, queueP50Ms: 40, queueP99Ms: 50 });
  expect(fixture.tracker.count).toBe(3);
});

test('counts the time that a write waits for the previous one as queue time', async () => {
  const fixture = new Fixture();
  fixture.tracker.recordQueued();
  await fixture.tracker.measure(async () => {
    fixture.monotonicMs += 10;
    fixture.tracker.recordQueued();
    fixture.monotonicMs += 5;
  });
  await fixture.write(1);
  expect(fixture.tracker.recent?.queueP99Ms).toBe(5);
});

test('excludes old writes', async () => {
  const fixture = new Fixture();
  await fixture.write(500);
  fixture.monotonicMs += 9_000;
  await fixture.write(1);
  expect(fixture.tracker.recent?.syncP99Ms).toBe(500);
  fixture.monotonicMs += 2_000;
  expect(fixture.tracker.recent).toMatchObject({ syncP50Ms: 1, syncP99Ms: 1 });
  fixture.monotonicMs += 10_000;
  expect(fixture.tracker.recent).toBeNull();
});

test('counts a hung write with its current age, even after all others have expired', async () => {
  const fixture = new Fixture();
  for (let n = 0; n < 10; n += 1) await fixture.write(1);
  void fixture.tracker.measure(() => new Promise(() => undefined));
  fixture.monotonicMs += 5_000;
  expect(fixture.tracker.recent).toMatchObject({ syncP50Ms: 1, syncP99Ms: 5_000 });
  fixture.monotonicMs += 10_000;
  expect(fixture.tracker.recent).toMatchObject({ syncP50Ms: 15_000 });
});
