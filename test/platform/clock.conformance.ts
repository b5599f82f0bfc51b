/** Conformance suites for Clock and Executor implementations. */
import { describe, expect, it } from 'vitest';
import type { Clock } from '../../src/platform/clock.ts';
import type { Executor } from '../../src/platform/executor.ts';
import { expectRejection, type TestDriver } from './harness.ts';

export function describeClockConformance(
  name: string,
  open: () => { readonly clock: Clock; readonly drive: TestDriver },
): void {
  describe(`Clock: ${name}`, () => {
    const scenario = (title: string, body: (clock: Clock) => Promise<void>): void =>
      it(title, () => {
        const { clock, drive } = open();
        return drive(() => body(clock));
      });
    const sleep = (clock: Clock, delayMs: number): Promise<void> =>
      new Promise((resolve) => clock.after(delayMs, resolve));

    scenario('a timer never fires synchronously or early', async (clock) => {
      for (const delayMs of [0, 1, 1.5, 3, 7]) {
        const startMs = clock.monotonicMs();
        let isArmed = false;
        const fired = new Promise<void>((resolve) => {
          clock.after(delayMs, () => {
            expect(isArmed).toBe(true);
            resolve();
          });
        });
        isArmed = true;
        await fired;
        expect(clock.monotonicMs() - startMs).toBeGreaterThanOrEqual(delayMs);
      }
    });

    scenario('timers fire in order of their deadlines, regardless of creation order', async (clock) => {
      const fired: number[] = [];
      for (const delayMs of [40, 5, 25]) clock.after(delayMs, () => fired.push(delayMs));
      await sleep(clock, 60);
      expect(fired).toEqual([5, 25, 40]);
    });

    scenario('a canceled timer does not fire, and canceling late or twice has no effect', async (clock) => {
      let fired = 0;
      const cancel = clock.after(2, () => fired++);
      cancel();
      cancel();
      const cancelLate = clock.after(1, () => fired++);
      await sleep(clock, 10);
      cancelLate();
      expect(fired).toBe(1);
    });

    scenario('the wall clock and the monotonic clock advance with timers', async (clock) => {
      const wallMs = clock.nowMs();
      const monotonicMs = clock.monotonicMs();
      expect(Number.isFinite(wallMs)).toBe(true);
      await sleep(clock, 5);
      expect(clock.monotonicMs()).toBeGreaterThan(monotonicMs);
      expect(clock.nowMs()).toBeGreaterThan(wallMs);
    });
  });
}

export function describeExecutorConformance(
  name: string,
  open: () => { readonly executor: Executor; readonly clock: Clock; readonly drive: TestDriver },
): void {
  describe(`Executor: ${name}`, () => {
    const scenario = (title: string, body: (executor: Executor, clock: Clock) => Promise<void>): void =>
      it(title, () => {
        const { executor, clock, drive } = open();
        return drive(() => body(executor, clock));
      });

    function* countTo(limit: number): Generator<void, string, void> {
      for (let n = 0; n < limit; n++) yield;
      return `counted to ${limit}`;
    }
    /** Throws on its first step. */
    // oxlint-disable-next-line require-yield
    function* fail(): Generator<void, never, void> {
      throw new Error('the job failed');
    }
    /** Runs until `stop.now` is set. */
    function* spin(stop: { now: boolean }): Generator<void, string, void> {
      while (!stop.now) yield;
      return 'stopped';
    }

    scenario('a job runs to completion and returns its result', async (executor) => {
      expect(await executor.run(countTo(0))).toBe('counted to 0');
      expect(await executor.run(countTo(5000))).toBe('counted to 5000');
    });

    scenario('a job that throws rejects without affecting other jobs', async (executor) => {
      const otherJob = executor.run(countTo(1000));
      await expectRejection(executor.run(fail()), { message: /the job failed/ });
      expect(await otherJob).toBe('counted to 1000');
    });

    scenario('timers fire and other jobs finish while a long job runs', async (executor, clock) => {
      const stop = { now: false };
      const longJob = executor.run(spin(stop), { sliceMs: 1 });
      expect(await executor.run(countTo(100))).toBe('counted to 100');
      await new Promise<void>((resolve) => clock.after(3, resolve));
      await executor.nextTurn();
      stop.now = true;
      expect(await longJob).toBe('stopped');
    });

    scenario('nextTurn resolves after pending microtasks', async (executor) => {
      const order: string[] = [];
      await Promise.all([
        executor.nextTurn().then(() => order.push('turn')),
        Promise.resolve().then(() => order.push('microtask')),
      ]);
      expect(order).toEqual(['microtask', 'turn']);
    });
  });
}
